"""The directories of a standby's warm copies, their index, their lock, and the room that they may take.

A copy's directory has these entries.  One write of the index finishes the drafts of several volumes::

    draft/files         the next version; its unchanged files are hard links to those of the finished one
    VERSION/files       the finished version, which the index names
    VERSION/manifest    see ``manifest.py``

The host and the processes of backups both use this module.  It raises ``OSError``.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules import disk_limits
from kernel.ports.warm_copies import WarmCopy
from kernel.util.atomic_file import write_atomically

from ..images.space import space_of
from .paths import is_on_same_mount, remove_entry

DRAFT = "draft"
FILES = "files"
#: restic's cache is emptied when it has more bytes.
CACHE_BYTES_MAX = 1024**3
_LOCK_POLL_S = 0.05


class Shelved(Struct, frozen=True, omit_defaults=True):
    """A volume's entry in the index.  The defaults are those of a copy that is not finished."""

    folder: str
    copy: WarmCopy | None = None
    version: str = ""
    root: str = ""  # the owner and mode of the top directory, as in the backup's tag
    attributes: dict[bytes, bytes] | None = None  # its extended ones, if the backup has recorded them
    lent_to: str = ""  # the staging directory that got links to its files
    is_protected: bool = False  # Its volume is lost, so it never gives way.

    @property
    def files(self) -> Path:
        """The directory with the best data that there is."""
        return Path(self.folder, self.version or DRAFT, FILES)

    @property
    def rank(self) -> tuple[bool, int]:
        """The order in which copies give way: unfinished ones, and then the largest."""
        return (False, 0) if self.copy is None else (True, -self.copy.size)

    @property
    def is_lent(self) -> bool:
        """Whether a restore shares its files, so that an update would change the data of that."""
        return bool(self.lent_to) and os.path.isdir(self.lent_to)


def spare_bytes(folder: Path) -> int:
    """Return the free bytes beyond what the machine keeps for itself, which is negative if that has been touched."""
    space = space_of(folder)
    spare = space.free - disk_limits.warm_copy_reserve(shutil.disk_usage(folder).total)
    return min(spare, -1) if space.lacks_inodes else spare


class Shelf:
    """The copies of the host whose directory is ``base``.  Changes need :meth:`held` or :meth:`taken`."""

    def __init__(self, base: Path) -> None:
        self.home = base.absolute() / "warm-copies"
        self.cache = self.home / "cache"
        self._index = self.home / "index.json"

    def read(self) -> dict[str, Shelved]:
        """Return the entries by volume.  A copy whose files have disappeared is not finished."""
        try:
            index = msgspec.json.decode(self._index.read_bytes(), type=dict[str, Shelved])
        except FileNotFoundError, msgspec.DecodeError:
            return {}
        return {volume: one if one.files.is_dir() else Shelved(one.folder) for volume, one in index.items()}

    def write(self, changes: dict[str, Shelved | None]) -> None:
        """Replace or delete entries, all at once."""
        index = {volume: one for volume, one in (self.read() | changes).items() if one is not None}
        write_atomically(self._index, msgspec.json.encode(index), sync=True)

    def add(self, volume: str, near: Path) -> Shelved:
        """Begin a copy on the file system of a directory."""
        parent = self.home if is_on_same_mount(self.home, near) else near / f".argosy-copies-{_digest(self.home)}"
        entry = Shelved(str(parent / _digest(volume)))
        self.write({volume: entry})
        return entry

    def tidy(self, entry: Shelved, *kept: str) -> None:
        """Delete all of a copy except for its finished version, and the entries ``kept``."""
        with suppress(FileNotFoundError):
            for name in set(os.listdir(entry.folder)) - {entry.version, *kept}:
                delete(Path(entry.folder, name))

    def remove(self, volume: str) -> None:
        """Delete a copy, and with the last one the cache."""
        if (entry := self.read().get(volume)) is not None:
            with suppress(FileNotFoundError):  # It ends at once, and a full disk would refuse a new index.
                entry.files.rename(entry.files.with_name("deleted"))
            delete(Path(entry.folder))
            with suppress(OSError):
                os.rmdir(Path(entry.folder).parent)
            self.write({volume: None})
        if not self.read():
            delete(self.cache)

    def protect(self) -> None:
        """Keep the finished copies from giving way.  After a recovery, each may be all that is left of a volume."""
        if finished := {volume: replace(one, is_protected=True) for volume, one in self.read().items() if one.copy}:
            self.write({**finished})

    def give_way(self, is_short: Callable[[Path], bool], spared: str = "") -> list[str]:
        """Delete what is on the disks for which ``is_short``, and return the volumes that have lost their copies.

        Drafts go first, then the cache, and then whole copies.  It takes the lock if it has to.
        """

        def in_the_way() -> Iterator[tuple[str, Shelved]]:
            for volume, entry in sorted(self.read().items(), key=lambda pair: pair[1].rank):
                folder = Path(entry.folder)
                is_needed = volume == spared or entry.is_lent or entry.is_protected
                if not is_needed and folder.is_dir() and is_short(folder):
                    yield volume, entry

        gone = []
        if any(in_the_way()):
            with self.taken():
                for _, entry in in_the_way():
                    self.tidy(entry)
                if is_short(self.home):
                    delete(self.cache)
                for volume, _ in in_the_way():
                    self.remove(volume)
                    gone.append(volume)
        return gone

    def make_room(self, folder: int, size: int, spared: str = "") -> bool:
        """Delete copies until ``size`` bytes are free on the disk of an open directory.  Return whether any went."""
        device = os.fstat(folder).st_dev
        return bool(self.give_way(lambda at: at.stat().st_dev == device and shutil.disk_usage(at).free < size, spared))

    @contextmanager
    def held(self, check: Callable[[], None]) -> Iterator[Callable[[], bool]]:
        """Wait for the lock.  The holder must let go soon once the yielded function says that somebody needs it."""
        with self._opened("lock") as lock, self._opened("needed") as needed:

            def is_needed() -> bool:
                is_free = _try_lock(needed)
                fcntl.flock(needed, fcntl.LOCK_UN)
                return not is_free

            while is_needed() or not _try_lock(lock):
                check()
                time.sleep(_LOCK_POLL_S)
            yield is_needed

    @contextmanager
    def taken(self) -> Iterator[None]:
        """Take the lock, away from an update if one is running."""
        with self._opened("needed") as needed, self._opened("lock") as lock:
            fcntl.flock(needed, fcntl.LOCK_SH)
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def _opened(self, name: str) -> IO[bytes]:
        self.home.mkdir(0o700, exist_ok=True)
        return (self.home / name).open("ab")


def delete(path: Path) -> None:
    """Delete a directory if it exists."""
    with suppress(FileNotFoundError):
        parent = os.open(path.parent, os.O_DIRECTORY)
        try:
            remove_entry(path.name, parent)
        finally:
            os.close(parent)


def _try_lock(file: IO[bytes]) -> bool:
    with suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _digest(name: str | Path) -> str:
    return hashlib.sha256(os.fsencode(name)).hexdigest()[:16]
