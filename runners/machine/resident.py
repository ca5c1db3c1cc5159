"""Keeps a process in memory, so that it runs while a disk does not answer.  Standard library only."""

from __future__ import annotations

import ctypes

_MCL_CURRENT, _MCL_ONFAULT = 1, 4
#: Larger files, such as an archive of locales, are not code.
_FILE_BYTES_MAX = 32 * 1024 * 1024


def stay_resident() -> None:
    """Lock what is mapped now.  Without ``CAP_IPC_LOCK``, only as much as ``RLIMIT_MEMLOCK`` allows, small files first.

    Code is read at once, also the parts that have not run yet.  Writable memory is locked only where it is in use, so
    that what a forked process shares with its parent is not copied.
    """
    libc = ctypes.CDLL(None)
    libc.mlockall(_MCL_CURRENT | _MCL_ONFAULT)
    for size, start in sorted(_mapped_files()):
        libc.mlock(ctypes.c_void_p(start), ctypes.c_size_t(size))


def _mapped_files() -> list[tuple[int, int]]:
    """The size and the address of each read-only mapping of a file; see proc_pid_maps(5)."""
    found = []
    with open("/proc/self/maps", "rb") as maps:
        for addresses, permissions, _, _, inode, *_ in map(bytes.split, maps):
            start, end = (int(address, 16) for address in addresses.split(b"-"))
            if permissions.startswith(b"r-") and inode != b"0" and end - start <= _FILE_BYTES_MAX:
                found.append((end - start, start))
    return found
