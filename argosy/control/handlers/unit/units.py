"""Commands that change the desired state of units: submit, start, stop, load, unload, restart, reload, destroy."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from actors.operator.arguments import UnitArguments, UnitsArguments
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.unit import ChangeArguments, Destroyed, SubmitArguments, Submitted
from actors.pace import Pace
from actors.replica.messages import TIMED_OUT, ReplicaError
from actors.stored_units import StoredUnits, new_record
from actors.unit.messages import DiscardContainer, Reload
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import TIMERS, UNITS, Desired, StateRecord, key_of
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.unitfile import parser, readings
from argosy_core.rules.unitfile.dialect import unmarked
from argosy_core.rules.volumes import partitions
from argosy_core.store import commands
from kernel.errors import Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...changes.edits import (
    EDIT_BATCH,
    Edits,
    change_units,
    check_files,
    new_meanings,
    parts,
    refuse_cycles,
    refuse_other_names,
    want,
    want_with_others,
)
from ...fleet_mirror import CHECK_S, FleetMirror
from ...state.units import finished_run, is_timer, unit_names
from ...troubles.plans import volatile_paths
from .explanations import in_short, start_hold
from .listings import rows_in_turns
from .resuming import catch_up_since, require_effect
from .starting import is_any_in_time

#: Units that are explained when a change takes too long.
EXPLAINED_MAX = 10
#: Between two passes over many units that it waits for, a command rests so many times as long as one took.
PASS_REST = 4.0
PASS_REST_S_MAX = 1.0


# -- files -------------------------------------------------------------------------------------------


async def submit(call: Call, args: SubmitArguments) -> Submitted:
    """Check and store unit files."""
    checked = await check_files(call, args, is_whole=False)
    files = checked.texts
    warnings = checked.warnings + (await new_meanings(call, checked) if args.replace else [])
    changes: dict[str, str] = {}
    kept: dict[str, str] = {}  # warnings, by unit
    notes: list[str] = []

    def store(known: StoredUnits, left: list[str]) -> Edits:
        edits: Edits = {}
        refuse_other_names(known, checked)
        notes[:] = refuse_cycles(known, checked)
        for unit in left:
            kept.pop(unit, None)
            old = known[unit].record if unit in known else None
            digest = parser.content_hash(files[unit])
            if old is None:
                changes[unit], record = "created", new_record(files[unit])
            elif old.hash == digest:
                changes[unit] = "none"
                continue
            elif not args.replace:
                changes[unit], kept[unit] = "kept", _about_kept(unit, old.content, files[unit])
                continue
            else:  # what the record says beside the file stays, also if an earlier version wrote it
                admit(call, Request(Kind.REPLACEMENT, units=(unit,)))
                changes[unit], record = "replaced", replace(old, content=files[unit], hash=digest, next=None)
            if args.unload:
                record = replace(record, desired=Desired.INACTIVE)
            edits[unit] = commands.put(key_of(UNITS, unit), record.dump())
        return edits

    revision = await change_units(call, list(files), store)
    await call.fleet.catch_up(UNITS, revision)  # the next command finds the units here, also by their aliases
    notes += await volatile_paths.warnings(call, files)
    return Submitted(
        [{"unit": unit, "change": change} for unit, change in changes.items()], [*warnings, *kept.values(), *notes]
    )


def _about_kept(unit: str, stored: str, given: str) -> str:
    if unmarked(stored) != unmarked(given):
        return f"{unit} differs from what is stored; --replace takes the new one"
    changes = "; ".join([*readings.changes(unit, stored, given), *partitions.changes(unit, stored, given)])
    return f"{unit} keeps the meaning that an earlier version gave it; --replace changes {changes}"


async def destroy(call: Call, args: ChangeArguments) -> Destroyed | bool:
    """Stop units and delete their files."""
    fleet = call.fleet
    units = await unit_names(call, args.units)
    stopped: set[str] = set()

    def delete(known: StoredUnits, left: list[str]) -> Edits:
        missing = [unit for unit in left if unit not in known]
        if missing:
            raise Missing(f"unknown unit {', '.join(missing)}")
        plan = dependencies.plan("stop", left, known.related_to(left), known.spec)
        gone: Edits = {unit: commands.delete(key_of(UNITS, unit)) for unit in left}
        stops = want(fleet, known, known.launched(plan.stop), Desired.LOADED)
        stopped.update(stops)
        return stops | gone

    revision = await change_units(call, units, delete, in_parts=True)
    if not args.no_block and await _wait_for(call, units, revision, _is_gone, args.within) is not None:
        raise ReplicaError(TIMED_OUT, "still stopping: " + ", ".join(units))
    return Destroyed(units, sorted(stopped.difference(units))) if args.report else True


# -- starting and stopping -----------------------------------------------------------------------------


async def start(call: Call, args: ChangeArguments) -> list[UnitRow]:
    """Start units and wait until they run."""
    return await _set_desired(call, args, "start", Desired.LAUNCHED, _is_started)


async def stop(call: Call, args: ChangeArguments) -> list[UnitRow]:
    """Stop units; they keep their machines."""
    return await _set_desired(call, args, "stop", Desired.LOADED, _is_stopped)


async def load(call: Call, args: ChangeArguments) -> list[UnitRow]:
    """Place units on machines without starting them."""
    return await _set_desired(call, args, "stop", Desired.LOADED, _is_loaded)


async def unload(call: Call, args: ChangeArguments) -> list[UnitRow]:
    """Stop units and take them off their machines."""
    return await _set_desired(call, args, "stop", Desired.INACTIVE, _is_gone)


async def restart(call: Call, args: ChangeArguments) -> list[UnitRow]:
    """Restart units, as a new run."""
    return await _set_desired(call, args, "restart", Desired.LAUNCHED, _is_started)


async def _set_desired(
    call: Call, args: ChangeArguments, verb: str, desired: Desired, is_done: Callable[[FleetMirror, str], bool]
) -> list[UnitRow]:
    """Change the desired state of units, and wait until they reach it.

    ``verb``: what this means for units that depend on them (``start``, ``stop`` or ``restart``).
    """
    fleet = call.fleet
    is_start = desired is Desired.LAUNCHED
    units = await unit_names(call, args.units, verb, paths=True)
    if args.sent_s_ago:
        sent_at = await catch_up_since(call, args.sent_s_ago)
        edits = want(fleet, fleet.stored_units(), units, desired, again=verb == "restart")
        require_effect(fleet, edits, desired, sent_at)
        revision = fleet.revision(UNITS)
    else:
        revision = await change_units(
            call, units, lambda known, left: want_with_others(fleet, known, left, verb, desired), in_parts=True
        )

    if args.no_block:
        left = await _wait_for(call, [], revision, is_done, args.within)
    elif is_start and args.awaits_starts and args.within > 0:
        left = await _await_starts(call, units, revision, args.within)
    else:
        left = await _wait_for(call, units, revision, is_done, args.within, is_start)
    if left is not None:
        raise ReplicaError(TIMED_OUT, "not done in time: " + "; ".join(await in_short(call, left[:EXPLAINED_MAX])))
    return await rows_in_turns(call, units)


async def _await_starts(call: Call, units: list[str], revision: int, seconds: float) -> list[str] | None:
    """Wait until units have started, and return those that have not once ``seconds`` have passed without progress."""
    began = call.actor.now()
    while left := await _wait_for(call, units, revision, _is_started, seconds, is_start=True):
        if len(left) >= len(units) and not is_any_in_time(call.fleet, left[:EDIT_BATCH], call.actor.now() - began):
            return left
        units = left
    return None


async def _wait_for(
    call: Call,
    units: list[str],
    revision: int,
    is_done: Callable[[FleetMirror, str], bool],
    seconds: float,
    is_start: bool = False,
) -> list[str] | None:
    """Wait until a change shows here and the units are done: None, or those that are not when the time is up.

    Of many units, one that was seen to be done is not looked at again.
    """
    fleet = call.fleet
    pace = Pace(call.actor)
    deadline = call.actor.now() + seconds

    def waiting(some: list[str]) -> list[str]:
        failures = [why for unit in some if (why := _start_failure(fleet, unit))] if is_start else []
        if failures:
            raise Failed("; ".join(failures))
        return [unit for unit in some if not is_done(fleet, unit)]

    if not await call.until(lambda: fleet.revision(UNITS) >= revision or None, seconds):
        return units
    while len(units) > EDIT_BATCH:
        began = call.actor.now()
        left = list[str]()
        for part in parts(units):
            left += waiting(part)
            await pace.rows(len(part))
        if (units := left) and call.actor.now() >= deadline:
            return units
        if len(units) > EDIT_BATCH:
            rest = max(CHECK_S, PASS_REST * (call.actor.now() - began))
            await call.actor.sleep(min(rest, PASS_REST_S_MAX, deadline - call.actor.now()))
    is_over = await call.until(lambda: not waiting(units) or None, deadline - call.actor.now())
    return None if is_over else waiting(units) or None


def _current_states(fleet: FleetMirror, unit: str) -> list[StateRecord]:
    """The unit's states in its current run; none while a machine still reports an earlier run."""
    record = fleet.unit(unit)
    states = fleet.states_of(unit).values()
    return list(states) if record is not None and all(state.run_id == record.run_id for state in states) else []


