"""Copies a folder within this machine.  cp(1) shares the blocks where the file system can, as XFS and Btrfs do."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Callable
from contextlib import suppress

from kernel.ports.protocols import VolumeError

from .paths import path_of

#: Seconds between two calls of ``keep_going``.
_CHECK_S = 0.2


def copy_folder(source: int, target: int, keep_going: Callable[[], bool], as_links: bool = False) -> None:
    """Give an empty folder the entries and the attributes of another; no link is followed.

    ``as_links``: its files become hard links.
    """
    command = ["cp", "--archive", "--link" if as_links else "--reflink=auto", ".", f"{path_of(target)}/."]
    with tempfile.TemporaryFile() as errors, subprocess.Popen(command, cwd=path_of(source), stderr=errors) as process:
        try:
            while process.poll() is None and keep_going():
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_CHECK_S)
        finally:
            process.kill()
        if process.wait():
            errors.seek(0)
            raise VolumeError(errors.readline(500).decode(errors="replace").strip() or "the copy was interrupted")
