"""Tells whether an application survives the loss of any one site, and of any one provider.

It takes away the machines of each in turn, and judges the votes, the storage, the ingress, the brake, the capacity and
the images. What ties a service to its machine has been found by the verdict on single machines.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from brain.store import Store
from fleet.cluster.failure_domains import Domain, Level
from fleet.images import names as image_names
from fleet.images.records import IMAGES, ImageRecord
from fleet.ingress.records import SERVING
from fleet.reach.records import INTACT, REACH, Reach
from fleet.records import MACHINES, UNITS, key_of, name_in
from fleet.scheduling import placement, site_brake
from fleet.scheduling.footprints import service_of
from fleet.scheduling.placement import Placements
from fleet.steering.records import DNS_SETTINGS, HOLDER, Holder
from fleet.storage.cluster import CLUSTER, Spread
from fleet.storage.losses import outage_without
from fleet.storage.status import STATUS
from fleet.troubles import site_losses
from fleet.troubles.equipment import NO_EQUIPMENT, Equipment
from fleet.troubles.report import some
from fleet.troubles.site_losses import Votes
from fleet.troubles.survival import DomainSurvival, Obstacle, ObstacleKind, Survival
from fleet.troubles.trouble import argosy
from fleet.unitfile.spec import UnitSpec
from fleet.version import RELEASES_BRAKE

from ...pace import Pace
from ...storage.access import cluster_of, status_of
from ..call import Call
from ..commands.machine.quorum import is_dependable
from ..commands.traffic.ingress import items_below
from ..fleet_view import LARGE_UNITS, view_of
from ..locations import Locations
from . import equipment, spare_images
from .capacity import CapacityCheck, unchecked

#: The most sites and providers whose failover is played.
_DOMAINS_MAX = 32
#: The trial of a domain finds these obstacles by itself, and more precisely.
_FOUND_BY_TRIAL = (ObstacleKind.CAPACITY, ObstacleKind.MEMORY)


class Subject(NamedTuple):
    """An application: the specs of its units, those that are meant to run, and the verdict on single machines."""

    specs: Sequence[UnitSpec]
    wanted: set[str]
    needs_storage: bool
    survival: Survival


async def judge(call: Call, subject: Subject) -> Survival:
    """Return an application's verdict with those on sites and providers, if the cluster has several."""
    domains = call.fleet.index(Locations).domains()
    check = _Check(call, subject, domains, await _votes(call), await equipment.needed(call))
    await check.read()
    sites = await check.verdict(Level.SITE)
    providers = await check.verdict(Level.PROVIDER)
    if providers is not None:
        site_machines = {domain.machines for domain in domains if domain.level is Level.SITE}
        larger = {str(domain) for domain in domains if domain.machines not in site_machines}
        further = tuple(obstacle for obstacle in providers.obstacles if obstacle.domain in larger)
        providers = replace(providers, obstacles=further)
    return replace(subject.survival, sites=sites, providers=providers)


async def of_cluster(call: Call) -> Survival:
    """Judge only the votes and the storage, for a cluster whose applications are not examined."""
    if not call.fleet.index(Locations).domains():
        return Survival()
    return await judge(call, Subject(specs=(), wanted=set(), needs_storage=True, survival=Survival("yes")))


async def _votes(call: Call) -> Votes:
    fleet = call.fleet
    status = await call.status()
    members = [
        member for member in (*status.voters, *status.learners) if key_of(MACHINES, member) in fleet.items(MACHINES)
    ]
    return Votes(
        members={member: fleet.index(Locations).of(member) for member in members},
        voters=frozenset(status.voters),
        working=frozenset(voter for voter in status.voters if is_dependable(fleet, voter)),
        is_external=status.external,
    )


def _address_holders(store: Store) -> set[str]:
    if HOLDER not in store.live or DNS_SETTINGS in store.live:
        return set()
    return {machine for machine, server in Holder.load(store.live[HOLDER].value).servers.items() if server}


