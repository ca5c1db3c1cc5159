"""Verbs about the backups of the cluster itself, and the steps of ``argosy cluster rebuild``."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.backups.policy import PolicyChange, Takeover
from argosy_core.rules.rebuild.capacity import NewMachine
from argosy_core.rules.rebuild.records import Rebuild, RebuildStage
from kernel.ports.backups import Snapshot

from ...arguments import Arguments
from ...verb import Verb
from .app_backup import Task
from .volume_backup import ReadDumpArguments


class RepositoryArguments(Arguments, frozen=True):
    """``repository``: by default that of the cluster's backups."""

    repository: str = ""


class BackupArguments(RepositoryArguments, frozen=True):
    """``every``: a value of OnCalendar=.  Settings that are not given stay as they are."""

    every: str = ""
    policy: PolicyChange = PolicyChange()
    #: The command fails if its backup would delete an existing one.
    spares_existing: bool = False
    #: A missing repository is created although the cluster has backed up to its address before.
    new_repository: bool = False


class BackupBegun(Struct, frozen=True):
    """The service that makes the backup, and what a rebuild from it would lack."""

    task: Task
    warnings: list[str]


class BackupKey(Struct, frozen=True):
    """The key that encrypts a backup, and the id of the key from which it is derived."""

    id: str
    value: bytes


class SourceArguments(Arguments, frozen=True):
    """A repository that is only read.  ``credentials``: secrets by name, which take the place of the stored ones."""

    repository: str
    credentials: dict[str, bytes] = {}


class ListArguments(SourceArguments, frozen=True):
    """``after`` asks for the page that follows this id.  Without it, the answer has all snapshots."""

    after: str | None = None


class OpenArguments(SourceArguments, frozen=True):
    """``snapshot``: the whole id of a cluster's backup."""

    snapshot: str = ""


class ExamineArguments(Arguments, frozen=True):
    """``floating_addresses``: the machines are asked whether they could share these.  They send no packet for that."""

    floating_addresses: list[str] = []


class Target(Struct, frozen=True):
    """The cluster in which a lost one is to be rebuilt."""

    cluster: str
    rebuild: Rebuild | None
    machines: list[NewMachine]
    has_network: bool
    storage_room: int | None  # None without replicated storage
    applications: list[str]  # those with a live release
    is_key_saved: bool
    time: float  # by its own clock
    is_storage_changing: bool = False  # it is still being created, or removed
    external_pool: tuple[str, str] | None = None  # the fsid and the pool of an external Ceph
    floating_problem: str = ""  # why the machines could not share the addresses


class BeginArguments(Arguments, frozen=True):
    """``keys``: the recovery key.  ``secrets``: the credentials of repositories and registries, by stored name."""

    rebuild: Rebuild
    keys: str
    secrets: dict[str, bytes]


class AdvanceArguments(Arguments, frozen=True):
    """The stage that a rebuild has reached."""

    to: RebuildStage


class CopyArguments(Arguments, frozen=True):
    """Keys of the lost cluster's store, with their values."""

    records: list[tuple[bytes, bytes]]


BACKUP = Verb("cluster.backup", BackupArguments).answering(BackupBegun)
PLAN_TAKEOVER = Verb("cluster.plan-takeover", BackupArguments).answering(Takeover)
BACKUPS = Verb("cluster.backups", RepositoryArguments).answering(list[Snapshot])
#: Sent by the service of the backup.
BACKUP_KEY = Verb("cluster.backup-key", Arguments).answering(BackupKey)

#: These three change nothing.  ``volume.read-dump`` reads the backup that was opened.
EXAMINE = Verb("cluster.rebuild-examine", ExamineArguments).answering(Target)
LIST = Verb("cluster.rebuild-list", ListArguments).answering(list[Snapshot])
OPEN = Verb("cluster.rebuild-open", OpenArguments).answering(ReadDumpArguments)
BEGIN = Verb("cluster.rebuild", BeginArguments).answering(type(None))
ADVANCE = Verb("cluster.rebuild-advance", AdvanceArguments).answering(type(None))
COPY = Verb("cluster.rebuild-copy", CopyArguments).answering(type(None))
