"""Moves and restores of volumes: what to do next, given the stored operation and the state of the cluster.  Pure.

    move:     checking -> stopping -> copying  -> switching -> done
    restore:  checking -> copying  -> stopping -> switching -> done
    import:   as a restore of a volume that no machine has, but from a client, or from a volume or path of the target
    replicate, localize:  restores in place from one kind of storage to the other; the second in the order of a move

New data is written to a staging directory or a clone, and old data is deleted only after ``done``, or kept.  Every
phase before may end in ``failed``, which releases the volumes on the machine that had them, so that their units start
there again.  Only a restore in place without a clone touches the old data, in ``switching``: it waits for a machine
that is lost then, and reaches ``failed`` through ``undoing``.  See
docs/decisions/volumes.md#the-leader-moves-and-restores-volumes.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

from msgspec.structs import replace

from ..records import VOLUME_UNITS_MAX, VolumeCopy, VolumeOperation, VolumePhase
from ..sizes import format_size
from ..storage import snapshots
from . import host_paths, old_copies
from .usage import contains

#: The maximum number of concurrent operations, and of volumes in one operation.
RUNNING_MAX, VOLUMES_MAX = 4, 16
#: How many finished operations are kept, and for how many seconds.
KEPT_MAX, KEPT_S = 100, 7 * 24 * 3600.0
#: Seconds for which an operation waits for a machine without a lease, and for units to stop.
MACHINE_WAIT_S, STOP_WAIT_S = 15.0, 900.0
#: Seconds for which an import waits for the next piece.
CLIENT_WAIT_S = 90.0
#: Seconds for which a staged restore waits for the rest of its application.
HELD_S = 24 * 3600.0
CANCELED = "it was canceled"
#: Seconds over which the rate of a copy is averaged.
RATE_S = 10.0

CHECKING, STOPPING, COPYING, SWITCHING, UNDOING, DONE, FAILED = VolumePhase
_ORDER = {"move": (CHECKING, STOPPING, COPYING, SWITCHING), "restore": (CHECKING, COPYING, STOPPING, SWITCHING)}
_ORDER |= {"import": _ORDER["restore"], "replicate": _ORDER["restore"], "localize": _ORDER["move"]}


@dataclass(frozen=True, slots=True)
class Facts:
    """The stored facts about the machines and volumes of an operation."""

    now: float
    #: those of its machines that hold a lease, and those that belong to the cluster
    alive: frozenset[str]
    known: frozenset[str]
    #: the copies of its volumes on its machines, by machine and volume
    copies: dict[tuple[str, str], VolumeCopy]
    #: units that still use its volumes on the source
    users: tuple[str, ...] = ()
    #: whether another operation holds them there as well
    is_held_by_other: bool = False
    #: seconds for which the same machines have been without a lease
    absent_s: float = 0.0
    #: whether its replicated volume is a shared one, which no machine has
    is_shared: bool = False
    #: the id and name of a machine that can mount it instead of a lost target
    substitute: tuple[str, str] | None = None
    #: whether the rollback that it is a part of has failed or ended
    is_abandoned: bool = False
    #: seconds by which the long grace periods of its units extend ``STOP_WAIT_S``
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
    """What an operation does, as the name of its command."""
    return operation.conversion or operation.kind


def overwrites(operation: VolumeOperation) -> bool:
    """Whether it changes the data that is in use, which must be put back after a failure."""
    return is_in_place(operation) and not operation.conversion and not operation.clone


def holds(operation: VolumeOperation) -> bool:
    """Whether an operation prevents units from using its volumes on the source."""
    order = _ORDER[title(operation)]
    if operation.is_automatic and not operation.placed:
        return not operation.phase.is_over
    return operation.phase in (*order[order.index(STOPPING) :], UNDOING)


def is_in_place(operation: VolumeOperation) -> bool:
    """Whether it restores a volume on the machine that has it."""
    return operation.source == operation.target


def may_cancel(operation: VolumeOperation) -> bool:
    """Whether it has not begun to put the new data in place."""
    return operation.phase in (CHECKING, STOPPING, COPYING)


def awaits_client(operation: VolumeOperation) -> bool:
    """Whether it is an import that takes data."""
    return operation.kind == "import" and operation.phase is COPYING and not operation.copy_of


def copies_path(operation: VolumeOperation) -> bool:
    """Whether it is an import from a directory of its machine."""
    return host_paths.is_copy_of_path(operation.volume, operation.copy_of)


def is_waiting(operation: VolumeOperation) -> bool:
    """Whether its data is staged, and waits for the other volumes of its application."""
    return operation.is_staged and operation.phase is COPYING


def proceed(operation: VolumeOperation) -> VolumeOperation:
    """A restore that no longer waits.  It repeats its copy, which only confirms that the data is staged.

    The copy of a directory goes on to its last pass instead, because its units are stopped by now.
    """
    phase = STOPPING if copies_path(operation) else operation.phase
    return replace(operation, phase=phase, is_held=False, is_staged=False)


def received(operation: VolumeOperation, size: int, is_staged: bool, now: float) -> VolumeOperation:
    """An import after a sign of life from its client; ``is_staged``: all data is on the target's disk."""
    return replace(progressed(operation, size, now), phase=STOPPING if is_staged else COPYING, since=now)


