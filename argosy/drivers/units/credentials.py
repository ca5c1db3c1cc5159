"""Writes the secrets of units to files, in memory where the machine allows it."""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from argosy_core.rules import workloads
from argosy_core.rules.unitfile.secrets import UNITS_OWN, Secret

from ..shim.child import SetupError, find_user

#: Where file systems in memory are usually mounted, by preference.
_SHARED = ("/run", "/dev/shm")  # noqa: S108 - the owner of the directory is checked


def write_file(path: Path, value: bytes, mode: int, uid: int, gid: int) -> None:
    """Write a secret to a new file; as root, also set its owner."""
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    with os.fdopen(handle, "wb") as file:
        file.write(value)
        if os.geteuid() == 0:
            os.fchown(handle, uid, gid)
        os.fchmod(handle, mode)


def _is_own_directory(path: Path) -> bool:
    status = path.lstat()
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid()


def _in_memory() -> Path | None:
    """A writable file system in memory."""
    mounts = [line.split()[1:3] for line in Path("/proc/self/mounts").read_text().splitlines()]
    found = [folder for folder in _SHARED if [folder, "tmpfs"] in mounts and os.access(folder, os.W_OK)]
    return Path(found[0]) if found else None


class Credentials(workloads.Credentials):
    """The directories with the secrets of units.  ``base`` is the machine's directory."""

    def __init__(self, base: Path) -> None:
        shared = _in_memory()
        name = hashlib.sha256(str(base).encode()).hexdigest()[:16]
        self._root = shared / f"argosy-credentials.{os.geteuid()}" if shared is not None else base / "credentials"
        self._folder = self._root / name

    def folder(self, unit: str) -> Path:
        return self._folder / unit

    def is_trusted(self) -> bool:
        """Whether the directories are this user's: anybody may have created them in /dev/shm."""
        try:
            return _is_own_directory(self._root)
        except OSError:
            return False

    def write(self, unit: str, user: str, group: str, files: list[tuple[Secret, bytes]]) -> None:
        self.drop(unit)
        try:
            found = find_user({"user": user, "group": group})
        except SetupError as error:
            raise ValueError(str(error)) from None
        uid, gid = found[:2] if found is not None else (os.geteuid(), os.getegid())
        for parent in (self._root, self._folder):
            parent.mkdir(mode=0o700, exist_ok=True)
            if not _is_own_directory(parent):
                raise PermissionError(f"{parent} for the secrets of units belongs to somebody else; remove it")
            parent.chmod(0o711)
        folder = self.folder(unit)
        folder.mkdir(mode=0o700)
        for secret, value in files:
            owner = uid if secret.uid == UNITS_OWN else secret.uid
            write_file(
                folder / secret.target, value, secret.mode, owner, gid if secret.gid == UNITS_OWN else secret.gid
            )
        if os.geteuid() == 0:
            os.chown(folder, uid, gid)
        folder.chmod(0o711)  # another user can open its own files, but cannot list the directory

    def drop(self, unit: str) -> None:
        shutil.rmtree(self.folder(unit), ignore_errors=True)
        with suppress(OSError):  # other units still have secrets
            self._folder.rmdir()

    def clear(self) -> None:
        """Remove everything, as when the machine is switched off."""
        shutil.rmtree(self._folder, ignore_errors=True)
