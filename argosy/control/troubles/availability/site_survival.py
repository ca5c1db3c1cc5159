"""Tells whether an application survives the loss of any one site, and of any one provider.

It collects the facts, lets ``argosy_core/rules/troubles/failover/absence.py`` judge the loss of each in turn, and asks
the machines for their images. What ties a service to its machine has been found by the verdict on single machines.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from actors.pace import Pace
from actors.storage.access import cluster_of, status_of
from argosy_core.rules.cluster.failure_domains import Domain, Level
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.scheduling.footprints import service_of
from argosy_core.rules.steering.records import DNS_SETTINGS, HOLDER, Holder
from argosy_core.rules.storage import monitors
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.troubles.equipment import NO_EQUIPMENT
from argosy_core.rules.troubles.failover import site_losses
from argosy_core.rules.troubles.failover.absence import Facts, Storage, obstacles
from argosy_core.rules.troubles.failover.logins import Login
from argosy_core.rules.troubles.failover.survival import DomainSurvival, Obstacle, ObstacleKind, Survival
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Store

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import LARGE_UNITS
from ...locations import Locations
from ...state.ingress import items_below
from .. import equipment
from . import spare_images
from .capacity import CapacityCheck, unchecked
from .prospect import Prospect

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
    logins: Sequence[Login] = ()


async def judge(call: Call, subject: Subject, prospect: Prospect | None = None) -> Survival:
    """Return an application's verdict with those on sites and providers, if the cluster has several."""
    prospect = prospect or await Prospect.present(call)
    domains = call.fleet.index(Locations).domains(prospect.gone)
    check = _Check(
        call, subject, domains, prospect, await _facts(call, subject, prospect), await _pushed(call, subject)
    )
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


async def _facts(call: Call, subject: Subject, prospect: Prospect) -> Facts:
    """Find out where the parts of an application are."""
    homes = defaultdict[str, set[str]](set)
    pace = Pace(call.actor)
    for spec in subject.specs:
        for name in (spec.name.full, service_of(spec), *spec.volumes):
            homes[name].update(call.fleet.machines_of(spec.name.full))
        await pace.count()
    ties = [tie for tie in subject.survival.obstacles if tie.is_certain and tie.kind not in _FOUND_BY_TRIAL]
    facts = Facts(
        votes=prospect.votes,
        equipment=await equipment.needed(call),
        storage=_storage(call.fleet, prospect) if subject.needs_storage else None,
        ties={tie: homes[tie.subject] for tie in ties},
    )
    if not any(spec.routes for spec in subject.specs):
        return facts
    serving = await call.read(lambda store: items_below(store, SERVING), linearizable=False)
    ingresses = {name_in(SERVING, key) for key in serving} - prospect.gone
    holders = await call.read(_address_holders, linearizable=False)
    return facts._replace(ingresses=ingresses, address_holders=ingresses & holders)


def _storage(fleet: FleetMirror, prospect: Prospect) -> Storage | None:
    cluster = cluster_of(fleet.items(CLUSTER).get(CLUSTER))
    if cluster is None:
        return None
    staying = [member for member in cluster.members if member.machine not in prospect.gone]
    if len(staying) < len(cluster.members):
        cluster = replace(cluster, members=monitors.filled(staying))
    locations = {member.machine: fleet.index(Locations).of(member.machine) for member in staying}
    return Storage(cluster, status_of(fleet.items(STATUS).get(STATUS)), locations)


async def _pushed(call: Call, subject: Subject) -> list[ImageRecord]:
    images = {spec.container.image for spec in subject.specs if spec.container is not None}
    keys = sorted(key_of(IMAGES, digest) for digest in map(image_names.pushed_digest, images) if digest)

    def read_images(store: Store) -> list[ImageRecord]:
        return [ImageRecord.load(store.live[key].value) for key in keys if key in store.live]

    return await call.read(read_images, linearizable=False)


def _address_holders(store: Store) -> set[str]:
    if HOLDER not in store.live or DNS_SETTINGS in store.live:
        return set()
    return {machine for machine, server in Holder.load(store.live[HOLDER].value).servers.items() if server}


@dataclass
class _Check:
    call: Call
    subject: Subject
    domains: list[Domain]
    prospect: Prospect
    facts: Facts
    pushed: list[ImageRecord]

    async def verdict(self, level: Level) -> DomainSurvival | None:
        """Judge the loss of each site, or of each provider."""
        found = {domain: await self._obstacles(domain) for domain in self.domains if domain.level is level}
        if not found:
            return None
        votes = self.prospect.votes
        has_all_votes = all(any(member in domain.machines for domain in found) for member in votes.members)
        is_pair = len(found) == 2 and has_all_votes and not votes.is_external
        return site_losses.summarize(found, self.subject.survival, is_pair)

    async def _obstacles(self, domain: Domain) -> list[Obstacle]:
        await self.call.actor.sleep(0)
        found = await self._judge(domain)
        if self.subject.specs and not self.prospect.gone and not any(obstacle.is_certain for obstacle in found):
            if all(obstacle.kind not in _FOUND_BY_TRIAL for obstacle in found):
                found += await spare_images.missing(self.call, self.subject.specs, domain)
            found += self._of_pushed_images(domain)
        if not any(obstacle.is_certain for obstacle in found):
            of_logins = (obstacle for login in self.subject.logins for obstacle in login.of_domain(domain))
            found += [obstacle for obstacle in of_logins if obstacle.is_certain or not found]
        return [obstacle if obstacle in self.facts.ties else self._completed(obstacle, domain) for obstacle in found]

    async def _judge(self, domain: Domain) -> list[Obstacle]:
        call = self.call
        if not self.subject.specs:
            return obstacles(self.facts, domain)
        if len(self.domains) > _DOMAINS_MAX:
            excess = f"{_DOMAINS_MAX} sites and providers"
        elif len(call.fleet.items(UNITS)) > LARGE_UNITS:
            excess = f"{LARGE_UNITS:,} units"
        else:
            async with self.prospect.placements(call) as state:
                check = CapacityCheck(self.subject.wanted, state, Pace(call.actor))
                return await check.without(domain, self.facts)
        return obstacles(self.facts, domain) + unchecked(f"the cluster has more than {excess}").obstacles

    def _completed(self, obstacle: Obstacle, domain: Domain) -> Obstacle:
        if obstacle.fix == NO_EQUIPMENT.add_machines():
            remedy = f"Make room on a machine outside {domain}, or add one"
            fix = site_losses.add_machine(domain.level, self.facts.equipment)
            obstacle = replace(obstacle, remedy=remedy, fix=fix)
        return replace(obstacle, domain=str(domain))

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