def progressed(operation: VolumeOperation, size: int, now: float) -> VolumeOperation:
    """An operation whose machine is at work, and has copied so many bytes in this phase."""
    seconds = now - max(operation.advanced, operation.since)
    rate = float(operation.rate)
    if seconds > 0 and size >= operation.done_bytes:
        latest = (size - operation.done_bytes) / seconds
        rate += (latest - rate) * (min(1.0, seconds / RATE_S) if rate else 1.0)
    return replace(operation, done_bytes=size, rate=round(rate), advanced=round(now, 3))


def is_copying(operation: VolumeOperation) -> bool:
    """Whether its phase moves bytes.  Staged data goes into a replicated volume only once the units have stopped."""
    if operation.clone or operation.returns or is_waiting(operation):
        return False
    writes_late = bool(operation.stored) and operation.conversion != "localize"
    return operation.phase is COPYING or (writes_late and operation.phase is SWITCHING)


def seconds_left(operation: VolumeOperation) -> float | None:
    """How long the copy of this phase will take at its present rate; None if that is not known."""
    left = operation.total_bytes - operation.done_bytes
    return round(left / operation.rate, 1) if is_copying(operation) and operation.rate and left >= 0 else None


def decide(operation: VolumeOperation, facts: Facts) -> Update | Work:
    """The next step of an operation."""
    if operation.phase.is_over:
        return _tidy(operation, facts)
    if takeover := _take_over(operation, facts):
        return takeover
    if reason := _obstacle(operation, facts):
        return _end(operation, facts, reason)
    if _absent(operation, facts) or awaits_client(operation) or is_waiting(operation):
        return Work.WAIT
    if operation.phase is STOPPING:
        return Work.WAIT if facts.users else advance(operation, facts)
    return {CHECKING: Work.CHECK, COPYING: Work.COPY, SWITCHING: Work.SWITCH, UNDOING: Work.UNDO}[operation.phase]


def advance(operation: VolumeOperation, facts: Facts) -> Update:
    """The update after the work of a phase has succeeded."""
    if operation.phase is UNDOING:
        return _end(operation, facts, operation.reason)
    if operation.phase is SWITCHING:
        return _complete(operation, facts)
    if operation.phase is COPYING and operation.is_held:
        return Update(replace(operation, is_staged=True, since=facts.now, done_bytes=operation.total_bytes))
    order = _ORDER[title(operation)]
    following = replace(operation, phase=order[order.index(operation.phase) + 1], since=facts.now, rate=0)
    if is_copying(following):
        following = replace(following, done_bytes=0)
    elif operation.phase is COPYING:
        following = replace(following, done_bytes=operation.total_bytes)
    if following.phase is not STOPPING:
        return Update(following)
    return Update(
        following, {key: replace(copy, target=operation.target_name) for key, copy in _sources(operation, facts)}
    )


