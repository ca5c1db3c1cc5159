"""What restic does before a restore empties a volume: it reads the backup, and saves the present data."""

from __future__ import annotations

import io
import os
import re
import stat
import tarfile
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from fleet.backups.jobs import SAFE_TAG, host_name
from fleet.backups.volume_backups import BEFORE_RESTORE, ROOT_TAG, STAGING_PREFIX
from kernel.ports import NotSaved, VolumeError

from ..restic import layout
from ..restic.process import Call, Check, Restic
from ._footprint import Footprint
from .paths import path_of
from .staging import entries

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

_PIECE_BYTES = 1024 * 1024
#: Seconds for which the backup of the present data waits for a lock, while the volume's units are stopped.
_LOCK_S = 300.0
_RETRY_S = 1.0
#: The errors that restic would retry for minutes in vain.
_HOPELESS = re.compile("no space left on device|read-only file system|Access Denied")
#: The exit status of a restic that has received SIGINT or SIGTERM.
_INTERRUPTED = 130


class _Output(io.RawIOBase):
    """The output of restic as a file."""

    def __init__(self, call: Call, check: Check) -> None:
        self._call = call
        self._check = check

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        self._check()
        view = memoryview(buffer)
        data = self._call.read(len(view))
        view[: len(data)] = data
        return len(data)


def read_through(restic: Restic, snapshot: str, block_bytes: int, check: Check) -> Footprint:
    """Read every file of a backup, which restic verifies. Return what it takes besides the files' data."""
    footprint = Footprint(block_bytes)
    restic.remove_dead_locks()
    with restic.reading(["dump", snapshot, "/"], check) as call:
        output = io.BufferedReader(_Output(call, check), _PIECE_BYTES)
        try:
            with tarfile.open(fileobj=output, mode="r|") as archive:
                while (member := archive.next()) is not None:
                    footprint.add(member.name, member.isdir(), len(os.fsencode(member.linkname)), member.size)
                    vars(archive)["members"].clear()  # It would remember every file.
        except tarfile.TarError as error:
            raise VolumeError(f"backup {snapshot[:8]} cannot be read: {error}") from None
        while output.read(_PIECE_BYTES):  # Only the end shows restic's exit status.
            pass
    return footprint


def save(restic: Restic, volume: str, folder: int, tags: Sequence[str], check: Check) -> str:
    """Back up an unused volume without a copy, and return the backup's id. An empty volume gets none.

    :class:`NotSaved` means that restic could not do it. Any other error is an interruption.
    """
    if not entries(folder):
        return ""
    info = os.fstat(folder)
    root = f"{ROOT_TAG}{info.st_uid}:{info.st_gid}:{stat.S_IMODE(info.st_mode):o}"
    path = os.readlink(path_of(folder))
    options = [f"--tag={tag}" for tag in (*tags, SAFE_TAG, root, *layout.scan(path).tags())]
    host = host_name(volume, BEFORE_RESTORE, is_dump=False)
    arguments = ["backup", "--force", f"--host={host}", f"--exclude={STAGING_PREFIX}*", *options, "."]
    deadline = time.monotonic() + _LOCK_S
    result = restic.attempt(arguments, path, check, gives_up=_HOPELESS)
    while result.status and "already locked" in result.errors and time.monotonic() < deadline:
        time.sleep(_RETRY_S)
        check()
        result = restic.attempt(arguments, path, check, gives_up=_HOPELESS)
    check()
    has_met_signal = "received, cleaning up" in result.errors + result.output.decode(errors="replace")
    if result.status < 0 or result.status == _INTERRUPTED or has_met_signal:
        raise VolumeError("the backup of the present data was interrupted")
    found = re.search(rb"^snapshot (\w+) saved", result.output, re.MULTILINE)
    if result.status or not found:
        raise NotSaved(result.message)
    return found[1].decode()


def forget(restic: Restic, snapshots: Sequence[str]) -> None:
    """Delete backups if the repository allows that now. The next pruning frees their space."""
    if snapshots:
        with suppress(VolumeError):
            restic.run(["forget", "--quiet", *snapshots], gives_up=_HOPELESS)
