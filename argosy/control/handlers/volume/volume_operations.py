"""The handlers that begin, show and cancel operations on volumes, such as moves and restores.

An operation begins in three steps:

1. *Draft* it: choose its machines, and the origin of its data.
2. *Plan* it: find all volumes and units that it affects, and refuse it if it conflicts with other work.
3. Store it, provided that no other operation has begun since step 2. Otherwise plan it again.

A crash before step 3 stops no unit and changes no data. At most, an unused block volume has been assigned a machine.
After step 3 the leader carries the operation out, as ``argosy_core/rules/volumes/operations.py`` describes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable
from typing import Literal

from msgspec.structs import replace

from actors.leader.scheduling import inventory
from actors.leader.volumes import storage_ledger
from actors.operator.verbs.volume import OperationArguments, OperationRow, StartMoveArguments, VolumeArguments
from argosy_core.rules import claims
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.apps.records import APPS, owner_of
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import (
    LAST_VOLUME_OPERATION,
    MOVES,
    PLACES,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    PlaceRecord,
    VolumeCopy,
    VolumeOperation,
    VolumePhase,
    key_of,
)
from argosy_core.rules.records.units import Sequel
from argosy_core.rules.scheduling import volume_plans as plans
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.storage import snapshots
from argosy_core.rules.storage.volumes import ReplicatedVolume
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import dependents, emptying, kept, operations
from argosy_core.rules.volumes.operations import RUNNING_MAX, is_in_place, may_cancel
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...fleet_mirror import FleetMirror
from ...fleet_view import FleetView, view_of
from ...state.starts_at_work import start_warnings, units_of_application
from ...state.units import finished_run
from ...state.volumes import all_copies, find_copy, is_emptied, refuse_emptied, running_on
from ..unit.explanations import in_short
from .volumes import commit_change

#: Attempts to store a change while others change the same keys.
ATTEMPTS_MAX = 5
#: Seconds for which an operation waits until the one before it has deleted its files.
_CLEANING_S = 10.0
#: The most units for which an answer explains why they have not started.
_EXPLAINED_MAX = 3

_PLANNERS: dict[str, Callable[[Placements, Container[str], str, str, str, Collection[str]], plans.Plan]] = {
    "move": plans.move,
    "restore": plans.restore,
    "import": plans.fill,
}


async def move(call: Call, args: StartMoveArguments) -> OperationRow:
    """Begin to move a volume, or return the same move if it is under way. A move to its own machine cancels one."""
    fleet = call.fleet
    volume = args.volume
    target = fleet.find_machine(args.machine)
    ledger, _ = await call.read(storage_ledger.read)
    record = ledger.active(volume)
    if record is not None:
        if record.kind == "shared":
            raise BadRequest(f"{volume} is a shared volume, which is on no machine; move its units instead")
        require_mounter(fleet, target)
    source, copy = find_copy(fleet, volume, args.source)
    if source == target:
        if copy.target or any(operation.kind == "move" for operation in running_on(fleet, volume)):
            return await cancel(call, VolumeArguments(volume, source))
        return OperationRow("", volume, copy.machine)
    if not fleet.is_alive(source):
        advice = f"'argosy volume restore {volume} --machine {fleet.machine_name(target)}' uses a backup"
        raise Failed(f"{copy.machine} is lost, so {volume} cannot be read there; {advice}")
    return await begin_operation(call, draft_operation(call, "move", volume, source, target))


async def draft_replicated(call: Call, volume: str, record: ReplicatedVolume, wanted: str) -> VolumeOperation:
    """Draft a restore of a replicated volume: on the machine that mounts it, or else on ``wanted``, or else on any."""
    fleet = call.fleet
    target = fleet.find_machine(wanted) if wanted else ""
    home = next((machine for name, machine in all_copies(fleet) if name == volume), "")
    if home and target not in ("", home):
        advice = f"leave out --machine, or 'argosy volume move {volume} {wanted}' first"
        raise BadRequest(f"{volume} is mounted on {fleet.machine_name(home)}; {advice}")
    target = require_mounter(fleet, home or target)
    if record.kind == "block" and not home:  # No unit has been placed with it yet.
        guards = [commands.absent(key_of(VOLUMES, machine, volume)) for machine in storage_ledger.mounters(fleet.items)]
        copy = VolumeCopy(fleet.machine_name(target), ())
        await commit_change(call, volume, guards, [commands.put(key_of(VOLUMES, target, volume), copy.dump())])
    draft = draft_operation(call, "restore", volume, target, target)
    return replace(draft, stored=record.name, source_name=draft.target_name)


def require_mounter(fleet: FleetMirror, machine: str = "") -> str:
    """Return ``machine`` if it can mount replicated volumes, or any that can if none is named. Raise otherwise."""
    mounters = storage_ledger.mounters(fleet.items)
    if machine and machine not in mounters:
        reason = (fleet.machines()[machine].cannot_mount or "upgrade it") if fleet.is_alive(machine) else "it is lost"
        raise Failed(f"{fleet.machine_name(machine)} cannot mount replicated volumes: {reason}")
    if not mounters:
        raise Failed("no machine can mount replicated volumes; see 'argosy storage status'")
    return machine or next(iter(mounters))


def draft_operation(
    call: Call, kind: Literal["move", "restore", "import"], volume: str, source: str, target: str
) -> VolumeOperation:
    """Draft an operation, and refuse it if its target is lost (step 1)."""
    fleet = call.fleet
    now = call.wall()
    if not fleet.is_alive(target):
        raise Failed(f"{fleet.machine_name(target)} is lost")
    copy = all_copies(fleet).get((volume, source))
    return VolumeOperation(
        id=call.host.ports.rng.token()[:16],
        kind=kind,
        volume=volume,
        volumes=(),
        copied=(),
        units=(),
        source=source,
        source_name=copy.machine if copy is not None else "",
        target=target,
        target_name=fleet.machine_name(target),
        phase=VolumePhase.CHECKING,
        began=now,
        since=now,
    )


async def begin_operation(call: Call, draft: VolumeOperation) -> OperationRow:
    """Plan an operation and store it (steps 2 and 3). If the same one is under way, return that instead."""
    fleet = call.fleet
    kind = claims.kind_of_volume_operation(draft)
    for _ in range(ATTEMPTS_MAX):
        last_operation = await call.read(lambda store: store.live.get(LAST_VOLUME_OPERATION))
        last_revision = last_operation.mod if last_operation is not None else 0
        await fleet.catch_up(VOLUME_OPERATIONS, last_revision)
        for other in running_on(fleet, draft.volume):
            if _purpose(other) == _purpose(draft) and not other.canceled and draft.kind != "import":
                return await _row(call, other)
        at_work = [other for other in _running(fleet) if not operations.is_waiting(other)]
        if len(at_work) >= RUNNING_MAX:
            admit(call, Request(kind, volumes=(draft.volume,)))  # A conflict is the more useful error.
            raise Failed(
                f"operations_max: {RUNNING_MAX} volumes are being moved or restored; 'argosy volume list' shows them"
            )

        operation = await plan_operation(call, draft)
        admission = admit(call, request_for(fleet, kind, operation.volume, operation))
        guards = [commands.modified_at(LAST_VOLUME_OPERATION, last_revision), *admission.guards]
        writes = [
            commands.put(key_of(VOLUME_OPERATIONS, operation.id), operation.dump()),
            commands.put(LAST_VOLUME_OPERATION, operation.id.encode()),
            *admission.steps,
        ]
        revision = await call.transaction(guards, writes)
        if revision:
            await fleet.catch_up(VOLUME_OPERATIONS, revision)
            return await _row(call, operation)
    raise Failed("other operations on volumes are beginning right now; try again")


async def plan_operation(call: Call, draft: VolumeOperation) -> VolumeOperation:
    """Add its volumes and units to a draft (step 2). The plan is valid until ``LAST_VOLUME_OPERATION`` changes."""
    await call.until(lambda: None if _find_cleaning(call.fleet, (draft.volume,)) else True, _CLEANING_S)
    async with view_of(call) as view:
        return _planned(call, view, draft)


def request_for(fleet: FleetMirror, kind: Kind, volume: str, planned: VolumeOperation | None = None) -> Request:
    """Describe an operation on a volume for its admission.  It concerns every application that uses the volume."""
    users = set(planned.units if planned else ())
    for (name, _), copy in all_copies(fleet).items():
        if name == volume:
            users.update(copy.units)
    owners = {owner_of(record) for unit in users if (record := fleet.unit(unit)) is not None}
    if "." in volume:
        owners.add(volume.partition(".")[0])
    applications = tuple(sorted(name for name in owners if name and key_of(APPS, name) in fleet.items(APPS)))
    return Request(kind, applications, (volume, *(planned.volumes if planned else ())))


def _purpose(operation: VolumeOperation) -> tuple[str, ...]:
    """Return the values that are equal in two operations on a volume if the same command was given twice."""
    return (
        operations.title(operation),
        operation.source,
        operation.target,
        operation.repository,
        operation.snapshot,
        operation.application,
        str(operation.empties),
    )


class Wanted:
    """The units that should be placed."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet

    def __contains__(self, unit: object) -> bool:
        record = self._fleet.unit(str(unit))
        return record is not None and record.desired is not Desired.INACTIVE


