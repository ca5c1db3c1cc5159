"""Commands that show units: their state, files, status and history."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from actors.operator.arguments import Arguments, UnitArguments
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.rows import FileRow, UnitRow
from actors.operator.verbs.unit import ExplainArguments, RecordsArguments
from actors.operator.verbs.unit_status import StatusRow, UnitDetails, UnitEvent, UnitStateRow, UnitStatus
from actors.pace import Pace
from actors.replica.messages import ReplicaError
from actors.replica.window import scan
from argosy_core.rules.figures.values import UnitFigures
from argosy_core.rules.records import (
    MOVES,
    TIMERS,
    UNITS,
    Desired,
    EndpointRecord,
    Move,
    StateRecord,
    UnitRecord,
    key_of,
    name_in,
)
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.dialect import unmarked
from argosy_core.store.store import Store
from kernel.errors import BadRequest, Missing

from ...call import Call
from ...completion import Completion
from ...fleet_mirror import FleetMirror
from ...state.clones import log_horizon
from ...state.units import is_timer
from .explanations import why
from .logs import LogReply

#: The most requests to machines for one ``unit status``.
STATUS_SOURCES_MAX = 40
#: Lines of the log in a status.
STATUS_LINES = 10
#: The most units of a cluster whose units are listed in one answer; a message between hosts holds fewer.
LISTED_MAX = 200_000


async def list_units(call: Call, _: Arguments) -> list[UnitRow]:
    """All units but templates."""
    fleet = call.fleet
    completion = Completion(call.fleet)

    def of_unit(unit: str, _: UnitRecord) -> list[UnitRow]:
        is_listed = not names.parse(unit).is_template or bool(fleet.machines_of(unit))
        return as_seen(fleet, rows_of(fleet, unit, completion)) if is_listed else []

    return await _of_all_units(call, of_unit)


def _all_units(fleet: FleetMirror, limit: int | None = None) -> Iterable[str]:
    """The names of all units, for an answer with at most ``limit`` rows."""
    if len(fleet.items(UNITS)) > LISTED_MAX and (limit is None or limit > LISTED_MAX):
        raise BadRequest(
            f"listed_max: at most {LISTED_MAX} units can be listed at once; use the console, or name a unit"
        )
    return (name_in(UNITS, key) for key in scan(fleet.items(UNITS)))


async def _of_all_units[T](call: Call, rows_of_unit: Callable[[str, UnitRecord], list[T]]) -> list[T]:
    """The rows of all units, by name.  A long listing takes many turns, and does not show a single moment."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found: list[T] = []
    for unit in _all_units(fleet):
        record = fleet.unit(unit)
        fresh = rows_of_unit(unit, record) if record is not None else []
        found += fresh
        await pace.rows(len(fresh))
    return found


async def rows_in_turns(call: Call, units: Iterable[str]) -> list[UnitRow]:
    """As :func:`rows`, for many units."""
    fleet = call.fleet
    pace = Pace(call.actor)
    found = list[UnitRow]()
    completion = Completion(fleet)
    for unit in units:
        fresh = as_seen(fleet, rows_of(fleet, unit, completion))
        found += fresh
        await pace.rows(len(fresh))
    return found


def rows(fleet: FleetMirror, units: list[str]) -> list[UnitRow]:
    """One row for each unit and machine."""
    completion = Completion(fleet)
    return as_seen(fleet, [row for unit in units for row in rows_of(fleet, unit, completion)])


def as_seen(fleet: FleetMirror, found: list[UnitRow]) -> list[UnitRow]:
    """Add the age of the mirrors to rows; states are unknown if those are outdated, or on a stalled machine."""
    for row in found:
        row.last_seen_s = fleet.last_seen_s
        if (fleet.is_outdated and row.machine) or (row.stalled and not row.completed):
            row.active = row.sub = row.health = "unknown"
            row.since_s = None  # It is the age of the last known state.
    return found


