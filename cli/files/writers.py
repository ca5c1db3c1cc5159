"""Finds the files that processes of this computer may write to, such as those of a database that is idle."""

from __future__ import annotations

import glob
import os
import stat
from contextlib import suppress


def open_for_writing() -> dict[tuple[int, int], str]:
    """By device and inode, the id of such a process.  It needs Linux, and only root sees those of other users."""
    found = {}
    for link in glob.iglob("/proc/[0-9]*/fd/*"):
        with suppress(OSError):
            if os.lstat(link).st_mode & stat.S_IWUSR:  # the link has the mode of the descriptor
                info = os.stat(link)
                found[info.st_dev, info.st_ino] = link.split("/")[2]
    for own_output in (1, 2):
        with suppress(OSError):
            info = os.fstat(own_output)
            found.pop((info.st_dev, info.st_ino), None)
    return found
