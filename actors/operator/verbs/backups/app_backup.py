"""Verbs about backups of applications: those of operators, and the steps that the cluster's own services take."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from actors.blobs.pieces import Position
from argosy_core.rules.apps.records import Commit, Contents, Window
from argosy_core.rules.backups.catalog import AppBackup
from argosy_core.rules.backups.changes import Changes
from argosy_core.rules.backups.history import BackupHistory
from argosy_core.rules.backups.jobs import PAUSE_S_MAX
from argosy_core.rules.backups.manifest import Inventory
from argosy_core.rules.backups.policy import PolicyChange, Takeover
from argosy_core.rules.records import StorageChoice
from argosy_core.rules.version import KEEPS_RELEASE, Since

from ...arguments import Arguments, UnitArguments
from ...verb import Verb
from ..apps.app import AppArguments


class RepositoryArguments(AppArguments, frozen=True):
    """``repository``: by default that of the application's backups."""

    repository: str = ""


class BackupArguments(RepositoryArguments, frozen=True):
    """``every``: a value of OnCalendar=.  Settings that are not given stay as they are."""

    every: str = ""
    keep: int | None = None
    max_pause: float | None = None
    policy: PolicyChange = PolicyChange()  # ``keep`` replaces its own
    #: The command fails if its backup would delete an existing one.
    spares_existing: bool = False
    #: A missing repository is created although the cluster has backed up to its address before.
    new_repository: bool = False


class RestoreArguments(RepositoryArguments, frozen=True):
    """See the options of ``argosy app restore``."""

    snapshot: str = "latest"
    machine: str = ""
    overwrite: bool = False
    partial: bool = False
    data_only: bool = False
    trust: bool = False
    no_keep: bool = False
    old_routes: bool = False
    in_place: bool = False
    keep_release: Annotated[bool, Since(KEEPS_RELEASE)] = False


class InventoryArguments(AppArguments, frozen=True):
    """``before_release``: the release that waits for the backup, if one does."""

    before_release: int = 0


class ReleaseBackupArguments(AppArguments, frozen=True):
    """The backup that was made for a release; ``unsafe``: why it may not restore consistently."""

    release: int
    backup: Annotated[str, Meta(max_length=64)]
    unsafe: Annotated[str, Meta(max_length=1000)] = ""


class KeepImagesArguments(RepositoryArguments, frozen=True):
    """``releases``: those of which the repository has this cluster's backups."""

    releases: tuple[int, ...] = ()


class MakeRoomArguments(Arguments, frozen=True):
    """The volumes that a backup could not copy for lack of room."""

    volumes: tuple[str, ...]


class RestorePlan(Struct, frozen=True):
    """``replaces``: the volumes whose present data is deleted, with their machines."""

    backup: AppBackup
    replaces: dict[str, str]
    warnings: list[str] = []
    keeps: bool = False  # the data that is replaced stays for some days
    loses_replication: bool = False  # replicated volumes become local ones, because the cluster has no storage
    window: Window | None = None  # the maintenance window that the restore opens


#: The reason of a backup's :class:`Task` that has yielded to a restore.
SKIPPED = "it was skipped, because the application is being restored"


class Task(Struct, frozen=True):
    """The present run of a service that backs up or restores; ``since``: when the command began it.

    In later answers, that is when the service entered its state, if it is running.
    """

    unit: str
    state: Literal["waiting", "running", "done", "failed"]
    reason: str = ""
    since: float = 0.0
    warnings: list[str] = []  # only in the answer that begins it
    replaces: bool = False  # likewise: a run that had not ended is stopped for this one

    @property
    def is_over(self) -> bool:
        """Whether it has ended."""
        return self.state in ("done", "failed")


class HistoryArguments(AppArguments, frozen=True):
    """What the service of a backup has found in its repository, with only the cost of its own run."""

    history: BackupHistory


class FileArguments(Arguments, frozen=True):
    """A piece of a shipped file."""

    version: str
    number: int


class LayerArguments(Arguments, frozen=True):
    """A piece of a blob of the image with this digest."""

    image: str
    position: Position


class TakeMomentArguments(Arguments, frozen=True):
    """Replicated volumes, and the seconds for which their units may be paused."""

    volumes: tuple[str, ...]
    max_pause: Annotated[float, Meta(ge=0, le=PAUSE_S_MAX)]