def rows_of(fleet: FleetMirror, unit: str, completion: Completion, on: str = "") -> list[UnitRow]:
    """The rows of a unit as they are stored; ``on``: only that of the machine with this id."""
    record = fleet.unit(unit) or UnitRecord("", "", Desired.INACTIVE)
    states = fleet.states_of(unit, on)
    found = [_row(fleet, unit, machine, record, state) for machine, state in states.items()]
    for row, state in zip(found, states.values(), strict=True):
        row.completed = completion.is_completed(unit, record, state)
    found.sort(key=lambda row: row.machine)
    for machine in sorted(fleet.placements_of(unit, on).keys() - states.keys()):
        found.append(UnitRow(unit, fleet.machine_name(machine), record.desired, hash=record.hash))
    if not found:
        found = [UnitRow(unit, "", record.desired, hash=record.hash)]
    if is_timer(unit):
        if key_of(TIMERS, unit) in fleet.items(TIMERS):
            found[-1].active = "active"
            found[-1].sub = "waiting"
    elif record.desired is Desired.LAUNCHED and not states:
        found[-1].completed = completion.is_completed(unit, record, None)
        found[-1].waits = not found[-1].completed
    return found


def _row(fleet: FleetMirror, unit: str, machine: str, record: UnitRecord, state: StateRecord) -> UnitRow:
    has_processes = state.is_busy and state.sub not in ("exited", "auto-restart")
    figures = fleet.figures.unit(machine, unit) if has_processes else UnitFigures()
    return UnitRow(
        unit=unit,
        machine=fleet.machine_name(machine),
        desired=record.desired,
        load=state.load_state,
        active=state.active,
        sub=state.sub,
        health=state.health,
        restarts=state.restarts,
        hash=state.hash,
        pid_or_container=state.container or state.pid or None,
        since_s=round(max(0.0, fleet.wall() - state.since), 1),
        result=state.result,
        ports=state.ports,
        fence=state.fence,
        stalled=fleet.is_stalled(machine),
        **asdict(figures),
    )


# -- files ---------------------------------------------------------------------------------------------


def cat(call: Call, args: UnitArguments) -> str:
    """The file of a unit."""
    record = call.fleet.unit(call.fleet.known_unit(args.unit))
    if record is None:
        raise Missing(f"unknown unit {args.unit}")
    return unmarked(record.content)


async def list_files(call: Call, _: Arguments) -> list[FileRow]:
    """All unit files, templates included."""
    fleet = call.fleet

    def of_unit(unit: str, record: UnitRecord) -> list[FileRow]:
        return [FileRow(unit, record.hash, record.desired, sorted(map(fleet.machine_name, fleet.machines_of(unit))))]

    return await _of_all_units(call, of_unit)


async def list_records(call: Call, args: RecordsArguments) -> list[UnitDetails]:
    """Units by name, for the HTTP APIs that present them in their own formats."""
    if args.skip < 0 or (args.limit or 0) < 0:
        raise BadRequest("skip and limit must not be negative")
    fleet = call.fleet
    pace = Pace(call.actor)
    skip = args.skip
    found = list[UnitDetails]()
    for unit in _all_units(fleet, args.limit) if args.units is None else sorted(set(args.units)):
        if skip and args.units is None and args.states_on is None:  # one row each, so it need not be read
            skip -= 1
            await pace.count()
            continue
        fresh = _records_of(fleet, unit, args.states_on)
        found += fresh[skip:]
        skip = max(0, skip - len(fresh))
        if args.limit is not None and len(found) >= args.limit:
            break
        await pace.rows(len(fresh))
    return found[: args.limit]


def _records_of(fleet: FleetMirror, unit: str, states_on: str | None) -> list[UnitDetails]:
    if (record := fleet.unit(unit)) is None:
        return []
    details = _details(fleet, unit, record)
    if states_on is None:
        return [details]
    states = (state for state in details.states if states_on in ("", state.machine))
    return [replace(details, states=[state], machines=[state.machine] if state.machine else []) for state in states]


def _details(fleet: FleetMirror, unit: str, record: UnitRecord) -> UnitDetails:
    machines = sorted(fleet.machines_of(unit))
    content = unmarked(record.content)
    states = _states_of(fleet, unit, record)
    if content != record.content:  # fleet's clients expect the hash of the file that they are shown
        shown = parser.content_hash(content)
        states = [replace(state, hash=shown) if state.hash == record.hash else state for state in states]
    return UnitDetails(unit, content, record.desired, states, machines, len(machines) > 1)


