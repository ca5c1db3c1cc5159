"""Clients on every machine, so that a server which is cut off still gets writes."""

from __future__ import annotations

import itertools
import json
import socket
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Self

from argosy.cli.demo.lab.network import in_network
from tests.real.network.machine import Machine
from tests.real.network.site import Site

from ..waiting import OverdueError, until
from . import history
from .history import Write
from .ledger.clerk import PORT

#: Seconds within which a store must answer again, on a machine that is slow and busy.
PROGRESS_S = 150.0
_batches = itertools.count()


@contextmanager
def _session(machine: Machine, store: str) -> Iterator[Callable[..., Any]]:
    """A function that sends a request through a machine's clerk."""

    def call(*request: object) -> Any:
        link.sendall(json.dumps([store, *request]).encode() + b"\n")
        error, value = json.loads(lines.readline())
        if error:
            raise OSError(error)
        return value

    with in_network(machine.process):
        link = socket.create_connection((machine.address, PORT), 2.0)
    with link, link.makefile() as lines:
        link.settimeout(PROGRESS_S / 2)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            link.setsockopt(socket.IPPROTO_TCP, option, 2)
        yield call


def ask(site: Site, store: str, *request: object) -> Any:
    """Repeat a request until it is answered."""
    machines = itertools.cycle(site.machines.values())

    def attempt() -> list[Any]:
        with _session(next(machines), store) as call:
            return [call(*request)]

    return until(f"{request} of {store}", attempt, PROGRESS_S, 0.5)[0]


class Writers:
    """Each machine writes to each store, with ``pause_s`` between two writes.  No write is repeated."""

    def __init__(self, site: Site, stores: Iterable[str], pause_s: float) -> None:
        self.writes: dict[str, list[Write]] = {store: [] for store in stores}
        self._site, self._pause_s = site, pause_s
        self._batch, self._numbers = next(_batches), itertools.count()
        self._checked = dict.fromkeys(self.writes, 0)
        self._errors: dict[str, dict[str, str]] = {store: {} for store in self.writes}
        self._stop = threading.Event()

    def __enter__(self) -> Self:
        for pair in itertools.product(self._site.machines.values(), self.writes):
            threading.Thread(target=self._write, args=pair, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()

    def _write(self, machine: Machine, store: str) -> None:
        while not self._stop.wait(self._pause_s):
            try:
                with _session(machine, store) as call:
                    while not self._stop.is_set():
                        entry, sent = (self._batch, next(self._numbers)), time.monotonic()
                        server = call("write", *entry)
                        self.writes[store].append(Write(*entry, sent, time.monotonic(), server))
                        self._errors[store].pop(machine.name, None)
                        self._stop.wait(self._pause_s)
            except (OSError, ValueError) as error:
                self._errors[store][machine.name] = str(error)

    def await_progress(self, but: str = "") -> None:
        """Wait until each store has acknowledged a write that is sent from now on."""
        now = time.monotonic()
        for store in self.writes.keys() - {but}:
            try:
                until(store, partial(self._has_written, store, now), PROGRESS_S, 0.1)
            except OverdueError:
                raise OverdueError(f"{store} took no write for {PROGRESS_S:g} s: {self._errors[store]}") from None

    def _has_written(self, store: str, since: float) -> bool:
        return any(one.sent > since for one in self.writes[store][-1:])

    def pause(self, store: str, since: float) -> float:
        """The longest pause of a store's writes."""
        return history.longest_pause(self.writes[store], since)

    def lost(self, recheck: bool = False) -> set[tuple[str, int]]:
        """Read back what was acknowledged since the last call, or everything; returns what is missing."""
        self._batch, missing = next(_batches), set()
        for store, writes in [(store, writes.copy()) for store, writes in self.writes.items()]:
            for batch in {one.batch for one in writes[0 if recheck else self._checked[store] :]}:
                missing |= {(store, n) for n in history.lost(writes, batch, ask(self._site, store, "read", batch))}
            self._checked[store] = len(writes)
        return missing
