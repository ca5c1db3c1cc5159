"""Records of local volumes, and of operations on volumes."""

from __future__ import annotations

from enum import StrEnum
from typing import Literal

import msgspec
from msgspec.structs import force_setattr, replace

from .base import Record

#: The maximum number of units that are recorded for one volume on one machine; the latest are kept.
VOLUME_UNITS_MAX = 1_000


class FormerVolume(Record, frozen=True):
    """What an old copy was, before its units went on without it."""

    volume: str
    units: tuple[str, ...]
    since: float  # seconds since 1970
    was_restored: bool = False  # a backup or a copy has taken its place, not an empty volume
    is_set_aside: bool = False  # until then, its machine has the data under the former name


#: The id and the name under which 0.3.0 sees the replicated storage as a machine; see ``actors/leader/downgrade.py``.
STORAGE_ID, STORAGE_NAME = "-", "the replicated storage"


class VolumeCopy(Record, frozen=True):
    """A volume that a machine has, and the units that keep their data in it, whether they still exist or not."""

    machine: str  # the machine's name
    units: tuple[str, ...]
    target: str = ""  # while no unit may use it: the name of the machine that it is being moved to or restored on
    former: FormerVolume | msgspec.UnsetType = msgspec.UNSET  # only of an old copy
    is_home: bool = False  # of a replicated block volume; it is stored as a target, which 0.3.0 heeds

    def __post_init__(self) -> None:
        """Read the mark of a home."""
        if self.target == STORAGE_NAME:
            force_setattr(self, "target", "")
            force_setattr(self, "is_home", True)

    def dump(self) -> bytes:
        """The stored form."""
        fields = msgspec.to_builtins(self)
        if fields.pop("is_home") and not self.target:
            fields["target"] = STORAGE_NAME
        return msgspec.json.encode(fields, order="sorted")

    def with_unit(self, unit: str) -> VolumeCopy:
        """The same with one more unit."""
        return replace(self, units=(*self.units, unit)[-VOLUME_UNITS_MAX:])


class VolumePhase(StrEnum):
    """The step that an operation on volumes has reached."""

    CHECKING = "checking"
    STOPPING = "stopping"  # the units that use the volumes
    COPYING = "copying"  # into a staging directory beside the volume
    SWITCHING = "switching"  # the staged data replaces the volume's
    UNDOING = "undoing"  # that failed, and the old data returns
    DONE = "done"
    FAILED = "failed"

    @property
    def is_over(self) -> bool:
        """Whether the outcome is settled; files may be left to delete."""
        return self in (VolumePhase.DONE, VolumePhase.FAILED)


class StorageChoice(Record, frozen=True):
    """The settings of a volume that is to be replicated."""

    kind: Literal["block", "shared"] = "block"
    size: int = 0  # 0: the cluster chooses one, and raises it as the volume fills
    sync: bool = True


class VolumeOperation(Record, frozen=True, kw_only=True, omit_defaults=True):
    """A move, restore or import; see ``fleet/volumes/operations.py``.  Machines by id, times in seconds since 1970."""

    id: str
    kind: Literal["move", "restore", "import"]
    volume: str  # the one that the operator named
    volumes: tuple[str, ...]  # all that no unit may use meanwhile
    copied: tuple[str, ...]  # those whose data is written; a state directory brings the ones inside it
    units: tuple[str, ...]
    placed: tuple[str, ...] = ()  # those that were placed: their capacity stays reserved
    source: str  # empty if a volume is restored that no machine has
    source_name: str
    target: str
    target_name: str
    phase: VolumePhase
    began: float
    since: float  # in this phase
    repository: str = ""
    snapshot: str = ""  # as it was asked for
    snapshot_id: str = ""  # as the check has found it
    replaces: bool = False  # data on the target is replaced
    private: tuple[str, ...] = ()  # state directories of units with DynamicUser=
    shared: tuple[str, ...] = ()  # volumes that are the same directory on both machines
    paths: dict[str, str] = {}  # of the engine's volumes on the target
    done_bytes: int = 0
    total_bytes: int = 0
    canceled: bool = False
    awaited: bool = False  # no machine has the volume, and no unit may create it, not even after a failure
    reason: str = ""  # why it failed
    leftovers: tuple[str, ...] = ()  # machines with files that are still to be deleted
    notes: tuple[str, ...] = ()  # what stays behind
    copy_of: str = ""  # of an import: the volume on the target that it copies, instead of a client's data,
    stamp: str = ""  # and the state in which that was found
    is_automatic: bool = False  # the scheduler has begun it, for a unit with MovableVolumes=
    sets_aside: bool = False  # the volumes are movable: data that stays on the source becomes an old copy
    application: str = ""  # whose restore it is a part of
    is_held: bool = False  # it stops no unit until that restore lets it proceed,
    is_staged: bool = False  # although its data has arrived
    stored: str = ""  # the name in the replicated storage of the volume that it reads or writes
    #: a restore in place that takes the volume's own data from one kind of storage to the other
    conversion: Literal["", "replicate", "localize"] = ""
    creates: StorageChoice | None = None  # the replicated volume is new
    clone: str = ""  # the name in the storage of a snapshot's clone, which takes the place of ``stored``
    discards: bool = False  # the data that the clone replaces gets no snapshot
    keeps: bool = False  # the local data that it replaces stays for some days; see ``fleet/volumes/kept.py``
    kept_bytes: int = 0
    kept_until: float = 0.0  # 0 before it is done, and once that data is given up
    spares: bool = False  # it must not fill the target's disk so far that kept data would be deleted
    returns: str = ""  # the earlier restore whose kept data it brings back
    dependents: tuple[str, ...] = ()  # services that are restarted when it is done, lest they keep stale caches
    release: int = 0  # of ``application``: the rollback that it is a part of
    rate: int = 0  # bytes per second, lately
    advanced: float = 0.0  # when its machine last did some work, even if ``done_bytes`` did not grow
    pins: tuple[str, ...] = ()  # volumes that only stand for host paths, and move without the paths' data