def _running(fleet: FleetMirror) -> list[VolumeOperation]:
    """Return the unfinished operations, except those that wait for a lost machine and so give way to others."""
    running = (operation for operation in inventory.volume_operations(fleet.items) if not operation.phase.is_over)
    return [operation for operation in running if not claims.is_stranded(operation, fleet.is_alive(operation.target))]


def _planned(call: Call, view: FleetView, draft: VolumeOperation) -> VolumeOperation:
    """Do the work of :func:`plan_operation`, on one consistent view of the cluster."""
    fleet = call.fleet
    others = inventory.volume_operations(fleet.items)
    kind = claims.kind_of_volume_operation(draft)
    admit(call, Request(kind, volumes=(draft.volume,)))
    plan = _find_affected(fleet, view, draft)
    admit(call, Request(kind, volumes=plan.volumes))
    if other := _find_cleaning(fleet, plan.volumes):
        raise Failed(
            f"files of the last {operations.title(other)} of {other.volume} are still being deleted; try again"
        )

    deletes_source = operations.title(draft) in ("move", "replicate")
    if deletes_source and (loss := kept.obstacle(others, plan.copied, draft.source)):
        raise Failed(loss)

    is_single_restore = operations.title(draft) == "restore" and not draft.application
    to_restart = _dependents(view, draft.volume, plan.units) if is_single_restore else []
    left_out = to_restart[dependents.DEPENDENTS_MAX :]
    notes = draft.notes
    if left_out:
        notes += (f"restart {', '.join(left_out[:5])} and other dependents yourself: there are too many",)

    # Its position in the order of operations must not depend on this host's clock.
    began = max([draft.began, *(other.began + 0.001 for other in others)])
    movable = {volume for unit in plan.units for volume in view.state.units[unit].movable_volumes}
    target_keeps_data = any(other.kept_until and other.kept_bytes and other.target == draft.target for other in others)
    return replace(
        draft,
        dependents=tuple(to_restart[: dependents.DEPENDENTS_MAX]),
        notes=notes,
        spares=draft.keeps or target_keeps_data,
        promised_bytes=emptying.promised_bytes(others, draft.target) if draft.empties else 0,
        volumes=plan.volumes,
        copied=plan.copied,
        units=plan.units,
        placed=plan.placed,
        private=plan.private,
        began=began,
        ailing=_ailing(fleet, plan.units) if draft.kind == "move" or draft.conversion else (),
        sets_aside=draft.source not in ("", draft.target) and movable.issuperset(plan.copied),
    )


