"""An HTTP client that loads the example application throughout a demo, and counts failures."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any


def fetch(port: int, tls: tuple[str, ssl.SSLContext] | None = None) -> dict[str, Any]:
    """The page behind a port of loopback; ``tls``: the host name to ask for over HTTPS, and whom to trust."""
    connection = http.client.HTTPConnection(tls[0] if tls is not None else "127.0.0.1", port, timeout=6)
    try:
        if tls is not None:
            plain = socket.create_connection(("127.0.0.1", port), connection.timeout)
            connection.sock = tls[1].wrap_socket(plain, server_hostname=tls[0])
        connection.request("GET", "/")
        reply = connection.getresponse()
        body = reply.read()
        if reply.status != 200:
            raise ValueError(f"HTTP {reply.status}")
        page: dict[str, Any] = json.loads(body)
        return page
    finally:
        connection.close()


@dataclass(slots=True)
class Traffic:
    """Sends requests to both load balancers in turn, continuously, and counts failures."""

    ports: list[int]
    get: Callable[[int], dict[str, Any]] = fetch
    good: int = 0
    failed: int = 0
    slowest_s: float = 0.0
    served_by: dict[str, int] = field(default_factory=dict)
    last_error: str = ""
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread | None = None

    def start(self) -> None:
        """Start sending requests."""
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop, and wait for the last request."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join(15)

    def _run(self) -> None:
        turn = 0
        while not self._stop.is_set():
            turn += 1
            begun = time.monotonic()
            ports = list(self.ports)
            for port in ports[turn % 2 :] + ports[: turn % 2]:
                try:
                    body = self.get(port)
                    self.good += 1
                    self.served_by[body["unit"]] = self.served_by.get(body["unit"], 0) + 1
                    break
                except (OSError, http.client.HTTPException, ValueError) as error:
                    self.last_error = f"port {port}: {error!r}"
            else:
                self.failed += 1
            self.slowest_s = max(self.slowest_s, time.monotonic() - begun)
            time.sleep(0.04)
