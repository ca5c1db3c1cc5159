"""Clients that run in threads while a test injects faults."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Protocol

from ...waiting import wait_until


class Client(Protocol):
    def step(self) -> None:
        """Do something that takes a few seconds at most."""

    def close(self) -> None: ...


class Threads:
    """Each client takes steps in a thread of its own.  An exception in one fails the test."""

    def __init__(self) -> None:
        self._futures: list[Future[None]] = []

    @contextmanager
    def running(self, clients: Sequence[Client], rest_s: float = 0.0) -> Iterator[None]:
        stopping = threading.Event()

        def run(client: Client) -> None:
            try:
                while not stopping.wait(rest_s):
                    client.step()
            finally:
                client.close()

        with ThreadPoolExecutor(len(clients)) as pool:
            self._futures += [pool.submit(run, client) for client in clients]
            try:
                yield
            finally:
                stopping.set()
        self._check()

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        wait_until(what, lambda: self._check() or condition())

    def _check(self) -> None:
        for future in self._futures:
            if future.done() and (error := future.exception()):
                raise AssertionError("a client has failed") from error
