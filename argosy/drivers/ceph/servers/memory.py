"""Keeps the daemons' code in memory.  These functions block.

A kernel that is short of memory evicts code long before it kills a unit, and then each write waits for the daemons to
be read in again.  ``MemoryMin=`` would not help: a file's pages count for whoever read it first.
"""

from __future__ import annotations

import logging
import mmap
import os
import re
from pathlib import Path
from weakref import WeakValueDictionary

from argosy_core.rules.network.port import NetworkError

from ...network.programs import find_program, run_program

logger = logging.getLogger("argosy.storage")

_MAP_LOCKED = 0x2000


def available() -> int:
    """The bytes that new programs can have without swapping."""
    return int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0]) * 1024


class LockedCode:
    """Locks programs and their libraries for as long as this process runs."""

    def __init__(self) -> None:
        self._maps: dict[str, list[mmap.mmap]] = {}  # by program
        self._files: WeakValueDictionary[tuple[int, int], mmap.mmap] = WeakValueDictionary()  # by device and inode

    def lock(self, program: str) -> None:
        """Lock the installed version, unless one is locked.  A failure is only logged."""
        if program not in self._maps:
            self._maps[program], path = [], find_program(program)
            try:
                libraries = re.findall(r"(/\S+) \(0x", run_program(["ldd", path]))
                self._maps[program] = [self._map(file) for file in (path, *libraries)]
            except (NetworkError, OSError) as error:
                logger.warning("%s may stall when memory is short, since it cannot be locked: %s", program, error)

    def unlock(self, program: str) -> None:
        """Release the files that no other program needs."""
        self._maps.pop(program, None)

    def _map(self, path: str) -> mmap.mmap:
        with open(path, "rb") as file:
            status = os.fstat(file.fileno())
            mapped = mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | _MAP_LOCKED, mmap.PROT_READ)
        return self._files.setdefault((status.st_dev, status.st_ino), mapped)
