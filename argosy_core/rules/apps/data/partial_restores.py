"""Decides whether ``app restore`` has left an application's volumes with data from different times."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...records import VolumeOperation, VolumePhase
from ...volumes.emptying import undo_command
from ..records import AppRecord, Moment
from . import volume_conversions as conversions


def follows_failed_rollback(record: AppRecord) -> bool:
    """Return whether the newest release is a data rollback that has not succeeded, which explains the mark."""
    newest = record.releases[-1]
    return bool(newest.undoes and (newest.failure or not newest.ended))


def is_switch(operation: VolumeOperation) -> bool:
    """Return whether an operation belongs to an ``app restore`` that has let it replace its volume's data."""
    return operation.kind == "restore" and bool(operation.application) and not (operation.is_held or operation.release)


def being_switched(restores: Sequence[VolumeOperation]) -> list[VolumeOperation]:
    """Return those of an application's operations whose outcome will still change its mark."""
    return [operation for operation in restores if is_switch(operation) and not operation.phase.is_over]


def mark_after(record: AppRecord, restores: Sequence[VolumeOperation], data_only: bool) -> Moment | None:
    """Return ``half_restored`` for an application whose restore has switched, but has begun no release.

    ``restores`` are the application's operations, the newest last. While one is unfinished, the data counts as mixed.
    """
    mark = record.half_restored
    switched = [
        operation
        for operation in restores
        if not operation.is_held and not operation.release and operation.began > record.releases[-1].began
    ]
    phase_by_volume = {operation.volume: operation.phase for operation in switched}
    phases = set(phase_by_volume.values())
    if phases == {VolumePhase.DONE}:
        # The restore's release still has to learn from the mark where a rollback has kept the original data.
        return mark if follows_failed_rollback(record) and not data_only else None
    if len(phase_by_volume) < 2:
        return mark

    copies = dict(mark.copies) if mark is not None else {}
    for operation in switched:
        if operation.phase is VolumePhase.DONE:  # The first restore of a volume has kept its original data.
            copies.setdefault(operation.volume, conversions.kept_as(operation))
    if phases == {VolumePhase.FAILED}:
        return mark if copies else None
    stopped_at = min(operation.since for operation in switched)
    return replace(mark or Moment(live=record.current, time=stopped_at, migration=record.damaged_by), copies=copies)


def is_undone(record: AppRecord, operations: Sequence[VolumeOperation]) -> bool:
    """Return whether each volume that a partial restore has changed has got its former data back.

    ``operations`` are those of the application's volumes, the newest last.
    """
    mark = record.half_restored
    if mark is None or follows_failed_rollback(record):
        return False
    changed: dict[str, VolumeOperation] = {}
    returned: dict[str, bool] = {}
    for operation in operations:
        volume = operation.volume
        is_done = operation.phase is VolumePhase.DONE
        if is_switch(operation):
            if operation.began > record.releases[-1].began and (operation.empties or is_done):
                changed[volume], returned[volume] = operation, False
        elif volume in changed and operation.kind == "restore" and operation.snapshot and is_done:
            is_way_back = f"--snapshot {operation.snapshot[:8]} " in undo_command(changed[volume].notes)
            returned[volume] = is_way_back or operation.snapshot == mark.copies.get(volume)
    return bool(returned) and all(returned.values()) and mark.copies.keys() <= returned.keys()
