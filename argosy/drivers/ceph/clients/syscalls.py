"""A script for the system calls that no standard program makes.  Standard library only."""

import ctypes
import mmap
import os
import sys
import time
from contextlib import suppress

_MS_SYNCHRONOUS = 16
_MS_REMOUNT = 32
_MS_NOATIME = 1024
_PR_SET_IO_FLUSHER = 57
#: Seconds from the beginning of one writeback to the next, and the least pause after one.
_WRITEBACK_S = 1.5
_PAUSE_S = 0.1


def mount_ceph(source: str, folder: str) -> None:
    """Mount CephFS and print the client's id.  The options, which hold the key, come from standard input."""
    _mount(source, folder, 0, sys.stdin.read())
    print(os.getxattr(folder, "ceph.client_id").decode().removeprefix("client"))


def remount(folder: str, mode: str, options: str) -> None:
    """Make a mount ``sync`` or ``async``."""
    _mount("none", folder, _MS_REMOUNT | (_MS_SYNCHRONOUS if mode == "sync" else 0), options)


def read_head(device: str, size: str) -> None:
    """Print the first bytes of a device, read past the page cache.  The ``dd`` of Rust's coreutils cannot do that."""
    descriptor = os.open(device, os.O_RDONLY | os.O_DIRECT)
    with mmap.mmap(-1, int(size)) as aligned:
        count = os.readv(descriptor, [aligned])
        sys.stdout.buffer.write(aligned[:count])


def write_synced(file: str) -> None:
    """Write a temporary file, and wait until it and all other writes to its file system are stored."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        os.write(descriptor, bytes(mmap.PAGESIZE))
        os.fsync(descriptor)
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        os.close(descriptor)
        os.unlink(file)


def flusher(*argv: str) -> None:
    """Run a program that the kernel needs in order to free memory: it neither waits for that, nor is killed for it.

    Without CAP_SYS_RESOURCE it runs unprotected.
    """
    ctypes.CDLL(None).prctl(_PR_SET_IO_FLUSHER, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    with suppress(OSError), open("/proc/self/oom_score_adj", "w", encoding="ascii") as file:
        file.write("-1000")
    os.execvp(argv[0], argv)


def write_back(folder: str, device: str) -> None:
    """Keep writing out the dirty data of a file system, for as long as the device ``MAJOR:MINOR`` is mounted there."""
    libc = ctypes.CDLL(None)
    mounted = os.makedev(*map(int, device.split(":")))
    due = time.monotonic() + 1
    while True:
        time.sleep(max(_PAUSE_S, due - time.monotonic()))
        due = time.monotonic() + _WRITEBACK_S
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if os.fstat(descriptor).st_dev != mounted:
                return
            libc.syncfs(descriptor)  # a failure is reported to each file's own fsync
        finally:
            os.close(descriptor)


def _mount(source: str, folder: str, flags: int, options: str) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(source.encode(), os.fsencode(folder), b"ceph", ctypes.c_ulong(flags | _MS_NOATIME), options.encode()):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


if __name__ == "__main__":
    try:
        globals()[sys.argv[1]](*sys.argv[2:])
    except OSError as error:
        sys.exit(error.strerror)
