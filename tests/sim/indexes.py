"""Checks that whatever an actor keeps up to date, change by change, equals a recomputation from the store."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from actors.fleet_indexes import FleetIndexes
from actors.ingress.route_keeper import RouteKeeper, stored_claims
from actors.leader.deployment.app_units import UnitStates
from actors.leader.deployment.releases import Releases
from actors.leader.indexed import IndexedActor
from actors.leader.scheduling.view import View, spec_of
from actors.leader.updates.scheduler import Scheduler
from actors.network import service_records
from actors.pace import Pace
from actors.record_index import RecordIndex
from actors.store_client import StoreClient
from actors.stored_units import StoredUnits, unit_record
from argosy.control import fleet_view
from argosy.control.control import Control
from argosy.control.fleet_mirror import FleetMirror
from argosy.control.handlers.app.service_index import ServiceIndex
from argosy.control.handlers.app.service_rows import service_rows
from argosy.control.handlers.monitoring import pages
from argosy.control.route_index import RouteIndex
from argosy.control.service_counts import ServiceCounts
from argosy.control.state.app_records import unit_states
from argosy.control.troubles.index import TroubleIndex
from argosy.control.unit_index import UnitIndex
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.cluster.sites import site_of
from argosy_core.rules.network.services import Claims
from argosy_core.rules.records import UNITS, name_in
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.placement_state import SITE_KEY
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.store.store import Store

if TYPE_CHECKING:
    from .fleet import Fleet

#: The seconds for which a difference may last. An agent needs that long to notice a lost answer of its voter.
_LAG_S = 30
#: The name of an index, its contents, and their recomputation.
Comparison = tuple[str, object, object]


def lasting_differences(fleet: Fleet, with_mirrors: bool = True) -> list[str]:
    """Describe the indexes that stay wrong. Time passes only if one differs, since an event may be on its way."""
    found = _differences(fleet, with_mirrors)
    for _ in range(_LAG_S):
        if not found:
            break
        fleet.world.run(1)
        found = {name: text for name, text in _differences(fleet, with_mirrors).items() if name in found}
    return list(found.values())


def build_indexes(fleet: Fleet) -> None:
    """Build the indexes that exist only after their first use, so that they have to follow what happens next."""
    _differences(fleet, with_mirrors=False)


def _differences(fleet: Fleet, with_mirrors: bool) -> dict[str, str]:
    compared = comparisons(fleet, with_mirrors)
    return {name: f"{name} has {kept}, instead of {anew}" for name, kept, anew in compared if kept != anew}


def comparisons(fleet: Fleet, with_mirrors: bool = True) -> Iterator[Comparison]:
    """Yield the indexes of all running hosts. Mirrors can be compared only while every host reaches the leader."""
    leader = fleet.leader()
    for machine in fleet.machines:
        for mailbox in machine.host.system.mailboxes() if machine.alive else ():
            actor = mailbox.actor
            found = list(_of_actor(actor))
            if with_mirrors and leader is not None and isinstance(actor, StoreClient):
                found += _of_mirrors(actor, leader.host.raft.view.store)
            yield from ((f"{mailbox.path}: {name}", kept, anew) for name, kept, anew in found)


def _of_mirrors(actor: StoreClient, store: Store) -> Iterator[Comparison]:
    for mirror in actor._mirrors:
        kept = {key: item.value for key, item in mirror.items.items()} if mirror.ready else None
        stored = {key: item.value for key, item in store.range(mirror.prefix, mirror._end)}
        yield f"mirror of {mirror.prefix!r}", kept, stored


def _of_actor(actor: object) -> Iterator[Comparison]:
    if type(actor) is Control and all(map(actor.fleet.follows, actor.fleet._mirrors)):
        yield from _of_commands(actor.fleet)
    if isinstance(actor, IndexedActor) and actor.is_mirrored:
        yield from _of_records(actor._indexes, actor)
    if isinstance(actor, Releases) and actor.is_mirrored:
        yield from _of_verdicts(actor._unit_states())
    if isinstance(actor, Scheduler) and actor._view is not None and actor.is_mirrored:
        yield from _of_scheduler(actor, actor._view)
    if isinstance(actor, RouteKeeper) and actor.may_decide:
        claims = [claim for unit, item in _units(actor) for claim in stored_claims(unit, item)]
        by_route = {claim.route: {other for other in claims if other.route == claim.route} for claim in claims}
        yield "routes", actor._by_route, by_route
    if isinstance(actor, service_records.ServiceRecords) and actor.may_decide and actor.is_busy:
        names = Claims()
        for unit, item in _units(actor):
            if service_records.may_serve(item.value):
                names.replace(unit, service_records._claim(unit, unit_record(item.value).content))
        yield "names", _names(actor._claims), _names(names)


def _names(claims: Claims) -> object:
    return claims._units, claims._spellings, claims._holders


def _units(mirrors: Any) -> list[tuple[str, Any]]:
    return [(name_in(UNITS, key), item) for key, item in mirrors.items(UNITS).items()]


def _of_records(indexes: FleetIndexes, mirrors: Any) -> Iterator[Comparison]:
    def machines(index: RecordIndex) -> object:
        return {unit: set(index.machines(unit)) for unit in index.units()}, index._counts

    def units(stored: StoredUnits) -> object:
        return stored.timers, stored._related, stored._aliased

    for prefix, index in indexes.by_unit.items():
        yield f"index of {prefix!r}", machines(index), machines(RecordIndex(prefix, mirrors.items(prefix)))
    yield "units", units(indexes.stored), units(StoredUnits(mirrors.items(UNITS)))


def _of_verdicts(kept: UnitStates) -> Iterator[Comparison]:
    anew = UnitStates(kept.stored, kept.items, kept.states_of, kept.places_of, kept.refusals)
    yield "verdicts", dict(kept.verdicts), {unit: anew._run(unit) for unit in kept.verdicts if unit in kept.stored}
    yield "instances", dict(kept.instances), {template: anew._files(template) for template in kept.instances}


def _of_commands(fleet: FleetMirror) -> Iterator[Comparison]:
    """The indexes that are built at their first use are used here, so that the next check finds them kept."""
    yield from _of_records(fleet._indexed, fleet)
    yield from _of_verdicts(unit_states(fleet))
    for name in (name_in(APPS, key) for key in fleet.items(APPS)):
        record = fleet.find(AppRecord, APPS, name)
        both = fleet.index(ServiceIndex).rows(name, record), service_rows(fleet, name, record)
        kept, anew = ([(row.unit, row.state, row.units, row.healthy) for row in rows] for rows in both)
        yield f"services of {name}", kept, anew
    yield "routes", _routes(fleet.index(RouteIndex)), _routes(RouteIndex(fleet))
    yield "counts", _counts(fleet.index(ServiceCounts)), _counts(ServiceCounts(fleet))
    yield "pages", _pages(fleet.index(UnitIndex)), _pages(UnitIndex(fleet))
    yield "troubles", _troubles(fleet.index(_SecondTroubleIndex)), _troubles(TroubleIndex(fleet))
    views = fleet.index(fleet_view._Views)
    if not views.open:
        view = views.lend(_NoPauses())
        new_view = fleet_view.FleetView(fleet, _NoPauses())
        _finish(view.read())
        _finish(new_view.read())
        views.take_back(view, True)
        yield "view", _placements(view.state), _placements(new_view.state)
        yield from _of_spreads(view.state)


class _SecondTroubleIndex(TroubleIndex):
    """The host's own index notes when it first sees a trouble, which a check must not affect."""


