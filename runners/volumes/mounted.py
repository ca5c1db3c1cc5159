"""Copies to and from the mount of a replicated volume.  That may hang, so only other processes touch it."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import suppress

from fleet.volumes.backups import STAGING_PREFIX
from kernel.ports import VolumeError

#: Without --whole-file, rsync 3.2.7 may keep the target's old bytes where the source has zeros, and reports success.
_RSYNC = ("rsync", "-aHAXS", "--numeric-ids", "--delete-before", "--checksum", "--inplace", "--whole-file")
#: rsync's exit statuses when files have changed or vanished under it.
_OF_LIVE_FILES = (23, 24)
#: Seconds between two calls of ``keep_going``.
_CHECK_S = 0.2


def mirror(source: str, target: str, keep_going: Callable[[int], bool], is_live: bool = False) -> None:
    """Make a folder equal to another, durably.  ``keep_going`` gets the bytes so far.

    ``is_live``: units write to the source, and this pass only saves the next one work.  Otherwise contents are
    compared, since a write need not change a file's time.
    """
    options = ("--info=progress2", f"--exclude=/{STAGING_PREFIX}*", *(["--no-checksum"] * is_live))
    for command in mirror_commands(source, target, *options):
        _run(command, keep_going, _OF_LIVE_FILES if is_live else ())


def mirror_commands(source: str, target: str, *options: str) -> list[list[str]]:
    """The commands of :func:`mirror`, with further options of rsync.

    Files are written in place, since a volume may have no room for a second copy.  So those with several names are
    deleted first, which the source may keep apart.
    """
    return [
        ["find", f"{target}/", "-type", "f", "-links", "+1", "-delete"],
        [*_RSYNC, *options, f"{source}/", f"{target}/"],
        ["sync", "--file-system", target],
    ]


def _run(command: list[str], keep_going: Callable[[int], bool], harmless: tuple[int, ...]) -> None:
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        # it must not outlive the host, whose successor may let units use the target
        command = ["setpriv", "--pdeathsig", "KILL", *command]
        process = subprocess.Popen(command, stdout=output, stderr=errors, start_new_session=True)
        while process.poll() is None:
            if not keep_going(_copied(output.fileno())):
                os.killpg(process.pid, signal.SIGKILL)  # not awaited: it may be stuck in the kernel
                raise VolumeError("the copy was interrupted")
            with suppress(subprocess.TimeoutExpired):
                process.wait(_CHECK_S)
        if process.returncode not in (0, *harmless):
            errors.seek(0)
            raise VolumeError(errors.readline(500).decode(errors="replace").strip() or "the copy was killed")


def _copied(output: int) -> int:
    """The bytes in rsync's last line of progress."""
    end = os.pread(output, 400, max(0, os.fstat(output).st_size - 400))
    found = re.findall(rb"\r *(\d[\d,.]*) +\d+%", end)
    return int(re.sub(rb"\D", b"", found[-1])) if found else 0
