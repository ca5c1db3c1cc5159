"""Mounts files and folders for a process in a mount namespace of its own, between fork and exec.

The process can get its own /etc/resolv.conf, while the machine's stays as it is. It can also get replicated volumes
as its state directories.
"""

import ctypes
import os

RESOLV_CONF = "/etc/resolv.conf"
NSSWITCH = "nsswitch.conf"
#: From linux/sched.h and linux/mount.h; move_mount(2) has this number on all architectures that Argosy supports.
CLONE_NEWNS = 0x20000
MS_RDONLY = 1
MS_REMOUNT = 32
MS_BIND = 4096
MS_PRIVATE = 1 << 18
MS_SLAVE = 1 << 19
SYS_MOVE_MOUNT = 429
MOVE_MOUNT_EMPTY_PATHS = 0x44
MOVE_MOUNT_SET_GROUP = 0x100


def use_resolv_conf(libc: ctypes.CDLL, path: str) -> None:
    """Mount a file over /etc/resolv.conf in a new mount namespace; raises ``OSError``.

    Other mounts propagate between the unit and the machine as if there were no namespace.  For that, the file system
    that holds resolv.conf leaves its peer group for the one mount, and then joins it again (Linux 5.15).
    An nsswitch.conf beside the file is mounted in the same way.
    """

    def call(result: int) -> None:
        if result:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def mount(source: str, target: str, flags: int) -> None:
        call(libc.mount(os.fsencode(source), os.fsencode(target), None, ctypes.c_ulong(flags), None))

    sources = {os.path.realpath(RESOLV_CONF, strict=True): path}
    if os.path.exists(beside := os.path.join(os.path.dirname(path), NSSWITCH)):
        sources[os.path.realpath(f"/etc/{NSSWITCH}", strict=True)] = beside
    originals = {holder: os.open(holder, os.O_PATH | os.O_CLOEXEC) for holder in map(_mount_point_of, sources)}
    call(libc.unshare(CLONE_NEWNS))
    copies = {holder: os.open(holder, os.O_PATH | os.O_CLOEXEC) for holder in originals}
    can_rejoin = [int(part) for part in os.uname().release.replace("-", ".").split(".")[:2]] >= [5, 15]
    for holder in originals:
        mount("", holder, MS_PRIVATE if can_rejoin else MS_SLAVE)
    for target, source in sources.items():
        mount(source, target, MS_BIND)
        mount("", target, MS_BIND | MS_REMOUNT | MS_RDONLY)
    for holder, original in originals.items():
        if can_rejoin and holder not in sources:
            flags = MOVE_MOUNT_EMPTY_PATHS | MOVE_MOUNT_SET_GROUP  # this fails if the original is private too
            libc.syscall(ctypes.c_long(SYS_MOVE_MOUNT), original, b"", copies[holder], b"", flags)


def _mount_point_of(path: str) -> str:
    """The mount that a path is on; a bind mount within one file system counts too."""
    with open("/proc/self/mountinfo", errors="surrogateescape") as file:
        points = {line.split(" ")[4] for line in file}
    while path != "/" and path not in points:
        path = os.path.dirname(path)
    return path


MS_REC = 1 << 14


def bind_folders(libc: ctypes.CDLL, binds: list) -> None:
    """Mount each folder at its path, in a mount namespace that passes nothing to the machine; raises ``OSError``."""

    def call(result: int, path: str) -> None:
        if result:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), path)

    call(libc.unshare(CLONE_NEWNS), "/")
    call(libc.mount(b"", b"/", None, ctypes.c_ulong(MS_REC | MS_SLAVE), None), "/")
    for folder, path in binds:
        os.makedirs(path, exist_ok=True)
        call(libc.mount(os.fsencode(folder), os.fsencode(path), None, ctypes.c_ulong(MS_BIND), None), path)
