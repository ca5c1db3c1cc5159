"""Decides when restic may skip the files of a volume that an earlier backup has read.  Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kernel.ports.backups import Snapshot

#: Seconds after which all files are read again.
ALL_AGAIN_S = 7 * 86400.0
_TAG = "argosy-read="


class Reading(NamedTuple):
    """How a backup with borrowed files reads its volume."""

    #: The snapshot whose unchanged files are skipped. Without one, all are read.
    parent: str
    #: When all files were last read, in seconds since 1970.
    all_read_at: int
    #: The machine's boot id. After a power cut, a file may have new data and its old times.
    boot: str

    @property
    def tag(self) -> str:
        """The tag that lets a later backup use this one as its parent."""
        return f"{_TAG}{self.boot}:{self.all_read_at}"


def plan(snapshots: Sequence[Snapshot], volume: str, series: str, boot: str, now: float) -> Reading:
    """Return the reading of the next backup, from a listing with the newest last.

    Only a safe backup with borrowed files is a parent: any other may have read a file while it was mapped.
    """
    prefix = f"{_TAG}{boot}:"
    for snapshot in reversed(snapshots):
        if snapshot.volume != volume or snapshot.series != series:
            continue
        if snapshot.is_damaged:
            break
        times = [tag.removeprefix(prefix) for tag in snapshot.tags if tag.startswith(prefix)]
        if times and times[0].isdecimal() and snapshot.is_safe:
            if 0 <= now - int(times[0]) < ALL_AGAIN_S:
                return Reading(snapshot.id, int(times[0]), boot)
            break
    return Reading("", int(now), boot)
