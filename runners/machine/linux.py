"""System calls that the Debian package's Python lacks, because it is built for an old C library."""

from __future__ import annotations

import ctypes
import os

_MFD_CLOEXEC = 1
#: The same numbers on amd64 and arm64; glibc has wrappers only since 2.36.
_SYS_PIDFD_OPEN = 434
_SYS_PIDFD_GETFD = 438
_libc = ctypes.CDLL(None, use_errno=True)


def memfd_create(name: str) -> int:
    """The descriptor of a new, anonymous file in memory; raises ``OSError``."""
    return _checked(_libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def pidfd_open(pid: int) -> int:
    """A descriptor that becomes readable when a process exits; raises ``OSError``."""
    return _checked(_libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, 0))))


def pidfd_getfd(process: int, descriptor: int) -> int:
    """Copy a descriptor of another process, which takes the right to trace it; raises ``OSError``."""
    return _checked(_libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_GETFD, process, descriptor, 0))))


def _checked(descriptor: int) -> int:
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