def _ailing(fleet: FleetMirror, units: Iterable[str]) -> tuple[str, ...]:
    """Return the units that serve although they fail their checks."""
    states = ((unit, state) for unit in units for state in fleet.states_of(unit).values())
    return tuple(unit for unit, state in states if state.gets_requests and state.health == "failing")


def _find_affected(fleet: FleetMirror, view: FleetView, draft: VolumeOperation) -> plans.Plan:
    """Return the volumes and units that an operation affects."""
    if draft.target not in view.state.machines:
        raise Failed(f"{draft.target_name} is lost")
    if draft.kind == "restore" and view.state.volumes.kind(draft.volume) == "shared":
        home = draft.target if draft.conversion else ""
        return plans.of_shared(view.state, Wanted(fleet), draft.volume, home, view.with_volumes)
    planner = _PLANNERS[draft.kind]
    return planner(view.state, Wanted(fleet), draft.volume, draft.source, draft.target, view.with_volumes)


def _find_cleaning(fleet: FleetMirror, volumes: Collection[str]) -> VolumeOperation | None:
    """Return an operation that is still deleting files of one of these volumes."""
    for other in inventory.volume_operations(fleet.items):
        if not set(volumes).isdisjoint(other.volumes) and _is_cleaning(fleet, other):
            return other
    return None


def _is_cleaning(fleet: FleetMirror, operation: VolumeOperation) -> bool:
    """Return whether an operation is still deleting files that would be in the way of the next.

    The files that were staged to fill a replicated volume are in nobody's way.
    """
    has_filled = bool(operation.stored) and not operation.conversion and operation.phase is VolumePhase.DONE
    return not has_filled and any(map(fleet.is_alive, operation.leftovers))


