"""Persistent HTTP connections to a few servers, shared by threads.  It neither retries nor follows redirects."""

from __future__ import annotations

import select
import ssl
import threading
from collections.abc import Callable
from http.client import HTTPConnection, HTTPSConnection


class HttpPool:
    """``make_tls`` is called for each new connection, so that renewed certificates take effect; None: plain HTTP."""

    def __init__(self, connect_s: float, read_s: float, make_tls: Callable[[], ssl.SSLContext] | None) -> None:
        self._connect_s = connect_s
        self._read_s = read_s
        self._make_tls = make_tls
        self._lock = threading.Lock()
        self._idle: dict[str, list[HTTPConnection]] = {}  # by endpoint
        self._is_closed = False

    def post(self, endpoint: str, path: str, body: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        """Status and body of the response of ``HOST:PORT``; raises ``OSError`` or ``HTTPException``."""
        connection = self._take_idle(endpoint) or self._new(endpoint)
        try:
            if connection.sock is None:
                connection.connect()
            connection.sock.settimeout(self._read_s)
            connection.request("POST", path, body, headers)
            with connection.getresponse() as response:
                data = response.read()
        except BaseException:
            connection.close()
            raise
        with self._lock:
            if self._is_closed or response.will_close:
                connection.close()
            else:
                self._idle.setdefault(endpoint, []).append(connection)
        return response.status, data

    def close(self) -> None:
        """Close the idle connections now, and the others after their response."""
        with self._lock:
            self._is_closed = True
            while self._idle:
                for connection in self._idle.popitem()[1]:
                    connection.close()

    def _new(self, endpoint: str) -> HTTPConnection:
        if self._make_tls is None:
            return HTTPConnection(endpoint, timeout=self._connect_s)
        return HTTPSConnection(endpoint, timeout=self._connect_s, context=self._make_tls())

    def _take_idle(self, endpoint: str) -> HTTPConnection | None:
        with self._lock:
            while self._idle.get(endpoint):
                connection = self._idle[endpoint].pop()
                poll = select.poll()  # select(2) fails for descriptors above 1,023
                poll.register(connection.sock, select.POLLIN)
                if not poll.poll(0):
                    return connection
                connection.close()  # an idle connection is readable only if the server has closed it
        return None
