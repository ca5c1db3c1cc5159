"""Runs the health check of a container with more time, while the engine's own checks time out."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.container import slow_checks as rules
from argosy_core.rules.container.slow_checks import Slowness
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import HealthChanged

from .context import UnitContext


class SlowChecks:
    """Stands between the engine's verdicts and the unit, and passes those that count to ``on_result``."""

    def __init__(self, context: UnitContext, on_result: Callable[[HealthChanged], None]) -> None:
        self.slowness = Slowness.NONE
        self._context = context
        self._on_result = on_result
        self._is_checking = False
        # It grows when the checks end. The results of an earlier round are ignored.
        self._round = 0

    def on_engine_check(self, spec: UnitSpec, event: HealthChanged) -> None:
        """Take a verdict of the engine."""
        timeout_s = rules.exceeded_timeout(event.detail) if event.status == "unhealthy" else None
        if timeout_s is None:
            self.cancel()
            self._on_result(event)
            return
        if self._is_checking:
            return
        failure = replace(event, detail=rules.with_remedy(spec, event.detail))
        if timeout_s < rules.patience(spec):
            self._is_checking = True
            self.slowness = Slowness.UNKNOWN
            self._context.turns.start_task(self._keep_checking(spec, failure, self._round))
        elif rules.patience(spec):
            self.slowness = Slowness.HANGS
        self._on_result(failure)

    def cancel(self) -> None:
        """Run no more checks, because the engine has another verdict or the run ends."""
        self._round += 1
        self._is_checking = False
        self.slowness = Slowness.NONE

    async def _keep_checking(self, spec: UnitSpec, failure: HealthChanged, round_: int) -> None:
        assert spec.container is not None
        turns = self._context.turns
        while round_ == self._round:
            began = turns.now()
            has_passed = await passes_check(self._context, 0.0, rules.PATIENCE_S)
            if round_ != self._round:
                return
            if has_passed:
                self.slowness = Slowness.PASSES
                self._on_result(HealthChanged("healthy"))
            elif has_passed is not None or self.slowness is Slowness.UNKNOWN:
                has_failed = has_passed is not None and turns.now() - began < rules.PATIENCE_S
                self.slowness = Slowness.NONE if has_failed else Slowness.HANGS
                self._on_result(failure)
            await turns.sleep(spec.container.health_interval)


async def passes_check(context: UnitContext, interval_s: float, patience_s: float) -> bool | None:
    """Run a container's health check once. See :meth:`argosy_core.rules.workloads.Handle.check_health`."""
    handle = context.workload.handle
    has_passed: bool | None = await context.turns.outcome(
        lambda done: handle.check_health(interval_s, patience_s, lambda result: done(result, None))
    )
    return has_passed
