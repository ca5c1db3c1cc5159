"""Finds the moment at which a starting container is ready, without waiting for the engine's next health check."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from fleet.container import _start_checks as rules
from fleet.container._start_checks import Awaited
from fleet.records import StateRecord
from fleet.records.units import Served
from fleet.unitfile.spec import UnitSpec
from fleet.workloads import HealthChanged

from ._port_watch import PortWatch
from ._work_watch import WorkWatch
from .context import UnitContext

#: Not a status of the engine: the container has no health check, and nothing more is awaited.
UNCHECKED = "none"


class StartChecks:
    """Runs the extra checks of one unit, one at a time, and passes their results to ``on_result``.

    What a run waits for is kept in its notes, so that the next host process neither repeats nor skips the wait.
    ``served`` returns what visitors got from its predecessor, and ``on_change`` is called if :meth:`shown` has news.
    """

    def __init__(
        self,
        context: UnitContext,
        served: Callable[[], Served | None],
        on_result: Callable[[HealthChanged], None],
        on_change: Callable[[], None],
    ) -> None:
        self._context = context
        self._workload = context.workload
        self._served = served
        self._on_result = on_result
        self._on_change = on_change
        self._ports = PortWatch(context, served, self._on_ports)
        self._work = WorkWatch(context, on_change)
        # The file of the run that is being watched.
        self._spec: UnitSpec | None = None
        # Since when its check passes although a required port is closed.
        self._passes_since: float | None = None
        # It grows when checks begin and end. The results of an earlier round are ignored.
        self._round = 0

    def on_started(self, spec: UnitSpec, has_check: bool) -> None:
        """Begin to watch a new container. ``has_check`` tells that the engine has reported a health check."""
        expected = self._ports.expected(spec)
        if not (self._workload.notes.awaited or has_check or spec.is_checked) and expected.all:
            self._begin(spec, Awaited.PORT)
        self._watch(spec, is_starting=has_check or spec.is_checked or self.is_starting, is_adopted=False)
        self._ports.begin(spec, rules.settling_limit(spec, has_check or spec.is_checked))

    @property
    def is_starting(self) -> bool:
        """Whether the notes say that the current run has not been ready yet."""
        return self._workload.notes.awaited in (Awaited.PORT, Awaited.CHECK)

    def resume(self, spec: UnitSpec) -> None:
        """Continue with a container that was found running."""
        notes = self._workload.notes
        if notes.awaited in (Awaited.PORT, Awaited.CHECK, Awaited.ENGINE):
            self._begin(spec, Awaited(notes.awaited))
        self._watch(spec, is_starting=notes.is_unproven, is_adopted=True)
        self._ports.begin(spec)

    def _watch(self, spec: UnitSpec, is_starting: bool, is_adopted: bool) -> None:
        self._spec = spec
        notes = self._workload.notes
        if is_starting and not notes.was_ready and rules.may_migrate(spec):
            self._workload.note(replace(notes, is_unproven=True))
            expected = self._ports.expected(spec)
            self._work.begin(expected.required or expected.routed, is_adopted)

    def on_engine_check(self, spec: UnitSpec, status: str) -> bool:
        """Take a status of the engine, and return whether it counts. "starting" is outdated once a check has passed."""
        awaited = self._workload.notes.awaited
        if status == "starting":
            has_extra_checks = rules.check_pause(spec, 0.0, self._served() is not None) is not None
            if awaited not in (Awaited.CHECK, Awaited.ENGINE) and has_extra_checks:
                self._begin(spec, Awaited.CHECK)
            return awaited != Awaited.ENGINE
        if status == "healthy" and awaited in (Awaited.PORT, Awaited.CHECK) and self._missing(spec):
            self._withhold(spec)
            return False
        self._passes_since = None
        if status == "healthy" or awaited != Awaited.CHECK:
            self._round += 1
            self._note(Awaited.NOTHING)
        if status == "healthy":
            self._note_ready()
        return True

    def cancel(self) -> None:
        """Run no more checks, because the run ends."""
        self._round += 1
        self._spec = None
        self._passes_since = None
        self._ports.cancel()
        self._work.cancel()

    def close(self) -> None:
        """Break the reference cycle with the watch of the ports."""
        del self._ports

    def shown(self, state: StateRecord) -> StateRecord:
        """Return a state with what is known about the ports and the start of its run."""
        notes = self._workload.notes
        if self._spec is None:
            return state
        closed: tuple[int, ...] = ()
        if notes.open_ports is not None and state.health != "failing":
            routed = self._ports.expected(self._spec).routed
            closed = routed if set(routed).isdisjoint(notes.open_ports) else ()
        return replace(
            state,
            open_ports=notes.open_ports,
            closed_ports=closed,
            is_unproven=notes.is_unproven,
            is_at_work=self._work.is_at_work,
            starting=True if self._work.is_at_work and state.health == "failing" else state.starting,
        )

    def _begin(self, spec: UnitSpec, awaited: Awaited) -> None:
        self._round += 1
        self._note(awaited)
        loop = {Awaited.PORT: self._await_port, Awaited.CHECK: self._await_check, Awaited.ENGINE: self._await_engine}
        self._context.turns.start_task(loop[awaited](spec, self._round))

    def _note(self, awaited: Awaited) -> None:
        self._workload.note(replace(self._workload.notes, awaited=awaited.value))

    def _note_ready(self) -> None:
        self._work.cancel()
        if self._workload.notes.is_unproven:
            self._workload.note(replace(self._workload.notes, is_unproven=False, was_ready=True))

    # -- ports --------------------------------------------------------------------------------------

    def _missing(self, spec: UnitSpec) -> list[int]:
        """Return the closed ports without which a run that has finished starting is not ready."""
        expected = self._ports.expected(spec)
        if expected.is_met(self._ports.open) or expected.has_only_dropped(self._ports.open, self._work.accepting):
            return []
        return [port for port in expected.required if port not in self._ports.open]

    def _on_ports(self) -> None:
        spec = self._spec
        assert spec is not None
        if self._passes_since is not None and not self._missing(spec):
            self._passes_since = None
            self._begin(spec, Awaited.ENGINE)
        elif self._workload.notes.awaited == Awaited.PORT and self._ports.expected(spec).is_met(self._ports.open):
            self._end_wait_for_port()
        elif not self.is_starting or self._ports.open:
            self._on_change()

    async def _await_port(self, spec: UnitSpec, round_: int) -> None:
        """Wait for the watch of the ports. Only where no working run is at stake does that wait have a limit."""
        notes = self._workload.notes
        expected = self._ports.expected(spec)
        self._on_result(HealthChanged("starting", rules.about_closed(expected.required or expected.routed)))
        if expected.is_met(self._ports.open):
            self._end_wait_for_port()
        elif len(expected.required) > 1 and expected.former:
            await self._await_rest(spec, round_)
        elif not expected.required and (notes.was_ready or not notes.is_on_trial):
            await self._context.turns.sleep(rules.port_patience(spec))
            if round_ == self._round:
                self._end_wait_for_port()

    async def _await_rest(self, spec: UnitSpec, round_: int) -> None:
        """End the wait of a run that has stopped working on its start, and has opened only some of the former ports."""
        while round_ == self._round:
            await self._context.turns.sleep(rules.UNREACHABLE_S)
            if round_ == self._round and not (self._work.is_at_work or self._missing(spec)):
                self._end_wait_for_port()

    def _end_wait_for_port(self) -> None:
        self._round += 1
        self._note(Awaited.NOTHING)
        self._note_ready()
        self._on_result(HealthChanged(UNCHECKED))

    def _withhold(self, spec: UnitSpec) -> None:
        """Keep a run from counting as ready that passes its check, while a required port is closed."""
        if self._passes_since is None:
            self._passes_since = self._context.turns.now()
            self._round += 1
            self._note(Awaited.CHECK)
            self._context.turns.start_task(self._await_reach(spec, self._round))

    async def _await_reach(self, spec: UnitSpec, round_: int) -> None:
        """Report the run as unhealthy once it is evident that it listens in the wrong place."""
        turns = self._context.turns
        while round_ == self._round and self._passes_since is not None:
            missing = self._missing(spec)
            if not missing:  # It has only dropped them, or the placement no longer requires them.
                self._on_ports()
                return
            is_idle = bool(self._work.accepting) and not (self._work.is_at_work or self._ports.is_settling)
            is_wrong = is_idle and turns.now() - self._passes_since >= rules.UNREACHABLE_S
            detail = rules.about_closed(missing, self._work.accepting if is_wrong else ())
            self._on_result(HealthChanged("unreachable" if is_wrong else "starting", detail))
            await turns.sleep(rules.ROUTED_S)
        if round_ == self._round:  # The engine has found it unhealthy.
            self._begin(spec, Awaited.CHECK)

    # -- the health check ---------------------------------------------------------------------------

    async def _await_check(self, spec: UnitSpec, round_: int) -> None:
        """Check until the first success. Only the engine's failures count, so these are not reported."""
        turns = self._context.turns
        began = turns.now()
        while (pause_s := rules.check_pause(spec, turns.now() - began, self._served() is not None)) is not None:
            awaits_port = not (rules.may_check_before_port(spec) or self._ports.open)
            await turns.sleep(rules.PORT_S if awaits_port and turns.now() - began < rules.PORT_S_MAX else pause_s)
            if round_ != self._round:
                return
            if self._work.is_at_work:
                began = max(began, turns.now() - rules.ROUTED_S_MAX / 2)
            if not (rules.may_check_before_port(spec) or self._ports.open):
                continue
            if await self._passes(pause_s) and round_ == self._round:
                if self._missing(spec):
                    self._withhold(spec)
                else:
                    self._begin(spec, Awaited.ENGINE)
                return

    async def _await_engine(self, spec: UnitSpec, round_: int) -> None:
        """Report the success, and keep checking: in the start period, the engine ignores failures until it sees one."""
        assert spec.container is not None
        self._note_ready()
        self._on_result(HealthChanged("healthy"))
        failures = 0
        while True:
            await self._context.turns.sleep(spec.container.health_interval)
            if round_ != self._round:
                return
            has_passed = await self._passes(0.0)
            if round_ != self._round:
                return
            if has_passed is None:
                continue
            failures = 0 if has_passed else failures + 1
            if has_passed or failures >= spec.container.health_retries:
                self._on_result(HealthChanged("healthy" if has_passed else "unhealthy"))

    async def _passes(self, interval_s: float) -> bool | None:
        handle = self._workload.handle
        has_passed: bool | None = await self._context.turns.outcome(
            lambda done: handle.check_health(interval_s, lambda result: done(result, None))
        )
        return has_passed
