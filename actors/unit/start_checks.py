"""Finds the moment at which a starting container is ready, without waiting for the engine's next health check."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.container import start_checks as rules
from argosy_core.rules.container.slow_checks import patience
from argosy_core.rules.container.start_checks import Awaited
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.units import Insight, Served
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import HealthChanged

from .context import UnitContext
from .port_watch import PortWatch
from .slow_checks import passes_check
from .work_watch import Start, WorkWatch

#: Not a status of the engine: the container has no health check, and nothing more is awaited.
UNCHECKED = "none"


class StartChecks:
    """Runs the extra checks of one unit, one at a time, and passes their results to ``on_result``.

    What a run waits for is kept in its notes, so that the next host process neither repeats nor skips the wait.
    ``served`` returns what visitors got from its predecessor, and ``insight`` what the leader says about its data.
    ``on_change`` is called if :meth:`shown` has news.
    """

    def __init__(
        self,
        context: UnitContext,
        served: Callable[[], Served | None],
        insight: Callable[[], Insight],
        on_result: Callable[[HealthChanged], None],
        on_change: Callable[[], None],
    ) -> None:
        self._context = context
        self._workload = context.workload
        self._served = served
        self._on_result = on_result
        self._on_change = on_change
        self._ports = PortWatch(context, served, self._on_ports)
        self._work = WorkWatch(context, insight, on_change)
        # The file of the run that is being watched.
        self._spec: UnitSpec | None = None
        # Since when its check passes although a required port is closed.
        self._passes_since: float | None = None
        # It has been found to listen in the wrong place, which no sign of life excuses.
        self._is_unreachable = False
        # The engine calls it unhealthy.
        self._is_unhealthy = False
        # It grows when checks begin and end. The results of an earlier round are ignored.
        self._round = 0

    def on_started(self, spec: UnitSpec, has_check: bool) -> None:
        """Begin to watch a new container. ``has_check`` tells that the engine has reported a health check."""
        expected = self._ports.expected(spec)
        if not (self._workload.notes.awaited or has_check or spec.is_checked) and expected.awaited:
            self._begin(spec, Awaited.PORT)
        is_checked = has_check or spec.is_checked
        self._watch(spec, is_starting=is_checked or self.is_starting, has_check=is_checked, is_adopted=False)
        self._ports.begin(spec, rules.settling_limit(spec, has_check or spec.is_checked))

    @property
    def is_starting(self) -> bool:
        """Whether the notes say that the current run has not been ready yet."""
        return self._workload.notes.awaited in (Awaited.PORT, Awaited.CHECK)

    def adopt(self, spec: UnitSpec) -> None:
        """Watch a container that was found running. One report without its work would end an overdue migration."""
        is_starting = self._workload.notes.is_unproven if rules.may_migrate(spec) else self.is_starting
        self._watch(spec, is_starting=is_starting, has_check=spec.is_checked, is_adopted=True)

    def resume(self, spec: UnitSpec) -> None:
        """Continue the checks of an adopted container."""
        notes = self._workload.notes
        if notes.awaited in (Awaited.PORT, Awaited.CHECK, Awaited.ENGINE):
            self._begin(spec, Awaited(notes.awaited))
        self._ports.begin(spec)

    def watch_job(self, spec: UnitSpec, is_adopted: bool) -> None:
        """Watch the container of a job, which has no checks."""
        if spec.type == "oneshot" and rules.may_migrate(spec):
            self._work.begin(spec, Start(), is_ready=False, is_adopted=is_adopted)

    def _watch(self, spec: UnitSpec, is_starting: bool, has_check: bool, is_adopted: bool) -> None:
        self._spec = spec
        notes = self._workload.notes
        is_ready = not is_starting or notes.was_ready
        if rules.may_migrate(spec) and not is_ready:
            self._workload.note(replace(notes, is_unproven=True))
        if rules.may_migrate(spec) or (spec.application and self._served() is not None and not is_ready):
            start = Start(partial(self._main_ports, spec), partial(self._has_started, spec), has_check)
            self._work.begin(spec, start, is_ready, is_adopted)

    def _main_ports(self, spec: UnitSpec) -> tuple[int, ...]:
        """Return the ports at which a run answers once its start is over, or none if any port will do."""
        expected = self._ports.expected(spec)
        is_judged_by_ports = self._workload.notes.awaited == Awaited.PORT and bool(self._ports.open)
        if is_judged_by_ports or expected.has_moved(self._ports.open, self._work.accepting):
            return expected.required or expected.routed
        return expected.awaited

    def _has_started(self, spec: UnitSpec) -> bool:
        """Return whether a run that lacks a port serves another route, or passes its check and listens elsewhere."""
        expected = self._ports.expected(spec)
        if not set(expected.routed).isdisjoint(self.serving_ports()):
            return True
        return self._passes_since is not None and expected.has_moved(self._ports.open, self._work.accepting)

    def on_engine_check(self, spec: UnitSpec, status: str) -> bool:
        """Take a status of the engine, and return whether it counts. "starting" is outdated once a check has passed."""
        awaited = self._workload.notes.awaited
        self._is_unhealthy = status == "unhealthy"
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
        self._is_unreachable = False
        self._is_unhealthy = False
        self._ports.cancel()
        self._work.cancel()

    def close(self) -> None:
        """Break the reference cycle with the watch of the ports."""
        del self._ports

    def shown(self, state: StateRecord) -> StateRecord:
        """Return a state with what is known about the ports and the start of its run."""
        notes = self._workload.notes
        if self._spec is not None:
            closed: tuple[int, ...] = ()
            if notes.open_ports is not None and state.health != "failing":
                routed = self._ports.expected(self._spec).routed
                closed = routed if set(routed).isdisjoint(notes.open_ports) else ()
            is_excused = self._work.shows_life and state.health == "failing" and not self._is_unreachable
            state = replace(
                state,
                open_ports=notes.open_ports,
                closed_ports=closed,
                is_unproven=notes.is_unproven,
                shows_life=self._work.shows_life,
                starting=True if is_excused else state.starting,
            )
        return self._work.shown(state)

    def serving_ports(self) -> tuple[int, ...]:
        """Return the open ports of a run that is not ready, but may serve where no other instance does.

        Either it only lacks some of its ports, or it is unhealthy and has no predecessor to return to.
        """
        is_lacking = self._passes_since is not None or self._workload.notes.awaited == Awaited.PORT
        served = self._served()
        is_last_resort = self._is_unhealthy and served is not None and served.is_last_resort
        return self._ports.open if self._spec is not None and (is_lacking or is_last_resort) else ()

    def _begin(self, spec: UnitSpec, awaited: Awaited) -> None:
        self._round += 1
        self._is_unreachable = False
        self._note(awaited)
        loop = {Awaited.PORT: self._await_port, Awaited.CHECK: self._await_check, Awaited.ENGINE: self._await_engine}
        self._context.turns.start_task(loop[awaited](spec, self._round))

    def _note(self, awaited: Awaited) -> None:
        self._workload.note(replace(self._workload.notes, awaited=awaited.value))

    def _note_ready(self) -> None:
        self._work.note_ready()
        if self._workload.notes.is_unproven:
            self._workload.note(replace(self._workload.notes, is_unproven=False, was_ready=True))

    # -- ports --------------------------------------------------------------------------------------

    def _missing(self, spec: UnitSpec) -> list[int]:
        if self._ports.has_moved_to_socket and not self._ports.open:
            return []
        return self._ports.expected(spec).missing(self._ports.open, self._work.accepting)

    def _is_idle(self, since: float) -> bool:
        """Return whether the program has had its time to open further ports, which it has not used for anything."""
        quiet_s = self._context.turns.now() - max(since, self._work.busy_at)
        return quiet_s >= rules.LISTENING_S and not self._ports.is_settling

    def _on_ports(self) -> None:
        spec = self._spec
        assert spec is not None
        if self._passes_since is not None and not self._missing(spec):
            self._end_withholding(spec)
        elif self._workload.notes.awaited == Awaited.PORT and self._ports.expected(spec).is_met(self._ports.open):
            self._end_wait_for_port()
        elif self._workload.notes.awaited == Awaited.PORT and self._ports.open:
            self._tell_closed(spec)
        elif not self.is_starting or self._ports.open:
            self._on_change()

    def _tell_closed(self, spec: UnitSpec, is_wrong: bool = False) -> None:
        """Report the ports that a run lacks. ``is_wrong`` makes that a failure instead of a wait."""
        expected = self._ports.expected(spec)
        closed = [port for port in expected.awaited if port not in self._ports.open]
        detail = rules.about_closed(closed, self._work.accepting if is_wrong else ())
        is_overdue = self._context.ports.clock.wall() - self._workload.notes.began >= rules.port_patience(spec)
        if is_overdue and expected.must_listen and not (expected.required or self._work.accepting):
            detail += rules.WITHOUT_PORT
        self._is_unreachable = is_wrong
        self._on_result(HealthChanged("unreachable" if is_wrong else "starting", detail))

    async def _await_port(self, spec: UnitSpec, round_: int) -> None:
        """Wait for the watch of the ports. Only where no working run is at stake does that wait have a limit."""
        notes = self._workload.notes
        expected = self._ports.expected(spec)
        has_limit = not expected.must_listen and (notes.was_ready or not notes.is_on_trial)
        self._tell_closed(spec)
        if expected.is_met(self._ports.open):
            self._end_wait_for_port()
        elif expected.former and (len(expected.required) != 1 or rules.socket_folders(spec)):
            await self._await_rest(spec, has_limit, round_)
        elif has_limit:
            await self._lose_patience(spec, round_)

    async def _lose_patience(self, spec: UnitSpec, round_: int) -> None:
        """End the wait for a port after some time, which counts from the end of a migration."""
        turns = self._context.turns
        patience_s = rules.port_patience(spec)
        left_s = patience_s
        while left_s > 0 and round_ == self._round:
            await turns.sleep(max(left_s, rules.PORT_S))
            left_s = 0.0 if self._work.accepting else self._work.worked_at + patience_s - turns.now()
        if round_ == self._round:
            self._end_wait_for_port()

    async def _await_rest(self, spec: UnitSpec, has_limit: bool, round_: int) -> None:
        """Judge a run without a check that lacks some ports of its predecessor. It may have moved or dropped them."""
        turns = self._context.turns
        began = turns.now()
        accepting_since = began
        while True:
            await turns.sleep(rules.ROUTED_S)
            if round_ != self._round:
                return
            expected = self._ports.expected(spec)
            accepting = self._work.accepting
            if not (accepting or self._ports.open or self._ports.has_moved_to_socket):
                accepting_since = turns.now()
            is_overdue = has_limit and turns.now() - began >= rules.port_patience(spec)
            has_no_port = is_overdue and not (accepting or self._work.is_at_work)
            if has_no_port or (self._is_idle(accepting_since) and not self._missing(spec)):
                self._end_wait_for_port()
            elif not (expected.required or self._ports.open):
                is_on_loopback = not set(expected.former).isdisjoint(accepting)
                self._tell_closed(spec, is_on_loopback and self._is_idle(accepting_since))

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

    def _end_withholding(self, spec: UnitSpec) -> None:
        self._passes_since = None
        self._begin(spec, Awaited.ENGINE)

    async def _await_reach(self, spec: UnitSpec, round_: int) -> None:
        """Report the run as unhealthy once it is evident that it listens in the wrong place.

        One that listens nowhere is waited for until its deadline, unless it need not listen.
        """
        while round_ == self._round and self._passes_since is not None:
            is_idle = self._is_idle(self._passes_since)
            has_no_port = not (self._work.accepting or self._ports.expected(spec).must_listen)
            is_overdue = self._context.turns.now() - self._passes_since >= rules.LISTENING_S
            if not self._missing(spec) or (has_no_port and is_overdue):
                self._end_withholding(spec)
                return
            self._tell_closed(spec, is_idle and bool(self._work.accepting))
            await self._context.turns.sleep(rules.ROUTED_S)
        if round_ == self._round:  # The engine has found it unhealthy.
            self._begin(spec, Awaited.CHECK)

    # -- the health check ---------------------------------------------------------------------------

    async def _await_check(self, spec: UnitSpec, round_: int) -> None:
        """Check until the first success. Only the engine's failures count, so these are not reported."""
        assert spec.container is not None
        turns = self._context.turns
        began = turns.now()
        while (pause_s := rules.check_pause(spec, turns.now() - began, self._served() is not None)) is not None:
            awaits_port = not self._may_check(spec)
            await turns.sleep(rules.PORT_S if awaits_port and turns.now() - began < rules.PORT_S_MAX else pause_s)
            if round_ != self._round:
                return
            if self._work.is_at_work:
                began = max(began, turns.now() - spec.container.health_start_period)
            if not self._may_check(spec):
                continue
            if await passes_check(self._context, pause_s, patience(spec)) and round_ == self._round:
                if self._missing(spec):
                    self._withhold(spec)
                else:
                    self._begin(spec, Awaited.ENGINE)
                return

    def _may_check(self, spec: UnitSpec) -> bool:
        """Return whether an extra check counts now. A former port on loopback shows that the program has started."""
        if rules.may_check_before_port(spec) or self._ports.open or self._ports.has_moved_to_socket:
            return True
        return bool(self._work.accepting) and not set(self._work.accepting).isdisjoint(
            self._ports.expected(spec).former
        )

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
            has_passed = await passes_check(self._context, 0.0, patience(spec))
            if round_ != self._round:
                return
            if has_passed is None:
                continue
            failures = 0 if has_passed else failures + 1
            if has_passed or failures >= spec.container.health_retries:
                self._on_result(HealthChanged("healthy" if has_passed else "unhealthy"))
