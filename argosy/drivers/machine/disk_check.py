"""Checks that a directory has free space and accepts a write.

Failed writes alone do not show a full disk: the log's segments are allocated in advance, and an agent has no log.
"""

from __future__ import annotations

import errno
import os
import tempfile
from pathlib import Path

from argosy_core.rules.problem_codes import ProblemCode

MIB = 1024 * 1024
#: Bytes beyond the minimum that a full disk must have free again, so that its state does not flap.
RECOVERY_BYTES = 4 * MIB
#: Errors that the process has caused, not the disk.
_PROCESS_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


class DiskCheck:
    """One directory, which needs ``minimum`` free bytes."""

    def __init__(self, folder: Path, minimum: int) -> None:
        self.folder = folder
        self._minimum = minimum
        self._problem = ""
        #: at the last check, without the blocks that are reserved for root; None before the first one
        self.free_bytes: int | None = None

    def run(self) -> str:
        """The problem, whose text stays the same while it lasts; empty if there is none.  It blocks."""
        try:
            self._problem = self._check()
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                self._problem = f"{ProblemCode.DISK_FULL}: {self.folder} has no space, inodes or quota left; free some"
            elif error.errno not in _PROCESS_ERRORS:
                self._problem = (
                    f"{ProblemCode.DISK_FAULT}: {self.folder} cannot be written ({error.strerror}); see "
                    "the kernel's log"
                )
        return self._problem

    def _check(self) -> str:
        usage = os.statvfs(self.folder)
        if usage.f_blocks:  # some file systems do not know their size
            self.free_bytes = usage.f_bavail * usage.f_frsize
            enough = self._minimum + RECOVERY_BYTES
            if self.free_bytes < (enough if self._problem else self._minimum):
                return f"{ProblemCode.DISK_FULL}: {self.folder} needs {enough // MIB} MiB of free space"
        with tempfile.TemporaryFile(dir=self.folder, buffering=0) as probe:  # not synced: that would delay the log
            probe.write(bytes(4096))
        return ""
