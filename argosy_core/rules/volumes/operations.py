"""The pure decision logic of an *operation*, which moves, restores, imports or converts volumes.

:func:`decide` takes a stored operation and the state of the cluster, and returns the next step. The leader carries that
out and stores the result (``actors/leader/volumes/volume_operations.py``). The *source* is the machine that has the
volumes, and the *target* the one that will have them. If they are the same, the operation is *in place*. Its
phases are::

    restore, import, replicate:  checking -> copying  -> stopping -> switching -> done
    move, localize, --in-place:  checking -> stopping -> copying  -> switching -> done

- ``checking`` measures the data, and makes sure that it fits.
- ``copying`` *stages* the new data in a directory, a clone or a new volume. The old data is not changed. An operation
  that belongs to an application is *held* at the end of this phase, until :func:`proceed` is applied to it.
- ``stopping`` bars units from the volumes, and waits until they have ended.
- ``switching`` puts the new data in place. From here on, the operation cannot be canceled.
- ``done`` lets the units use the new data. Only now is the old data deleted, unless it is kept (see ``kept.py``).

Each phase is stored before its work begins, and all work can be repeated. So after a crash of the leader, or a brief
one of a machine, the operation continues in the same phase. If the work fails, or a machine that it needs has no lease
for ``MACHINE_WAIT_S``, the outcome depends on the phase:

- Before ``switching``, the operation becomes ``failed``. The old data is intact, and the units may use it again. The
  staged data is deleted as soon as the target is up. If a restore fails and no machine has the volume, its units
  keep waiting instead of creating an empty one.
- In ``switching`` the same holds, unless the operation :func:`overwrites` the old data, as most restores in place do.
- If it does, the volume may be incomplete, so its units stay stopped. After an error, ``undoing`` puts the old data
  back, and leads to ``failed``. After a power cut, an operation on a local volume waits for as long as its machine
  belongs to the cluster, and then completes the switch (see ``argosy/drivers/volumes/staging.py``). For a replicated
  volume, another machine takes over at once if one can, and puts the old data back from a snapshot.
- In ``done`` and ``failed``, only the deletion of leftovers is delayed.

A restore with ``--in-place`` *empties* its volume. Its ``checking`` also reads the whole backup, its ``copying`` backs
up the old data, and its ``switching`` deletes that and fetches the new. Nothing can undo this. So the volume's record
is marked as ``emptied`` on entering ``switching``, and bars all units until this restore or a later one is ``done``.
If it belongs to an application, it is also held at the end of ``checking``, while the units still run.

The reasons are in docs/decisions/volumes.md#the-leader-moves-and-restores-volumes.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

from msgspec.structs import replace

from ..records import VOLUME_UNITS_MAX, VolumeCopy, VolumeOperation, VolumePhase
from ..storage import snapshots
from ..wording import format_size
from . import emptying, host_paths, old_copies
from .usage import contains

#: The maximum number of concurrent operations.
RUNNING_MAX = 4
#: The maximum number of volumes in one operation.
VOLUMES_MAX = 16
#: How many records of finished operations are kept.
KEPT_MAX = 100
#: Seconds for which the record of a finished operation is kept.
KEPT_S = 7 * 24 * 3600.0
#: Seconds for which an operation waits for a machine without a lease.
MACHINE_WAIT_S = 15.0
#: Seconds for which an operation waits for units to stop.
STOP_WAIT_S = 900.0
#: Seconds for which an import waits for the next piece.
CLIENT_WAIT_S = 90.0
#: Seconds for which a staged restore waits for the rest of its application.
HELD_S = 24 * 3600.0
CANCELED = "it was canceled"
#: Seconds over which the rate of a copy is averaged.
RATE_S = 10.0

CHECKING, STOPPING, COPYING, SWITCHING, UNDOING, DONE, FAILED = VolumePhase
_STOP_FIRST = (CHECKING, STOPPING, COPYING, SWITCHING)
_COPY_FIRST = (CHECKING, COPYING, STOPPING, SWITCHING)
#: The order of the phases, by the operation's :func:`title`.
_ORDER = {
    "move": _STOP_FIRST,
    "localize": _STOP_FIRST,
    "restore": _COPY_FIRST,
    "import": _COPY_FIRST,
    "replicate": _COPY_FIRST,
}

_EMPTYING_ACTIVITIES = {
    CHECKING: "reading the whole backup",
    COPYING: "backing up the present data",
    SWITCHING: "restoring into the emptied volume",
}

#: Changes to the records of volumes, by machine and volume. None deletes a record.
_CopyChanges = dict[tuple[str, str], VolumeCopy | None]


@dataclass(frozen=True, slots=True)
class Facts:
    """What the store says about the machines and volumes of an operation."""

    now: float
    #: The operation's machines that hold a lease.
    alive: frozenset[str]
    #: The operation's machines that still belong to the cluster.
    known: frozenset[str]
    #: The records of its volumes on its machines, by machine and volume.
    copies: dict[tuple[str, str], VolumeCopy]
    #: The units that still use its volumes on the source.
    users: tuple[str, ...] = ()
    #: Whether another operation also bars units from those volumes.
    is_held_by_other: bool = False
    #: Seconds for which the same machines have been without a lease.
    absent_s: float = 0.0
    #: Whether its replicated volume is a shared one, which no machine has.
    is_shared: bool = False
    #: The id and name of a machine that can mount its replicated volume instead of a lost target.
    substitute: tuple[str, str] | None = None
    #: Whether the release that it is a part of has failed or ended.
    is_abandoned: bool = False
    #: Seconds by which the long grace periods of its units extend ``STOP_WAIT_S``.
    grace_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Update:
    """The next state of an operation, and the copies that change with it; None deletes one."""

    operation: VolumeOperation
    copies: dict[tuple[str, str], VolumeCopy | None] = field(default_factory=dict)


class Work(Enum):
    """What the machines are to do next."""

    WAIT = "nothing yet"
    CHECK = "measure the data, and make room for it on the target"
    COPY = "stage the data on the target"
    SWITCH = "put the staged data in place"
    UNDO = "put the old data back"
    TIDY_TARGET = "delete the staging directory, and what a failed operation has written"
    TIDY_SOURCE = "delete the volumes that have moved"
    TIDY_FORMER = "delete the staging directory on the first of the leftovers, a former target"


def title(operation: VolumeOperation) -> str:
    """Return the name of the command that an operation carries out, such as ``move`` or ``replicate``."""
    return operation.conversion or operation.kind


def _order(operation: VolumeOperation) -> tuple[VolumePhase, ...]:
    return _STOP_FIRST if operation.empties else _ORDER[title(operation)]


def overwrites(operation: VolumeOperation) -> bool:
    """Return whether an operation's switch changes the old data, which must then be put back after a failure."""
    return is_in_place(operation) and not operation.conversion and not operation.clone