def fail(operation: VolumeOperation, facts: Facts, reason: str) -> Update | None:
    """The update after the work of a phase has failed.  None: retry it, since no unit can run until it is done."""
    if operation.phase is UNDOING:
        return None
    if operation.phase is SWITCHING and overwrites(operation):
        return Update(replace(operation, phase=UNDOING, since=facts.now, reason=reason))
    return _end(operation, facts, reason)


def tidied(operation: VolumeOperation, machine: str, problem: str = "") -> Update:
    """The update after a machine's cleanup has ended; ``problem``: why files remain there."""
    name = operation.target_name if machine == operation.target else operation.source_name
    notes = (*operation.notes, f"old files stay on {name}: {problem}") if problem else operation.notes
    return Update(replace(operation, leftovers=tuple(m for m in operation.leftovers if m != machine), notes=notes))


def _sources(operation: VolumeOperation, facts: Facts) -> list[tuple[tuple[str, str], VolumeCopy]]:
    return [(key, copy) for key, copy in facts.copies.items() if key[0] == operation.source]


def _absent(operation: VolumeOperation, facts: Facts) -> str:
    """The name of a machine that this phase needs, and that has no lease."""
    if operation.target not in facts.alive:
        return operation.target_name
    needs_source = operation.kind == "move" and operation.phase is not SWITCHING
    return operation.source_name if needs_source and operation.source not in facts.alive else ""


def _take_over(operation: VolumeOperation, facts: Facts) -> Update | None:
    """Another machine puts back what a lost one may have half overwritten in a replicated volume."""
    is_stuck = overwrites(operation) and not may_cancel(operation) and operation.target not in facts.alive
    if not is_stuck or facts.substitute is None:
        return None
    machine, name = facts.substitute
    copies: dict[tuple[str, str], VolumeCopy | None] = {}
    for key, copy in _sources(operation, facts):
        copies |= {key: None, (machine, key[1]): replace(copy, machine=name, target=name)}
    moved = replace(operation, source=machine, source_name=name, target=machine, target_name=name)
    reason = operation.reason or f"{operation.target_name} was lost"
    former = tuple(one for one in (*operation.leftovers, operation.target) if one != machine)
    return Update(replace(moved, phase=UNDOING, since=facts.now, reason=reason, leftovers=former), copies)


def _obstacle(operation: VolumeOperation, facts: Facts) -> str:
    """Why an operation has to end; empty if it can go on."""
    if (operation.canceled and may_cancel(operation)) or (facts.is_abandoned and operation.is_held):
        return CANCELED
    for volume in () if facts.is_shared and not operation.creates else operation.volumes:
        copy = facts.copies.get((operation.source, volume))
        if operation.source and (copy is None or (holds(operation) and not copy.target)):
            return f"{volume} on {operation.source_name} was changed by another command"
        if not is_in_place(operation) and (operation.target, volume) in facts.copies:
            return f"a unit has begun to use {volume} on {operation.target_name}"
    if absent := _absent(operation, facts):
        can_return = operation.target in facts.known or bool(operation.stored)
        must_wait = overwrites(operation) and not may_cancel(operation) and can_return
        return f"{absent} was lost" if facts.absent_s >= MACHINE_WAIT_S and not must_wait else ""
    if awaits_client(operation) and facts.now - operation.since >= CLIENT_WAIT_S:
        return f"the client has sent nothing for {CLIENT_WAIT_S:.0f} s"
    if is_waiting(operation) and facts.now - operation.since >= HELD_S:
        return f"the restore of {operation.application} has not continued for {HELD_S / 3600:g} hours"
    stop_s = STOP_WAIT_S + facts.grace_s
    if operation.phase is STOPPING and facts.users and facts.now - operation.since >= stop_s:
        return f"{', '.join(facts.users[:3])} did not stop within {stop_s / 60:.0f} minutes"
    return ""


