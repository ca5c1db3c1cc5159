"""Ships the sources of ``File=``: stores them in the cluster, and writes their versions into the unit files."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from actors.operator.arguments import UnitFile
from actors.operator.verbs import file as file_verbs
from fleet.files import archive, sync
from fleet.files.records import OWNER_BYTES_MAX, UNIT_BYTES_MAX
from fleet.sizes import format_size
from fleet.unitfile import names, pins
from fleet.unitfile.files import FILE_VERSION_KEY, FILES_MAX
from fleet.unitfile.syntax import Problem, UnitFileError

from ..session import USAGE, ClientSession, die, warn
from .parts import with_lines
from .sources import leaving_links, packed, read_source
from .synced import SyncedFolder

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

    def _lines(self, file: UnitFile, text: str) -> list[str]:
        sources = pins.sources(text)
        lines = []
        size = 0
        synced = pins.synced_sources(text)
        for source, known in sources.items() if len(sources) <= FILES_MAX else ():
            path = Path(file.path).parent / source
            if known and not os.path.lexists(path):
                continue  # the text is that of 'unit cat'
            try:
                digest = self._read(path, source in synced)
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

    def _read(self, path: Path, is_synced: bool) -> str:
        if (path, is_synced) not in self._digests:
            private = sync.Paths()
            entries = self._read_synced(path) if is_synced else read_source(path, private)
            data = packed(entries)
            digest = self._digests[path, is_synced] = archive.digest_of(len(data), _hashes(data))
            self._archives[digest] = data
            if (self.synced[path].private if is_synced else private).count:
                self._private.add(digest)
            if sum(map(len, self._archives.values())) > COMMAND_BYTES_MAX:
                raise ValueError(f"shipped_bytes_max: one command ships at most {format_size(COMMAND_BYTES_MAX)}")
            if links := leaving_links(entries):
                shown = ", ".join(sorted(links)[:5])
                self.notes.append(f"{path}: these links lead out of it, to what is not shipped: {shown}")
        return self._digests[path, is_synced]

    def _read_synced(self, path: Path) -> list[archive.Entry]:
        folder = self.synced[path] = SyncedFolder(path)
        if not self._application:  # the plan of an application has them
            self.notes += [f"{path}: {warning}" for warning in folder.warnings()]
        return [archive.Entry(b"", archive.Kind.FILE, sync.pack(folder.tree))]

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


def _hashes(data: bytes) -> list[str]:
    return [archive.hash_of(piece) for piece in archive.split(data)]