def _troubles(index: TroubleIndex) -> object:
    while index._step(records=200):
        pass
    entries = (entry for kind in Kind for entry in index.ledger.oldest(kind, index.ledger.count(kind)))
    return {entry.id: set(entry.keys) for entry in entries}, index.examiner.routed


def _routes(index: RouteIndex) -> object:
    _finish(index.refresh(_NoPauses()))
    by_route = [index.claims_to(route) for route in index.routes_after("")]
    return index.claims(), index.claims(beside=index.claims()), index.route_count, by_route


def _counts(index: ServiceCounts) -> object:
    _finish(index.refresh(_NoPauses()))
    return dict(index.counts), {service: set(index.services.sources(service)) for service, _ in index.counts}


def _pages(index: UnitIndex) -> object:
    call: Any = SimpleNamespace(fleet=index._fleet)
    reader = pages._Reader(call)
    index.use()
    while index.pending:
        index.read_next(reader.entry)
    return index.entries, index.by_state, index.by_app


def _of_scheduler(scheduler: Scheduler, kept: View) -> Iterator[Comparison]:
    def contents(view: View) -> object:
        places = view.places
        return view.units, places.placed, places.holders, view.missing, view.machines.lost, _placements(view.placements)

    if not scheduler._writing and not scheduler._is_reading:
        kept.begin(kept.now)  # Each pass begins like this, by applying the changes since the last one.
        anew = View(scheduler.items, spec_of, kept.now)
        yield "view", contents(kept), contents(anew)
        yield "host names", kept.reports.foreign_host_names, anew.reports.foreign_host_names
        yield from _of_spreads(kept.placements)


def _placements(state: Placements) -> object:
    loads = {machine: vars(state.load(machine)) for machine in state.machines}
    # A destroyed unit reserves nothing while it stops, so a new view does not look for it.
    leaving = {(machine, unit) for machine, units in state.leaving.items() for unit in units if unit in state.units}
    return state.machines, list(state.by_load()), set(state.units), state.where, leaving, loads


def _of_spreads(state: Placements) -> Iterator[Comparison]:
    for template, by_key in state._spreads.items():
        instances = [unit for unit, spec in state.units.items() if spec.name.template == template]
        hosts = [state.machines.get(machine) for unit in instances for machine in state.where.get(unit, ())]
        for key, counts in by_key.items():
            facts = [host.facts | {SITE_KEY: site_of(host.facts)} for host in hosts if host]
            yield f"spread of {template}", counts, Counter(known.get(key, "") for known in facts)


class _NoPauses(Pace):
    def __init__(self) -> None:
        pass

    async def _use(self, share: float) -> None:
        pass


def _finish(coroutine: Any) -> None:
    """Run a coroutine that never waits."""
    assert not list(coroutine.__await__())
