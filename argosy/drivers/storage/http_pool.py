"""Persistent HTTP connections to a few servers, shared by threads.  It neither retries nor follows redirects."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from http.client import HTTPException

lazy import urllib3

#: The idle connections that are kept for each server.
_IDLE_MAX = 32


class HttpPool:
    """``make_tls`` is called for each new connection, so that renewed certificates take effect; None: plain HTTP."""

    def __init__(self, connect_s: float, read_s: float, make_tls: Callable[[], ssl.SSLContext] | None) -> None:
        class Connection(urllib3.connection.HTTPSConnection):
            def connect(self) -> None:
                self.ssl_context = make_tls() if make_tls else None
                super().connect()

        class TlsPool(urllib3.HTTPSConnectionPool):
            ConnectionCls = Connection

        kind = TlsPool if make_tls else urllib3.HTTPConnectionPool
        timeout = urllib3.Timeout(connect=connect_s, read=read_s)
        self._new = partial(kind, timeout=timeout, maxsize=_IDLE_MAX, retries=False)
        self._pools: dict[str, urllib3.HTTPConnectionPool] = {}  # by endpoint

    def post(self, endpoint: str, path: str, body: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        """Status and body of the response of ``HOST:PORT``; raises ``OSError`` or ``HTTPException``."""
        try:
            if (pool := self._pools.get(endpoint)) is None:
                url = urllib3.util.parse_url(f"//{endpoint}")
                pool = self._pools.setdefault(endpoint, self._new(url.host or "", url.port))
            response = pool.urlopen("POST", path, body, headers, redirect=False)
        except urllib3.exceptions.HTTPError as error:
            causes = (cause for cause in (error.__cause__, *error.args) if isinstance(cause, OSError))
            raise next(causes, HTTPException(str(error))) from None
        return response.status, response.data

    def close(self) -> None:
        """Close the idle connections now, and the others after their response."""
        while self._pools:
            self._pools.popitem()[1].close()
