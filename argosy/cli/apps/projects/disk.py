"""Shows the translation of a Compose file what its mounts name on this computer."""

from __future__ import annotations

import os
import stat
from contextlib import suppress

from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX, ENTRIES_MAX
lazy from argosy_core.rules.compose.source import Access, Kind


class LocalDisk:
    """The files of this computer, for a translation."""

    def kind(self, path: str) -> Kind:
        """What is at a path, following symbolic links."""
        try:
            mode = os.stat(os.fsdecode(path.encode())).st_mode
        except FileNotFoundError, NotADirectoryError:
            return Kind.MISSING
        if not stat.S_ISDIR(mode):
            return Kind.FILE if stat.S_ISREG(mode) else Kind.SPECIAL
        with os.scandir(path.encode()) as entries:
            return Kind.FOLDER if next(entries, None) else Kind.EMPTY_FOLDER

    def read(self, path: str, bytes_max: int) -> bytes:
        """The beginning of a file."""
        with open(path.encode(), "rb") as file:
            return file.read(bytes_max)

    def access(self, path: str) -> Access:
        """Who may use what is at a path."""
        found = os.stat(path.encode())
        return Access(found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode))

    def can_ship(self, path: str) -> bool:
        """Whether a file or folder is within the limits of ``File=``; it is examined only up to those."""
        top = path.encode()
        entries = 1
        size = os.path.getsize(top) if os.path.isfile(top) else 0
        for folder, folders, files in os.walk(top):
            entries += len(folders) + len(files)
            if entries > ENTRIES_MAX or size > ARCHIVE_BYTES_MAX:
                return False
            paths = [os.path.join(folder, name) for name in files]
            size += sum(os.lstat(one).st_size + len(one) - len(top) for one in paths)
        return size <= ARCHIVE_BYTES_MAX

    def below(self, path: str) -> list[str]:
        """The files and folders at any depth in a folder, sorted, without symbolic links.  A file has none."""
        found = []
        for folder, folders, files in os.walk(path.encode()):
            for name in (*folders, *files):
                entry = os.path.join(folder, name)
                with suppress(UnicodeDecodeError):  # No unit file could name it.
                    if not os.path.islink(entry):
                        found.append(entry.decode())
        return sorted(found)
