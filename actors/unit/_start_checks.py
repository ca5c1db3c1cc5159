"""Finds the moment at which a starting container is ready, without waiting for the engine's next health check."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from fleet.container import _start_checks as rules
from fleet.container._start_checks import Awaited
from fleet.endpoints import Place
from fleet.unitfile.spec import UnitSpec
from fleet.workloads import CheckDone, HealthChanged

from .context import UnitContext

#: Not a status of the engine: the container has no health check, and nothing more is awaited.
UNCHECKED = "none"


class StartChecks:
    """Runs the extra checks of one unit, one at a time, and passes their results to ``on_result``.

    What a run waits for is kept in its notes, so that the next host process neither repeats nor skips the wait.
    """

    def __init__(self, context: UnitContext, on_result: Callable[[HealthChanged], None]) -> None:
        self._context = context
        self._workload = context.workload
        self._on_result = on_result
        # It grows when checks begin and end. The results of an earlier round are ignored.
        self._round = 0

    def on_started(self, spec: UnitSpec) -> None:
        """Begin to wait for the ports of a new container, unless the engine has reported a health check."""
        if not self._workload.notes.awaited and self._ports(spec):
            self._begin(spec, Awaited.PORT)

    @property
    def is_starting(self) -> bool:
        """Whether the notes say that the current run has not been ready yet."""
        return self._workload.notes.awaited in (Awaited.PORT, Awaited.CHECK)

    def resume(self, spec: UnitSpec) -> None:
        """Continue with a container that was found running."""
        awaited = self._workload.notes.awaited
        if awaited in (Awaited.PORT, Awaited.CHECK, Awaited.ENGINE):
            self._begin(spec, Awaited(awaited))

    def on_engine_check(self, spec: UnitSpec, status: str) -> bool:
        """Take a status of the engine, and return whether it counts. "starting" is outdated once a check has passed."""
        awaited = self._workload.notes.awaited
        if status == "starting":
            if awaited not in (Awaited.CHECK, Awaited.ENGINE) and rules.check_pause(spec, 0.0) is not None:
                self._begin(spec, Awaited.CHECK)
            return awaited != Awaited.ENGINE
        if status == "healthy" or awaited != Awaited.CHECK:
            self.cancel()
            self._note(Awaited.NOTHING)
        return True

    def cancel(self) -> None:
        """Run no more checks."""
        self._round += 1

    def _begin(self, spec: UnitSpec, awaited: Awaited) -> None:
        self.cancel()
        self._note(awaited)
        loop = {Awaited.PORT: self._await_port, Awaited.CHECK: self._await_check, Awaited.ENGINE: self._await_engine}
        self._context.turns.start_task(loop[awaited](spec, self._round))

    def _note(self, awaited: Awaited) -> None:
        self._workload.note(replace(self._workload.notes, awaited=awaited.value))

    def _ports(self, spec: UnitSpec) -> tuple[int, ...]:
        here = self._context.here
        notes = self._workload.notes
        return rules.awaited_ports(spec, Place(here.id, here.host, 0, notes.ports, exposed=self._workload.exposed))

    async def _await_port(self, spec: UnitSpec, round_: int) -> None:
        turns = self._context.turns
        ports = self._ports(spec)
        listed = " or ".join(map(str, ports))
        self._on_result(HealthChanged("starting", f"nothing listens at port {listed}, or only on the loopback address"))
        deadline = turns.now() + rules.port_patience(spec, self._workload.notes.is_on_trial)
        while round_ == self._round and turns.now() < deadline:
            if await self._passes(partial(self._workload.handle.check_ports, ports)):
                break
            await turns.sleep(rules.PORT_S)
        if round_ == self._round:
            self._note(Awaited.NOTHING)
            self._on_result(HealthChanged(UNCHECKED))

    async def _await_check(self, spec: UnitSpec, round_: int) -> None:
        """Check until the first success. Only the engine's failures count, so these are not reported."""
        turns = self._context.turns
        began = turns.now()
        while (pause_s := rules.check_pause(spec, turns.now() - began)) is not None:
            await turns.sleep(pause_s)
            if round_ != self._round:
                return
            if await self._passes(partial(self._workload.handle.check_health, pause_s)) and round_ == self._round:
                self._begin(spec, Awaited.ENGINE)
                return

    async def _await_engine(self, spec: UnitSpec, round_: int) -> None:
        """Report the success, and keep checking: in the start period, the engine ignores failures until it sees one."""
        assert spec.container is not None
        self._on_result(HealthChanged("healthy"))
        failures = 0
        while True:
            await self._context.turns.sleep(spec.container.health_interval)
            if round_ != self._round:
                return
            has_passed = await self._passes(partial(self._workload.handle.check_health, 0.0))
            if round_ != self._round:
                return
            if has_passed is None:
                continue
            failures = 0 if has_passed else failures + 1
            if has_passed or failures >= spec.container.health_retries:
                self._on_result(HealthChanged("healthy" if has_passed else "unhealthy"))

    async def _passes(self, check: Callable[[CheckDone], None]) -> bool | None:
        turns = self._context.turns
        has_passed: bool | None = await turns.outcome(lambda done: check(lambda result: done(result, None)))
        return has_passed
