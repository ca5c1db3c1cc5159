"""What the steps of an operation do to the record of its replicated volume.  Pure.

The record changes in the transaction of the step, so at any time either the old data or the new is in use.
"""

from __future__ import annotations

from msgspec.structs import replace

from ...records import StorageChoice, VolumeOperation
from ...storage import snapshots
from ...storage.ledger import Ledger, needed_for
from ...storage.volumes import ReplicatedVolume, VolumeState
from ...unitfile.volumes import STATE_ROOT
from ...volumes import kept
from ...volumes.operations import CHECKING, DONE, FAILED, holds
from ...wording import format_size
from . import storage_choices as choices


def record_of(operation: VolumeOperation, ledger: Ledger) -> ReplicatedVolume | None:
    """The record of the operation's replicated volume, while that exists."""
    record = ledger.volumes.get(operation.volume)
    return record if record is not None and record.name == operation.stored else None


def creating(operation: VolumeOperation, choice: StorageChoice) -> VolumeOperation:
    """The operation with a new replicated volume as its goal."""
    return replace(operation, creates=choice, stored=choices.record_of(operation.volume, operation.id, choice, 0).name)


def incoming(operation: VolumeOperation) -> str:
    """The local volume beside which a backup or an import is staged, until it is complete."""
    return f"{STATE_ROOT}/.argosy-incoming-{operation.id}" if operation.stored else operation.volume


def safety_snapshot(operation: VolumeOperation) -> str:
    """The name of the snapshot of what a restore replaces."""
    return snapshots.restore_name(operation.id[:6], operation.snapshot, operation.began)


def keeps_snapshot(operation: VolumeOperation) -> bool:
    """Whether it takes the :func:`safety_snapshot`."""
    return bool(operation.stored) and operation.creates is None and not operation.conversion and not operation.discards


def kept_as(operation: VolumeOperation) -> str:
    """The name under which a restore keeps the data that it replaces, local or replicated; empty if it does not."""
    if keeps_snapshot(operation):
        return safety_snapshot(operation)
    return next((one.snapshot.name for one in kept.of_operation(operation)), "")


def refusal(operation: VolumeOperation, ledger: Ledger) -> str:
    """Why the storage cannot take the data that the check has measured; empty if it can."""
    volume = operation.volume
    record = record_of(operation, ledger)
    if operation.creates is not None:
        if volume in ledger.volumes:
            return f"the replicated storage has a volume {volume}, or is still deleting one"
        return ledger.creation_refusal([_pending(operation, ledger)])
    if record is None or operation.conversion:
        return ""
    if operation.total_bytes > record.size and operation.repository:
        how = f"'argosy volume resize {volume} {format_size(needed_for(operation.total_bytes))}' first"
        return f"the backup has {format_size(operation.total_bytes)}, and the volume {format_size(record.size)}; {how}"
    read = [one for one in ledger.snapshots_of(record) if one.name == operation.snapshot]
    why = "" if operation.discards else ledger.snapshot_shortage([record], read)
    if not why:
        return ""
    alternative = kept.NO_KEEP if operation.clone else ""
    return f"there is no room for a snapshot of the present data: {why}{alternative}"


def record_after(before: VolumeOperation, after: VolumeOperation, ledger: Ledger) -> ReplicatedVolume | None:
    """The record after a step; None if there is none."""
    record = record_of(after, ledger)
    if record is None:
        is_measured = after.phase is not CHECKING and not after.phase.is_over  # a long check reports its progress
        return _pending(after, ledger) if after.creates is not None and is_measured else None
    if before.phase.is_over:
        return record
    if (after.phase is FAILED and after.creates is not None) or (
        after.phase is DONE and after.conversion == "localize"
    ):
        return replace(record, state=VolumeState.DELETING, held_by="")
    if after.phase is DONE:
        return replace(record, name=after.clone or record.name, state=VolumeState.ACTIVE, held_by="")
    return replace(record, held_by=after.id if holds(after) else "")


def _pending(operation: VolumeOperation, ledger: Ledger) -> ReplicatedVolume:
    assert operation.creates is not None
    size = ledger.size_for(operation.total_bytes, operation.creates.size)
    return replace(
        choices.record_of(operation.volume, operation.id, operation.creates, size), state=VolumeState.PENDING
    )
