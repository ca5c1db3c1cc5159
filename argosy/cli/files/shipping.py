"""Ships the sources of ``File=``: stores them in the cluster, and writes their versions into the unit files."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from actors.operator.arguments import UnitFile
from actors.operator.verbs import file as file_verbs
from argosy_core.rules.files import archive, sync
from argosy_core.rules.files.records import OWNER_BYTES_MAX, UNIT_BYTES_MAX
from argosy_core.rules.unitfile import names, pins
from argosy_core.rules.unitfile.directives.files import FILE_VERSION_KEY, FILES_MAX
from argosy_core.rules.unitfile.syntax import Problem, UnitFileError
from argosy_core.rules.wording import format_size

from ..session import USAGE, ClientSession, die, warn
from .parts import with_lines
lazy from .sources import leaving_links, packed, read_source
lazy from .synced import SyncedFolder

#: The most bytes of archives that one command sends.
COMMAND_BYTES_MAX = OWNER_BYTES_MAX


def ship_files(
    session: ClientSession, files: list[UnitFile], application: str = "", dry_run: bool = False
) -> list[UnitFile]:
    """The files with the version of each source; exits if one cannot be read or stored.

    Nothing is sent before all sources have been read, and nothing at all in a dry run.
    """
    shipment = Shipment(application)
    pinned = shipment.read(files)
    if not dry_run:
        shipment.send(session)
    return pinned


class Shipment:
    """The archives of one command.  They belong to its application if it has one, else each to its unit."""

    def __init__(self, application: str = "") -> None:
        self.notes: list[str] = []
        self.synced: dict[Path, SyncedFolder] = {}
        self._application = application
        self._digests: dict[tuple[Path, bool], str] = {}
        self._archives: dict[str, bytes] = {}  # by digest
        self._wanted: dict[tuple[str, str], None] = {}  # owners and digests
        self._private: set[str] = set()  # digests
        self._kept: dict[Path, str] = {}  # versions that the cluster has

    @property
    def has_archives(self) -> bool:
        """Whether :meth:`send` has anything to offer to the cluster."""
        return bool(self._wanted)

    def read(self, files: list[UnitFile]) -> list[UnitFile]:
        """Add all files, and print the warnings; exits if a source cannot be read."""
        try:
            pinned = [self.add(file) for file in files]
        except UnitFileError as error:
            die(str(error), USAGE)
        for note in self.notes:
            warn(note)
        return pinned

    def add(self, file: UnitFile) -> UnitFile:
        """Read the sources of a file, and return it with their versions; raises :class:`UnitFileError`."""
        return with_lines(file, "files", partial(self._lines, file))

    def keep(self, path: Path, version: str) -> None:
        """Name a stored version of a source, instead of shipping the local one."""
        self._kept[path] = version

    def revise(self, path: Path, tree: sync.Node) -> None:
        """Ship this tree for a folder with ``mount=sync`` that has been read; raises ``ValueError``."""
        folder = self.synced[path]
        folder.revise(tree)
        replaced = self._digests.pop((path, True))
        if replaced not in self._digests.values():
            del self._archives[replaced]
        self._add_archive(path, True, _entries_of(tree), bool(folder.private.count))

    def _lines(self, file: UnitFile, text: str) -> list[str]:
        sources = pins.sources(text)
        lines = []
        size = 0
        synced = pins.synced_sources(text)
        for source, known in sources.items() if len(sources) <= FILES_MAX else ():
            path = Path(file.path).parent / source
            if path in self._kept:
                lines.append(f"{FILE_VERSION_KEY}={source} {self._kept[path]}")
                continue
            if known and not os.path.lexists(path):
                continue  # the text is that of 'unit cat'
            try:
                digest = self.digest_of(path, source in synced)
                size += len(self._archives[digest])
                if size > UNIT_BYTES_MAX:
                    raise ValueError(f"unit_bytes_max: the files of a unit have at most {format_size(UNIT_BYTES_MAX)}")
            except ValueError as error:
                raise UnitFileError([Problem(file.path, 0, "File", f"{source}: {error}")]) from None
            owner = self._application or names.parse(file.name).full
            self._wanted[owner, digest] = None
            if known != f"{owner}/{digest}":
                lines.append(f"{FILE_VERSION_KEY}={source} {owner}/{digest}")
        return lines

    def digest_of(self, path: Path, is_synced: bool) -> str:
        """Read a source unless that has been done, and return the digest of its archive; raises ``ValueError``."""
        if (path, is_synced) not in self._digests:
            private = sync.Paths()
            entries = self._read_synced(path) if is_synced else read_source(path, private)
            is_private = bool((self.synced[path].private if is_synced else private).count)
            self._add_archive(path, is_synced, entries, is_private)
            if links := leaving_links(entries):
                shown = ", ".join(sorted(links)[:5])
                self.notes.append(f"{path}: these links lead out of it, to what is not shipped: {shown}")
        return self._digests[path, is_synced]

    def _add_archive(self, path: Path, is_synced: bool, entries: list[archive.Entry], is_private: bool) -> None:
        data = packed(entries)
        digest = archive.digest_of(len(data), _hashes(data))
        self._digests[path, is_synced] = digest
        self._archives[digest] = data
        if is_private:
            self._private.add(digest)
        if sum(map(len, self._archives.values())) > COMMAND_BYTES_MAX:
            raise ValueError(f"shipped_bytes_max: one command ships at most {format_size(COMMAND_BYTES_MAX)}")

    def _read_synced(self, path: Path) -> list[archive.Entry]:
        folder = self.synced[path] = SyncedFolder(path)
        if not self._application:  # the plan of an application has them
            self.notes += [f"{path}: {warning}" for warning in folder.warnings()]
        return _entries_of(folder.tree)

    def send(self, session: ClientSession) -> None:
        """Store the pieces that the cluster lacks; exits on an error."""
        private = self._private
        for owner, digest in self._wanted:
            public = (
                [one for whose, one in self._wanted if whose == owner and one not in private]
                if digest in private
                else []
            )
            send_archive(session, owner, digest, self._archives[digest], digest in private, public)


def send_archive(
    session: ClientSession, owner: str, digest: str, data: bytes, is_private: bool = True, public: Sequence[str] = ()
) -> None:
    """Store the pieces of an archive that the cluster lacks.  One of unknown origin, as from a backup, is private."""
    pieces = archive.split(data)
    for number in session.fetch(file_verbs.OFFER.query(owner, len(data), _hashes(data), is_private, list(public))):
        session.call(file_verbs.PUT(owner, digest, number, pieces[number], is_private))


def _entries_of(tree: sync.Node) -> list[archive.Entry]:
    return [archive.Entry(b"", archive.Kind.FILE, sync.pack(tree))]


def _hashes(data: bytes) -> list[str]:
    return [archive.hash_of(piece) for piece in archive.split(data)]
