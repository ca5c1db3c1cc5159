"""The current figures of all machines, as a voter keeps them in memory.

Machines report unasked, so a listing waits for nobody.  The figures of units stay encoded until a listing needs them:
a report costs the same however many units it has.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

import msgspec

from .estimates import Estimates
from .values import SAMPLE_S, MachineFigures, UnitFigures

#: Reports that a voter gets in a second; the machines of a larger fleet report less often.
REPORTS_PER_S = 100
#: Intervals after which a report no longer counts as current.
INTERVALS_VALID = 4
#: Bytes of the units' figures in one report, and in all that are kept; beyond that, only the machine's are.
UNITS_BYTES_MAX = 1024**2
ALL_UNITS_BYTES_MAX = 128 * 1024**2

_UNITS = msgspec.msgpack.Decoder(dict[str, UnitFigures])
_UNSEEN = UnitFigures()


class Report(msgspec.Struct, frozen=True):
    """What a machine tells each voter."""

    machine: str  # its id
    sent: float  # Unix time, by its clock
    figures: MachineFigures
    units: bytes
    memory: bytes = b""  # its encoded ``MemoryUse``


def encode_units(units: Mapping[str, UnitFigures]) -> bytes:
    """The figures of units, for a report."""
    encoded = msgspec.msgpack.encode(units)
    return encoded if len(encoded) <= UNITS_BYTES_MAX else b""


def interval_s(machines: int) -> float:
    """Seconds between two reports of a machine in a fleet of this size."""
    return max(SAMPLE_S, machines / REPORTS_PER_S)


@dataclass(slots=True)
class _Entry:
    figures: MachineFigures
    encoded: bytes
    expires: float
    clock_offset_s: float
    units: dict[str, UnitFigures] | None = None


class Board:
    """The last report of each machine, by its id; ``now`` gives monotonic seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._entries: dict[str, _Entry] = {}
        self._bytes = 0
        self.estimates = Estimates()

    def note(self, report: Report, interval: float, wall: float) -> None:
        """Keep a report that arrives at the Unix time ``wall``; the next one is due in ``interval`` seconds."""
        self._drop(report.machine)
        room = min(UNITS_BYTES_MAX, ALL_UNITS_BYTES_MAX - self._bytes)
        encoded = report.units if len(report.units) <= room else b""
        self._bytes += len(encoded)
        expires = self._now() + INTERVALS_VALID * interval
        offset = report.sent - wall
        self._entries[report.machine] = _Entry(report.figures, encoded, expires, offset)
        self.estimates.note(report.machine, report.memory, self._now())

    def expire(self) -> None:
        """Free the reports that are no longer current."""
        now = self._now()
        for machine in [machine for machine, entry in self._entries.items() if entry.expires <= now]:
            self._drop(machine)
            self.estimates.note(machine, b"", now)
        self.estimates.expire(now)

    def machine(self, machine: str) -> MachineFigures | None:
        """The current figures of a machine."""
        entry = self._current(machine)
        return entry.figures if entry is not None else None

    def clock_offset_s(self, machine: str) -> float | None:
        """How far a machine's clock is ahead of this one's, less the time that its report took to arrive."""
        entry = self._current(machine)
        return entry.clock_offset_s if entry is not None else None

    def unit(self, machine: str, unit: str) -> UnitFigures:
        """The current figures of a unit on a machine."""
        entry = self._current(machine)
        if entry is None:
            return _UNSEEN
        if entry.units is None:
            try:
                entry.units = _UNITS.decode(entry.encoded)
            except ValueError, msgspec.DecodeError, RecursionError:
                entry.units = {}
        return entry.units.get(unit, _UNSEEN)

    def _current(self, machine: str) -> _Entry | None:
        entry = self._entries.get(machine)
        return entry if entry is not None and self._now() < entry.expires else None

    def _drop(self, machine: str) -> None:
        if (entry := self._entries.pop(machine, None)) is not None:
            self._bytes -= len(entry.encoded)
