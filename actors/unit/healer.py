"""Decides when a container with ``HealthOnFailure=heal`` is replaced."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleet import healing
from kernel.actor import Timer

from .context import UnitContext
from .workload import Link

#: The seconds between two checks whether a container that is due could be started again.
_AGAIN_S = 1.0


class Healer:
    """Follows the engine's health checks of one unit, and calls ``on_due`` when its container is to be replaced."""

    def __init__(self, context: UnitContext, on_due: Callable[[], None]) -> None:
        self._context = context
        self._on_due = on_due
        self._timer: Timer | None = None

    def on_check(self, status: str) -> None:
        """Take the result of a check. A container that has never passed one may be recovering, and is left alone."""
        context = self._context
        notes = context.workload.notes
        if status == "healthy":
            self.cancel()
            context.workload.note(replace(notes, was_healthy=True))
        elif status == "unhealthy" and notes.was_healthy and self._timer is None:
            self._timer = context.turns.after(healing.delay(notes.runs, context.ports.clock.wall()), self._heal)

    def cancel(self) -> None:
        """Drop a replacement that is not due yet, because the container has recovered or ended."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _heal(self) -> None:
        """Have the container replaced, but not while a missing lease or a full disk would prevent its start."""
        context = self._context
        may_start = context.holds_lease() or not context.workload.fenced
        if context.workload.link is Link.UP and may_start and not context.system.problems.cannot_write:
            self._timer = None
            self._on_due()
        else:
            self._timer = context.turns.after(_AGAIN_S, self._heal)
