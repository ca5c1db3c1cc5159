"""Judges a run that is on trial: it must stay ready for a while before the unit's previous run may be stopped.

The machine judges, because only its own clock and its own checks prove that the run has lasted.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.container.slow_checks import PATIENCE_S
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.units import Trial

from .context import UnitContext
from .slow_checks import passes_check

#: The seconds between two checks of a run that has failed the one at the beginning of its trial.
_CHECK_AGAIN_S = 1.0


class TrialWatch:
    """Adds the progress of a trial to the states of one supervisor, and calls ``on_change`` when there is any."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self._context = context
        self._on_change = on_change
        #: The seconds that the trial takes, or None if there is none.
        self._seconds: float | None = None
        self._is_ready = False
        self._has_passed = False
        #: Whether the last health check may be outdated, and whether a new one has failed.
        self._needs_check = False
        self._fails_check = False
        #: It grows whenever the trial begins anew, which ends the waits of earlier rounds.
        self._round = 0

    def follow(self, seconds: float | None, is_up: bool, health: str) -> None:
        """Take note of the trial that the placement asks for, and of the state of the run."""
        is_ready = is_up and health != "failing"
        if (seconds, is_ready) == (self._seconds, self._is_ready):
            return
        # A run that a failed release returns to has been ready all along. That release may have broken it.
        self._needs_check = seconds is not None and self._is_ready and health == "passing"
        self._fails_check = False
        self._has_passed = False
        self._seconds = seconds
        self._is_ready = is_ready
        self._round += 1
        if seconds is not None and is_ready:
            self._context.turns.start_task(self._watch(seconds, self._round))

    async def _watch(self, seconds: float, round_: int) -> None:
        turns = self._context.turns
        while round_ == self._round and self._needs_check:
            is_healthy = await self._check()
            if round_ != self._round:
                return
            self._needs_check = not is_healthy
            self._fails_check = not is_healthy
            self._on_change()
            if not is_healthy:
                await turns.sleep(_CHECK_AGAIN_S)
        await turns.sleep(seconds)
        if round_ == self._round:
            self._has_passed = True
            self._on_change()

    async def _check(self) -> bool:
        """Run the container's health check. It passes if the engine cannot run it."""
        return await passes_check(self._context, 0.0, PATIENCE_S) is not False

    def shown(self, state: StateRecord) -> StateRecord:
        """Return a state with the progress of the trial. A run that awaits its check keeps its endpoint."""
        if self._seconds is None:
            return state
        if self._needs_check:
            detail = "it has failed since the newer version ran" if self._fails_check else "it is being checked"
            state = replace(state, health="failing", health_detail=detail, starting=not self._fails_check)
        if self._has_passed:
            return replace(state, trial=Trial.PASSED)
        return replace(state, trial=Trial.RUNNING, is_young=state.active == "active")
