"""Verbs about volumes and their backups."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.records import StorageChoice, VolumePhase
from kernel.ports.backups import Snapshot
from kernel.ports.findings import Question

from ..arguments import Arguments, FilesArguments
from ..verb import Verb, optional


class VolumeArguments(Arguments, frozen=True):
    """A volume; ``machine``: the one that has it, if several do."""

    volume: str
    machine: str = ""


class StartMoveArguments(Arguments, frozen=True):
    """``machine``: the new one; ``source``: the present one, if several have the volume."""

    volume: str
    machine: str
    source: str = ""


class RestoreArguments(Arguments, frozen=True):
    """``machine``: by default the one that has the volume; ``overwrite``: data there that belongs to no volume."""

    volume: str
    repository: str = ""
    snapshot: str = "latest"
    machine: str = ""
    source: str = ""
    overwrite: bool = False
    application: str = ""  # whose restore decides when the staged data is put in place
    storage: StorageChoice | None = None  # of a volume that does not exist; by default it becomes a local one
    no_keep: bool = False  # give up the data that is replaced, where keeping it needs room
    in_place: bool = False  # empty the volume first


class ReplicateArguments(Arguments, frozen=True):
    """``size``: in bytes; by default the cluster chooses one."""

    volume: str
    shared: bool = False
    size: int = 0


class ResizeArguments(Arguments, frozen=True):
    """``size``: in bytes."""

    volume: str
    size: int


class SnapshotsArguments(Arguments, frozen=True):
    """A snapshot of a replicated volume."""

    volume: str
    snapshot: str


class ImportArguments(FilesArguments, frozen=True):
    """A new volume, the files of the units that will use it, and the bytes of its data.

    ``machine``: by default one where they can run.  ``copy_of``, ``stamp``: a volume there that has the data.
    """

    volume: str
    size: int
    machine: str = ""
    copy_of: str = ""
    stamp: str = ""


class RestartsArguments(Arguments, frozen=True):
    """See :meth:`kernel.ports.protocols.Volumes.switch_restarts`.  ``revision`` is that of the application's record."""

    policies: dict[str, str]
    is_on: bool
    revision: int


class SearchArguments(Arguments, frozen=True):
    """A search for existing data."""

    question: Question


class ImportPieceArguments(Arguments, frozen=True):
    """A piece of the tar stream of an import.  The first has no ticket, and the last no data."""

    id: str
    ticket: str
    offset: int
    data: bytes


class OperationArguments(Arguments, frozen=True):
    """An operation, by its id."""

    id: str


class BackupArguments(VolumeArguments, frozen=True):
    """``repository``: by default that of the volume's backups; ``machine``: the one that opens it."""

    repository: str = ""


class InitializeArguments(BackupArguments, frozen=True):
    """``new_repository``: a missing one is created although the cluster has backed up to its address before."""

    new_repository: bool = False


class OperationRow(Struct):
    """An operation; ``id`` is empty if there was nothing to do.

    ``cleaning``: live machines are deleting files; ``starting``, ``failing``: about units, once it is over.
    """

    id: str
    volume: str
    machine: str
    phase: str = VolumePhase.DONE
    summary: str = ""
    activity: str = ""
    volumes: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    snapshot: str = ""
    done_bytes: int = 0
    total_bytes: int = 0
    notes: tuple[str, ...] = ()
    canceled: bool = False
    cleaning: bool = False
    starting: tuple[str, ...] = ()
    failing: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()  # about units that may run twice, and writes that may be lost
    is_waiting: bool = False  # for the other volumes of its application
    kept_as: str = ""  # the snapshot that keeps what a restore replaces
    rate: int = 0  # bytes per second
    seconds_left: float | None = None
    advanced: float = 0.0  # changes for as long as its machine is seen at work
    may_cancel: bool = True
    dependents: tuple[str, ...] = ()  # the services that are restarted with its units
    #: of the copy of a host path: that path, whether its volume is replicated, and the release that mounts the volume
    path: str = ""
    is_replicated: bool = False
    release: int = 0
    empties: bool = False  # it is a restore with --in-place
    is_incomplete: bool = False  # such a restore has begun to empty the volume, and none has finished since


class Forgotten(Struct):
    """The units that may start without the data."""

    volume: str
    machine: str
    units: list[str]


