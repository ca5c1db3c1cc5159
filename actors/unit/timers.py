"""The timers that a unit's service asks for, one of each kind; see ``argosy_core/rules/service.py``."""

from __future__ import annotations

import math
from collections.abc import Callable

from argosy_core.rules.service_types import Arm, Disarm, Extend
from kernel.actor import Timer
from kernel.turns import Turns

#: The least number of seconds by which a backup's pause postpones a timer.
AFTER_PAUSE_S = 1.0


class ServiceTimers:
    """The timers of one service; calls ``on_due(kind)`` when one expires."""

    def __init__(
        self, turns: Turns, on_due: Callable[[str], None], paused_within: Callable[[float], float] = lambda _: 0.0
    ) -> None:
        """``paused_within(seconds)``: how many of the last seconds do not count, because of a backup's pause."""
        self._paused_within = paused_within
        self._turns = turns
        self._on_due = on_due
        self._timers: dict[str, tuple[Timer, float]] = {}  # by kind: the timer, and when it is due

    def apply(self, action: Arm | Disarm | Extend) -> None:
        """Start, stop or extend a timer."""
        kind = action.kind
        timer, due = self._timers.get(kind, (None, 0.0))
        if isinstance(action, Extend) and (timer is None or due >= self._turns.now() + action.seconds):
            return
        if timer is not None:
            timer.cancel()
            del self._timers[kind]
        if not isinstance(action, Disarm):
            if not math.isfinite(action.seconds):  # the start of a job has no timeout
                return
            timer = self._turns.after(action.seconds, lambda: self._fire(kind, action.seconds))
            self._timers[kind] = (timer, self._turns.now() + action.seconds)

    def _fire(self, kind: str, seconds: float) -> None:
        del self._timers[kind]
        if paused := self._paused_within(seconds):
            self.apply(Arm(max(paused, AFTER_PAUSE_S), kind))
        else:
            self._on_due(kind)

    def clear(self) -> None:
        """Stop all timers."""
        for timer, _ in self._timers.values():
            timer.cancel()
        self._timers.clear()
