"""Clients of the ingress on loopback; none of them repeats a request."""

from __future__ import annotations

import json
import shutil
import socket
import ssl
import threading
from collections import Counter
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple

import pytest

from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ...waiting import PATIENCE_S, wait_until

needs_haproxy = pytest.mark.skipif(not shutil.which("haproxy", path=SEARCH_PATH), reason="apt-get install haproxy")


class Reply(NamedTuple):
    """A response."""

    status: int
    text: str
    location: str

    @property
    def seen(self) -> Any:
        """What the backend says about the request."""
        assert self.status == 200, self
        return json.loads(self.text)


def tls_socket(port: int, host: str, authority: str = "", protocols: tuple[str, ...] = ()) -> ssl.SSLSocket:
    """A connection that names ``host``; its certificate is checked only if an ``authority`` is given."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authority:
        context.load_verify_locations(cadata=authority)
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if protocols:
        context.set_alpn_protocols(protocols)
    return context.wrap_socket(socket.create_connection(("127.0.0.1", port), PATIENCE_S), server_hostname=host)


class Client:
    """One connection, which is opened again only if the server has announced its end."""

    def __init__(self, port: int, host: str, tls: bool = False, authority: str = "") -> None:
        self._host = host
        self._tls = (port, host, authority) if tls else None
        self._connection = HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()

    def send(self, path: str = "/", body: bytes | None = None, **headers: str) -> Reply:
        """A GET, or with a body a POST; underscores in the names of headers are hyphens."""
        if self._tls is not None and self._connection.sock is None:
            self._connection.sock = tls_socket(*self._tls)
        named = {"Host": self._host} | {name.replace("_", "-"): value for name, value in headers.items()}
        self._connection.request("GET" if body is None else "POST", path, body, named)
        response = self._connection.getresponse()
        return Reply(response.status, response.read().decode(), response.getheader("Location", ""))


def get(port: int, location: str, tls: bool = False, authority: str = "", **headers: str) -> Reply:
    """Request ``HOST[/PATH]`` on a new connection."""
    host, _, path = location.partition("/")
    with Client(port, host, tls, authority) as client:
        return client.send(f"/{path}", None, **headers)


def hold(port: int, host: str) -> socket.socket:
    """A request that an instance has begun to answer; :func:`finish` ends it."""
    return _begin(port, f"POST /hold HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\nConnection: close", b"200")


def finish(held: socket.socket) -> str:
    """Complete a held request; returns the name of the instance."""
    with held, held.makefile("rb") as body:
        held.sendall(b"x")
        return str(json.load(body)["name"])


def websocket(port: int, host: str) -> socket.socket:
    """An upgraded connection, which echoes."""
    upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg=="
    return _begin(port, f"GET / HTTP/1.1\r\nHost: {host}\r\n{upgrade}", b"101")


def event_stream(port: int, host: str, method: str = "GET") -> socket.socket:
    """A response that does not end."""
    return _begin(port, f"{method} /events HTTP/1.1\r\nHost: {host}", b"200")


def _begin(port: int, head: str, status: bytes) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
    connection.sendall(f"{head}\r\n\r\n".encode())
    answer = b""
    while not answer.endswith(b"\r\n\r\n") and (byte := connection.recv(1)):
        answer += byte
    assert answer.split()[1] == status, answer
    return connection


class Traffic:
    """Steady POSTs to each port, on a lasting connection and on new ones."""

    def __init__(self, host: str, *ports: int, tls: bool = False) -> None:
        self.answers: Counter[str] = Counter()  # by instance
        self.failures: list[str] = []
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, args=(Client(port, host, tls), header), daemon=True)
            for port in ports
            for header in ("keep-alive", "close")
        ]

    def __enter__(self) -> Traffic:
        for thread in self._threads:
            thread.start()
        self.await_more()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(PATIENCE_S)

    def _run(self, client: Client, header: str) -> None:
        with client:
            while not self._stop.wait(0.01):
                try:
                    self.answers[client.send("/", b"order", Connection=header).seen["name"]] += 1
                except (OSError, HTTPException, AssertionError) as error:
                    self.failures.append(repr(error))
                    client.__exit__()

    def await_more(self, count: int = 10) -> None:
        """Wait for so many further responses, or for a failure."""
        target = self.answers.total() + count
        wait_until(f"{count} more responses", lambda: self.failures or self.answers.total() >= target)
