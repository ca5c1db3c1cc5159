"""What the room of the replicated storage is promised to, and how large volumes become.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from ..unitfile.directives.volume_storage import SIZE_MAX
from ..wording import format_size
from .cluster import StorageCluster
from .snapshots import Snapshots, VolumeSnapshot
from .volumes import DEFAULT_SIZE, ReplicatedVolume, VolumeUsage, creation_refusal, free_room

#: Sizes that Argosy chooses are multiples of the first, and a new volume has at most the second.
STEP_BYTES = 64 * 1024**2
FIRST_BYTES_MAX = 10 * 1024**3
#: The share of a volume's bytes or inodes that is used when it grows.
GROWS_AT = 0.7


@dataclass(frozen=True, slots=True)
class Ledger:
    """The storage's records.  ``volumes``: by the names that units use; the others: by those in the storage."""

    cluster: StorageCluster | None = None
    volumes: Mapping[str, ReplicatedVolume] = field(default_factory=dict)
    snapshots: Mapping[str, Snapshots] = field(default_factory=dict)
    usage: Mapping[str, VolumeUsage] = field(default_factory=dict)
    #: those that have been mounted; the storage may not have the others yet
    created: frozenset[str] = frozenset()

    @property
    def free(self) -> int:
        """The bytes that are promised to nothing, or only to snapshots that yield."""
        return free_room(self.cluster, self.volumes.values(), self.snapshots.values()) if self.cluster else 0

    @property
    def spare(self) -> int:
        """The bytes that can be had without deleting a snapshot; negative while some have yet to yield."""
        return self.free - sum(one.size for kept in self.snapshots.values() for one in kept.entries if one.yields)

    def used(self, record: ReplicatedVolume) -> int:
        """The bytes that a new snapshot of a volume counts with; one that was never measured counts as full."""
        return self.usage[record.name].used if record.name in self.usage else record.size

    def active(self, volume: str) -> ReplicatedVolume | None:
        """The record of a volume whose units have their data in the storage."""
        record = self.volumes.get(volume)
        return record if record is not None and record.is_active else None

    def snapshots_of(self, record: ReplicatedVolume) -> tuple[VolumeSnapshot, ...]:
        """A volume's snapshots, the newest last."""
        return self.snapshots.get(record.name, Snapshots()).entries

    def creation_refusal(self, new: Collection[ReplicatedVolume]) -> str:
        """Why these volumes cannot be added; empty if they can."""
        return creation_refusal(self.cluster, self.volumes.values(), self.snapshots.values(), new)

    def shortage(self, needed: int) -> str:
        """Why so many more bytes cannot be promised; empty if they can."""
        if needed <= self.free:
            return ""
        return (
            f"{format_size(needed)} of replicated storage are needed, and {format_size(self.free)} are free; "
            "'argosy volume snapshots VOLUME --delete NAME' and 'argosy volume localize' make room"
        )

    def snapshot_shortage(self, records: Collection[ReplicatedVolume], read: Collection[VolumeSnapshot] = ()) -> str:
        """Why there is no room for a snapshot of each volume.  Those that are ``read`` meanwhile cannot yield."""
        return self.shortage(sum(map(self.used, records)) + sum(one.size for one in read if one.yields))

    def size_for(self, data: int, wanted: int) -> int:
        """The size of a new volume for so many bytes: twice as much if the room allows that."""
        if wanted:
            return max(wanted, needed_for(data))
        return max(first_size(self.free, 1), needed_for(data), _rounded(min(2 * data, self.free // 2)))

    def grown_size(self, record: ReplicatedVolume) -> int:
        """The size that a volume should have.  One that fills up doubles, but takes at most half of the free room."""
        usage = self.usage.get(record.name)
        if not record.grows or not record.is_active or usage is None or self.cluster is None:
            return record.size
        spare = min(self.free // 2, self.free - self.cluster.room // 10)  # the last tenth is for others
        if usage.filled < GROWS_AT * record.size or spare <= 0:
            return record.size
        return min(record.size + _rounded(min(max(record.size, STEP_BYTES), spare)), SIZE_MAX)


def first_size(free: int, count: int) -> int:
    """The size of each of so many new volumes that ask for none."""
    return max(STEP_BYTES, _rounded(min(FIRST_BYTES_MAX, max(DEFAULT_SIZE, free // 16), free // (count + 1))))


def needed_for(data: int) -> int:
    """The smallest volume that takes so many bytes beside its file system's own."""
    return _rounded(data + data // 4) + STEP_BYTES


def _rounded(size: int) -> int:
    return size - size % STEP_BYTES