@dataclass
class _Check:
    call: Call
    subject: Subject
    domains: list[Domain]
    votes: Votes
    equipment: Equipment
    #: The machines of each unit, service and volume of the application.
    homes: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    #: The machines that serve its routes.
    ingresses: set[str] = field(default_factory=set)
    #: The machines that can hold the floating address, if visitors depend on one that the leader moves.
    address_holders: set[str] = field(default_factory=set)
    pushed: list[ImageRecord] = field(default_factory=list)

    async def read(self) -> None:
        """Find out where the parts of the application are."""
        specs = self.subject.specs
        pace = Pace(self.call.actor)
        for spec in specs:
            for name in (spec.name.full, service_of(spec), *spec.volumes):
                self.homes[name].update(self.call.fleet.machines_of(spec.name.full))
            await pace.count()
        images = {spec.container.image for spec in specs if spec.container is not None}
        keys = sorted(key_of(IMAGES, digest) for digest in map(image_names.pushed_digest, images) if digest)

        def read_images(store: Store) -> list[ImageRecord]:
            return [ImageRecord.load(store.live[key].value) for key in keys if key in store.live]

        self.pushed = await self.call.read(read_images, linearizable=False)
        if any(spec.routes for spec in specs):
            serving = await self.call.read(lambda store: items_below(store, SERVING), linearizable=False)
            self.ingresses = {name_in(SERVING, key) for key in serving}
            self.address_holders = self.ingresses & await self.call.read(_address_holders, linearizable=False)

    async def verdict(self, level: Level) -> DomainSurvival | None:
        """Judge the loss of each site, or of each provider."""
        found = {domain: await self._obstacles(domain) for domain in self.domains if domain.level is level}
        if not found:
            return None
        has_all_votes = all(any(member in domain.machines for domain in found) for member in self.votes.members)
        is_pair = len(found) == 2 and has_all_votes and not self.votes.is_external
        return site_losses.summarize(found, self.subject.survival, is_pair)

    async def _obstacles(self, domain: Domain) -> list[Obstacle]:
        await self.call.actor.sleep(0)
        ties = [
            obstacle
            for obstacle in self.subject.survival.obstacles
            if obstacle.is_certain and obstacle.kind not in _FOUND_BY_TRIAL
            if not domain.machines.isdisjoint(self.homes.get(obstacle.subject, ()))
        ]
        found = site_losses.of_quorum(domain, self.votes, self.equipment)
        found += self._of_links(domain)
        found += self._of_storage(domain)
        found += self._of_ingress(domain) or self._of_floating_address(domain)
        if self.subject.specs and not ties and not any(obstacle.is_certain for obstacle in found):
            found += await self._of_failover(domain)
            found += self._of_pushed_images(domain)
        return [*(self._completed(obstacle, domain) for obstacle in found), *ties]

    def _completed(self, obstacle: Obstacle, domain: Domain) -> Obstacle:
        if obstacle.fix == NO_EQUIPMENT.add_machines():
            remedy = f"Make room on a machine outside {domain}, or add one"
            obstacle = replace(obstacle, remedy=remedy, fix=site_losses.add_machine(domain.level, self.equipment))
        return replace(obstacle, domain=str(domain))

    def _of_links(self, domain: Domain) -> list[Obstacle]:
        """The remaining voters may have been connected only through the lost ones."""
        fleet = self.call.fleet
        remaining = self.votes.working - domain.machines
        tunnels = {voter: (fleet.find(Reach, REACH, voter) or INTACT).broken_tunnels for voter in remaining}
        separated = [fleet.machine_name(voter) for voter in remaining if not remaining.isdisjoint(tunnels[voter])]
        if not separated:
            return []
        reason = f"without {domain}, the cluster would rely on voters with a broken tunnel: {some(separated)}"
        return [Obstacle(ObstacleKind.QUORUM, "", reason, "Repair the link", argosy("doctor"), is_certain=False)]

    def _of_storage(self, domain: Domain) -> list[Obstacle]:
        fleet = self.call.fleet
        cluster = cluster_of(fleet.items(CLUSTER).get(CLUSTER))
        if cluster is None or not self.subject.needs_storage:
            return []
        is_site = domain.level is Level.SITE
        locations = {member.machine: fleet.index(Locations).of(member.machine) for member in cluster.members}
        outage = outage_without(
            cluster,
            status_of(fleet.items(STATUS).get(STATUS)),
            lost=domain.machines,
            domains={machine: place.site if is_site else place.provider for machine, place in locations.items()},
            over=Spread.SITES if is_site else Spread.PROVIDERS,
        )
        if outage is None:
            return []
        reason = f"without {domain}, {outage.reason}" if outage.is_certain else outage.reason
        return [Obstacle(ObstacleKind.STORAGE, "", reason, outage.remedy, outage.fix, outage.is_certain)]

    def _of_ingress(self, domain: Domain) -> list[Obstacle]:
        if not self.ingresses or self.ingresses - domain.machines:
            return []
        reason = f"without {domain}, no machine would run the ingress, which serves its routes"
        return [Obstacle(ObstacleKind.INGRESS, "", reason, "See why the others do not", argosy("ingress", "list"))]

    def _of_floating_address(self, domain: Domain) -> list[Obstacle]:
        if not self.address_holders or self.address_holders - domain.machines:
            return []
        reason = f"without {domain}, no machine could hold the floating address"
        remedy = "Let DNS records follow the machines instead. To see how"
        return [Obstacle(ObstacleKind.INGRESS, "", reason, remedy, argosy("ingress", "dns", "enable", "--help"))]

    def _of_pushed_images(self, domain: Domain) -> list[Obstacle]:
        remedy = "A voter elsewhere copies it by itself, if it has room and is not drained. To see the copies"
        return [
            Obstacle(
                kind=ObstacleKind.DOWNLOAD,
                subject=image.name,
                reason=f"without {domain}, no machine would keep the pushed image {image.name}",
                remedy=remedy,
                fix=argosy("image", "list"),
                is_certain=False,
            )
            for image in self.pushed
            if not any(self.call.fleet.is_alive(holder) for holder in image.holders if holder not in domain.machines)
        ]

    async def _of_failover(self, domain: Domain) -> list[Obstacle]:
        call = self.call
        if len(self.domains) > _DOMAINS_MAX:
            return unchecked(f"the cluster has more than {_DOMAINS_MAX} sites and providers").obstacles
        if len(call.fleet.items(UNITS)) > LARGE_UNITS:
            return unchecked(f"the cluster has more than {LARGE_UNITS:,} units").obstacles
        async with view_of(call) as view:
            found = self._of_brake(domain, view.state)
            found += await CapacityCheck(self.subject.wanted, view.state, Pace(call.actor)).without(domain)
        return found or await spare_images.missing(call, self.subject.specs, domain)

    def _of_brake(self, domain: Domain, state: Placements) -> list[Obstacle]:
        lost = domain.machines.intersection(state.machines)
        if not placement.brake(len(lost), len(state.machines)):
            return []
        units = {unit for machine in lost for unit in state.on.get(machine, ())}
        if not any(spec.name.full in units and not (spec.is_global or spec.is_job) for spec in self.subject.specs):
            return []
        holds = f"without {domain}, the brake would suspend failover"
        if older := self.call.fleet.lacking(RELEASES_BRAKE):
            reason = f"{holds} under an older leader, such as {some(older)}"
            return [Obstacle(ObstacleKind.BRAKE, "", reason, "Finish the upgrade", argosy("cluster", "upgrade"))]
        if shortage := site_brake.shortage(units, lost, state):
            return [Obstacle(ObstacleKind.BRAKE, "", f"{holds}: {shortage}", "", NO_EQUIPMENT.add_machines())]
        return []