def holds(operation: VolumeOperation) -> bool:
    """Return whether an operation bars units from its volumes on the source. This is unrelated to ``is_held``."""
    order = _order(operation)
    if operation.is_automatic and not operation.placed:
        return not operation.phase.is_over
    return operation.phase in (*order[order.index(STOPPING) :], UNDOING)


def is_in_place(operation: VolumeOperation) -> bool:
    """Return whether the volume stays on the machine that has it."""
    return operation.source == operation.target


def may_cancel(operation: VolumeOperation) -> bool:
    """Return whether an operation has not yet begun to put the new data in place."""
    return operation.phase in (CHECKING, STOPPING, COPYING)


def awaits_client(operation: VolumeOperation) -> bool:
    """Return whether an operation is an import that is ready for its client's data."""
    return operation.kind == "import" and operation.phase is COPYING and not operation.copy_of


def copies_path(operation: VolumeOperation) -> bool:
    """Return whether an operation is an import from a directory of its machine."""
    return host_paths.is_copy_of_path(operation.volume, operation.copy_of)


def adopts_copy(operation: VolumeOperation) -> bool:
    """Return whether an operation is a restore that takes a standby's warm copy as it is."""
    return operation.kind == "restore" and not (operation.repository or operation.stored or operation.returns)


def is_waiting(operation: VolumeOperation) -> bool:
    """Return whether a held operation has staged or read its data, and waits for the rest of its application."""
    return operation.is_staged and operation.phase in (CHECKING, COPYING)


