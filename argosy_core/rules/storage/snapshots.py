"""Snapshots of replicated volumes: their names, their record, and how long they are kept.  Pure.

A name says why and when a snapshot was taken, so the record only mirrors what the storage knows.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Sequence
from datetime import UTC, datetime

from kernel.ports.replicated import StoredSnapshot

from ..records import Record
from .cluster import STORAGE

#: :class:`Snapshots`, by a volume's name in the storage.
SNAPSHOTS = STORAGE + b"snapshots/"

RELEASE = "before-release"
RESTORE = "before-restore"
BACKUP = "backup"
#: How many snapshots of a volume are kept from before jobs, new images and restores, each; and for how many seconds.
KEPT_MAX = 3
KEPT_S = 7 * 24 * 3600.0
#: Restores belong to one series while no more seconds lie between two.
SERIES_S = 24 * 3600.0
#: A backup deletes its snapshot.  If its machine is lost, that happens after so many seconds.
BACKUP_S = 2 * 24 * 3600.0

_TIME = "%Y%m%dT%H%M%SZ"
#: Follows the number of a release that only changes images.
_YIELDS = "i"
#: Follows the id of a restore from a snapshot, which ends a series.
_RETURNS = "u"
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

    @property
    def yields(self) -> bool:
        """Whether it is deleted as soon as anything else needs its room."""
        return self.cause == RELEASE and label_of(self.name).endswith(_YIELDS)

    @property
    def ends_series(self) -> bool:
        """Whether it keeps what a return to an earlier state has replaced, such as the data of a wrong backup."""
        return self.cause == RESTORE and self.label.endswith(_RETURNS)

    @property
    def release(self) -> int:
        """The release before which it was taken; 0 if it has another cause."""
        number = label_of(self.name).rpartition("-")[2].removesuffix(_YIELDS)
        return int(number) if self.cause == RELEASE and number.isdigit() else 0


class Snapshots(Record, frozen=True):
    """The snapshots of a volume, the newest last."""

    entries: tuple[VolumeSnapshot, ...] = ()

    @property
    def size(self) -> int:
        """The bytes of the storage's room that nothing else can have."""
        return sum(one.size for one in self.entries if not one.yields)

    def with_new(self, name: str, size: int) -> Snapshots:
        """The record with a snapshot that has just been taken, until the storage has measured it."""
        return of_storage(
            StoredSnapshot(*one) for one in ({name: size} | {e.name: e.size for e in self.entries}).items()
        )


def name_for(cause: str, subject: int | str, time: float) -> str:
    """The name of a new snapshot; ``subject``: the number of a release, or an id."""
    return f"{cause}-{subject}-{datetime.fromtimestamp(time, UTC).strftime(_TIME)}"


def release_name(number: int, time: float, yields: bool) -> str:
    """The name of a snapshot before a release."""
    return name_for(RELEASE, f"{number}{_YIELDS}" if yields else str(number), time)


def restore_name(operation: str, source: str, time: float) -> str:
    """The name for the data that an operation with this id replaces; ``source``: its backup or snapshot."""
    suffix = _RETURNS if is_name(source) else ""
    return name_for(RESTORE, operation.lower() + suffix, time)


def repair_name(time: float) -> str:
    """The name of the snapshot before a repair.  It is kept like those before restores."""
    return name_for(RESTORE, "repair", time)


def of_storage(found: Iterable[StoredSnapshot]) -> Snapshots:
    """The record of what the storage has.  Snapshots that others have made are left alone."""
    entries = []
    for name, size in found:
        if match := _NAME.fullmatch(name):
            label = match["label"].removesuffix(_YIELDS) if match["cause"] == RELEASE else match["label"]
            entries.append(VolumeSnapshot(name, label, match["cause"], time_of(name), size))
    return Snapshots(tuple(sorted(entries, key=lambda one: (one.time, len(one.name), one.name))))


def time_of(name: str) -> float:
    """When the snapshot with this name was taken, in seconds since 1970; raises ``ValueError``."""
    return datetime.strptime(name.rpartition("-")[2], _TIME).replace(tzinfo=UTC).timestamp()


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


def expired(
    entries: Sequence[VolumeSnapshot], now: float, live: int = 0, spared: Container[str] = ()
) -> list[VolumeSnapshot]:
    """The snapshots that are too old or too many.  The :func:`precious` ones and those ``spared`` go only with age."""
    kinds = [(RELEASE, False), (RELEASE, True), (RESTORE, False)]
    surplus = [one for kind in kinds for one in [one for one in entries if (one.cause, one.yields) == kind][:-KEPT_MAX]]
    kept = precious(entries, live) + [one for one in entries if one.ends_series]
    return [
        one for one in entries if one.expires <= now or (one in surplus and one not in kept and one.name not in spared)
    ]


def precious(entries: Sequence[VolumeSnapshot], live: int = 0) -> list[VolumeSnapshot]:
    """The snapshots from before a first attempt; those of further attempts have what it has damaged.

    These are the first after the ``live`` release, of each kind, and the first of each series of restores.
    """
    later = [one for one in entries if one.release > live]
    firsts = [one for yields in (False, True) for one in [one for one in later if one.yields == yields][:1]]
    restores = [one for one in entries if one.cause == RESTORE]
    pairs = zip([None, *restores], restores, strict=False)
    begins = (one for before, one in pairs if before is None or before.ends_series or one.time - before.time > SERIES_S)
    return firsts + [one for one in begins if not one.ends_series]