def _states_of(fleet: FleetMirror, unit: str, record: UnitRecord) -> list[UnitStateRow]:
    if not is_timer(unit):
        return [
            UnitStateRow(
                machine,
                state.active not in ("inactive", "failed") or (state.is_over and state.run_id == record.run_id),
                state.hash,
                state.load_state,
                state.active,
                state.sub,
            )
            for machine, state in sorted(fleet.states_of(unit).items())
        ]
    # a timer is on no machine: the leader starts its service
    if key_of(TIMERS, unit) in fleet.items(TIMERS):
        return [UnitStateRow("", True, record.hash, "loaded", "active", "waiting")]
    if record.desired is Desired.INACTIVE:
        return []
    return [UnitStateRow("", False, record.hash, "loaded", "inactive", "dead")]


# -- one unit --------------------------------------------------------------------------------------------


def show_history(call: Call, args: UnitArguments) -> list[UnitEvent]:
    """The runs of a unit on its present machines, and the machines that it left; oldest first."""
    return _history(call.fleet, call.fleet.known_unit(args.unit))


def _history(fleet: FleetMirror, unit: str) -> list[UnitEvent]:
    events = []
    for machine, state in fleet.states_of(unit).items():
        where = fleet.machine_name(machine)
        for run in state.runs:
            events.append(UnitEvent(run.began, where, "started"))
            events.append(UnitEvent(run.ended, where, "ended", ", ".join(filter(None, (run.result, run.exit)))))
        event = {"active": "started", "failed": "failed", "inactive": "at rest"}.get(state.active, state.active)
        if event == "started" or not state.runs:
            events.append(UnitEvent(state.since, where, event))
    item = fleet.items(MOVES).get(key_of(MOVES, unit))
    for move in msgspec.json.decode(item.value, type=list[Move]) if item is not None else ():
        detail = f"to {fleet.machine_name(move.target)}: {move.why}" if move.target else move.why
        events.append(UnitEvent(move.time, fleet.machine_name(move.source), "left", detail))
    return sorted(events, key=lambda event: (event.time, event.event != "ended"))


async def _status_rows(call: Call, unit: str) -> list[StatusRow]:
    fleet = call.fleet
    keys = [endpoint.key for state in fleet.states_of(unit).values() for endpoint in state.endpoints]

    def read(store: Store) -> list[EndpointRecord]:
        return [EndpointRecord.load(store.live[key].value) for key in keys if key in store.live]

    try:
        records = await call.read(read, linearizable=False) if keys and not fleet.is_outdated else []
    except ReplicaError:  # this replica is damaged; the rest of the status is still useful
        records = []
    addresses = {
        fleet.machine_name(record.machine): record.addresses()
        for record in records
        if not (record.withdrawal or record.fallback_for)
    }
    return [StatusRow(**asdict(row), endpoints=addresses.get(row.machine, {})) for row in rows(fleet, [unit])]


async def show_status(call: Call, args: ExplainArguments) -> UnitStatus:
    """A unit's rows, reason, history, processes and last log lines."""
    fleet = call.fleet
    unit = fleet.known_unit(args.unit)
    found = await _status_rows(call, unit)
    status = UnitStatus(unit, found, await why(call, args), _history(fleet, unit), [], [])
    horizon = await log_horizon(call)
    log = unit_verbs.LOG_HERE(unit, lines=STATUS_LINES, since=horizon(unit))
    processes = unit_verbs.PROCESSES_HERE(unit)
    asked = [(m, command) for m in fleet.states_of(unit) for command in (log, processes)][:STATUS_SOURCES_MAX]
    answers = await call.on_all(asked)
    for (machine, command), answer in zip(asked, answers, strict=True):
        if isinstance(answer, Exception):
            continue
        if command is log:
            status.log += msgspec.convert(answer, LogReply).lines
        else:
            status.processes += [{"machine": fleet.machine_name(machine), **row} for row in answer]
    status.log = sorted(status.log)[-STATUS_LINES:]
    return status


async def list_processes(call: Call, args: UnitArguments) -> Any:
    """The processes of a unit on this machine."""
    state = call.fleet.states_of(args.unit).get(call.host.machine)
    container, pid = (state.container or "", state.pid) if state is not None else ("", 0)
    running = call.host.ports.processes.running
    return await call.actor.outcome(lambda done: running(args.unit, container, pid, lambda found: done(found, None)))
