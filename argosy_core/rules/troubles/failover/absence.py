"""Judges the cluster without some of its machines: its votes, its storage, its ingress, its data and its room.

The result is a list of typed obstacles. A caller decides only what to do about them: say no, wait, refuse or warn.
One that is concerned with nothing but the quorum asks :class:`Votes`, as this module does.

Verdicts, reboots and retirements all ask here, so they cannot disagree about what the cluster can do without. A reboot
waits for neither room nor local data, or a small cluster would never get its security updates.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from ...cluster.failure_domains import Domain, Level, Location
from ...cluster.quorum import Votes
from ...cluster.voters import FIRST_VOTERS
from ...storage.cluster import Spread, StorageCluster
from ...storage.losses import outage_without
from ...storage.status import StorageStatus
from ..equipment import NO_EQUIPMENT, Equipment
from ..trouble import argosy
from . import site_losses
from .room import Room
from .survival import Obstacle, ObstacleKind


class Storage(NamedTuple):
    """The replicated storage, with the location of each member by its machine's id."""

    cluster: StorageCluster
    status: StorageStatus
    locations: Mapping[str, Location]


class Facts(NamedTuple):
    """What an application depends on. A part that is left out raises no objection."""

    votes: Votes | None = None
    #: What a new machine needs, for the remedies.
    equipment: Equipment = NO_EQUIPMENT
    storage: Storage | None = None
    #: The machines that serve its routes.
    ingresses: AbstractSet[str] = frozenset()
    #: The machines that can hold the floating address, if visitors depend on one that the leader moves.
    address_holders: AbstractSet[str] = frozenset()
    #: Its local data, and whatever else cannot move, with the machines that have it.
    ties: Mapping[Obstacle, Collection[str]] = {}
    room: Room | None = None


class Machine(NamedTuple):
    """The loss of a single machine, which is judged like that of a :class:`Domain`."""

    id: str
    name: str

    @property
    def machines(self) -> frozenset[str]:
        """The ids of the machines that are lost."""
        return frozenset({self.id})

    def __str__(self) -> str:
        return self.name


def judge(facts: Facts, lost: Domain | Machine) -> Iterator[Obstacle | None]:
    """Yield what would fail after a loss. While it plays the failover, it yields None after each unit."""
    found = [*_of_votes(facts, lost), *_of_storage(facts, lost), *_of_visitors(facts, lost)]
    found += [tie for tie, homes in facts.ties.items() if not lost.machines.isdisjoint(homes)]
    yield from found
    if facts.room is not None and not any(obstacle.is_certain for obstacle in found):
        if isinstance(lost, Domain):
            yield from facts.room.brake(lost)
        yield from facts.room.without(lost.machines, f"without {lost}")


def obstacles(facts: Facts, lost: Domain | Machine) -> list[Obstacle]:
    """Return the result of :func:`judge` at once."""
    return [obstacle for obstacle in judge(facts, lost) if obstacle is not None]


def _of_votes(facts: Facts, lost: Domain | Machine) -> list[Obstacle]:
    votes = facts.votes
    if votes is None:
        return []
    if isinstance(lost, Domain):
        return site_losses.of_quorum(lost, votes, facts.equipment)
    if votes.without(lost.machines).has_quorum:
        return []
    reason = "the cluster would lose its quorum if a voter failed"
    if causes := votes.causes():
        return [Obstacle(ObstacleKind.QUORUM, "", f"{reason}, because {causes}", site_losses.REPAIR, argosy("doctor"))]
    if len(votes.members) >= FIRST_VOTERS:
        return [Obstacle(ObstacleKind.QUORUM, "", reason, "Have three voters", argosy("cluster", "voters", "3"))]
    remedy = "Add machines until there are three voters"
    return [Obstacle(ObstacleKind.QUORUM, "", reason, remedy, facts.equipment.add_machines())]


def _of_storage(facts: Facts, lost: Domain | Machine) -> Iterator[Obstacle]:
    if facts.storage is None:
        return
    cluster, status, locations = facts.storage
    is_provider = isinstance(lost, Domain) and lost.level is Level.PROVIDER
    domains = {machine: place.provider if is_provider else place.site for machine, place in locations.items()}
    outage = outage_without(cluster, status, lost.machines, domains, Spread.PROVIDERS if is_provider else Spread.SITES)
    if outage is not None:
        reason = f"without {lost}, {outage.reason}" if outage.is_certain else outage.reason
        yield Obstacle(ObstacleKind.STORAGE, "", reason, outage.remedy, outage.fix, outage.is_certain)


def _of_visitors(facts: Facts, lost: Domain | Machine) -> Iterator[Obstacle]:
    if facts.ingresses and facts.ingresses <= lost.machines:
        reason = f"without {lost}, no machine would run the ingress, which serves its routes"
        yield Obstacle(ObstacleKind.INGRESS, "", reason, "See why the others do not", argosy("ingress", "list"))
    elif facts.address_holders and facts.address_holders <= lost.machines:
        reason = f"without {lost}, no machine could hold the floating address"
        remedy = "Let DNS records follow the machines instead. To see how"
        yield Obstacle(ObstacleKind.INGRESS, "", reason, remedy, argosy("ingress", "dns", "enable", "--help"))
