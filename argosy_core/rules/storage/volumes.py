"""The records of replicated volumes, and the budget of room.  Pure.

The record alone makes a volume replicated, so no change of a unit file can swap its data for an empty volume.  A block
volume also has a :class:`~argosy_core.rules.records.VolumeCopy` on one machine, its *home*: only that machine may mount
it.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterable
from enum import StrEnum

from kernel.ports.replicated import Kind, Stored, lineage

from ..records import Record
from ..wording import format_size
from .cluster import STORAGE, StorageCluster
from .snapshots import Snapshots

#: :class:`ReplicatedVolume`, by the name that units use.
REPLICATED = STORAGE + b"volumes/"
#: :class:`Clients` and :class:`VolumeUsage`, by the name in the storage.
CLIENTS = STORAGE + b"clients/"
USAGE = STORAGE + b"usage/"

DEFAULT_SIZE = 1024**3
REPLICATED_MAX = 1_000
#: The most characters of :attr:`VolumeUsage.refusal`.
REFUSAL_CHARS_MAX = 300
_STEM_CHARS_MAX = 70
#: Ends the name in the storage of a clone's volume.
_YIELDS = ".clone"


class VolumeState(StrEnum):
    """Units use only an active volume; in the other states its name stands for a local one."""

    PENDING = "pending"  # an operation is filling it
    ACTIVE = "active"
    DELETING = "deleting"


class ReplicatedVolume(Record, frozen=True):
    """A volume in the replicated storage."""

    name: str  # in the storage; never used again
    kind: Kind = "block"
    size: int = DEFAULT_SIZE
    sync: bool = True  # every write waits for its copies
    state: VolumeState = VolumeState.ACTIVE
    held_by: str = ""  # the operation for which no unit may use it
    grows: bool = False  # by itself, as it fills

    @property
    def stored(self) -> Stored:
        """The volume as the port takes it."""
        return Stored(self.name, self.kind)

    @property
    def is_active(self) -> bool:
        """Whether units have their data in it."""
        return self.state is VolumeState.ACTIVE

    @property
    def yields(self) -> bool:
        """Whether it is a clone's.  No room is promised to it: the clone is evicted when others need that."""
        return lineage(self.name)[0].endswith(_YIELDS)

    @property
    def is_deleted(self) -> bool:
        """Whether it only waits for its deletion."""
        return self.state is VolumeState.DELETING


class Client(Record, frozen=True):
    """A client of the storage that may be able to write to a volume."""

    machine: str  # its id; empty once that machine has abandoned it
    address: str


class Clients(Record, frozen=True):
    """The clients of a volume that are neither detached nor fenced.

    The record exists from the first mount on.  Until then, the storage may not have the volume.
    """

    entries: tuple[Client, ...] = ()


class VolumeUsage(Record, frozen=True, omit_defaults=True):
    """The bytes and the inodes of a volume, as ``df`` last showed them."""

    size: int
    used: int
    inodes: int = 0  # 0: they are not limited
    inodes_used: int = 0
    refused_size: int = 0  # the size to which its file system has failed to grow,
    refusal: str = ""  # and why

    @property
    def filled(self) -> int:
        """The used bytes, or the same share of its size as is used of its inodes, whichever is more."""
        return max(self.used, self.size * self.inodes_used // max(1, self.inodes))

    def refusal_of(self, size: int) -> str:
        """Why the volume has not grown to this size; empty unless that has failed."""
        return self.refusal if self.refused_size == size else ""


def new_volume(volume: str, unique: str, kind: Kind = "block", size: int = 0, sync: bool = True) -> ReplicatedVolume:
    """The record of a new volume; ``unique`` must differ from that of every earlier volume of this name."""
    stem = re.sub(r"[^A-Za-z0-9_.-]+", "-", volume).lstrip("_.-")[:_STEM_CHARS_MAX]
    suffix = hashlib.sha256(f"{volume}\0{unique}".encode()).hexdigest()[:10]
    return ReplicatedVolume(f"{stem}-{suffix}", kind, size or DEFAULT_SIZE, sync)


def yielding_volume(volume: str, unique: str, like: ReplicatedVolume) -> ReplicatedVolume:
    """As :func:`new_volume`, for a clone.  It has the kind and the size of another record, and does not grow."""
    name = new_volume(volume[: _STEM_CHARS_MAX - len(_YIELDS)], f"{unique} {volume}").name + _YIELDS
    return ReplicatedVolume(name, like.kind, like.size, like.sync)


def free_room(cluster: StorageCluster, volumes: Iterable[ReplicatedVolume], snapshots: Iterable[Snapshots]) -> int:
    """The bytes that are promised to no volume and no snapshot."""
    return max(
        0, cluster.room - sum(one.size for one in volumes if not one.yields) - sum(one.size for one in snapshots)
    )


def creation_refusal(
    cluster: StorageCluster | None,
    volumes: Collection[ReplicatedVolume],
    snapshots: Iterable[Snapshots],
    new: Collection[ReplicatedVolume],
) -> str:
    """Why new volumes cannot be added to those that exist; empty if they can."""
    if cluster is None:
        return "replicated storage is not enabled; see 'argosy storage enable'"
    if not cluster.is_ready:
        return "replicated storage is not ready; see 'argosy storage status'"
    if not cluster.file_system and any(one.kind == "shared" for one in new):
        return "the connected Ceph has no file system for shared volumes"
    if len(volumes) + len(new) > REPLICATED_MAX:
        return f"replicated_max: a cluster has at most {REPLICATED_MAX} replicated volumes"
    needed = sum(one.size for one in new if not one.yields)
    free = free_room(cluster, volumes, snapshots)
    if needed > free:
        return (
            f"{format_size(needed)} of replicated storage are needed, and {format_size(free)} of "
            f"{format_size(cluster.room)} are free; choose a smaller size, or delete a volume"
        )
    return ""
