"""The trouble about data that only a machine may have which a recovery has left behind."""

from __future__ import annotations

from ...cluster.late_writes import LateWrites
from ...wording import first_of, utc
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: The most volumes that a reason names.
_NAMES_MAX = 8


def id_for(machine: str, record: LateWrites) -> str:
    """Return the id by which an administrator accepts it.  One name may be lost twice, under different ids."""
    return id_of(Kind.LATE_WRITES, record.name, machine[:8])


def of_late_writes(machine: str, record: LateWrites) -> Trouble:
    """A lost machine went on after the recovery."""
    name = record.name
    data = f"Its volumes {first_of(record.volumes, _NAMES_MAX)}" if record.volumes else "Its disk"
    reason = f"it was replaced at {utc(record.recovered_at)}, and still active at {utc(record.until)}"
    if record.backup_at:
        reason += f". The replaced cluster made a backup at {utc(record.backup_at)}, which this one does not use"
    if record.kept_in:
        look = f"Look at the old data in {record.kept_in} on {name}, and copy what you need"
    else:
        look = (
            f"Look at the data on {name}, where 'docker volume inspect' shows each volume's folder, and copy what you "
            "need. 'argosy machine add USER@HOST' brings the server back, and keeps its old data"
        )
    has_backups = bool(record.backup_at and record.volumes)
    return Trouble(
        id=id_for(machine, record),
        kind=Kind.LATE_WRITES,
        severity=Severity.WARNING,
        subject=Subject.MACHINE,
        name=name,
        summary=f"{name} kept running after it was replaced",
        reason=f"{reason}. {data} may hold writes that exist nowhere else",
        since=record.recovered_at,
        remedy=f"{look}. Then accept this",
        fix=argosy("doctor", "--accept", id_for(machine, record)),
        details=argosy("volume", "backups", record.volumes[0]) if has_backups else "",
    )
