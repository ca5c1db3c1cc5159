"""Shows replicated volumes to a process as its state directories, between fork and exec."""

import ctypes
import os

from .resolver import CLONE_NEWNS, MS_BIND, MS_SLAVE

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
