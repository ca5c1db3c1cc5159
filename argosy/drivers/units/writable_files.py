"""Keeps the single files with ``mount=rw`` beyond the runs of their units.  Everything here blocks.

Each source of an application, or of a unit outside one, has a folder of copies, to which the units' folders have hard
links.  The name of a copy begins with the digest that it was shipped with, which tells whether it has been written.
A copy is never replaced, since a container may write to it at any time.  No container sees the folder.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX
from argosy_core.rules.files.sync import digest_of
from argosy_core.rules.files.written import Written
from kernel.util.atomic_file import sync_directory


def key_of(owner: str, source: str) -> str:
    """The name of a folder of copies."""
    return digest_of(f"{owner}/{source}".encode()).hex()


class WritableFiles:
    """The folders of copies, for one thread.  ``root`` is on the file system of the units' folders."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def keep(self, key: str, file: Path) -> None:
        """Keep a file that has just been shipped, or put the copy that was written last in its place."""
        folder = self._root / key
        digest = _digest(file)
        info = file.stat()
        access = f"-{info.st_mode:o}-{info.st_uid}-{info.st_gid}-"
        stem = digest + access
        written = []
        for copy, content in self._changed(key):
            if info.st_uid != os.geteuid() and access not in copy.name:  # the release has chosen another owner
                os.chown(copy, info.st_uid, info.st_gid)
                copy.chmod(info.st_mode & 0o777)
                copy = copy.rename(folder / f"{copy.name.partition('-')[0]}{access}{copy.stat().st_ino}")
            if content == digest:  # the author and the service agree again
                copy.rename(folder / f"{stem}{copy.stat().st_ino}")
            else:
                written.append(copy)
        if copies := written or list(folder.glob(f"{stem}*")):
            file.unlink()
            file.hardlink_to(max(copies, key=lambda copy: copy.stat().st_mtime_ns))
            return
        with file.open("rb") as opened:
            os.fsync(opened.fileno())  # a power cut must not make it look written
        self._root.mkdir(0o700, exist_ok=True)
        folder.mkdir(exist_ok=True)
        (folder / f"{stem}{info.st_ino}").hardlink_to(file)
        for made in (folder, self._root, self._root.parent):
            sync_directory(made)

    def prune(self, key: str) -> None:
        """Delete the copies that no unit has and none has written."""
        with suppress(OSError):
            for copy in list((self._root / key).iterdir()):
                if copy.stat().st_nlink == 1 and copy.name.startswith(_digest(copy)):
                    copy.unlink()
            (self._root / key).rmdir()
            self._root.rmdir()

    def written(self, owner: str, digests: Mapping[str, bytes]) -> list[Written]:
        """The copies that take the place of files with these digests, which are given by source."""
        return [
            Written(source, str(copy), not copy.name.startswith(digest.hex()))
            for source, digest in digests.items()
            for copy, content in self._changed(key_of(owner, source))
            if content != digest.hex()
        ]

    def _changed(self, key: str) -> Iterator[tuple[Path, str]]:
        for copy in sorted((self._root / key).glob("*")):
            if not copy.name.startswith(content := _digest(copy)):
                yield copy, content


def _digest(file: Path) -> str:
    """Reads no more than it takes to tell a file from any that can be shipped."""
    with file.open("rb") as opened:
        return digest_of(opened.read(ARCHIVE_BYTES_MAX + 1)).hex()
