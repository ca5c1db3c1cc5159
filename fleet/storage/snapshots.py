"""Snapshots of replicated volumes: their names, their record, and how long they are kept.  Pure.

A name says why and when a snapshot was taken, so the record only mirrors what the storage knows.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from kernel.replicated import StoredSnapshot

from ..records import Record
from .cluster import STORAGE

#: :class:`Snapshots`, by a volume's name in the storage.
SNAPSHOTS = STORAGE + b"snapshots/"

RELEASE, RESTORE, BACKUP = "before-release", "before-restore", "backup"
#: How many snapshots of a volume are kept from releases, and as many from restores; and for how many seconds.
KEPT_MAX, KEPT_S = 3, 7 * 24 * 3600.0
#: A backup deletes its snapshot.  If its machine is lost, that happens after so many seconds.
BACKUP_S = 2 * 24 * 3600.0

_TIME = "%Y%m%dT%H%M%SZ"
_NAME = re.compile(rf"(?P<label>(?P<cause>{RELEASE}|{RESTORE}|{BACKUP})-[0-9a-z]+)-(?P<time>\d{{8}}T\d{{6}}Z)")


class VolumeSnapshot(Record, frozen=True):
    """A snapshot that Argosy has taken."""

    name: str  # in the storage
    label: str  # like ``before-release-7``
    cause: str
    time: float  # seconds since 1970
    size: int  # the most bytes that it can keep from being freed

    @property
    def expires(self) -> float:
        """When it is deleted at the latest."""
        return self.time + (BACKUP_S if self.cause == BACKUP else KEPT_S)


class Snapshots(Record, frozen=True):
    """The snapshots of a volume, the newest last."""

    entries: tuple[VolumeSnapshot, ...] = ()

    @property
    def size(self) -> int:
        """The bytes with which they count against the storage's room."""
        return sum(one.size for one in self.entries)


def name_for(cause: str, subject: int | str, time: float) -> str:
    """The name of a new snapshot; ``subject``: the number of a release, or an id."""
    return f"{cause}-{subject}-{datetime.fromtimestamp(time, UTC).strftime(_TIME)}"


def of_storage(found: Iterable[StoredSnapshot]) -> Snapshots:
    """The record of what the storage has.  Snapshots that others have made are left alone."""
    entries = []
    for name, size in found:
        if match := _NAME.fullmatch(name):
            time = datetime.strptime(match["time"], _TIME).replace(tzinfo=UTC).timestamp()
            entries.append(VolumeSnapshot(name, match["label"], match["cause"], time, size))
    return Snapshots(tuple(sorted(entries, key=lambda one: (one.time, len(one.name), one.name))))


def label_of(name: str) -> str:
    """A name without its time."""
    return name.rpartition("-")[0]


def is_name(wanted: str) -> bool:
    """Whether ``--snapshot`` means a snapshot in the storage, not a backup."""
    return wanted.startswith((RELEASE, RESTORE))


def choose(entries: Sequence[VolumeSnapshot], volume: str, wanted: str) -> VolumeSnapshot:
    """The newest snapshot with this name or label; raises ``ValueError``."""
    for one in reversed(entries):
        if wanted in (one.name, one.label):
            return one
    others = ", ".join(one.label for one in entries if one.cause != BACKUP)
    raise ValueError(f"{volume} has no snapshot {wanted[:100]}; it has {others or 'none'}")


def expired(entries: Sequence[VolumeSnapshot], now: float, live: int = 0) -> list[VolumeSnapshot]:
    """The snapshots that are too old or too many.

    The first one after the ``live`` release goes only with age: those of further attempts have what it has damaged.
    """
    numbers = {one.name: one.label.rpartition("-")[2] for one in entries if one.cause == RELEASE}
    spared = next((name for name, number in numbers.items() if number.isdigit() and int(number) > live), "")
    surplus = [
        one
        for cause in (RELEASE, RESTORE)
        for one in [one for one in entries if one.cause == cause][:-KEPT_MAX]
        if one.name != spared
    ]
    return [one for one in entries if one.expires <= now or one in surplus]