def proceed(operation: VolumeOperation) -> VolumeOperation:
    """Return a held operation without its hold.

    A restore then repeats its copy, which only confirms that the data is staged. The import of a directory goes on to
    its last pass instead, because its units are stopped by now.
    """
    phase = STOPPING if copies_path(operation) else operation.phase
    return replace(operation, phase=phase, is_held=False, is_staged=False)


def received(operation: VolumeOperation, size: int, is_staged: bool, now: float) -> VolumeOperation:
    """Return an import after a sign of life from its client. ``is_staged`` says that all data is on the disk."""
    return replace(progressed(operation, size, now), phase=STOPPING if is_staged else COPYING, since=now)


def progressed(operation: VolumeOperation, size: int, now: float) -> VolumeOperation:
    """Return an operation that has now copied ``size`` bytes in this phase, with its average rate updated."""
    seconds = now - max(operation.advanced, operation.since)
    rate = float(operation.rate)
    if seconds > 0 and size >= operation.done_bytes:
        latest_rate = (size - operation.done_bytes) / seconds
        rate += (latest_rate - rate) * (min(1.0, seconds / RATE_S) if rate else 1.0)
    return replace(operation, done_bytes=size, rate=round(rate), advanced=round(now, 3))


def is_copying(operation: VolumeOperation) -> bool:
    """Return whether this phase moves bytes. Staged data goes into a replicated volume only in ``switching``."""
    if operation.clone or operation.returns or is_waiting(operation):
        return False
    if operation.empties:
        return operation.phase is SWITCHING
    writes_late = bool(operation.stored) and operation.conversion != "localize"
    return operation.phase is COPYING or (writes_late and operation.phase is SWITCHING)


def seconds_left(operation: VolumeOperation) -> float | None:
    """Return how long the copy of this phase will take at its present rate, or None if that is not known."""
    left = operation.total_bytes - operation.done_bytes
    return round(left / operation.rate, 1) if is_copying(operation) and operation.rate and left >= 0 else None


def decide(operation: VolumeOperation, facts: Facts) -> Update | Work:
    """Return an operation's next step: either an update to store, or work for its machines."""
    if operation.phase.is_over:
        return _tidy(operation, facts)
    takeover = _take_over(operation, facts)
    if takeover:
        return takeover
    reason = _obstacle(operation, facts)
    if reason:
        return _give_up(operation, facts, reason)
    if _absent_machine(operation, facts) or awaits_client(operation) or is_waiting(operation):
        return Work.WAIT
    if operation.phase is STOPPING:
        return Work.WAIT if facts.users else advance(operation, facts)
    return {CHECKING: Work.CHECK, COPYING: Work.COPY, SWITCHING: Work.SWITCH, UNDOING: Work.UNDO}[operation.phase]


def advance(operation: VolumeOperation, facts: Facts) -> Update:
    """Return the update to store once the work of a phase has succeeded."""
    if operation.phase is UNDOING:
        return _give_up(operation, facts, operation.reason)
    if operation.phase is SWITCHING:
        return _complete(operation, facts)
    if operation.phase is COPYING and operation.is_held:
        return Update(replace(operation, is_staged=True, since=facts.now, done_bytes=operation.total_bytes))
    if operation.phase is CHECKING and operation.is_held and operation.empties and not operation.is_read:
        return Update(replace(operation, is_staged=True, is_read=True, since=facts.now))
    order = _order(operation)
    next_phase = order[order.index(operation.phase) + 1]
    advanced = replace(operation, phase=next_phase, since=facts.now, rate=0)
    if is_copying(advanced):
        advanced = replace(advanced, done_bytes=0)
    elif operation.phase is COPYING:
        advanced = replace(advanced, done_bytes=operation.total_bytes)
    if next_phase is SWITCHING and operation.empties:
        return Update(advanced, _marked(operation, facts))
    if next_phase is not STOPPING:
        return Update(advanced)
    # No unit may use a volume whose record names a target, so this is what stops the units.
    barred: _CopyChanges = {
        key: replace(copy, target=operation.target_name) for key, copy in _source_copies(operation, facts)
    }
    return Update(advanced, barred)


