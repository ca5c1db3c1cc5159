"""The machine's interfaces and routes, which are listed again only after the kernel has announced a change."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import suppress

#: The multicast groups of rtnetlink(7): links, and the addresses and routes of IPv4 and of IPv6.
_GROUPS = 0x1 | 0x10 | 0x40 | 0x100 | 0x400


class KernelView[T]:
    """Keeps the result of ``read``, which lists them. It is for one thread, and for that thread's namespace."""

    def __init__(self, read: Callable[[], T]) -> None:
        self._read = read
        self._announcements: socket.socket | None = None
        self._known: T | None = None

    def current(self, is_forced: bool = False) -> T:
        """Return what the kernel has now. Raise what ``read`` raises."""
        if is_forced or self._known is None or self._may_have_changed():
            self._known = None
            self._subscribe()  # A change during the reading must cause another.
            self._known = self._read()
        return self._known

    def _subscribe(self) -> None:
        """Open a new socket, which discards the old announcements. Without one, every call reads."""
        self.close()
        with suppress(OSError):
            opened = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
            try:
                opened.bind((0, _GROUPS))
            except OSError:
                opened.close()
                raise
            self._announcements = opened

    def _may_have_changed(self) -> bool:
        if self._announcements is None:
            return True
        try:
            self._announcements.recv(1)
        except BlockingIOError:
            return False
        except OSError:  # So many were sent that some were lost.
            pass
        return True

    def close(self) -> None:
        """Stop listening to the kernel."""
        if self._announcements is not None:
            self._announcements.close()
            self._announcements = None