def _dependents(view: FleetView, volume: str, units: tuple[str, ...]) -> list[str]:
    """Return the services to restart after a restore, because they may have cached the replaced data.

    Many Compose files declare no dependency on their database. Then the application's other services all count.
    """
    users = [view.state.units[unit] for unit in units]
    others = [
        spec for spec in view.state.units.values() if (spec.related or spec.application) and not spec.name.is_template
    ]
    clients = dependents.of(users, others)
    if not clients and choices.holds_database(volume, users):
        applications = {spec.application for spec in users} - {""}
        clients = [spec for spec in others if spec.application in applications and _may_be_client(spec)]
    return sorted({spec.name.full for spec in clients}.difference(units))


def _may_be_client(spec: UnitSpec) -> bool:
    """Return whether a unit is neither a job nor a database."""
    return spec.type != "oneshot" and not any(choices.holds_database(volume, [spec]) for volume in spec.volumes)


async def cancel(call: Call, args: VolumeArguments) -> OperationRow:
    """End a move or restore that has not begun to put new data in place; the units keep running with the old data."""
    fleet = call.fleet
    for _ in range(ATTEMPTS_MAX):
        running = running_on(fleet, args.volume)
        if not running:
            return await _release(call, args)
        key = key_of(VOLUME_OPERATIONS, running[-1].id)
        item = await call.read(lambda store: store.live[key])  # noqa: B023 - it runs within this iteration
        operation = VolumeOperation.load(item.value)
        if not may_cancel(operation):
            raise Failed(f"it is too late to cancel: {operations.summary(operation)}")
        changed = replace(operation, canceled=True)
        if await call.transaction([commands.modified_at(key, item.mod)], [commands.put(key, changed.dump())]):
            return await _row(call, changed)
    raise Failed(f"volume {args.volume} is being changed right now; try again")


async def _release(call: Call, args: VolumeArguments) -> OperationRow:
    """Release a volume that is held without an operation, which happens when a client drives the move."""
    held = [machine for (name, machine), copy in all_copies(call.fleet).items() if name == args.volume and copy.target]
    machine, copy = find_copy(call.fleet, args.volume, args.machine or next(iter(held), ""))
    if not copy.target:
        raise Failed(f"volume {args.volume} is neither being moved nor restored")
    if copy.emptied:
        refuse_emptied(call.fleet, [args.volume])
    key = key_of(VOLUMES, machine, args.volume)
    guard = commands.modified_at(key, call.fleet.items(VOLUMES)[key].mod)
    if not await call.transaction([guard], [commands.put(key, replace(copy, target="").dump())]):
        raise Failed(f"volume {args.volume} is being changed right now; try again")
    return OperationRow("", args.volume, copy.machine, units=copy.units)


async def show(call: Call, args: OperationArguments) -> OperationRow:
    """Return an operation's state, from a linearizable read."""
    item = await call.read(lambda store: store.live.get(key_of(VOLUME_OPERATIONS, args.id)))
    if item is None:
        raise Missing(f"unknown operation {args.id}; 'argosy volume list' shows the volumes")
    await call.fleet.catch_up(VOLUME_OPERATIONS, item.mod)
    return await _row(call, VolumeOperation.load(item.value))