def _marked(operation: VolumeOperation, facts: Facts) -> _CopyChanges:
    """Return the changes that mark the volumes as emptied. A mark that this restore will not make good stays."""
    return {
        key: replace(copy, emptied=operation.volume)
        for key, copy in _source_copies(operation, facts)
        if not copy.emptied or contains(operation.volume, copy.emptied)
    }


def fail(operation: VolumeOperation, facts: Facts, reason: str) -> Update | None:
    """Return the update to store once the work of a phase has failed, or None if the work must be retried.

    Undoing is never given up, because no unit can run until the old data is back.
    """
    if operation.phase is UNDOING:
        return None
    if operation.phase is SWITCHING and overwrites(operation) and not operation.empties:
        return Update(replace(operation, phase=UNDOING, since=facts.now, reason=reason))
    return _give_up(operation, facts, reason)


def tidied(operation: VolumeOperation, machine: str, problem: str = "") -> Update:
    """Return the update that ends the cleanup on a machine. If files remain there, ``problem`` says why."""
    notes = operation.notes
    if problem:
        name = operation.target_name if machine == operation.target else operation.source_name
        notes += (f"old files stay on {name}: {problem}",)
    leftovers = tuple(other for other in operation.leftovers if other != machine)
    return Update(replace(operation, leftovers=leftovers, notes=notes))


def _source_copies(operation: VolumeOperation, facts: Facts) -> list[tuple[tuple[str, str], VolumeCopy]]:
    """Return the records of the volumes on the source, each with its key in ``facts.copies``."""
    return [(key, copy) for key, copy in facts.copies.items() if key[0] == operation.source]


def _absent_machine(operation: VolumeOperation, facts: Facts) -> str:
    """Return the name of a machine that this phase needs and that has no lease, or an empty string."""
    if operation.target not in facts.alive:
        return operation.target_name
    needs_source = operation.kind == "move" and operation.phase is not SWITCHING
    return operation.source_name if needs_source and operation.source not in facts.alive else ""


def _may_be_half_written(operation: VolumeOperation) -> bool:
    """Return whether an unfinished operation may have left its volume with neither the old nor the new data."""
    return overwrites(operation) and not may_cancel(operation)


def _take_over(operation: VolumeOperation, facts: Facts) -> Update | None:
    """Have another machine undo what a lost one may have half written to a replicated volume, if that is needed."""
    is_stuck = _may_be_half_written(operation) and operation.target not in facts.alive
    if not is_stuck or facts.substitute is None:
        return None
    machine, name = facts.substitute
    copies: _CopyChanges = {}
    for (lost_machine, volume), copy in _source_copies(operation, facts):
        copies[lost_machine, volume] = None
        copies[machine, volume] = replace(copy, machine=name, target=name)
    undoing = replace(
        operation,
        source=machine,
        source_name=name,
        target=machine,
        target_name=name,
        phase=UNDOING,
        since=facts.now,
        reason=operation.reason or f"{operation.target_name} was lost",
        leftovers=tuple(former for former in (*operation.leftovers, operation.target) if former != machine),
    )
    return Update(undoing, copies)


def _obstacle(operation: VolumeOperation, facts: Facts) -> str:
    """Return why an operation must fail now, or an empty string if it can go on or wait."""
    if (operation.canceled and may_cancel(operation)) or (facts.is_abandoned and operation.is_held):
        return CANCELED
    interference = _interference(operation, facts)
    if interference:
        return interference
    absent_machine = _absent_machine(operation, facts)
    if not absent_machine:
        return _timeout(operation, facts)
    can_be_repaired = operation.target in facts.known or bool(operation.stored)
    if _may_be_half_written(operation) and can_be_repaired:
        return ""  # Failing would let the units start on incomplete data.
    return f"{absent_machine} was lost" if facts.absent_s >= MACHINE_WAIT_S else ""


