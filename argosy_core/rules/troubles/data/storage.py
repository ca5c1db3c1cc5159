"""The troubles of the replicated storage: missing or damaged copies, a lack of room, and what its members need."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from msgspec.structs import replace

from ...storage import distances, notices, spread
from ...storage.cluster import COPIES_MIN, Member, StorageCluster
from ...storage.ledger import Ledger
from ...storage.status import Health, Notice, StorageStatus
from ...wording import format_size
from ..equipment import Equipment
from ..infrastructure.machines import NEARLY_FULL
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: The share of a member's disk that volumes within their budget do not reach.
DISK_LOW = 0.85
_OF_HEALTH = {
    Health.REPAIRING: (
        Severity.WARNING,
        "is rebuilding replicas",
        "Keep all storage machines running until the storage is healthy",
    ),
    Health.DEGRADED: (
        Severity.WARNING,
        "is degraded",
        "Start or replace the affected storage machine. To see which one it is",
    ),
    Health.BLOCKED: (
        Severity.CRITICAL,
        "accepts no writes",
        "Start the affected storage machines, or free some space. For details",
    ),
    Health.UNKNOWN: (Severity.CRITICAL, "does not answer", "Start or reconnect the storage machines, and check again"),
}
#: By the kind of notice: the summary, the reason, the remedy, and a command for the machine.
_OF_NOTICE = {
    notices.CLOCK: (
        "the clock of {name} is wrong",
        "it is {detail}; volumes cannot fail over with a clock skew of 1 s or more",
        "Synchronize the clocks of all storage machines",
        "timedatectl set-ntp true",
    ),
    notices.DAMAGE: (
        "the replicated storage has found corrupt data on the disk of {name}",
        "Ceph repairs it from the other copies, but the disk may be failing",
        "Check the disk, and replace it if it has errors",
        "journalctl --dmesg --priority=err",
    ),
    notices.NO_MANAGER: (
        "the replicated storage cannot clean up or repair itself",
        "ceph-mgr is not installed on {name}, so each snapshot leaks space, and extensive corruption is not repaired",
        "Install it on every storage machine",
        "apt-get install --no-install-recommends ceph-mgr",
    ),
    notices.HOUSEKEEPING: (
        "the replicated storage has failed to clean up or repair itself",
        "{detail}",
        "Argosy retries every 10 minutes. For details, see the host's log",
        "journalctl --unit=argosy --grep=storage",
    ),
}


def of_storage(
    cluster: str,
    ledger: Ledger,
    status: StorageStatus,
    is_known: Callable[[str], bool] = lambda _: True,
    uses_docker: Callable[[], bool] = lambda: False,
) -> Iterator[Trouble]:
    """All troubles; none while the storage is being created or removed.

    ``is_known`` says whether a machine id still belongs to the cluster.
    """
    if ledger.cluster is None or not ledger.cluster.is_ready:
        return
    left = [member for member in ledger.cluster.members if is_known(member.machine)]
    gone = [member for member in ledger.cluster.members if member not in left]
    if gone and len(left) < COPIES_MIN and status.health in (Health.BLOCKED, Health.UNKNOWN):
        yield _stranded(cluster, left, gone)
    elif status.has_one_copy:
        yield _one_copy(cluster, status, Equipment(docker=uses_docker(), storage=True))
    elif status.health in _OF_HEALTH and not status.is_complete:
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
    if status.outdated:
        yield _outdated(cluster, status)
    if status.size and status.used >= DISK_LOW * status.size:
        yield Trouble(
            id=id_of(Kind.STORAGE, "room"),
            kind=Kind.STORAGE,
            severity=Severity.WARNING,
            subject=Subject.CLUSTER,
            name=cluster,
            summary="the replicated storage is nearly full",
            reason=f"{_share(status.used, status.size)}; when it is full, writes to all volumes block",
            remedy="Enlarge its disks, or delete volumes or snapshots",
            fix=argosy("volume", "snapshots", "VOLUME", "--delete", "NAME"),
            details=argosy("storage", "status"),
        )
    yield from _of_layout(cluster, ledger.cluster)
    yield from of_notices(status.notices)
    yield from _full_volumes(ledger)


def _of_layout(cluster: str, storage: StorageCluster) -> Iterator[Trouble]:
    if shortage := spread.shortage(storage):
        yield Trouble(
            id=id_of(Kind.STORAGE, "spread"),
            kind=Kind.STORAGE,
            severity=Severity.WARNING,
            subject=Subject.CLUSTER,
            name=cluster,
            summary=f"the replicated storage has too few {storage.spread} for its copies",
            reason=shortage,
            remedy="If you will not add one soon, let copies share a site",
            fix=spread.REVERT,
        )
    longest = distances.longest(storage)
    if longest is not None and longest.round_trip_s > distances.ROUND_TRIP_S_MAX:
        yield Trouble(
            id=id_of(Kind.STORAGE, "distance"),
            kind=Kind.STORAGE,
            severity=Severity.WARNING,
            subject=Subject.CLUSTER,
            name=cluster,
            summary="the members of the replicated storage are far apart",
            reason=f"{distances.describe(storage, longest)}, so {distances.cost(longest.round_trip_s)}",
            remedy="To finish a move, retire the machines at the old place",
            fix=argosy("machine", "retire", "MACHINE"),
            details=argosy("storage", "status"),
        )


def _stranded(cluster: str, left: list[Member], gone: list[Member]) -> Trouble:
    """The members that the storage waits for cannot return, because the cluster rejects them."""
    trouble = Trouble(
        id=id_of(Kind.STORAGE, "writes"),
        kind=Kind.STORAGE,
        severity=Severity.CRITICAL,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="the replicated volumes stay unavailable",
        reason=f"the storage needs machines that have left the cluster: {', '.join(member.name for member in gone)}",
        remedy="Keep their disks, which may hold the last copy. Restore the backups on new machines",
        fix=argosy("cluster", "rebuild", "REPOSITORY", "--recovery-key", "FILE"),
        details=argosy("storage", "status"),
    )
    if not left:
        return trouble
    name = left[0].name
    recover = argosy("cluster", "recover", "--data-dir", "/var/lib/argosy", "--confirm", name, "--last-copy")
    remedy = f"Restore the backups on new machines with 'argosy cluster rebuild', or continue with the copy on {name}"
    return replace(trouble, remedy=remedy, fix=f"systemctl stop argosy; {recover}; systemctl start argosy", fix_on=name)


def _outdated(cluster: str, status: StorageStatus) -> Trouble:
    is_serving = bool(status.sole_server)
    upgrade = f"the distribution of {' or '.join(status.outdated)}"
    return Trouble(
        id=id_of(Kind.STORAGE, "shared-failover" if is_serving else "shared-unavailable"),
        kind=Kind.STORAGE,
        severity=Severity.WARNING if is_serving else Severity.CRITICAL,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="shared volumes cannot fail over" if is_serving else "shared volumes are unavailable",
        reason=status.reason,
        remedy=f"Upgrade {upgrade}. First drain the machine"
        if is_serving
        else f"Start a machine that has the newer Ceph, or upgrade {upgrade}. For details",
        fix=argosy("machine", "drain", status.outdated[0]) if is_serving else argosy("storage", "status"),
    )


def _one_copy(cluster: str, status: StorageStatus, equipment: Equipment) -> Trouble:
    is_alone = len(status.members) == 1
    return Trouble(
        id=id_of(Kind.STORAGE, "one-copy"),
        kind=Kind.STORAGE,
        severity=Severity.CRITICAL,
        subject=Subject.CLUSTER,
        name=cluster,
        summary="the replicated volumes have only one copy",
        reason=f"their data is lost if the disk of {status.members[0].name} fails" if is_alone else status.reason,
        remedy="Add two machines" if is_alone else "Keep all storage machines running until the storage is healthy",
        fix=equipment.add_machines(2) if is_alone else argosy("storage", "status"),
    )


def of_notices(found: Iterable[Notice]) -> Iterator[Trouble]:
    """The troubles of members; a later version may have more kinds."""
    for notice in (one for one in found if one.kind in _OF_NOTICE):
        summary, reason, remedy, fix = _OF_NOTICE[notice.kind]
        yield Trouble(
            id=id_of(Kind.STORAGE, notice.kind, notice.name),
            kind=Kind.STORAGE,
            severity=Severity.WARNING,
            subject=Subject.MACHINE,
            name=notice.name,
            machine=notice.name,
            summary=summary.format(name=notice.name),
            reason=reason.format(name=notice.name, detail=notice.detail),
            since=notice.since,
            remedy=remedy,
            fix=fix,
            fix_on=notice.name,
            details=argosy("storage", "status"),
        )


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
                remedy="Fix the cause on the volume's machine, which keeps retrying, or move the volume to another "
                "machine",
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