def _start_failure(fleet: FleetMirror, unit: str) -> str:
    """Why a unit does not start by itself any more; empty while it may."""
    if is_timer(unit) or not fleet.placements_of(unit):
        return ""
    hold = start_hold(fleet, unit)
    if hold is not None:
        return f"{unit} is not started: {hold.hold}" if hold.blocked else ""
    for state in _current_states(fleet, unit):
        if state.active == "failed":
            problem = state.problem or state.result
            how = state.last_exit or "no exit"
            return f"{unit} failed: {problem} ({how}); 'argosy unit status {unit}' shows its log"
    return ""


def _is_started(fleet: FleetMirror, unit: str) -> bool:
    if is_timer(unit):
        return key_of(TIMERS, unit) in fleet.items(TIMERS)
    if (record := fleet.unit(unit)) is not None and finished_run(fleet, unit, record) is not None:
        return True
    if not fleet.placements_of(unit) or start_hold(fleet, unit) is not None:
        return False
    states = _current_states(fleet, unit)
    return bool(states) and all(
        (state.active == "active" and state.health != "failing") or (state.is_over and state.active != "failed")
        for state in states
    )


def _is_stopped(fleet: FleetMirror, unit: str) -> bool:
    return not any(state.is_any_run_busy for state in fleet.states_of(unit).values())


