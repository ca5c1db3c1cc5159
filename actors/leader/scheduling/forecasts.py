"""The scheduler's forecasts for spare images, and the machines whose failed pulls make one urgent."""

from __future__ import annotations

from argosy_core.rules.records import PlannedMove, StateRecord
from argosy_core.store.store import Item

from .site_spares import with_site_spares
from .successors import Forecast, forecast, holds_drain
from .view import View

#: The most machines with failed pulls that count as urgent at once. The others wait for the sweep of standby images.
_FAILING_PULLS_MAX = 20


class Forecasts:
    """Answers the questions of ``StandbyImages``."""

    def __init__(self) -> None:
        #: Machines that have reported a failed pull, until a forecast finds none.
        self.failing_pulls: set[str] = set()
        #: The moves outside drains that wait for an image, by unit.
        self.planned: dict[str, PlannedMove] = {}

    def note_state(self, machine: str, item: Item | None) -> None:
        """Take the changed state of one of a machine's units."""
        if item is not None and b'"cause"' in item.value and StateRecord.load(item.value).pull_failure:
            self.failing_pulls.add(machine)

    def urgent_machines(self, view: View) -> list[str]:
        """Return the machines whose units may be waiting for an image on another."""
        drained = sorted(machine for machine in view.machines.draining if holds_drain(view, machine))
        sources = sorted({move.source for move in self.planned.values()})
        return drained + sources + sorted(self.failing_pulls)[:_FAILING_PULLS_MAX]

    def of(self, view: View, machine: str) -> Forecast:
        """Return where the containers of a machine would move, after its own loss and after that of its site."""
        found = forecast(view, machine, self.planned)
        if any(need.failure for need in found.needs):
            self.failing_pulls.add(machine)
        else:
            self.failing_pulls.discard(machine)
        return with_site_spares(view, machine, found)
