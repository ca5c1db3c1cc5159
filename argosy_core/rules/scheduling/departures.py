"""An index of the live machines that are about to leave for a reboot or an update."""

from __future__ import annotations

from collections.abc import Iterable

from ..records import BY_UPDATER, Orders
from .placement import Placements


class Departures:
    """Tells the placement rules which units prefer updated machines, and which must return."""

    def __init__(self, state: Placements) -> None:
        self._state = state
        #: The orders of each machine that has a request or a clearance.
        self.orders: dict[str, Orders] = {}
        #: By application or unit, the waiting machines whose reboot would interrupt the jobs that use it.
        self.endangered: dict[str, set[str]] = {}
        self._evacuees: dict[str, set[str]] = {}

    def update(self, machine: str, orders: Orders, units: Iterable[str]) -> None:
        """Note a machine's orders and units. A machine that is not alive has empty orders."""
        state = self._state
        former = self.orders.pop(machine, None)
        if former is not None and former.clearance:
            for unit in (*former.clearance.recalled, *former.clearance.witnesses):
                state.recalled.pop(unit, None)
        evacuees = self._evacuees.pop(machine, set())
        state.evacuees -= evacuees

        if orders.request or orders.clearance:
            self.orders[machine] = orders
        if orders.clearance:
            state.recalled.update(dict.fromkeys(orders.clearance.recalled, machine))
            evacuees.update(orders.clearance.services)
        if orders.request and orders.drain is not None and orders.drain.by == BY_UPDATER:
            evacuees.update(units)
            state.recalled.update(orders.clearance.witnesses if orders.clearance else {})
            self._evacuees[machine] = evacuees
            state.evacuees |= evacuees
            state.set_update(orders.request.update)
        elif not self._evacuees:
            state.set_update("")