def _interference(operation: VolumeOperation, facts: Facts) -> str:
    """Describe a change that something else has made to the records of the volumes, if there is one."""
    if facts.is_shared and not operation.creates:  # No machine has a record of a shared volume.
        return ""
    for volume in operation.volumes:
        copy = facts.copies.get((operation.source, volume))
        if operation.source and (copy is None or (holds(operation) and not copy.target)):
            return f"{volume} on {operation.source_name} was changed by another command"
        if not is_in_place(operation) and (operation.target, volume) in facts.copies:
            return f"a unit has begun to use {volume} on {operation.target_name}"
    return ""


def _timeout(operation: VolumeOperation, facts: Facts) -> str:
    """Describe what an operation has waited too long for, if anything: its client, its application or its units."""
    waited_s = facts.now - operation.since
    if awaits_client(operation) and waited_s >= CLIENT_WAIT_S:
        return f"the client has sent nothing for {CLIENT_WAIT_S:.0f} s"
    if is_waiting(operation) and waited_s >= HELD_S:
        return f"the restore of {operation.application} has not continued for {HELD_S / 3600:g} hours"
    stop_s = STOP_WAIT_S + facts.grace_s
    if operation.phase is STOPPING and facts.users and waited_s >= stop_s:
        return f"{', '.join(facts.users[:3])} did not stop within {stop_s / 60:.0f} minutes"
    return ""


def _released(operation: VolumeOperation, facts: Facts, restored: str = "") -> _CopyChanges:
    """Return the changes that let units use the volumes on the source again, unless another operation bars them.

    An emptied volume stays barred, unless it has just been ``restored``.
    """
    if not holds(operation):
        return {}
    copies: _CopyChanges = {}
    for key, copy in _source_copies(operation, facts):
        is_whole = not copy.emptied or (bool(restored) and contains(restored, copy.emptied))
        if is_whole and not facts.is_held_by_other:
            copies[key] = replace(copy, target="", emptied="")
        elif is_whole and copy.emptied:
            copies[key] = replace(copy, emptied="")
    return copies


def _give_up(operation: VolumeOperation, facts: Facts, reason: str) -> Update:
    """Return the update that fails an operation, releases the old data, and marks the target for cleanup."""
    if operation.empties and operation.phase is SWITCHING:
        reason += f"; {emptying.about_incomplete(operation.volume)}"
    failed = replace(
        operation, phase=FAILED, since=facts.now, reason=reason, leftovers=(operation.target, *operation.leftovers)
    )
    return Update(failed, _released(operation, facts))


def _complete(operation: VolumeOperation, facts: Facts) -> Update:
    """Return the update that makes an operation ``done``, and gives its volumes to the target."""
    kept_until = facts.now + snapshots.KEPT_S if operation.keeps else 0.0
    done = replace(
        operation,
        phase=DONE,
        since=facts.now,
        leftovers=(operation.target,),
        done_bytes=operation.total_bytes,
        kept_until=kept_until,
    )
    if facts.is_shared:
        local = VolumeCopy(operation.target_name, operation.units[-VOLUME_UNITS_MAX:])
        return Update(done, {(operation.target, operation.volume): local if done.conversion == "localize" else None})
    copies = _released(operation, facts, operation.volume if is_in_place(operation) else "")
    if is_in_place(operation):
        return Update(done, copies)
    copies |= _handed_over(operation, facts)
    if operation.kind == "move":
        return Update(replace(done, leftovers=(operation.source, operation.target)), copies)

    # A restore on another machine deletes nothing on the source, whose data may be newer than the backup.
    notes = list(operation.notes)
    if operation.sets_aside:
        set_aside = _old_copies(operation)
        copies |= set_aside
        notes += [f"{operation.source_name} keeps the old data as {name}" for _, name in set_aside]
    elif operation.source and not operation.replaces:  # A directory that was overwritten may be the source's too.
        notes.append(f"the old data on {operation.source_name} is not deleted, and no unit uses it")
    return Update(replace(done, notes=tuple(notes)), copies)


