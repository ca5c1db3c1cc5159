"""The troubles of the replicated storage: missing copies, and a lack of room."""

from __future__ import annotations

from collections.abc import Iterator

from ..sizes import format_size
from ..storage.ledger import Ledger
from ..storage.status import Health, StorageStatus
from .machines import NEARLY_FULL
from .trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: The share of a member's disk that volumes within their budget do not reach.
DISK_LOW = 0.85
_OF_HEALTH = {
    Health.REPAIRING: (Severity.WARNING, "is repairing its copies", "Keep all members running until it is healthy"),
    Health.DEGRADED: (Severity.WARNING, "is degraded", "Start or replace the member that this names"),
    Health.BLOCKED: (Severity.CRITICAL, "accepts no writes", "Start the members that this names, or make room"),
    Health.UNKNOWN: (Severity.CRITICAL, "does not answer", "Start or reconnect its machines, and check again"),
}


def of_storage(cluster: str, ledger: Ledger, status: StorageStatus) -> Iterator[Trouble]:
    """All troubles; none while the storage is being created or removed."""
    if ledger.cluster is None or not ledger.cluster.is_ready:
        return
    if status.health in _OF_HEALTH:
        severity, state, remedy = _OF_HEALTH[status.health]
        yield Trouble(
            id=id_of(Kind.STORAGE, "writes" if severity is Severity.CRITICAL else "copies"),  # so both are notified
            kind=Kind.STORAGE,
            severity=severity,
            subject=Subject.CLUSTER,
            name=cluster,
            summary=f"the replicated storage {state}",
            reason=status.reason,
            remedy=remedy,
            fix=argosy("storage", "status"),
        )
    if status.size and status.used >= DISK_LOW * status.size:
        yield Trouble(
            id=id_of(Kind.STORAGE, "room"),
            kind=Kind.STORAGE,
            severity=Severity.WARNING,
            subject=Subject.CLUSTER,
            name=cluster,
            summary="the replicated storage is nearly full",
            reason=f"{_share(status.used, status.size)}; when it is full, all volumes wait",
            remedy="Enlarge its disks, or delete volumes or snapshots",
            fix=argosy("volume", "snapshots", "VOLUME", "--delete", "NAME"),
            details=argosy("storage", "status"),
        )
    yield from _full_volumes(ledger)


def _full_volumes(ledger: Ledger) -> Iterator[Trouble]:
    for volume, record in ledger.volumes.items():
        usage = ledger.usage.get(record.name)
        if not record.is_active or usage is None:
            continue
        if why := usage.refusal_of(record.size):
            yield Trouble(
                id=id_of(Kind.VOLUME_FULL, volume, "resize"),
                kind=Kind.VOLUME_FULL,
                severity=Severity.WARNING,
                subject=Subject.VOLUME,
                name=volume,
                summary=f"volume {volume} has failed to grow to {format_size(record.size)}",
                reason=why,
                remedy="Remove the cause on its machine, which keeps trying, or move the volume off that machine",
                fix=argosy("machine", "drain", "MACHINE"),
                details=argosy("volume", "list"),
            )
        if usage.filled >= NEARLY_FULL * usage.size > 0:
            lacks_inodes = usage.filled > usage.used
            files = f"it has {usage.inodes_used:,} of at most {usage.inodes:,} files"
            share = files if lacks_inodes else _share(usage.used, usage.size)
            yield Trouble(
                id=id_of(Kind.VOLUME_FULL, volume),
                kind=Kind.VOLUME_FULL,
                severity=Severity.WARNING,
                subject=Subject.VOLUME,
                name=volume,
                summary=f"volume {volume} is running out of {'inodes' if lacks_inodes else 'space'}",
                reason=f"{share}; the storage has {format_size(ledger.free)} free",
                remedy="Delete files in it, or enlarge it",
                fix=argosy("volume", "resize", volume, "SIZE"),
                details=argosy("volume", "list"),
            )


def _share(used: int, size: int) -> str:
    return f"{format_size(used)} of {format_size(size)} are used"
