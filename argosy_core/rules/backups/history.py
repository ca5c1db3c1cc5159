"""What the store remembers of an application's backups, so that a status need not open their repository.  Pure.

Later damage, or a deletion by hand, therefore shows only after the next backup.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct

from ..records import Record
from .catalog import AppBackup
from .parts import oldest_data

#: :class:`BackupHistory` by application.
HISTORIES = b"/_argosy/app-backup-histories/"
#: The number of backups whose costs are remembered.
COSTS_MAX = 5
_COST = re.compile(r"argosy-cost=(\d{1,12})\+(\d{1,12})")


class BackupCost(Struct, frozen=True):
    """The seconds that a backup took without its check and pruning, that it paused units, and that dumps ran."""

    seconds: float
    pause_s: float
    dump_s: float


class BackupHistory(Record, frozen=True):
    """The usable backups that this cluster had in a repository after the last one; times in seconds since 1970."""

    repository: str  # the key of its address, which has no password
    count: int = 0
    oldest: float = 0.0
    newest_safe: float = 0.0  # 0: none is safe
    costs: tuple[BackupCost, ...] = ()  # the newest last
    noted: float = 0.0


def summary(repository: str, backups: Sequence[AppBackup], cost: BackupCost | None) -> BackupHistory:
    """Summarize a listing.  Another cluster's backups are left out, because they may have other data."""
    usable = [
        backup
        for backup in backups
        if (backup.is_from_here or not backup.cluster) and backup.is_complete and not backup.is_damaged
    ]
    return BackupHistory(
        repository=repository,
        count=len(usable),
        oldest=min(map(oldest_data, usable), default=0.0),
        newest_safe=max((oldest_data(backup) for backup in usable if not backup.unsafe), default=0.0),
        costs=(cost,) if cost is not None else (),
    )


def cost_tag(pause_s: float, dump_s: float) -> str:
    """Return the tag with which a volume's snapshot records the pause and the dumps on its machine."""
    return f"argosy-cost={pause_s * 1000:.0f}+{dump_s * 1000:.0f}"


def cost_of(backup: AppBackup, seconds: float, moment_s: float) -> BackupCost | None:
    """Return the cost of a backup, or None if it is unsafe or a machine of an earlier version has saved a part.

    ``moment_s`` is the time that the common snapshot of its replicated volumes took.
    """
    found = [match for part in backup.volumes.values() for match in map(_COST.fullmatch, part.tags) if match]
    if backup.unsafe or len(found) < len(backup.volumes):
        return None
    pause_s = moment_s + max((int(match[1]) for match in found), default=0) / 1000
    dump_s = max((int(match[2]) for match in found), default=0) / 1000
    return BackupCost(round(seconds, 3), round(pause_s, 3), dump_s)