class BackupMoment(Struct, frozen=True):
    """The name of snapshots that are of one moment, or else why there are none."""

    snapshot: str = ""
    problem: str = ""


class DropMomentArguments(Arguments, frozen=True):
    """Replicated volumes, and the name of their snapshots."""

    volumes: tuple[str, ...]
    snapshot: str


class StoredSecretArguments(Arguments, frozen=True):
    """A secret, a version of one or a login, by the name under which it is stored."""

    name: str
    value: bytes = b""


class ImageArguments(Arguments, frozen=True):
    """An image of a backup, and the tag that it had."""

    digest: str
    tag: str


class CheckArguments(AppArguments, frozen=True):
    """What a backup holds."""

    inventory: Inventory


class Fetch(Struct, frozen=True):
    """A unit file, and the id of a machine that will run it.  A restore fails without an image that ``is_needed``."""

    unit: str
    content: str
    machine: str
    is_needed: bool = True


class Checked(Struct, frozen=True):
    """The id of each volume's machine, and the images of the release that the restore ends with."""

    homes: dict[str, str]
    fetches: list[Fetch]
    warnings: list[str]
    storage: dict[str, StorageChoice] = {}  # of the volumes that become replicated if they are new
    notes: list[str] = []  # about its routes and omissions, each beginning with "note:" or "warning:"
    is_rebuild: bool = False  # the backup is then expected to be another cluster's


class FetchArguments(Arguments, frozen=True):
    """Images to fetch.  Unless the command ``waits``, their downloads continue after its answer."""

    fetches: list[Fetch]
    waits: bool = True


class SwitchArguments(AppArguments, frozen=True):
    """The ids of the restores of volumes that wait."""

    operations: list[str]


class ReleaseArguments(AppArguments, frozen=True):
    """The release in a backup."""

    contents: Contents
    commit: Commit | None = None


class EndArguments(AppArguments, frozen=True):
    """``may_resume``: the service was interrupted, and may be started elsewhere."""

    may_resume: bool = False


BACKUP = Verb("app.backup", BackupArguments).answering(Task)
PLAN_TAKEOVER = Verb("app.plan-takeover", BackupArguments).answering(Takeover)
BACKUPS = Verb("app.backups", RepositoryArguments).answering(list[AppBackup])
PLAN_RESTORE = Verb("app.plan-restore", RestoreArguments).answering(RestorePlan)
RESTORE = Verb("app.restore", RestoreArguments).answering(Task)
TASK = Verb("app.backup-task", UnitArguments).answering(Task)

INVENTORY = Verb("app.backup-inventory", InventoryArguments)
CHANGES = Verb("app.backup-changes", AppArguments).answering(Changes)
NOTE_HISTORY = Verb("app.backup-history", HistoryArguments)
NOTE_RELEASE_BACKUP = Verb("app.backup-before-release", ReleaseBackupArguments)
READ_FILE = Verb("app.backup-file", FileArguments).answering(bytes)
READ_LAYER = Verb("app.backup-layer", LayerArguments)
READ_SECRET = Verb("app.backup-secret", StoredSecretArguments)
TAKE_MOMENT = Verb("app.backup-moment", TakeMomentArguments).answering(BackupMoment)
KEEP_IMAGES = Verb("app.backup-keep-images", KeepImagesArguments)
MAKE_ROOM = Verb("app.backup-make-room", MakeRoomArguments).answering(bool)
DROP_MOMENT = Verb("app.backup-drop-moment", DropMomentArguments)

RENEW = Verb("app.restore-renew", AppArguments)
PUT_SECRET = Verb("app.restore-secret", StoredSecretArguments)
IMAGE_TAG = Verb("app.restore-tag", ImageArguments)
CHECK = Verb("app.restore-check", CheckArguments)
FETCH = Verb("app.restore-fetch", FetchArguments)
STOP = Verb("app.restore-stop", AppArguments)
SAVE = Verb("app.restore-save", SwitchArguments)
SWITCH = Verb("app.restore-switch", SwitchArguments)
RELEASE = Verb("app.restore-release", ReleaseArguments)
END = Verb("app.restore-end", EndArguments)
