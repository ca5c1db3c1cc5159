"""Tells this machine's dead restic processes from live ones, so that their locks can be removed at once.

restic takes a lock for stale if it has this machine's host name and its process id does not exist here.  That is wrong
when two machines have one name.  So each process that locks a repository gets a host name of its own, and a file of
that name, which it keeps locked with flock(2).  A file that nobody has locked belongs to a dead process, also after a
reboot.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from uuid import uuid4

#: The folder of these files in the host's directory.
FOLDER = "backup.locks"
#: Seconds after which restic takes any lock for stale; a live process renews its own every five minutes.
STALE_S = 1800.0
_NAME_CHARS_MAX = 64
_RENAME = ("sh", "-c", 'hostname "$0" && exec "$@"')


def new_name() -> str:
    """A host name that no other process has.  It ends with the machine's, whose domain resolvers may use."""
    return f"argosy{uuid4().hex[:12]}-{socket.gethostname()}"[:_NAME_CHARS_MAX].rstrip(".-")


def named(name: str, is_alone: bool = False) -> list[str]:
    """The prefix of a command that runs under a host name; ``is_alone``: it sees no other process."""
    return ["unshare", "--uts", *(("--pid", "--kill-child") if is_alone else ()), *_RENAME, name]


@cache
def can_name() -> bool:
    """Whether this process may create the namespaces for :func:`named`, as root on a machine can."""
    try:
        return not subprocess.run([*named(new_name(), True), "true"], capture_output=True, check=False).returncode
    except OSError:
        return False


class Holder:
    """The file of a process that may lock a repository.  Without a folder, or on a full disk, there is none."""

    def __init__(self, folder: Path | None, address: str) -> None:
        self.name = new_name()
        #: for the process to inherit
        self.descriptors: tuple[int, ...] = ()
        self._path = folder / f"{_prefix(address)}{self.name}" if folder is not None else None
        if self._path is not None:
            with suppress(OSError):
                self._create(self._path)

    def _create(self, path: Path) -> None:
        path.parent.mkdir(0o700, exist_ok=True)
        unlisted = path.with_name(f".{path.name}")  # until it is locked
        self.descriptors = (os.open(unlisted, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600),)
        fcntl.flock(self.descriptors[0], fcntl.LOCK_EX)
        unlisted.rename(path)
        folder = os.open(path.parent, os.O_DIRECTORY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)

    def note_process(self, pid: int) -> None:
        """Record the id by which the lock is recognised if the process has no name of its own."""
        for descriptor in self.descriptors:
            with suppress(OSError):
                os.write(descriptor, str(pid).encode())

    def close(self, has_unlocked: bool) -> None:
        """Call this when the process has ended.  The file stays unless the process has removed its lock."""
        if has_unlocked and self._path is not None:
            with suppress(OSError):
                self._path.unlink()
        for descriptor in self.descriptors:
            os.close(descriptor)


def dead(folder: Path | None, address: str) -> Iterator[tuple[str, Path]]:
    """The name and the file of each dead process of a repository.  Old files of other repositories are deleted."""
    prefix = _prefix(address)
    for path in sorted(folder.glob("*")) if folder is not None else ():
        try:
            with path.open("rb") as file:
                is_own = path.name.startswith(prefix)
                is_old = time.time() - path.stat().st_mtime > 48 * STALE_S
                if not is_own and not is_old:
                    continue
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                if not is_own:
                    path.unlink()
                    continue
        except OSError:
            continue
        yield path.name.removeprefix(prefix), path


def process_ids(folder: Path | None, address: str) -> set[int]:
    """The ids of this machine's processes of a repository, dead or alive."""
    found = set[int]()
    for path in folder.glob(f"{_prefix(address)}*") if folder is not None else ():
        with suppress(OSError, ValueError):
            found.add(int(path.read_bytes()))
    return found


def _prefix(address: str) -> str:
    return hashlib.sha256(os.fsencode(address)).hexdigest()[:12] + "."
