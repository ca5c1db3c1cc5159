"""The sockets and pipes that a shim shares with its guard, so that the guard can take over."""

import fcntl
import os
import socket

from .spool import Spool


class Descriptors:
    """Sockets and pipes of a unit, and the lock of its directory."""

    def __init__(self, lock: int) -> None:
        self.lock = lock  # held for as long as the shim or its guard lives
        self.spool = Spool()
        self.out_read, self.out_write = os.pipe2(os.O_CLOEXEC)
        os.set_blocking(self.out_read, False)
        try:
            os.unlink("shim.sock")
        except OSError:
            pass
        self.server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        old = os.umask(0o177)
        self.server.bind("shim.sock")
        os.umask(old)
        self.server.listen(4)
        self.server.setblocking(False)
        # an abstract name: every user can reach it, and the length of the directory's path does not matter
        self.notify_name = f"argosy-notify-{os.getpid()}-{os.urandom(8).hex()}"
        self.notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
        self.notify.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.notify.bind("\0" + self.notify_name)
        self.notify.setblocking(False)

    def close(self) -> None:
        """Remove the socket and the state, and release the lock for both the shim and its guard."""
        for name in ("shim.sock", "state.json"):
            try:
                os.unlink(name)
            except OSError:
                pass
        fcntl.flock(self.lock, fcntl.LOCK_UN)
