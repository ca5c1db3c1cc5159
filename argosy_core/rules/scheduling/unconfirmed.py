"""The placements that machines have yet to claim: they tell the scheduler how fast it may go."""

from __future__ import annotations

import math
from collections import Counter, OrderedDict


class Unconfirmed:
    """Units that were placed lately and have no state, and their machines."""

    def __init__(self) -> None:
        self._units: OrderedDict[str, tuple[float, str]] = OrderedDict()  # when and where each was placed
        self._machines = Counter[str]()
        #: when a machine was last lost
        self.lost_at = -math.inf

    @property
    def units(self) -> int:
        """Their number."""
        return len(self._units)

    @property
    def machines(self) -> int:
        """The number of machines that they are on."""
        return len(self._machines)

    def add(self, unit: str, machine: str, now: float) -> None:
        """A unit was placed; a global one counts once."""
        if unit not in self._units:
            self._units[unit] = now, machine
            self._machines[machine] += 1

    def remove(self, unit: str) -> None:
        """A unit's state has changed."""
        if (placed := self._units.pop(unit, None)) is not None:
            self._machines[placed[1]] -= 1
            if not self._machines[placed[1]]:
                del self._machines[placed[1]]

    def remove_placement(self, machine: str, unit: str) -> None:
        """A placement was deleted, and can no longer be claimed."""
        if unit in self._units and self._units[unit][1] == machine:
            self.remove(unit)

    def remove_machine(self, machine: str, now: float) -> None:
        """A machine is lost, and will claim nothing."""
        self.lost_at = now
        if machine in self._machines:
            for unit in [unit for unit, (_, home) in self._units.items() if home == machine]:
                self.remove(unit)

    def expire(self, before: float) -> None:
        """Stop waiting for the units that were placed before a time."""
        while self._units and next(iter(self._units.values()))[0] < before:
            self.remove(next(iter(self._units)))
