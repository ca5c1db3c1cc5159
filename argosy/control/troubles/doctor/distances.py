"""The doctor's checks of distance, and the measurement that they and the leader ask hosts for."""

from __future__ import annotations

import math
from contextlib import suppress
from functools import partial
from itertools import islice

import msgspec
from msgspec.structs import replace

from actors.operator.verbs.distances import MEASURE_S, ROUND_TRIPS_HERE, RoundTripArguments
from actors.pace import Pace
from argosy_core.rules.cluster.geography import DISTANCES, GEOGRAPHY, SITES_MAX
from argosy_core.rules.cluster.survey import DISTANT_S
from argosy_core.rules.records import UNITS
from argosy_core.rules.scheduling import placement, relocation
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.locality import located_volumes, machines_with_data
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.ranking import Ranking
from argosy_core.rules.storage.daemons import Daemon
from argosy_core.rules.troubles.infrastructure import distances
from argosy_core.rules.troubles.report import Check, Findings, Problem
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.container.mounts import PATH_VOLUME
from argosy_core.rules.unitfile.spec import UnitSpec

from ...call import Call
from ...fleet_view import LARGE_UNITS, view_of
from ...locations import Locations
from ...misplaced import Placed, far_from_data, placed_units, safe_move, unadopted_services

#: The most units of an application for which a better site is sought.
_TRIED_MAX = 20


async def measure_here(call: Call, args: RoundTripArguments) -> dict[str, float]:
    """Return the shortest round trip, in seconds, to each of some machines that answers."""
    addresses = dict(islice(args.addresses.items(), SITES_MAX))
    addresses.pop(call.host.machine, None)
    measured: dict[str, float] = await call.actor.outcome(partial(call.host.ports.net.measure, addresses))
    return measured


async def check_sites(call: Call, findings: Findings, silent: set[str]) -> None:
    """Check that the labels match the round trips, and that services use the sites. ``silent`` machines are skipped."""
    fleet = call.fleet
    pace = Pace(call.actor)
    sites: dict[str, dict[str, str]] = {}
    for machine, record in sorted(fleet.machines().items(), key=lambda pair: pair[1].name):
        if fleet.is_alive(machine) and machine not in silent:
            sites.setdefault(fleet.index(Locations).of(machine).site, {})[machine] = record.address
        await pace.count()
    if len(sites) > SITES_MAX:
        findings.skip(Check.NETWORK, f"with more than {SITES_MAX} sites, they are neither measured nor used to place")
        return
    findings.add(await _wrong_labels(call, sites))
    if len(sites) > 1:
        findings.miss(distances.unused_sites(await unadopted_services(call), await _bunched_services(call)))


async def _wrong_labels(call: Call, sites: dict[str, dict[str, str]]) -> list[Problem]:
    """Have the first machine of each site measure the way to an even sample of the others.

    Those that are far from it then measure the ways among themselves, so that each place gets one label.
    """
    name = call.fleet.machine_name
    origins = {site: next(iter(addresses)) for site, addresses in sites.items() if len(addresses) > 1}
    samples = {}
    for site, origin in origins.items():
        addresses = sites[site]
        samples[origin] = dict(islice(addresses.items(), 0, None, math.ceil(len(addresses) / SITES_MAX)))
    round_trips_s = await _measure(call, samples)
    neighbours: dict[str, dict[str, str]] = {}
    for origin, sample in samples.items():
        measured = round_trips_s.get(name(origin), {})
        distant = {
            machine: address for machine, address in sample.items() if measured.get(name(machine), 0) > DISTANT_S
        }
        if len(distant) > 1:
            neighbours |= dict.fromkeys(distant, distant)
    among_distant_s = await _measure(call, neighbours)
    problems = []
    for site, origin in origins.items():
        problems += distances.of_round_trips(site, name(origin), round_trips_s.get(name(origin), {}), among_distant_s)
    return problems