async def _row(call: Call, operation: VolumeOperation) -> OperationRow:
    """Describe an operation for clients. Once it is over, that includes the units that are not running yet."""
    fleet = call.fleet
    is_done = operation.phase is VolumePhase.DONE
    if is_done and operation.kind == "move" and (reversal := _reversal_of(fleet, operation)) is not None:
        row = replace(await _row(call, reversal), id=operation.id, notes=())
        if reversal.phase is VolumePhase.DONE:
            summary = f"it has returned to {reversal.target_name}, because {reversal.notes[0]}"
            return replace(row, phase=VolumePhase.FAILED, summary=summary)
        if not reversal.phase.is_over:
            return row
    home = operation.target if is_done else operation.source
    units = operation.units if operation.phase.is_over and fleet.is_alive(home) else ()
    is_incomplete = is_emptied(fleet, operation.volume, home)
    units = tuple(unit for unit in units if unit not in operation.ailing and not is_incomplete)
    if units and is_done:
        units += operation.dependents
    lost_volume_of = {
        unit: volume
        for (volume, machine), copy in all_copies(fleet).items()
        if not fleet.is_alive(machine)
        for unit in copy.units
    }
    expected = [unit for unit in units if unit not in lost_volume_of]
    starting, failing = _not_running(fleet, expected, is_move=is_done and operation.kind == "move")
    if is_done and not operation.stored and not fleet.is_alive(home):  # It was lost before the units had started.
        failing, _ = _not_running(fleet, list(operation.units), is_move=False)
    waiting = [
        f"{unit} waits for {lost_volume_of[unit]}, which is on a lost machine"
        for unit in units
        if unit in lost_volume_of
    ]
    return OperationRow(
        id=operation.id,
        volume=operation.volume,
        machine=fleet.machine_name(home) if operation.phase.is_over else operation.target_name,
        phase=operation.phase,
        summary=operations.summary(operation),
        activity=operations.activity(operation),
        volumes=operation.volumes,
        units=operation.units,
        snapshot=operation.snapshot_id,
        done_bytes=min(operation.done_bytes, operation.total_bytes),
        total_bytes=operation.total_bytes,
        notes=(*operation.notes, *waiting[:_EXPLAINED_MAX]),
        canceled=operation.canceled,
        cleaning=_is_cleaning(fleet, operation),
        starting=tuple(await in_short(call, starting[:_EXPLAINED_MAX])),
        warnings=second_copies(fleet, operation) + await _cut_starts(call, operation),
        failing=tuple(await in_short(call, failing[:_EXPLAINED_MAX])),
        is_waiting=operations.is_waiting(operation),
        kept_as=snapshots.label_of(conversions.kept_as(operation)),
        rate=operation.rate if operations.is_copying(operation) else 0,
        seconds_left=operations.seconds_left(operation),
        advanced=operation.advanced,
        may_cancel=may_cancel(operation),
        dependents=operation.dependents,
        path=operation.copy_of if operations.copies_path(operation) else "",
        is_replicated=operation.creates is not None,
        release=operation.release,
        empties=operation.empties,
        is_incomplete=is_incomplete,
    )


async def _cut_starts(call: Call, operation: VolumeOperation) -> tuple[str, ...]:
    """Warn of the starts at work that need the units which an operation stops."""
    if operation.phase.is_over:
        return ()
    units = [*operation.units, *operation.dependents]
    if operations.copies_path(operation):
        units = units_of_application(call.fleet, operation.application)
    return tuple(await start_warnings(call, "this", units))


def second_copies(fleet: FleetMirror, operation: VolumeOperation) -> tuple[str, ...]:
    """Return a warning if units may still be running on the lost machine whose data a restore replaces."""
    if operation.kind != "restore" or is_in_place(operation) or fleet.is_alive(operation.source):
        return ()
    return cut_off_warnings(fleet, operation.source, operation.source_name, operation.units)


def cut_off_warnings(fleet: FleetMirror, lost: str, machine: str, units: Collection[str]) -> tuple[str, ...]:
    """Return a warning if some units keep running on the machine with the id ``lost`` and the name ``machine``."""
    places = {unit: fleet.find(PlaceRecord, PLACES, f"{lost}/{unit}") for unit in units}
    kept = [unit for unit, place in places.items() if place is not None and place.on_partition == "keep"]
    if not kept:
        return ()
    return (
        f"if {machine} is only cut off, {', '.join(kept[:_EXPLAINED_MAX])} still runs there, and what it writes will "
        f"not be in the restored volume; switch {machine} off if you can. When it returns, that copy is stopped, and "
        "its data is kept",
    )


def _reversal_of(fleet: FleetMirror, move: VolumeOperation) -> VolumeOperation | None:
    """Return the last attempt of the cluster to undo a move, because a service has failed after it."""
    reversals = (other for other in inventory.volume_operations(fleet.items) if other.reverses == move.id)
    return max(reversals, key=lambda other: other.began, default=None)


def _is_on_trial(fleet: FleetMirror, unit: str) -> bool:
    """Return whether a unit has yet to work since its last move, and is sent back if it does not."""
    moves = inventory.moves_of(fleet.items(MOVES).get(key_of(MOVES, unit)))
    return bool(moves) and moves[-1].sequel in (Sequel.TRIAL, Sequel.RETURN)


def _not_running(fleet: FleetMirror, units: list[str], is_move: bool) -> tuple[list[str], list[str]]:
    """Return the services that should run but are not up yet, and those that have failed."""
    starting = []
    failing = []
    for unit in units:
        record = fleet.unit(unit)
        spec = fleet.stored_units().spec(unit)
        if record is None or spec is None or spec.is_job or record.desired is not Desired.LAUNCHED:
            continue
        if finished_run(fleet, unit, record) is not None:
            continue
        states = fleet.states_of(unit).values()
        if is_move and _is_on_trial(fleet, unit):
            starting.append(unit)
        elif any(state.active == "failed" for state in states):
            failing.append(unit)
        elif not any(state.is_well(record.run_id) for state in states):
            starting.append(unit)
    return starting, failing
