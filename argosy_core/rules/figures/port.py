"""The interface to what measures a machine; ``argosy/drivers/figures/port.py`` implements it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from .series import Grid, Part, Row, Subject
from .values import MachineFigures, UnitFigures


class Target(NamedTuple):
    """A unit of this machine, as its supervisor knows it."""

    unit: str
    is_running: bool = True  # it has processes
    pid: int = 0  # its main process, if one is known
    container: str = ""
    restarts: int = 0
    ends: tuple[float, ...] = ()  # Unix times at which its last runs ended
    volumes: tuple[str, ...] = ()


class Totals(NamedTuple):
    """What a unit has used since this host process first saw it."""

    cpu_s: float | None = None
    network_in_bytes: float | None = None
    network_out_bytes: float | None = None


class Measurement(NamedTuple):
    """One sample of a machine, and of those units that have processes."""

    machine: MachineFigures
    units: dict[str, UnitFigures]
    totals: dict[str, Totals]
    #: The bytes of each unit's ``memory_bytes`` that are cache, which the kernel can reclaim.
    caches: Mapping[str, int] = {}


class Meter(Protocol):
    """Measures, and keeps the series.  ``done(value, error)`` is called on another thread."""

    def measure(
        self, targets: Sequence[Target], done: Callable[[Measurement | None, BaseException | None], None]
    ) -> None:
        """Take a sample, and add it to the series."""

    def note_requests(self, rates: Mapping[str, Row]) -> None:
        """Add the requests of applications to the next sample."""

    def read(self, subject: Subject, grid: Grid, done: Callable[[Part | None, BaseException | None], None]) -> None:
        """This machine's part of a series."""
