"""Keeps a process in memory, so that it runs while a disk does not answer.  Standard library only."""

from __future__ import annotations

import ctypes
import resource

_MCL_CURRENT = 1
_MCL_FUTURE = 2
_MCL_ONFAULT = 4
#: Larger files, such as an archive of locales, are not code.
_FILE_BYTES_MAX = 32 * 1024 * 1024


def stay_resident() -> None:
    """Lock what is mapped now.  Without ``CAP_IPC_LOCK``, only as much as ``RLIMIT_MEMLOCK`` allows, small files first.

    Code is read at once, also the parts that have not run yet.  Writable memory is locked only where it is in use, so
    that what a forked process shares with its parent is not copied.  If no limit applies, later allocations are
    locked too: a thread that waits for a page in the swap space would hold the interpreter's lock.
    """
    libc = ctypes.CDLL(None)
    if libc.mlockall(_MCL_CURRENT | _MCL_ONFAULT) == 0 and _may_lock_any_amount():
        libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT)
    for size, start in sorted(_mapped_files()):
        libc.mlock(ctypes.c_void_p(start), ctypes.c_size_t(size))


def _may_lock_any_amount() -> bool:
    """Whether this process, whose memory is all locked, has no limit or has been allowed to exceed it."""
    limit, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    with open("/proc/self/status", "rb") as status:
        locked = sum(int(line.split()[1]) * 1024 for line in status if line.startswith(b"VmLck:"))
    return limit == resource.RLIM_INFINITY or locked > limit


def _mapped_files() -> list[tuple[int, int]]:
    """The size and the address of each read-only mapping of a file; see proc_pid_maps(5)."""
    found = []
    with open("/proc/self/maps", "rb") as maps:
        for addresses, permissions, _, _, inode, *_ in map(bytes.split, maps):
            start, end = (int(address, 16) for address in addresses.split(b"-"))
            if permissions.startswith(b"r-") and inode != b"0" and end - start <= _FILE_BYTES_MAX:
                found.append((end - start, start))
    return found
