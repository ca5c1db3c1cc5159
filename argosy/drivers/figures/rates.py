"""Turns the counters of successive samples into rates and totals."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from argosy_core.rules.figures.port import Target, Totals
from argosy_core.rules.figures.values import UnitFigures

from .units import Reading, Source


class Counter:
    """Follows a counter that begins again with each source, and that may miss a process for one sample."""

    def __init__(self) -> None:
        self.total: float | None = None
        self._last: float | None = None
        self._has_dipped = False

    def restart(self) -> None:
        """The next value has nothing to do with the last one."""
        self._last = None

    def rate(self, value: float | None, seconds: float) -> float | None:
        """The growth per second since the previous sample; None for the first."""
        last = self._last
        self._last = value
        if value is None:
            return None
        self.total = self.total or 0.0
        if last is None:
            return None
        self._has_dipped = value < last and not self._has_dipped
        if self._has_dipped:  # if it is still lower at the next sample, the difference is gone for good
            self._last = last
        if value < last:
            return None
        self.total += value - last
        return (value - last) / seconds


class _Unit:
    def __init__(self) -> None:
        self.source: Source | None = None
        self.restarts = 0
        self.counters = Counter(), Counter(), Counter()


class Rates:
    """Remembers the previous sample of each unit of the machine."""

    def __init__(self, began: float) -> None:
        """``began``: the Unix time before which restarts were counted by another host process."""
        self._began = began
        self._units: dict[str, _Unit] = {}

    def restarts(self, targets: Sequence[Target]) -> dict[str, int]:
        """Begin a sample: the restarts of each unit since the previous one."""
        self._units = {target.unit: self._units.get(target.unit) or _Unit() for target in targets}
        found = {}
        for target in targets:
            unit = self._units[target.unit]
            count = max(0, target.restarts - unit.restarts)
            if not unit.restarts:  # it may have been adopted with its count
                count = min(count, sum(end >= self._began for end in target.ends))
            found[target.unit] = count
            unit.restarts = target.restarts
        return found

    def figures(self, readings: Mapping[str, Reading], seconds: float) -> dict[str, UnitFigures]:
        """The figures of the units that were read, ``seconds`` after the previous sample."""
        found = {}
        for name, unit in self._units.items():
            reading = readings.get(name)
            source = reading.source if reading is not None else None
            if source != unit.source:
                unit.source = source
                for counter in unit.counters:
                    counter.restart()
            if reading is not None:
                values = reading.cpu_s, *(reading.network_bytes or (None, None))
                cpu, received, sent = (
                    one.rate(value, seconds) for one, value in zip(unit.counters, values, strict=True)
                )
                found[name] = UnitFigures(
                    cpu and round(cpu, 4),
                    reading.memory_bytes,
                    reading.memory_limit_bytes,
                    received and round(received, 1),
                    sent and round(sent, 1),
                )
        return found

    def totals(self) -> dict[str, Totals]:
        """What each unit has used so far."""
        return {name: Totals(*(counter.total for counter in unit.counters)) for name, unit in self._units.items()}
