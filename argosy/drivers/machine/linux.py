"""System calls that the Debian package's Python lacks, mostly because it is built for an old C library."""

from __future__ import annotations

import ctypes
import os

_MFD_CLOEXEC = 1
#: The same numbers on amd64 and arm64; glibc has wrappers only since 2.36.
_SYS_PIDFD_OPEN = 434
_SYS_PIDFD_GETFD = 438
#: FAN_CLOEXEC and FAN_NONBLOCK; FAN_MARK_ADD and FAN_MARK_MOUNT; FAN_MODIFY.
_FAN_FLAGS = 0x1 | 0x2
_FAN_ADD_MOUNT = 0x1 | 0x10
_FAN_MODIFY = 0x2
#: Kinds of namespaces.
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
#: For calls whose failure the caller handles by itself.
libc = ctypes.CDLL(None, use_errno=True)


def memfd_create(name: str) -> int:
    """The descriptor of a new, anonymous file in memory; raises ``OSError``."""
    return _checked(libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def pidfd_open(pid: int) -> int:
    """A descriptor that becomes readable when a process exits; raises ``OSError``."""
    return _checked(libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, 0))))


def pidfd_getfd(process: int, descriptor: int) -> int:
    """Copy a descriptor of another process, which takes the right to trace it; raises ``OSError``."""
    return _checked(libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_GETFD, process, descriptor, 0))))


def inotify_init() -> int:
    """The descriptor of a new instance of inotify(7), which does not block; raises ``OSError``."""
    return _checked(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))


def inotify_add_watch(instance: int, path: str, mask: int) -> int:
    """Watch a file, and return the number that its events have; raises ``OSError``."""
    return _checked(libc.inotify_add_watch(instance, os.fsencode(path), mask))


def inotify_rm_watch(instance: int, watch: int) -> None:
    """End a watch; raises ``OSError``."""
    _checked(libc.inotify_rm_watch(instance, watch))


def fanotify_init() -> int:
    """Return the descriptor of a new group of fanotify(7), which does not block; raises ``OSError``."""
    return _checked(libc.fanotify_init(_FAN_FLAGS, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC))


def fanotify_watch_writes(group: int, path: str) -> None:
    """Report the writes through the mount that has an absolute path; raises ``OSError``."""
    _checked(libc.fanotify_mark(group, _FAN_ADD_MOUNT, ctypes.c_uint64(_FAN_MODIFY), -1, os.fsencode(path)))


def enter_network(namespace: int) -> None:
    """Move this thread into the network namespace that a descriptor names; raises ``OSError``."""
    _checked(libc.setns(namespace, CLONE_NEWNET))


def _checked(descriptor: int) -> int:
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
