"""Clients that run in the test's own process, with their sockets on a machine or in a container."""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Self

import dns.exception
import dns.message
import dns.query

from argosy.cli.demo.lab.network import in_network

from ...waiting import PATIENCE_S, wait_until

#: How a request fails.
FAILURES = (OSError, HTTPException)
#: Requests of :class:`Steady` on one connection.
REQUESTS_PER_CONNECTION = 10


def resolve(process: Path, name: str, seconds: float = PATIENCE_S, server: str = "") -> list[str]:
    """The addresses of a name, by default from the first server in the process's ``resolv.conf``."""
    lines = (process / "root/etc/resolv.conf").read_text().splitlines()
    server = server or next(line.split()[1] for line in lines if line.startswith("nameserver"))
    with in_network(process):
        try:
            reply = dns.query.udp(dns.message.make_query(name, "A"), server, seconds)
        except dns.exception.DNSException as error:
            raise OSError(f"{name}: {error}") from None
    addresses = [record.address for records in reply.answer for record in records]
    if not addresses:
        raise OSError(f"{name} has no address")
    return addresses


def connect(
    process: Path, address: str, host: str, tls: ssl.SSLContext | None = None, seconds: float = PATIENCE_S
) -> HTTPConnection:
    """A connection to ``host`` at an address, which is never opened again."""
    connection = HTTPConnection(host)
    connection.auto_open = 0
    with in_network(process):
        connection.sock = socket.create_connection((address, 443 if tls else 80), seconds)
    if tls:
        connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
    return connection


def post(connection: HTTPConnection, path: str = "/") -> str:
    """The answer to a request that nobody may repeat; raises one of :data:`FAILURES`."""
    connection.request("POST", path, b"order=1")
    response = connection.getresponse()
    text = response.read().decode().strip()
    if response.status != 200:
        raise HTTPException(f"{response.status} {text}")
    return text


class Steady:
    """Clients that keep sending POST requests to ``probe serve``, on old and new connections, and repeat none."""

    def __init__(
        self, open_connection: Callable[[], HTTPConnection], clients: int = 1, pause_s: float = 0.05, path: str = "/"
    ) -> None:
        self.answers: list[str] = []
        self.failures: list[str] = []
        self._open, self._pause_s, self._path = open_connection, pause_s, path
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, daemon=True) for _ in range(clients)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def await_more(self, count: int) -> Counter[str]:
        """Wait for so many further answers; returns how many each server has given."""
        first = len(self.answers)
        wait_until(f"{count} more answers", lambda: len(self.answers) >= first + count or self.failures)
        assert not self.failures, self.failures
        return Counter(answer.split()[0] for answer in self.answers[first:])

    def _run(self) -> None:
        while not self._stop.wait(self._pause_s):
            try:
                with closing(self._open()) as connection:
                    for _ in range(REQUESTS_PER_CONNECTION):
                        self.answers.append(post(connection, self._path))
                        if connection.sock is None or self._stop.wait(self._pause_s):  # the server said so
                            break
            except FAILURES as error:
                self.failures.append(f"{time.strftime('%T')} {error!r}")
