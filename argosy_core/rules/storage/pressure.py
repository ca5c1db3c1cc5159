"""Which snapshots are deleted before their time when the storage's room runs short.  Pure.

Those before new images yield to everything.  Those that keep what a restore has replaced yield only to a volume that
is about to fill up.  Those before jobs and for backups never do.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from ..wording import format_size
from .ledger import Ledger
from .snapshots import BACKUP, RESTORE, Snapshots, VolumeSnapshot, precious
from .status import StorageStatus
from .volumes import ReplicatedVolume

#: The share of a volume that is used when it counts as about to fill up.
STARVING = 0.9
#: The share of the fullest disk at which a backup gives its snapshot up.  Ceph stops all writes at 0.95.
_BACKUPS_END = 0.9
#: The share of a volume's data that there must be room to overwrite when a backup begins.
_OVERWRITTEN = 0.2


class Victim(NamedTuple):
    """A snapshot of a volume."""

    volume: str
    snapshot: VolumeSnapshot


def _all(ledger: Ledger, busy: Container[str]) -> Iterator[tuple[Victim, tuple[VolumeSnapshot, ...]]]:
    for volume, record in ledger.volumes.items():
        entries = ledger.snapshots_of(record) if record.is_active and volume not in busy else ()
        yield from ((Victim(volume, one), entries) for one in entries)


def yielding(ledger: Ledger, busy: Container[str] = (), spared: Container[str] = ()) -> list[Victim]:
    """The snapshots to delete so that all promises can be kept; the oldest first, and those ``spared`` last.

    ``busy``: volumes whose snapshots are being read.  The snapshots of one moment go together.
    """
    found = [victim for victim, _ in _all(ledger, busy) if victim.snapshot.yields]
    lacking = -ledger.spare
    chosen = list[Victim]()
    for victim in sorted(found, key=lambda one: (one.snapshot.name in spared, one.snapshot.time, one.snapshot.name)):
        if lacking <= 0 and (not chosen or chosen[-1].snapshot.name != victim.snapshot.name):
            break
        chosen.append(victim)
        lacking -= victim.snapshot.size
    return chosen


def has_room_to_yield(ledger: Ledger, records: Mapping[str, ReplicatedVolume], spared: Container[str]) -> bool:
    """Whether volumes can get snapshots that yield.  These displace only their own predecessors."""
    own = (one for record in records.values() for one in ledger.snapshots_of(record))
    displaced = sum(one.size for one in own if one.yields and one.name not in spared)
    return sum(map(ledger.used, records.values())) <= ledger.spare + displaced


def reclaimed(ledger: Ledger, busy: Container[str] = ()) -> tuple[str, list[Victim]]:
    """A volume that is about to fill up, and the fewest copies from before restores whose deletion lets it grow.

    A backup's snapshot, which will be gone soon, is no reason for that.
    """
    for victim in [one for one, _ in _all(ledger, ()) if one.snapshot.cause == BACKUP]:
        ledger = _without(ledger, victim)
    for volume, record in ledger.volumes.items():
        usage = ledger.usage.get(record.name)
        is_starving = usage is not None and usage.filled >= STARVING * max(usage.size, _usable(record))
        if not is_starving or not record.grows or ledger.grown_size(record) > record.size:
            continue
        copies = [(one, entries) for one, entries in _all(ledger, busy) if one.snapshot.cause == RESTORE]
        order = sorted(copies, key=lambda pair: (pair[0].snapshot in precious(pair[1]), pair[0].snapshot.time))
        after = ledger
        chosen = list[Victim]()
        for victim, _ in order:
            after = _without(after, victim)
            chosen.append(victim)
            if after.grown_size(record) > record.size:
                return volume, chosen
    return "", []


def _usable(record: ReplicatedVolume) -> int:
    """The least that ``df`` shows of a volume.  It shows less while the file system has yet to follow a growth."""
    return record.size * 9 // 10


def _without(ledger: Ledger, victim: Victim) -> Ledger:
    record = ledger.volumes[victim.volume]
    left = Snapshots(tuple(one for one in ledger.snapshots_of(record) if one != victim.snapshot))
    return replace(ledger, snapshots={**ledger.snapshots, record.name: left})


def backup_shortage(status: StorageStatus, data: int = 0) -> str:
    """Why the disks have no room for a backup's snapshot; empty if they have.  ``data``: the bytes of a new one.

    The budget does not decide this, since a volume with more than half of the room could then never be backed up.
    """
    if not status.size or status.used + _OVERWRITTEN * data < _BACKUPS_END * status.size:
        return ""
    return (
        f"the replicated storage has no room for a snapshot: {format_size(status.used)} of {format_size(status.size)} "
        "are used, and all volumes would wait if it became full; delete snapshots or volumes, or enlarge its disks"
    )