def _is_loaded(fleet: FleetMirror, unit: str) -> bool:
    is_there = bool(fleet.placements_of(unit)) and bool(fleet.states_of(unit))
    return is_timer(unit) or (is_there and _is_stopped(fleet, unit))


def _is_gone(fleet: FleetMirror, unit: str) -> bool:
    return not fleet.placements_of(unit) and not fleet.states_of(unit)


# -- reloading -----------------------------------------------------------------------------------------


async def reload(call: Call, args: UnitsArguments) -> list[dict[str, str]]:
    """Run ExecReload=, or what stands for it, on every machine where the units run."""
    fleet = call.fleet
    running = []
    for unit in await unit_names(call, args.units, paths=True):
        machines = [machine for machine, state in fleet.states_of(unit).items() if state.active == "active"]
        if not machines:
            fleet.known_unit(unit)
            raise Failed(f"{unit} does not run, so it cannot be reloaded; 'argosy unit start {unit}' starts it")
        running += [(unit, machine) for machine in sorted(machines)]
    for answer in await call.on_all([(machine, unit_verbs.RELOAD_HERE(unit)) for unit, machine in running]):
        if isinstance(answer, Exception):
            raise answer
    return [{"unit": unit, "machine": fleet.machine_name(machine)} for unit, machine in running]


def reload_here(call: Call, args: UnitArguments) -> bool:
    """Reload a unit on this machine."""
    call.supervisor(args.unit).tell(Reload())
    return True


def discard_container_here(call: Call, args: UnitArguments) -> None:
    """Remove the container that a stopped unit keeps on this machine."""
    call.supervisor(args.unit).tell(DiscardContainer())
