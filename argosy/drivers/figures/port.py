"""Measures this machine and its units on a thread: see :class:`argosy_core.rules.figures.port.Meter`."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from queue import SimpleQueue

from argosy_core.rules.figures.port import Measurement, Target
from argosy_core.rules.figures.series import Grid, Part, Row, Subject
from kernel.errors import Failed

from ..machine.threads import report
from .archive import Archive
from .disks import DiskReader
from .machine import MachineReader
from .rates import Rates
from .units import UnitReader

#: Requests for series that may wait for the thread.
READS_MAX = 16
#: Seconds that the end of the host waits for the last minute to be stored.
CLOSE_S = 1.0


class Sampler:
    """Takes the samples of the machine with the directory ``base``.  It blocks, and is for one thread."""

    def __init__(self, base: Path, engine: str) -> None:
        self._base = base
        self._units = UnitReader(base)
        self._machine = MachineReader()
        self._disks = DiskReader(base, engine)
        self._rates = Rates(time.time())
        self._last = 0.0
        self._requests: Mapping[str, Row] = {}

    @cached_property
    def archive(self) -> Archive:
        """The series, which are opened by the thread that uses them."""
        return Archive(self._base / "figures")

    def note_requests(self, rates: Mapping[str, Row]) -> None:
        """Add the requests of applications to the next sample."""
        self._requests = rates

    def measure(self, targets: Sequence[Target]) -> Measurement:
        """Take a sample, and add it to the series."""
        requests = self._requests
        self._requests = {}
        now = time.monotonic()
        restarts = self._rates.restarts(targets)
        readings = self._units.read(targets)
        units = self._rates.figures(readings, now - self._last)
        self._last = now
        disks = self._disks.read({volume for target in targets for volume in target.volumes})
        machine = self._machine.read(time.time(), os.cpu_count(), disks)
        self.archive.add(machine, units, restarts, requests)
        caches = {unit: reading.cache_bytes for unit, reading in readings.items()}
        return Measurement(machine, units, self._rates.totals(), caches)


class HostMeter:
    """Runs a sampler on a daemon thread: a disk that hangs must not keep the host from ending."""

    def __init__(self, base: Path, engine: str) -> None:
        """``base``: the data directory.  ``engine``: the URL of the container engine."""
        self._sampler = Sampler(base, engine)
        self._queue: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="figures", daemon=True)

    def measure(
        self, targets: Sequence[Target], done: Callable[[Measurement | None, BaseException | None], None]
    ) -> None:
        self._submit(partial(self._sampler.measure, targets), done)

    def note_requests(self, rates: Mapping[str, Row]) -> None:
        self._queue.put(partial(self._sampler.note_requests, rates))

    def read(self, subject: Subject, grid: Grid, done: Callable[[Part | None, BaseException | None], None]) -> None:
        if self._queue.qsize() >= READS_MAX:
            done(None, Failed(f"figure_reads_max: {READS_MAX} requests for series are waiting; try again"))
        else:
            self._submit(lambda: self._sampler.archive.read(subject, grid), done)

    def close(self) -> None:
        """Store the current minute, and end the thread."""
        if self._thread.is_alive():
            self._queue.put(None)
            self._thread.join(CLOSE_S)

    def _submit[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        self._queue.put(partial(report, work, done))
        if self._thread.ident is None:
            self._thread.start()

    def _run(self) -> None:
        while (work := self._queue.get()) is not None:
            work()
        self._sampler.archive.flush()
