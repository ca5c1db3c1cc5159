"""Finds the services whose failover would wait for a download, or for a registry that refuses."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

import msgspec

from actors.operator.verbs.image import STOCK_HERE, Stock
from actors.pace import Pace
from argosy_core.rules.cluster.failure_domains import Domain
from argosy_core.rules.images.holders import ImageHolders
from argosy_core.rules.images.standby import SITE_MACHINES_MAX, SITE_UNITS_MAX
from argosy_core.rules.records import ALIVE
from argosy_core.rules.scheduling.footprints import service_of
from argosy_core.rules.scheduling.image_facts import movable_image
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.trial import Trial
from argosy_core.rules.troubles.failover.survival import Obstacle, ObstacleKind
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.spec import UnitSpec

from ...call import Call
from ...fleet_view import view_of

#: Seconds for which a verdict waits for the machines' engines; afterwards their last answers count.
_ENGINE_S = 3.0


class _Failover(NamedTuple):
    spec: UnitSpec
    image: str
    source: str
    target: str
    holders: ImageHolders


async def missing(call: Call, specs: Iterable[UnitSpec], domain: Domain | None = None) -> list[Obstacle]:
    """Return an obstacle for each service on one machine, or within ``domain``, whose successor lacks the image."""
    async with view_of(call) as view:
        if domain is None:
            failovers = await _failovers(call, specs, view.state)
        else:
            failovers = await _failovers_from(call, specs, view.state, domain)
    stocks = await _stocks(call, failovers)

    def has_image(machine: str, failover: _Failover) -> bool:
        if machine in stocks:
            return failover.image in stocks[machine].sizes
        return machine in failover.holders.machines

    def is_ready(failover: _Failover) -> bool:
        """A unit that runs although its own machine lacks the image names another one on each machine."""
        is_running = _runs(call, failover.spec, failover.source)
        return has_image(failover.target, failover) or (is_running and not has_image(failover.source, failover))

    ready = {service_of(failover.spec) for failover in failovers if is_ready(failover)}
    waiting = {service_of(failover.spec): failover for failover in failovers}
    return [_obstacle(call, failover, domain) for service, failover in waiting.items() if service not in ready]


def _runs(call: Call, spec: UnitSpec, machine: str) -> bool:
    state = call.fleet.states_of(spec.name.full).get(machine)
    return state is not None and bool(state.pid)


async def _failovers(call: Call, specs: Iterable[UnitSpec], state: Placements) -> list[_Failover]:
    """A service with a running replica on another machine is not down during a download."""
    pace = Pace(call.actor)
    running: dict[str, dict[str, UnitSpec]] = defaultdict(dict)
    first: dict[str, tuple[str, UnitSpec]] = {}
    for spec in filter(movable_image, specs):
        service = service_of(spec)
        for machine in state.where.get(spec.name.full, ()) if len(running[service]) < 2 else ():
            first.setdefault(service, (machine, spec))
            if _runs(call, spec, machine):
                running[service].setdefault(machine, spec)
        await pace.count()
    alone: dict[str, list[UnitSpec]] = defaultdict(list)
    for service, placed in first.items():
        if len(running[service]) < 2:
            machine, spec = next(iter(running[service].items()), placed)
            alone[machine].append(spec)
    failovers = []
    for machine, services in sorted(alone.items()):
        with Trial(state) as trial:
            for _ in trial.lose([machine]):
                await pace.count(len(state.machines))
        for spec in services:
            image = movable_image(spec)
            if target := trial.targets.get(spec.name.full):
                failovers.append(_Failover(spec, image, machine, target, state.images.record(image)))
    return failovers


async def _failovers_from(call: Call, specs: Iterable[UnitSpec], state: Placements, domain: Domain) -> list[_Failover]:
    """Return the moves of the replicas of each service that runs nowhere outside a domain."""
    pace = Pace(call.actor)
    inside: list[tuple[UnitSpec, str]] = []
    surviving = set()
    for spec in filter(movable_image, specs):
        for machine in state.where.get(spec.name.full, ()):
            if machine in domain.machines:
                inside.append((spec, machine))
            elif _runs(call, spec, machine):
                surviving.add(service_of(spec))
        await pace.count()
    moving = [(spec, machine) for spec, machine in inside if service_of(spec) not in surviving]
    if not moving:
        return []
    with Trial(state) as trial:
        for _ in trial.lose(sorted(domain.machines.intersection(state.machines))):
            await pace.count(len(state.machines))
    failovers = []
    for spec, machine in moving:
        image = movable_image(spec)
        if target := trial.targets.get(spec.name.full):
            failovers.append(_Failover(spec, image, machine, target, state.images.record(image)))
    return failovers


async def _stocks(call: Call, failovers: list[_Failover]) -> dict[str, Stock]:
    images: dict[str, set[str]] = defaultdict(set)
    for failover in failovers:
        images[failover.source].add(failover.image)
        images[failover.target].add(failover.image)
    requests = [(machine, STOCK_HERE(sorted(asked))) for machine, asked in images.items()]
    stocks = {}
    for machine, answer in zip(images, await call.on_all(requests, _ENGINE_S), strict=True):
        with suppress(msgspec.ValidationError):
            stocks[machine] = msgspec.convert(answer, Stock)
    return stocks


def _gets_spares(call: Call, domain: Domain) -> bool:
    units = sum(map(call.fleet.count_placed, domain.machines))
    return len(domain.machines) == 1 or (len(call.fleet.items(ALIVE)) <= SITE_MACHINES_MAX and units <= SITE_UNITS_MAX)


def _obstacle(call: Call, failover: _Failover, domain: Domain | None) -> Obstacle:
    image = failover.image.partition("@")[0]
    move = f"{service_of(failover.spec)} would move to {call.fleet.machine_name(failover.target)}"
    if domain is not None:
        move = f"without {domain}, {move}"
    status = argosy("app", "status", failover.spec.application)
    if why := failover.holders.refused.get(failover.target):
        remedy = "Check the registry and its login. The pull is repeated within 10 minutes; then look again"
        return Obstacle(ObstacleKind.IMAGE, image, f"{move}, where {why}", remedy, status)
    if why := failover.holders.passed_over.get(failover.target):
        reason = f"{move}, which would have to download {image} first: {why}"
        remedy = "Make room for the image on a voter that can run the service"
        return Obstacle(ObstacleKind.IMAGE, image, reason, remedy, argosy("image", "prune"), is_certain=False)
    if domain is not None and not _gets_spares(call, domain):
        reason = f"{move}, which would have to download {image} first"
        remedy = f"So large a cluster keeps spare images only for lost machines; run a replica outside {domain}"
        return Obstacle(ObstacleKind.IMAGE, image, reason, remedy, is_certain=False)
    reason = f"{move}, which has not fetched {image} yet"
    remedy = "It does so by itself while the service runs; then look again"
    return Obstacle(ObstacleKind.DOWNLOAD, image, reason, remedy, status, is_certain=False)