async def _measure(call: Call, targets: dict[str, dict[str, str]]) -> dict[str, dict[str, float]]:
    """Have machines measure the ways to others, which are given with their addresses. The result has only names."""
    name = call.fleet.machine_name
    requests = [(origin, ROUND_TRIPS_HERE(addresses)) for origin, addresses in targets.items()]
    answers = await call.on_all(requests, MEASURE_S) if requests else []
    found = {}
    for (origin, addresses), answer in zip(targets.items(), answers, strict=True):
        with suppress(msgspec.ValidationError):  # The check of the network reports a host that does not answer.
            measured = msgspec.convert(answer, dict[str, float]).items()
            found[name(origin)] = {name(machine): seconds for machine, seconds in measured if machine in addresses}
    return found


async def _bunched_services(call: Call) -> list[str]:
    """Return the services of applications whose replicas share one site, although they need not."""
    if len(call.fleet.items(UNITS)) > LARGE_UNITS:
        return []
    pace = Pace(call.actor)
    found = []
    async with view_of(call) as view:
        state = view.state
        services = state.services()
        for service in sorted(name for application in services.applications() for name in services.of(application)):
            replicas = list(islice(placed_units(call.fleet, service, state), 2))
            sites = {state.sites().by_machine[machine] for machine in state.machines_of(service)}
            if len(replicas) > 1 and len(sites) == 1 and safe_move(call.fleet, replicas[0], state):
                found.append(replicas[0].spec.service)
            await pace.rows()
    return found


async def check_applications(call: Call, findings: Findings) -> None:
    """Name the applications that are split between distant sites. If that may be intended, it is no problem."""
    if DISTANCES not in call.fleet.items(GEOGRAPHY):
        return
    pace = Pace(call.actor)
    async with view_of(call) as view:
        state = view.state
        for application in [findings.application] if findings.application else state.services().applications():
            for keeper in state.services().keepers(application).values():
                findings.miss(_far_from_storage(keeper, state))
            distant = (await far_from_data(call, application, state, pace))[:_TRIED_MAX]
            movable = next((placed for placed in distant if safe_move(call.fleet, placed, state)), None)
            if movable is not None:
                findings.add(_far_from_data(movable, state, is_movable=True))
            elif distant:
                findings.miss(_far_from_data(distant[0], state, is_movable=False))


def _far_from_data(placed: Placed, state: Placements, is_movable: bool) -> list[Problem]:
    spec = placed.spec
    separation = next(relocation.separations(spec, placed.machine, state), None)
    if separation is None:
        return []
    home = state.machines[separation.home].name
    problem = distances.far_from_data(
        spec.application,
        unit=spec.name.full,
        machine=state.machines[placed.machine].name,
        home=home,
        round_trip_s=separation.round_trip_s,
    )
    if is_movable:
        return [problem]
    volumes = located_volumes(spec, state)
    if volumes and _may_move_with_volumes(spec, separation.home, state):
        remedy = "Move it with its volumes, which stops it meanwhile"
        return [replace(problem, remedy=remedy, fix=argosy("volume", "move", min(volumes), home), details="")]
    remedy = "If that is not intended, see which rule or lack of room keeps it away"
    return [replace(problem, remedy=remedy, fix=argosy("unit", "why", spec.name.full), details="")]


def _may_move_with_volumes(spec: UnitSpec, target: str, state: Placements) -> bool:
    if any(PATH_VOLUME in volume for volume in spec.volumes):
        return False
    return not placement.refusal(replace(spec, volumes=()), state.machines[target], state)


def _far_from_storage(keeper: UnitSpec, state: Placements) -> list[Problem]:
    volumes = homes.block_volumes(keeper, state)
    machines = machines_with_data(keeper, state)
    if not volumes or not machines or not Ranking(keeper, state).of_site(machines[0]).far_from_storage:
        return []
    source = state.machines[machines[0]].name
    for member in sorted(state.where[Daemon.DISK.unit], key=Ranking(keeper, state).rank):
        if _may_move_with_volumes(keeper, member, state):
            return [distances.far_from_storage(keeper.application, volumes[0], source, state.machines[member].name)]
    return []
