"""An HTTP server on the event loop: HTTP/1.1, and HTTP/2 for gRPC at the same port."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Final

from transport.local import bind

from .clients import Clients
from .connection import Connection
from .request import Request
from .tls import ClientTls, TlsConnection

#: Connections that wait to be accepted: also limited to a part of the descriptors, as all are accepted at once.
BACKLOG_MAX = 1024
BACKLOG_PART = 0.1
#: Seconds between two checks of the time limits.
TICK_S: Final = 1.0


class HttpServer(Clients):
    """Listens, and hands requests to ``dispatch``.

    Requests to ``streams`` whose body comes in chunks are handed over before their body is complete.
    """

    def __init__(self, dispatch: Callable[[Request], None], streams: frozenset[str] = frozenset()) -> None:
        super().__init__(dispatch, streams)
        self._servers: list[asyncio.AbstractServer] = []
        self._ticking: asyncio.TimerHandle | None = None

    async def listen(self, host: str, port: int, tls: ClientTls | None = None) -> None:
        """Open one address; raises ``OSError`` if it is taken."""
        loop = asyncio.get_running_loop()
        backlog = min(BACKLOG_MAX, int(self.files_max * BACKLOG_PART))

        def accept() -> asyncio.Protocol:
            return Connection(self) if tls is None else TlsConnection(self, tls)

        server = await loop.create_server(accept, host, port, reuse_address=True, backlog=backlog)
        self._servers.append(server)
        if self._ticking is None:
            self._tick()

    async def listen_with(self, listening: socket.socket, accept: Callable[[], asyncio.Protocol]) -> None:
        """Serve a bound socket through a protocol that decides which clients get a :class:`Connection`."""
        loop = asyncio.get_running_loop()
        self._servers.append(await loop.create_server(accept, sock=listening))
        if self._ticking is None:
            self._tick()

    def _tick(self) -> None:
        loop = asyncio.get_running_loop()
        self.end_late(loop.time())
        self._ticking = loop.call_later(TICK_S, self._tick)

    async def listen_unix(self, path: Path) -> None:
        """Open a Unix socket to which root and this process's user may connect; raises ``OSError``."""
        listening = bind(path)
        loop = asyncio.get_running_loop()
        # The cleanup would look at the socket's address, which names a descriptor that may be another file by now.
        server = await loop.create_unix_server(
            lambda: Connection(self), sock=listening, backlog=1024, cleanup_socket=False
        )
        self._servers.append(server)

    def close(self) -> None:
        """Close all listeners and connections."""
        if self._ticking is not None:
            self._ticking.cancel()
        for server in self._servers:
            server.close()
        for connection in list(self.connections):
            connection.close()
