"""Clients that keep writing to every machine, and remember what was acknowledged.

They also reach a machine that is cut off from the others, so a deposed database could deceive them.
"""

from __future__ import annotations

import itertools
import select
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import NamedTuple

from . import StockSite

DATABASE_PORT = 5432
UPLOAD_PORT = 8081
#: Seconds between two orders, and between two uploads.
_ORDER_PAUSE_S = 0.25
_UPLOAD_PAUSE_S = 2.0
#: Seconds after which a client gives up on an answer, and connects again.
_ANSWER_S = 15.0
#: So some uploads create a file, and the others append to one.
_NUMBERS_PER_FILE = 100
_numbers = itertools.count(1)


class Receipt(NamedTuple):
    """An acknowledged write."""

    number: int
    machine: str
    sent_at: float
    answered_at: float


def psql(address: str) -> list[str]:
    """Return the command that connects to the database on a machine."""
    program = max(Path("/usr/lib/postgresql").glob("*/bin/psql"))
    connection = f"host={address} user=postgres password=only-for-tests connect_timeout=30 gssencmode=disable"
    return [str(program), "-XqAt", "--set=ON_ERROR_STOP=1", connection]


def uploaded_numbers(files: str) -> set[int]:
    """Parse the uploaded files.  An append that was never acknowledged may have left zero bytes before any line."""
    return {int(line) for line in files.replace("\0", "\n").split()}


class Customers:
    """An order is a row in PostgreSQL, and an upload is a line in a file of the shared volume."""

    def __init__(self, site: StockSite, order_pause_s: float = _ORDER_PAUSE_S) -> None:
        self.orders: list[Receipt] = []
        self.uploads: list[Receipt] = []
        self._site = site
        self._order_pause_s = order_pause_s
        self._done = threading.Event()

    @contextmanager
    def writing(self, *, uploads: bool = True) -> Iterator[None]:
        """Write until the context ends."""
        self._done.clear()
        pauses = {self._order: self._order_pause_s}
        if uploads:
            pauses[self._upload] = _UPLOAD_PAUSE_S
        threads = [
            threading.Thread(target=self._repeat, args=(write, pause_s, name, machine.address))
            for name, machine in self._site.machines.items()
            for write, pause_s in pauses.items()
        ]
        with self._site.on_workstation():
            for thread in threads:
                thread.start()
        try:
            yield
        finally:
            self._done.set()
            for thread in threads:
                thread.join()

    def _repeat(self, write: Callable[[str, str], None], pause_s: float, name: str, address: str) -> None:
        while not self._done.wait(pause_s):
            with suppress(OSError, HTTPException):
                write(name, address)

    def _order(self, name: str, address: str) -> None:
        """Place orders for as long as one connection lasts."""
        socket.create_connection((address, DATABASE_PORT), timeout=1).close()  # far cheaper than a psql that fails
        pipe = subprocess.PIPE
        with subprocess.Popen(psql(address), stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, bufsize=0) as client:
            assert client.stdin and client.stdout
            try:
                while not self._done.is_set():
                    number = next(_numbers)
                    sent_at = time.monotonic()
                    client.stdin.write(b"insert into orders values (%d);\n\\echo committed\n" % number)
                    if not select.select([client.stdout], [], [], _ANSWER_S)[0] or not client.stdout.readline():
                        return
                    self.orders.append(Receipt(number, name, sent_at, time.monotonic()))
                    self._done.wait(self._order_pause_s)
            finally:
                client.kill()

    def _upload(self, name: str, address: str) -> None:
        number = next(_numbers)
        sent_at = time.monotonic()
        with closing(HTTPConnection(address, UPLOAD_PORT, timeout=_ANSWER_S)) as connection:
            connection.request("GET", f"/cgi-bin/upload?{name}-{number // _NUMBERS_PER_FILE}={number}")
            if connection.getresponse().read() == b"stored\n":
                self.uploads.append(Receipt(number, name, sent_at, time.monotonic()))
