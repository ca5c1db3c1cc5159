"""Finds the sites and the starts that a command would interrupt, so that it can name them first."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from functools import partial

from msgspec.structs import replace

from actors.operator.verbs.traffic.ingress import Outages, OutagesArguments
from actors.pace import Pace
from argosy_core.rules.apps.maintenance import dependents_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.claims import family
from argosy_core.rules.ingress.haproxy.sign_on import login_service
from argosy_core.rules.ingress.records import CONFIG
from argosy_core.rules.records import Desired, endpoints_prefix, names_in_endpoint_key
from argosy_core.rules.scheduling import placement
from argosy_core.rules.troubles.report import Check, Problem, some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile import names
from argosy_core.store.store import Store, prefix_end

from ...call import Call
from ...fleet_view import view_of
from ...route_index import RouteIndex
from ...state.app_records import contents, find_app, with_extras
from ...state.app_services import parts_of
from ...state.drains import stranded
from ...state.starts_at_work import starts_at_work, units_of_application
from ...state.units import refuse_many_units
from ...troubles.examiner import app_of

#: The most sites of each kind that an answer names.
SITES_MAX = 20


async def list_outages(call: Call, args: OutagesArguments) -> Outages:
    """Return the sites that would be down if the selected units stopped, and the starts that would be interrupted."""
    await call.fleet.wait_until_ready()
    sites = Outages() if args.metadata else await _sites(call, args)
    return replace(sites, starts=(await _starts(call, args))[:SITES_MAX])


async def _starts(call: Call, args: OutagesArguments) -> list[str]:
    fleet = call.fleet
    if args.machine:
        machine = fleet.find_machine(args.machine)
        units = await _refused(call, machine, args.metadata) if args.metadata else fleet.units_on(machine)
        return await starts_at_work(call, units, machine)
    if args.app and not args.services:  # A release in progress may have units that the live one lacks.
        own = (unit for unit in units_of_application(fleet, args.app) if app_of(fleet, unit) == args.app)
        return await starts_at_work(call, own)
    return await starts_at_work(call, await _selected(call, args))


async def _refused(call: Call, machine: str, changes: dict[str, str]) -> set[str]:
    """Return the units that a machine would refuse after a change of its metadata."""
    refused: set[str] = set()
    pace = Pace(call.actor)
    async with view_of(call) as view:
        state = view.state
        if machine not in state.machines:
            return refused
        metadata = dict(state.machines[machine].metadata) | changes
        labels = tuple(sorted((key, value) for key, value in metadata.items() if value))
        changed = dataclasses.replace(state.machines[machine], metadata=labels)
        for unit in sorted(state.on.get(machine, ())):
            if unit in state.units and placement.refusal(state.units[unit], changed, state):
                refused.add(unit)
            await pace.count()
    return refused


async def _sites(call: Call, args: OutagesArguments) -> Outages:
    if not await _is_enabled(call):
        return Outages()
    servers = await _servers(call)
    if args.all or not servers:
        return _limited(list(servers), [])
    stopping = await _selected(call, args)
    deprived = await _dependents(call, stopping)
    locked_out = await _without_login(call, servers, stopping)
    down = []
    impaired = []
    pace = Pace(call.actor)
    for route, units in servers.items():
        left = [unit for unit in units if not _is_among(unit, stopping)]
        if not left or route in locked_out:
            down.append(route)
        elif any(_is_among(unit, deprived) for unit in left):
            impaired.append(route)
        await pace.count(len(units))
    return _limited(down, impaired)


async def unserved_sites(call: Call) -> list[Problem]:
    """Return a problem for each application whose routed units run while the ingress is disabled."""
    if await _is_enabled(call):
        return []
    pace = Pace(call.actor)
    routes_by_app: dict[str, list[str]] = {}
    for route, units in (await _servers(call)).items():
        routes_by_app.setdefault(app_of(call.fleet, units[0]), []).append(route)
        await pace.count()
    return [_unserved(app, routes) for app, routes in routes_by_app.items()]


def _unserved(app: str, routes: list[str]) -> Problem:
    return Problem(
        check=Check.UNITS,
        id=f"no-ingress/{app}" if app else "no-ingress",
        app=app,
        summary=f"visitors cannot reach {some(routes)}",
        reason="the ingress is not enabled, so no route is served",
        remedy="Remove the routes if they are not needed. Otherwise enable the ingress",
        fix=argosy("ingress", "enable"),
        details=argosy("ingress", "list"),
    )


def _limited(down: list[str], impaired: list[str]) -> Outages:
    omitted = len(down[SITES_MAX:]) + len(impaired[SITES_MAX:])
    return Outages(down[:SITES_MAX], impaired[:SITES_MAX], omitted)


def _is_among(unit: str, selected: Collection[str]) -> bool:
    return unit in selected or family(unit) in selected


async def _is_enabled(call: Call) -> bool:
    return await call.read(lambda store: CONFIG in store.live, linearizable=False)


async def _servers(call: Call) -> dict[str, list[str]]:
    """Return the started units of each route that has any, in the order of the routes."""
    pace = Pace(call.actor)
    index = call.fleet.index(RouteIndex)
    await index.refresh(pace)
    servers: dict[str, list[str]] = {}
    for route in index.routes_after(""):
        for claim in index.claims_to(route):
            record = call.fleet.unit(claim.unit)
            if record is not None and record.desired is Desired.LAUNCHED:
                servers.setdefault(route, []).append(claim.unit)
            await pace.count()
    return servers


async def _selected(call: Call, args: OutagesArguments) -> set[str]:
    """Return the units that would stop. A template stands for its instances."""
    fleet = call.fleet
    selected: set[str] = set()
    for text in args.units:
        selected.update(map(fleet.unit_name, names.expand(text)))
        refuse_many_units(len(selected))
    if args.machine:
        selected.update(await stranded(call, fleet.find_machine(args.machine)))
    if args.app:
        parts = with_extras(fleet, args.app, contents(fleet, args.app, find_app(fleet, args.app).current).parts)
        named = [part for service in set(args.services) for part in parts_of(fleet, args.app, parts, service)]
        selected.update(named or parts)
    return selected


async def _without_login(call: Call, routes: Collection[str], stopping: set[str]) -> set[str]:
    """Return the routes whose login service would lose all its instances."""
    pace = Pace(call.actor)
    index = call.fleet.index(RouteIndex)
    asking: dict[str, set[str]] = {}
    for route in routes:
        for claim in index.claims_to(route):
            if service := login_service(claim.options.auth):
                asking.setdefault(service, set()).add(route)
            await pace.count()
    found: set[str] = set()
    for service, guarded in asking.items():
        units = await call.read(partial(_instances, service), linearizable=False)
        if units and all(_is_among(unit, stopping) for unit in units):
            found |= guarded
    return found


def _instances(service: str, store: Store) -> list[str]:
    prefix = endpoints_prefix(service)
    return [names_in_endpoint_key(key).unit for key, _ in store.range(prefix, prefix_end(prefix))]


async def _dependents(call: Call, stopping: set[str]) -> set[str]:
    """Return the parts of applications that depend on a service whose units would all stop."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found: set[str] = set()
    for name in {app_of(fleet, unit) for unit in set(map(family, stopping))}:
        record = fleet.find(AppRecord, APPS, name)
        if record is None:
            continue
        live = contents(fleet, name, record.current)
        services = {service: part.units for service, part in live.parts.items() if part.units and not part.is_job}
        gone = [service for service, units in services.items() if all(_is_among(unit, stopping) for unit in units)]
        found |= dependents_of(live, gone)
        await pace.count(len(live.parts))
    return found