def _handed_over(operation: VolumeOperation, facts: Facts) -> _CopyChanges:
    """Return the changes that move the records of the copied volumes, and of those inside them, to the target."""
    copies: _CopyChanges = {}
    for volume in operation.volumes:
        if any(contains(outer, volume) for outer in operation.copied):
            before = facts.copies.get((operation.source, volume))
            copies[operation.target, volume] = VolumeCopy(operation.target_name, before.units if before else ())
            if before is not None:
                copies[operation.source, volume] = None
    return copies


def _old_copies(operation: VolumeOperation) -> _CopyChanges:
    """Return records that set the source's data aside. A movable volume may return there, and must not find it."""
    left = VolumeCopy(operation.source_name, operation.units)
    named = (
        old_copies.of(volume, left, operation.began, was_restored=True)
        for volume in operation.copied
        if volume not in operation.shared
    )
    return {(operation.source, name): copy for name, copy in named}


def _tidy(operation: VolumeOperation, facts: Facts) -> Update | Work:
    """Return the next step of the cleanup. It never deletes what a unit may use, or what may be the last copy."""
    for machine in operation.leftovers:
        if machine not in facts.known:
            return tidied(operation, machine)
        if machine not in facts.alive:
            continue
        if operation.stored and machine != operation.target:
            return Work.TIDY_FORMER if machine == operation.leftovers[0] else Work.WAIT
        is_used = any((machine, volume) in facts.copies for volume in operation.volumes)
        if machine == operation.target and (operation.phase is DONE or is_in_place(operation)):
            return Work.TIDY_TARGET
        if is_used:
            return tidied(operation, machine, "a unit uses the volume there")
        if machine == operation.target:
            return Work.TIDY_TARGET
        if operation.target not in facts.alive:
            kept = tidied(operation, machine, f"{operation.target_name}, which has the new copy, was lost")
            return Update(kept.operation, _old_copies(operation) if operation.sets_aside else {})
        return Work.TIDY_SOURCE
    return Work.WAIT


def deadline(operation: VolumeOperation) -> float | None:
    """Return when an operation fails if it still waits for its client, its application or its units."""
    if awaits_client(operation):
        return operation.since + CLIENT_WAIT_S
    if is_waiting(operation):
        return operation.since + HELD_S
    return operation.since + STOP_WAIT_S if operation.phase is STOPPING else None


def summary(operation: VolumeOperation) -> str:
    """Describe an operation in one line. Every role may read that, so it does not name the repository."""
    what = f"{title(operation)} {'to' if operation.kind == 'move' else 'on'} {operation.target_name}"
    if operation.phase is FAILED:
        return f"{what} failed: {operation.reason}"
    return f"{what}: {activity(operation)}{_progress(operation)}"


def activity(operation: VolumeOperation) -> str:
    """Describe an operation's current phase."""
    if is_waiting(operation):
        return f"waiting for the rest of {operation.application}"
    if operation.empties and operation.phase in _EMPTYING_ACTIVITIES:
        return _EMPTYING_ACTIVITIES[operation.phase]
    if operation.phase is SWITCHING and (operation.conversion == "replicate" or copies_path(operation)):
        return "comparing and completing the copy"
    if operation.phase is SWITCHING and is_copying(operation):
        return "writing to the replicated storage"
    return {
        STOPPING: "stopping the units",
        SWITCHING: "putting the data in place",
        UNDOING: f"putting the old data back: {operation.reason}",
    }.get(operation.phase, operation.phase.value)


def _progress(operation: VolumeOperation) -> str:
    """Return the end of the summary during a copy: the bytes and, if they are known, the rate and the time left."""
    if not is_copying(operation):
        return ""
    done = min(operation.done_bytes, operation.total_bytes)
    text = f", {format_size(done)} of {format_size(operation.total_bytes)}"
    left = seconds_left(operation)
    if left is not None:
        text += f", {format_size(operation.rate)}/s, {timedelta(seconds=round(left))} left"
    return text
