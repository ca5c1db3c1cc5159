"""The command that begins a rolling restart and waits for it; the leader carries it out."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.unit import ChangeArguments, VersionArguments
from actors.replica.messages import TIMED_OUT, ReplicaError
from actors.stored_units import StoredUnits
from actors.update.previous_system import newer_settings
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.deploy.restart import RESTARTS, RestartRecord, Service
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile import names
from argosy_core.rules.wording import first_of
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...changes.edits import EDIT_TRIES, refuse_many_instances
from ...changes.storage_guards import refuse_storage_units
from ...fleet_mirror import FleetMirror
from ...start_order import Replacement, choose
from ...state.app_records import unit_states
from ...state.units import is_timer, unit_names
from .explanations import in_short
from .listings import rows_in_turns
from .resuming import catch_up_since, require_restarted
from .starting import is_any_under_way

#: The most templates in one command: their restarts begin in one transaction.
TEMPLATES_MAX = 100


@dataclass(frozen=True, slots=True)
class OfApplication:
    """What ``app restart`` adds to a rolling restart. It restarts no units but those that it names."""

    name: str
    stops_first: bool
    #: The order of the started services. Without it, the units are grouped as by ``unit restart``.
    services: Mapping[str, Service] = field(default_factory=dict)


async def restart_rolling(call: Call, args: ChangeArguments, app: OfApplication | None = None) -> list[UnitRow]:
    """Restart units, as few at a time as MaxUnavailable= says, and wait until all are healthy again."""
    if args.sent_s_ago:
        groups = await _find_begun(call, args, app)
    else:
        groups = await _order(call, args, app)
    if not args.no_block:
        await _await_end(call, groups, args)
    return await rows_in_turns(call, (unit for units in groups.values() for unit in units if call.fleet.unit(unit)))


async def _find_begun(call: Call, args: ChangeArguments, app: OfApplication | None) -> dict[str, list[str]]:
    """Return the groups of a restart that a lost host has begun. Those that have succeeded have no record."""
    fleet = call.fleet
    sent_at = await catch_up_since(call, args.sent_s_ago)
    groups = _by_record(_groups(fleet, await unit_names(call, args.units, paths=True), app), app)
    pending = {unit for record in _records(fleet, groups) if record.since >= sent_at for unit in record.units}
    require_restarted(fleet, [unit for units in groups.values() for unit in units if unit not in pending], sent_at)
    return groups


async def _order(call: Call, args: ChangeArguments, app: OfApplication | None) -> dict[str, list[str]]:
    """Begin the restarts, and return their groups."""
    fleet = call.fleet
    for _ in range(EDIT_TRIES):
        await call.read(lambda store: None)  # a quorum confirms that this replica is up to date
        await call.actor.events_taken()
        groups = _groups(fleet, await unit_names(call, args.units, paths=True), app)
        await refuse_storage_units(call, groups)
        starts_first = await _starting_first(call, app.name, groups) if app and not app.stops_first else set[str]()
        owners = {*groups, *(unit for units in groups.values() for unit in units)}
        admission = admit(call, Request(Kind.RESTART, (app.name,) if app else (), units=tuple(sorted(owners))))
        groups = _by_record(groups, app)
        guards, steps = _begin(fleet, groups, call.wall(), app, starts_first)
        if revision := await call.transaction([*guards, *admission.guards], [*steps, *admission.steps]):
            break
    else:
        raise Failed("too many concurrent changes to the same units; nothing was changed")
    await fleet.catch_up(RESTARTS, revision)
    return groups


async def list_newer_settings(call: Call, args: VersionArguments) -> list[str]:
    """Return the first settings for which an earlier version would stop their units."""
    return await newer_settings(call.actor, args.argosy)


def _groups(fleet: FleetMirror, full_names: list[str], app: OfApplication | None) -> dict[str, list[str]]:
    """The launched units that a command names, by the name of their restart."""
    known = fleet.stored_units()
    named: list[str] = []
    refuse_many_instances(fleet, full_names)
    for unit in full_names:
        is_template = names.parse(unit).is_template
        units = known.instances(unit) if is_template else [unit]
        _check(known, unit, units, may_be_global=app is not None)
        named += known.launched(units)
    groups: dict[str, list[str]] = {}
    for unit in sorted(set(named)):
        groups.setdefault(names.parse(unit).template, []).append(unit)
    if len(groups) > TEMPLATES_MAX:
        raise BadRequest(f"templates_max: a command restarts the instances of at most {TEMPLATES_MAX} templates")
    return {template or units[0]: units for template, units in groups.items()}


def _by_record(groups: dict[str, list[str]], app: OfApplication | None) -> dict[str, list[str]]:
    """Join the groups of an ordered restart, which has one record.

    That never has the name of a template, so a leader that ignores the order still restarts all its units, one by one.
    """
    if app is None or not app.services:
        return groups
    units = sorted(unit for units in groups.values() for unit in units)
    return {units[0]: units}


async def _starting_first(call: Call, application: str, groups: dict[str, list[str]]) -> set[str]:
    """Return the units of an application whose new runs start before their previous ones stop."""
    known = call.fleet.stored_units()
    services: dict[str, list[str]] = {}
    for unit in (unit for units in groups.values() for unit in units):
        services.setdefault(names.parse(unit).template or unit, []).append(unit)
    replaced = {name: Replacement(units, known[units[0]].record.content) for name, units in services.items()}
    order = await choose(call, application, replaced, has_window=False)
    return {unit for name in order.starts_first for unit in services[name]}


def _check(known: StoredUnits, name: str, units: list[str], may_be_global: bool) -> None:
    """Refuse a unit, or a template with these instances, that cannot be restarted in steps."""
    if name not in known and not any(unit in known for unit in units):
        raise Missing(f"unknown unit {name}")
    if is_timer(name):
        raise BadRequest(f"{name} is a timer: restart it without --rolling")
    if not (launched := known.launched(units)):
        raise Failed(f"{name} is not started; 'argosy unit start' starts it")
    if not may_be_global and (spec := known.spec(launched[0])) is not None and spec.is_global:
        raise BadRequest(f"{name} is global: 'argosy unit update' with a changed file restarts it machine by machine")


def _begin(
    fleet: FleetMirror, groups: dict[str, list[str]], now: float, app: OfApplication | None, starts_first: set[str]
) -> tuple[list[Compare], list[Operation]]:
    """The transaction that begins the restarts; one that is under way gets the further units."""
    known = fleet.stored_units()
    guards = []
    steps = []
    for name, units in groups.items():
        key = key_of(RESTARTS, name)
        active = fleet.find(RestartRecord, RESTARTS, name)
        record = RestartRecord({unit: known[unit].record.run_id for unit in units}, (), round(now, 3))
        overlapping = starts_first.intersection(units)
        services = dict(app.services) if app else {}
        if active is not None and not active.failure:
            overlapping.update(unit for unit in active.starts_first if unit not in record.waiting)
            restarted = tuple(unit for unit in active.restarted if unit not in record.waiting)
            record = RestartRecord(active.waiting | record.waiting, restarted, record.since)
            services = services or active.services
        record = replace(record, is_alone=app is not None, starts_first=tuple(sorted(overlapping)), services=services)
        guards.append(commands.modified_at(key, fleet.items(RESTARTS)[key].mod if active is not None else 0))
        steps.append(commands.put(key, record.dump()))
    return guards, steps


async def _await_end(call: Call, groups: dict[str, list[str]], args: ChangeArguments) -> None:
    """Wait until the restarts have ended. The leader fails one whose unit misses its deadline."""
    fleet = call.fleet
    seconds = args.within
    while not await call.until(lambda: _is_over(fleet, groups) or None, seconds):
        records = _records(fleet, groups)
        if not records:
            return
        restarted = [unit for record in records for unit in record.restarted]
        seconds = args.within if is_any_under_way(fleet, restarted) else _patience_left(call, records, args.within)
        if not args.awaits_starts or seconds <= 0:
            raise ReplicaError(TIMED_OUT, await _why_not(call, records[0]))


def _patience_left(call: Call, records: list[RestartRecord], within: float) -> float:
    """Return the seconds until the restart of an application has made no progress for ``within`` seconds."""
    progress = max((record.since for record in records if record.is_alone), default=0.0)
    return round(min(progress + within - call.wall(), within), 3)


def _records(fleet: FleetMirror, groups: dict[str, list[str]]) -> list[RestartRecord]:
    return [record for name in groups if (record := fleet.find(RestartRecord, RESTARTS, name)) is not None]


def _is_over(fleet: FleetMirror, groups: dict[str, list[str]]) -> bool:
    records = _records(fleet, groups)
    for record in records:
        if record.failure:
            raise Failed(f"the restart was stopped, because {record.failure}; not restarted: {_some(record)}")
    return not records


async def _why_not(call: Call, record: RestartRecord) -> str:
    runs = unit_states(call.fleet).seen("", record.restarted)
    first = sorted(record.restarted, key=lambda unit: runs[unit].is_up(unit))[:1]
    now = "".join(await in_short(call, first)) or "waiting for other instances to be healthy"
    for unit, seen in unit_states(call.fleet).seen("", first).items():
        if unit in seen.runs and seen.runs[unit].state.signaled_at is not None:
            now = f"{unit}: {seen.runs[unit].state.reason} (a longer --timeout waits for that)"
        elif unit in seen.runs and seen.runs[unit].restarts:
            ending = _last_exit(call.fleet, unit)
            now = f"{unit} has been restarted {seen.runs[unit].restarts} times, and has exited with {ending}"
        elif unit in seen.runs and seen.runs[unit].is_held:
            now += " (repair that; 'argosy unit list' shows its state)"
        elif unit in seen.runs and seen.runs[unit].state.is_unproven:
            now = f"{unit}: {seen.runs[unit].state.reason}"
    return f"not done in time, and the cluster goes on with it: {now}; still to be restarted: {_some(record)}"


def _last_exit(fleet: FleetMirror, unit: str) -> str:
    exits = (run.exit for state in fleet.states_of(unit).values() for run in state.runs[-1:])
    return next(exits, "").removeprefix("exit ") or "an error"


def _some(record: RestartRecord) -> str:
    return first_of(list(record.waiting), 5) or "none"
