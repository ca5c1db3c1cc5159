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
    is_returned: bool = False  # its machine has brought it from a cluster that this one has replaced


#: The id and the name under which 0.3.0 sees the replicated storage as a machine.
#: See ``actors/leader/scheduling/volume_markers.py``.
STORAGE_ID = "-"
STORAGE_NAME = "the replicated storage"


class VolumeCopy(Record, frozen=True):
    """A volume that a machine has, and the units that keep their data in it, whether they still exist or not."""

    machine: str  # the machine's name
    units: tuple[str, ...]
    target: str = ""  # while no unit may use it: the name of the machine that it is being moved to or restored on
    former: FormerVolume | msgspec.UnsetType = msgspec.UNSET  # only of an old copy
    is_home: bool = False  # of a replicated block volume; it is stored as a target, which 0.3.0 heeds
    #: The volume, this or an overlapping one, that a restore has begun to empty. ``target`` stays until it is restored.
    emptied: str = ""
    #: The machine has reported that nothing is written to it. An operation on the volume ends that knowledge.
    is_unwritten: bool = False

    def __post_init__(self) -> None:
        """Read the mark of a home."""
        if self.target == STORAGE_NAME:
            force_setattr(self, "target", "")
            force_setattr(self, "is_home", True)

    def dump(self) -> bytes:
        """The stored form."""
        fields = msgspec.to_builtins(self)
        if not self.emptied:
            del fields["emptied"]
        if not self.is_unwritten or self.target or self.is_home or self.former is not msgspec.UNSET:
            del fields["is_unwritten"]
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
    """A move, restore, import or conversion of volumes.

    ``argosy_core/rules/volumes/operations.py`` describes its phases.

    The record holds all progress, so any leader can continue the operation. ``copied`` has the volumes whose data is
    written, and no unit starts with one of ``volumes`` while that data is replaced. A failed operation is undone
    before it ends, as long as it may still be canceled. ``leftovers`` outlasts the end, until those machines have
    deleted their files.

    Machines are given by their ids, and times in seconds since 1970. These combinations of fields occur::

        what it does                             kind      fields that are set
        move volumes to another machine          move      source != target
        restore a local volume from a backup     restore   repository, snapshot
        empty it first, with --in-place          restore   repository, snapshot, empties
        bring a local volume's kept data back    restore   returns, snapshot
        restore a replicated volume's backup     restore   stored, repository, snapshot; creates if the volume is new
        write a snapshot back into its volume    restore   stored, snapshot
        switch to the clone of a snapshot        restore   stored, snapshot, clone
        replicate a local volume                 restore   stored, conversion="replicate", creates
        make a replicated volume local           restore   stored, conversion="localize"
        fill a new volume from a client          import    no source; stored and creates if it is replicated
        fill it from a volume or a host path     import    the same, and copy_of
    """

    # -- what it concerns --------------------------------------------------------------------------

    id: str
    kind: Literal["move", "restore", "import"]
    #: The volume that the operator has named.
    volume: str
    #: All volumes from which units are barred while the data is replaced.
    volumes: tuple[str, ...]
    #: The volumes whose data is written. A state directory brings along the ones inside it.
    copied: tuple[str, ...]
    #: The state directories of units with ``DynamicUser=``.
    private: tuple[str, ...] = ()
    units: tuple[str, ...]
    #: The units that were placed when it began. Their capacity stays reserved.
    placed: tuple[str, ...] = ()
    #: The machine that has the volumes. It is empty if none has them.
    source: str
    source_name: str
    target: str
    target_name: str

    # -- how far it is -----------------------------------------------------------------------------

    phase: VolumePhase
    began: float
    #: When this phase, or the present wait within it, began.
    since: float
    done_bytes: int = 0
    total_bytes: int = 0
    #: The recent speed of the copy, in bytes per second.
    rate: int = 0
    #: When its machine last did some work, even if ``done_bytes`` did not grow.
    advanced: float = 0.0
    canceled: bool = False
    #: Why it has failed, or is being undone.
    reason: str = ""
    #: The machines with files that are still to be deleted.
    leftovers: tuple[str, ...] = ()
    #: Messages for the operator, for example about data that stays behind.
    notes: tuple[str, ...] = ()

    # -- if the volumes change machines ------------------------------------------------------------

    #: The volumes that need no copy, because both machines reach the same data.
    shared: tuple[str, ...] = ()
    #: The directories of the engine's volumes on the target.
    paths: dict[str, str] = {}
    #: The volumes that only stand for host paths, and move without the paths' data.
    pins: tuple[str, ...] = ()
    #: Whether the cluster has begun it by itself, for a unit with ``MovableVolumes=``.
    is_automatic: bool = False
    #: Whether data that stays on the source becomes an old copy, because the volumes are movable.
    sets_aside: bool = False
    #: The move that it undoes, for the reason in its first note.
    reverses: str = ""
    #: The units of a move or a conversion that were not healthy before, so that it does not wait for them.
    ailing: tuple[str, ...] = ()

    # -- of a restore ------------------------------------------------------------------------------

    repository: str = ""
    #: The backup or snapshot as it was asked for, such as ``latest``.
    snapshot: str = ""
    #: The backup or snapshot that the check has found for that.
    snapshot_id: str = ""
    #: Whether local data on the target may be replaced.
    replaces: bool = False
    #: Whether units must wait for a volume that no machine has, even after a failure, instead of creating it.
    awaited: bool = False
    #: The services that are restarted when it is done, because they may have cached the old data.
    dependents: tuple[str, ...] = ()

    # -- of a restore with ``--in-place`` ----------------------------------------------------------

    #: Whether it deletes the old data before it fetches the new.
    empties: bool = False
    #: The bytes by which the new data exceeds the old, and those that earlier operations on the machine still need.
    growth: int = 0
    promised_bytes: int = 0
    #: Whether the whole backup has been read. A held operation also waits once at that point.
    is_read: bool = False
    #: Whether the old data is still to be backed up.
    saves: bool = False
    #: A message about the backup of the old data, or of the data before an unfinished restore that this one repeats.
    way_back: str = ""

    # -- about kept local data; see ``argosy_core/rules/volumes/kept.py`` --------------------------------------

    #: Whether the local data that it replaces stays for some days.
    keeps: bool = False
    kept_bytes: int = 0
    #: When that data expires. It is 0 before the operation is done, and once the data is given up.
    kept_until: float = 0.0
    #: Whether it must leave enough room on the target's disk that no kept data is deleted.
    spares: bool = False
    #: The id of the earlier restore whose kept data it brings back.
    returns: str = ""
    #: Whether the operator has given up the data that it has left on its source.
    is_source_forgotten: bool = False

    # -- of an import ------------------------------------------------------------------------------

    #: The volume or directory on the target that it copies instead of a client's data.
    copy_of: str = ""
    #: The state in which ``copy_of`` was found.
    stamp: str = ""

    # -- if the volume is or becomes a replicated one ----------------------------------------------

    #: The volume's name in the storage.
    stored: str = ""
    #: The direction, if it takes the volume's own data from one kind of storage to the other.
    conversion: Literal["", "replicate", "localize"] = ""
    #: The settings of the replicated volume, if that is new.
    creates: StorageChoice | None = None
    #: The name in the storage of a snapshot's clone, which takes the place of ``stored``.
    clone: str = ""
    #: Whether the data that the clone replaces is given up without a snapshot.
    discards: bool = False

    # -- if it is a part of an application's restore, data rollback or path conversion -------------

    application: str = ""
    #: The release that it belongs to. It is 0 for ``app restore``, whose release begins afterwards.
    release: int = 0
    #: Whether it must wait at the end of ``copying`` until the whole application is ready and stopped.
    is_held: bool = False
    #: Whether it has reached that point, and is waiting.
    is_staged: bool = False
