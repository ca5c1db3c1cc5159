"""An index that keeps machines sorted by a figure that changes with their units."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from sortedcontainers import SortedList

#: A machine's number of replicas of one service, the figure, its number of units, and its id.
Position = tuple[int, float, int, str]


class MachineOrder:
    """Changes only mark a machine as stale, so an order that nobody reads costs little."""

    def __init__(self, machines: Iterable[str]) -> None:
        self.stale = set(machines)
        self._sorted: SortedList[Position] = SortedList()
        self._positions: dict[str, Position] = {}

    def refreshed(self, locate: Callable[[str], Position | None]) -> Iterable[Position]:
        """Return all positions in ascending order. ``locate`` gives a machine's position, or None if it is gone."""
        for machine in self.stale:
            if machine in self._positions:
                self._sorted.remove(self._positions.pop(machine))
            position = locate(machine)
            if position is not None:
                self._positions[machine] = position
                self._sorted.add(position)
        self.stale = set()
        return self._sorted
