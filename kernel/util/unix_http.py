"""A blocking HTTP client for servers on a Unix socket.  The container guard uses it: standard library only."""

from __future__ import annotations

import socket
from http.client import HTTPConnection

#: Seconds for connecting and for each read, by default.
TIMEOUT_S = 2.0


class UnixConnection(HTTPConnection):
    """HTTP over the Unix socket at ``path``."""

    def __init__(self, path: str, timeout: float = TIMEOUT_S) -> None:
        super().__init__("localhost", timeout=timeout)
        self.path = path

    def connect(self) -> None:
        """Open the socket."""
        self._connect_to(self.path)

    def _connect_to(self, address: str) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(address)
