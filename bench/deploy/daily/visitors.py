"""Visitors who arrive at a fixed rate, however long the earlier ones wait."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from typing import Self

from tests.real.network.clients import FAILURES

from ...lab import median

INTERVAL_S = 0.2
#: Seconds for which a visitor waits for an answer.  The ingress holds a request for less.
PATIENCE_S = 60.0


@dataclass(frozen=True, slots=True)
class Visit:
    """One request, which is never repeated."""

    begun: float
    ended: float
    failure: str


@dataclass(frozen=True, slots=True)
class Experience:
    """What the visitors of some time have noticed."""

    requests: int
    failures: list[str]
    usual_wait_s: float
    longest_wait_s: float
    #: The longest time from the beginning of a request until it or a later one has succeeded.
    down_s: float

    @classmethod
    def of(cls, visits: list[Visit]) -> Experience:
        """``visits`` are in the order of their beginnings."""
        waits = [visit.ended - visit.begun for visit in visits]
        next_success = max(visit.ended for visit in visits)
        down_s = 0.0
        for visit in reversed(visits):
            if not visit.failure:
                next_success = min(next_success, visit.ended)
            down_s = max(down_s, next_success - visit.begun)
        failures = [visit.failure for visit in visits if visit.failure]
        return cls(len(visits), failures, median(waits), max(waits), down_s)

    def __str__(self) -> str:
        failed = f"{len(self.failures):,} of {self.requests:,} failed"
        down = f", down for {self.down_s:.1f} s" if self.failures else ""
        return f"{failed}, longest wait {self.longest_wait_s:.2f} s{down}"


class Visitors:
    """Call ``visit`` while the context is open.  The last visit begins when it is left."""

    def __init__(self, visit: Callable[[], object]) -> None:
        self._visit = visit
        self._visits: list[Future[Visit]] = []
        self._threads = ThreadPoolExecutor(int(PATIENCE_S / INTERVAL_S))
        self._stop = threading.Event()
        self._arrivals = threading.Thread(target=self._arrive, daemon=True)

    def __enter__(self) -> Self:
        self._arrivals.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._arrivals.join()
        self._threads.shutdown()

    def experience(self) -> Experience:
        """What they have noticed, once the context has been left."""
        return Experience.of([visit.result() for visit in self._visits])

    def _arrive(self) -> None:
        while not self._stop.is_set():
            self._stop.wait(INTERVAL_S)
            self._visits.append(self._threads.submit(self._try))

    def _try(self) -> Visit:
        begun = time.monotonic()
        try:
            self._visit()
        except FAILURES as error:
            return Visit(begun, time.monotonic(), f"{time.strftime('%T')} {error!r}")
        return Visit(begun, time.monotonic(), "")
