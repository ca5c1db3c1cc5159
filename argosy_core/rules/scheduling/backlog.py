"""The queue of units that the scheduler has yet to examine."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice

#: Idle units that are taken at a time: whatever is queued meanwhile waits for them.
IDLE_MAX = 100


class Backlog:
    """A queue by priority.  Each unit is ranked once, so a long queue does not make a pass slower."""

    def __init__(self) -> None:
        self._idle: Iterator[str] | None = None
        self._new: dict[str, None] = {}
        self._urgent: set[str] = set()  # of the new ones
        self._ranked: dict[int, dict[str, None]] = {}  # by twice the priority, plus one if urgent

    def __bool__(self) -> bool:
        return self.has_queued or self._idle is not None

    @property
    def has_queued(self) -> bool:
        """Whether any but idle units wait."""
        return bool(self._new or self._ranked)

    @property
    def has_idle(self) -> bool:
        """Whether idle units may be left."""
        return self._idle is not None

    def __contains__(self, unit: str) -> bool:
        return unit in self._new or any(unit in units for units in self._ranked.values())

    def add(self, units: Iterable[str]) -> None:
        """Queue units.  One that is queued already keeps its position, and is also queued at a changed priority."""
        self._new.update(dict.fromkeys(units))

    def add_urgent(self, units: set[str]) -> None:
        """Queue units ahead of the others of their priority."""
        self.add(units)
        self._urgent |= units

    def set_idle(self, units: Iterable[str]) -> None:
        """Set the units that are taken only when no others are queued; they are read only then."""
        self._idle = iter(units)

    def take(self, most: int, priority: Callable[[str], int]) -> list[str]:
        """Remove the units with the highest priorities; of equal ones, those that were added first."""
        for unit in self._new:
            self._ranked.setdefault(2 * priority(unit) + (unit in self._urgent), {})[unit] = None
        self._new = {}
        self._urgent = set()
        taken: list[str] = []
        for rank, units in sorted(self._ranked.items(), reverse=True):
            for unit in list(islice(units, most - len(taken))):
                taken.append(unit)
                del units[unit]
            if not units:
                del self._ranked[rank]
        if self._idle is not None:
            most = min(most, len(taken) + IDLE_MAX)
            taken += islice(self._idle, most - len(taken))
            if len(taken) < most:
                self._idle = None
        return taken
