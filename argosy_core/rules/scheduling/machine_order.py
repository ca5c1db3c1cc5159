"""An index that keeps machines sorted by a figure that changes with their units."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from sortedcontainers import SortedList

#: The size class of machines, and their site.
MachineClass = tuple[int, str]
#: A machine's number of replicas of one service, the figure, its number of units, its id, and its class.
Position = tuple[int, float, int, str, MachineClass]


def size_class(memory: int) -> int:
    """Return a number that machines share only if their memory differs by less than a quarter."""
    dropped_bits = max(0, memory.bit_length() - 3)
    return memory >> dropped_bits << dropped_bits


class MachineOrder:
    """Has a list for each class, so that a search need not pass over all small or distant machines.

    Changes only mark a machine as stale, so an order that nobody reads costs little.
    """

    def __init__(self, machines: Iterable[str]) -> None:
        self.stale = set(machines)
        self._classes: dict[MachineClass, SortedList[Position]] = {}
        self._positions: dict[str, Position] = {}

    def refreshed(self, locate: Callable[[str], Position | None]) -> Mapping[MachineClass, Iterable[Position]]:
        """Return the ascending positions by class. ``locate`` gives a machine's, or None if it is gone."""
        for machine in self.stale:
            if machine in self._positions:
                former = self._positions.pop(machine)
                self._classes[former[4]].remove(former)
                if not self._classes[former[4]]:
                    del self._classes[former[4]]
            position = locate(machine)
            if position is not None:
                self._positions[machine] = position
                if position[4] not in self._classes:
                    self._classes[position[4]] = SortedList()
                self._classes[position[4]].add(position)
        self.stale = set()
        return self._classes
