"""Verbs about the dumps and files in the backups of volumes, and what a backup asks of its host."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from kernel.ports.backups import ListingProgress, Repository

from ...arguments import Arguments
from ...verb import Verb
from ..volume import BackupArguments

#: Seconds for which a backup's snapshot is kept after its last request.
LOAN_S = 180.0
LoanAction = Literal["size", "take", "adopt", "keep", "mount", "return"]


class LoanArguments(Arguments, frozen=True):
    """A backup's snapshot.  ``size`` answers with the volume's, or 0 for a local one; ``mount`` with a folder.

    ``adopt`` begins the loan of a snapshot that another machine has taken, and fails if there is no such snapshot.
    """

    volume: str
    snapshot: str
    action: LoanAction


class WritersArguments(Arguments, frozen=True):
    """Volumes of this machine."""

    volumes: tuple[str, ...]


class SeenRepositoryArguments(Arguments, frozen=True):
    """An address, and restic's id of the repository that this machine finds there."""

    repository: str
    id: str


class DumpArguments(BackupArguments, frozen=True):
    """``snapshot``: the beginning of an id."""

    snapshot: str = "latest"


class OpenDumpArguments(Arguments, frozen=True):
    """``snapshot``: a whole id."""

    repository: Repository
    snapshot: str


class ReadDumpArguments(Arguments, frozen=True):
    """An open dump, on the machine with this id.  ``offset`` exposes a lost or repeated request."""

    machine: str
    session: str
    offset: int = 0


class OpenedDump(ReadDumpArguments, frozen=True):
    """An open dump, and the backup that it comes from. A host of 0.11.0 does not name that."""

    snapshot: str = ""
    time: float = 0.0
    warnings: tuple[str, ...] = ()


class FilesArguments(DumpArguments, frozen=True):
    """``path``: a file or folder, from the top of the volume."""

    path: str = "/"


class OpenFilesArguments(OpenDumpArguments, frozen=True):
    """``path`` is normalized, and begins with a slash."""

    path: str


class OpenedFiles(Struct, frozen=True):
    """A tar archive that is read like a dump, and the backup that it comes from."""

    machine: str
    session: str
    snapshot: str
    volume: str
    time: float
    warning: str = ""


OPEN_FILES = Verb("volume.open-files", FilesArguments).answering(OpenedFiles)
OPEN_FILES_HERE = Verb("host.volume-open-files", OpenFilesArguments)
OPEN_DUMP = Verb("volume.open-dump", DumpArguments).answering(OpenedDump)
READ_DUMP = Verb("volume.read-dump", ReadDumpArguments).answering(bytes)
OPEN_DUMP_HERE = Verb("host.volume-open-dump", OpenDumpArguments)
READ_DUMP_HERE = Verb("host.volume-read-dump", ReadDumpArguments)
WRITERS_HERE = Verb("host.volume-writers", WritersArguments)
LOAN_HERE = Verb("host.volume-snapshot", LoanArguments)
NOTE_REPOSITORY = Verb("app.backup-repository", SeenRepositoryArguments).answering(str)
LISTINGS = Verb("host.repository-listings", Arguments).answering(list[ListingProgress])