def _released(operation: VolumeOperation, facts: Facts) -> dict[tuple[str, str], VolumeCopy | None]:
    """The copies on the source, once this operation does not hold them."""
    if facts.is_held_by_other or not holds(operation):
        return {}
    return {key: replace(copy, target="") for key, copy in _sources(operation, facts)}


def _end(operation: VolumeOperation, facts: Facts, reason: str) -> Update:
    failed = replace(
        operation, phase=FAILED, since=facts.now, reason=reason, leftovers=(operation.target, *operation.leftovers)
    )
    return Update(failed, _released(operation, facts))


def _complete(operation: VolumeOperation, facts: Facts) -> Update:
    """The volumes belong to the target.  A restore on another machine deletes nothing: the source may be newer."""
    done = replace(operation, phase=DONE, since=facts.now, leftovers=(operation.target,))
    kept_until = facts.now + snapshots.KEPT_S if done.keeps else 0.0
    done = replace(done, done_bytes=done.total_bytes, kept_until=kept_until)
    copies = _released(operation, facts)
    if facts.is_shared:
        local = VolumeCopy(operation.target_name, operation.units[-VOLUME_UNITS_MAX:])
        return Update(done, {(operation.target, operation.volume): local if done.conversion == "localize" else None})
    if is_in_place(operation):
        return Update(done, copies)
    for volume in operation.volumes:
        if any(contains(outer, volume) for outer in operation.copied):
            before = facts.copies.get((operation.source, volume))
            copies[operation.target, volume] = VolumeCopy(operation.target_name, before.units if before else ())
            if before is not None:
                copies[operation.source, volume] = None
    if operation.kind == "move":
        done = replace(done, leftovers=(operation.source, operation.target))
    elif operation.sets_aside:
        old = _old_copies(operation)
        copies |= old
        done = replace(
            done, notes=(*done.notes, *(f"{operation.source_name} keeps the old data as {name}" for _, name in old))
        )
    elif operation.source and not operation.replaces:  # what is overwritten may be shared with the source
        done = replace(
            done, notes=(*done.notes, f"the old data on {operation.source_name} is not deleted, and no unit uses it")
        )
    return Update(done, copies)


def _old_copies(operation: VolumeOperation) -> dict[tuple[str, str], VolumeCopy | None]:
    """The records of what stays on the source: a movable volume may return there, and must not find it."""
    left = VolumeCopy(operation.source_name, operation.units)
    named = (
        old_copies.of(volume, left, operation.began, was_restored=True)
        for volume in operation.copied
        if volume not in operation.shared
    )
    return {(operation.source, name): copy for name, copy in named}


def _tidy(operation: VolumeOperation, facts: Facts) -> Update | Work:
    """Delete leftovers, but never what a unit may use, nor what may be the last copy."""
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
    """When an operation fails if it still waits for its client, its application or its units."""
    if awaits_client(operation):
        return operation.since + CLIENT_WAIT_S
    if is_waiting(operation):
        return operation.since + HELD_S
    return operation.since + STOP_WAIT_S if operation.phase is STOPPING else None


def summary(operation: VolumeOperation) -> str:
    """One line about an operation, without its repository: every role may read it."""
    what = f"{title(operation)} {'to' if operation.kind == 'move' else 'on'} {operation.target_name}"
    if operation.phase is FAILED:
        return f"{what} failed: {operation.reason}"
    return f"{what}: {activity(operation)}{_progress(operation)}"


def activity(operation: VolumeOperation) -> str:
    """A description of an operation's current phase."""
    if is_waiting(operation):
        return f"waiting for the rest of {operation.application}"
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
    if not is_copying(operation):
        return ""
    done = min(operation.done_bytes, operation.total_bytes)
    text = f", {format_size(done)} of {format_size(operation.total_bytes)}"
    if (left := seconds_left(operation)) is not None:
        text += f", {format_size(operation.rate)}/s, {timedelta(seconds=round(left))} left"
    return text