class CopyProgress(Struct):
    """How far the copy of an operation's present phase is; ``rate``: in bytes per second."""

    done_bytes: int
    total_bytes: int
    rate: int
    seconds_left: float | None


#: The state of a row for the data that a restore on another machine has left behind. It is not the volume.
LEFT = "left"


class VolumeRow(Struct):
    """A volume on a machine.

    ``state``: ready, old, lost, moving, converting, restoring, importing, missing or unknown; ``moving_to``: the name
    of its next machine; ``operation``: a move or restore that is under way, or the last one if that has failed.
    """

    volume: str
    machine: str
    state: str
    moving_to: str
    units: list[str]
    operation: str = ""
    kind: str = "local"  # or block, or shared
    size: int | None = None  # bytes, of a replicated one
    used: int | None = None
    copy: CopyProgress | None = None
    last_seen_s: float = 0.0  # the age of this row, if the host that answers knows no leader

    @property
    def is_volume(self) -> bool:
        """Whether the volume exists there, and is neither still being imported nor only data that was left."""
        return self.state not in ("importing", LEFT)


class RestoreSource(Struct, frozen=True):
    """The backup or snapshot that a restore would take; ``time``: of its data, in seconds since 1970."""

    snapshot: str
    volume: str  # whose data it has
    time: float
    warnings: tuple[str, ...] = ()


class Repaired(Struct):
    """A volume, the snapshot with its state before the repair, and the end of e2fsck's report."""

    volume: str
    machine: str
    snapshot: str
    report: str


class Resized(Struct):
    """A volume with its new size, and the room that is left; in bytes."""

    volume: str
    size: int
    free: int


class SnapshotRow(Struct):
    """A snapshot.  ``size``: the bytes with which it counts against the room; times in seconds since 1970."""

    snapshot: str
    time: float
    expires: float
    size: int
    is_held: bool = False  # it does not expire while the window of a failed migration is open
    is_measured: bool = True  # otherwise its machine has not answered, and ``size`` is 0


LIST = Verb("volume.list", Arguments).answering(list[VolumeRow])
FORGET = Verb("volume.forget", VolumeArguments).answering(Forgotten)
START_MOVE = Verb("volume.start-move", StartMoveArguments).answering(OperationRow)
RESTORE = Verb("volume.restore", RestoreArguments).answering(OperationRow)
PLAN_RESTORE = Verb("volume.plan-restore", RestoreArguments).answering(RestoreSource)
REPLICATE = Verb("volume.replicate", ReplicateArguments).answering(OperationRow)
LOCALIZE = Verb("volume.localize", VolumeArguments).answering(OperationRow)
RESIZE = Verb("volume.resize", ResizeArguments).answering(Resized)
REPAIR = Verb("volume.repair", VolumeArguments).answering(Repaired)
DELETE = Verb("volume.delete", VolumeArguments).answering(type(None))
SNAPSHOTS = Verb("volume.snapshots", VolumeArguments).answering(list[SnapshotRow])
DELETE_SNAPSHOT = Verb("volume.delete-snapshot", SnapshotsArguments).answering(type(None))
IMPORT = Verb("volume.import", ImportArguments).answering(OperationRow)
IMPORT_PIECE = Verb("volume.import-piece", ImportPieceArguments).answering(str)
CANCEL = Verb("volume.cancel", VolumeArguments).answering(OperationRow)
OPERATION = Verb("volume.operation", OperationArguments).answering(OperationRow)
BACKUPS = Verb("volume.backups", BackupArguments).answering(list[Snapshot])
INIT_REPOSITORY = Verb("volume.init-repository", InitializeArguments).answering(optional(str))
PATH = Verb("volume.path", VolumeArguments).answering(str)
PATH_HERE = Verb("host.volume-path", VolumeArguments)
SEARCH_HERE = Verb("host.volume-search", SearchArguments)
#: Seconds to wait for the answer to the next verb.
RESTARTS_S = 20.0
RESTARTS_HERE = Verb("host.restart-policies", RestartsArguments).answering(type(None))
FORGET_PATH_HERE = Verb("host.forget-path", VolumeArguments).answering(bool)
DELETE_HERE = Verb("host.volume-delete", VolumeArguments)
