"""The parts of a unit's state that its state machine does not have: placement, time of the last change, and problem."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules.causes import Cause
from argosy_core.rules.container import slow_checks
from argosy_core.rules.container.host_names import Naming
from argosy_core.rules.container.slow_checks import Slowness
from argosy_core.rules.container.start_checks import routes_at
from argosy_core.rules.endpoints import fallback_routes
from argosy_core.rules.records import EndpointRecord, StateRecord
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Exit, Sub
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.withdrawal import WITHDRAWING, WITHDRAWN
from kernel.util.one_line import joined

from .context import UnitContext
from .database_watch import DatabaseWatch
from .health import Health
from .messages import Placement
from .reporter import Reporter
from .trial import TrialWatch
from .volume_data import VolumeData
from .writes import Writes


def _has_completed(service: Service) -> bool:
    """Return whether a service has done its work. One that was stopped may exit with 0 too, but is not ``wanted``."""
    has_ended_by_itself = service.is_idle and service.wanted
    has_succeeded = service.result == "success" and service.last_exit == Exit()
    return has_ended_by_itself and has_succeeded and service.spec.may_complete


def _may_fail_open(spec: UnitSpec) -> bool:
    """Return whether a unit that has passed its check may keep its visitors when that fails or times out."""
    return bool(fallback_routes(spec) or slow_checks.patience(spec))


class Status:
    """Completes the state of a service, and decides whether it can be reported yet."""

    def __init__(
        self,
        context: UnitContext,
        health: Health,
        on_change: Callable[[], None] = lambda: None,
        complete: Callable[[StateRecord], StateRecord] = lambda state: state,
        serving_ports: Callable[[], tuple[int, ...]] = tuple,
        slowness: Callable[[], Slowness] = lambda: Slowness.NONE,
    ) -> None:
        """``on_change`` is called when the state must be reported again. ``complete`` adds what others know to it.

        ``serving_ports`` returns the ports at which a run can serve although it is not ready, and ``slowness`` what
        is known about its checks that time out.
        """
        #: the placement that the service was loaded from
        self.loaded: Placement | None = None
        self.assigned: Placement | None = None  # the newest placement
        self._problem = ""
        #: the cause of the problem, or what a start is waiting for
        self.cause: Cause | None = None
        #: when the sub-state changed, in seconds since 1970; a reload does not count
        self.since = context.ports.clock.wall()
        #: not 0 while the unit is out of the traffic, before a planned stop
        self.withdrawal = 0
        #: the withdrawal waits for no more requests
        self.is_withdrawn = False
        #: a run is adopted only to be stopped, and must not be announced again meanwhile
        self.is_muted = False
        #: see :class:`StateRecord`
        self.has_unnamed_volumes = False
        self.naming = Naming()
        self._last_sub: Sub | None = None
        self._clock = context.ports.clock
        self._workload = context.workload
        self._health = health
        self._complete = complete
        self._serving_ports = serving_ports
        self._slowness = slowness
        # When the run was first seen to be ready after it had been up without that, or None while it is not ready.
        self._ready_at: float | None = 0.0
        self._trial = TrialWatch(context, on_change)
        self._database = DatabaseWatch(context, on_change)
        self._writes = Writes(context, on_change)
        self._volume_data = VolumeData(context, on_change)
        self._reporter = Reporter(
            turns=context.turns,
            machine=context.machine,
            unit=context.unit,
            here=context.here,
            workload=context.workload,
            health=health,
            secrets=context.secrets,
        )

    @property
    def problem(self) -> str:
        """Why the unit does not run, if a reason is known.  Setting it blames the application."""
        return self._problem

    @problem.setter
    def problem(self, text: str) -> None:
        self.set_problem(text, Cause.APPLICATION)

    def set_problem(self, text: str, cause: Cause) -> None:
        """Set the problem, as one line, with its cause; an empty text clears both."""
        self._problem = joined(text)
        self.cause = cause if text else None

    def enter(self, sub: Sub) -> None:
        """Record the time if the sub-state has changed."""
        if sub is not self._last_sub and {sub, self._last_sub} != {Sub.RUNNING, Sub.RELOAD}:
            self.since = self._clock.wall()
        self._last_sub = sub

    def restore(self, sub: Sub) -> None:
        """Take from the notes when an adopted unit entered its sub-state."""
        since = self._workload.notes.entered(sub)
        if since:
            self._last_sub = sub
            self.since = since
            self.invalidate()

    def invalidate(self) -> None:
        """Send the next report even if nothing has changed."""
        self._reporter.forget()

    def state(self, service: Service | None) -> StateRecord:
        """The unit's state on this machine, in systemd's terms."""
        state = self._reporter.state(service, self.loaded, self.since, self.problem, self.withdrawal)
        if self.cause is not None:
            state = replace(state, cause=self.cause)
        if service is not None and _has_completed(service):
            state = replace(state, is_complete=True)
        if self.has_unnamed_volumes:
            state = replace(state, has_unnamed_volumes=True)
        if service is not None and self._writes.exist(service.spec):
            state = replace(state, has_written_files=True)
        if service is not None and self._volume_data.is_absent(service.spec, self.has_unnamed_volumes):
            state = replace(state, has_empty_volumes=True)
        insight = self.assigned.insight if self.assigned is not None else None
        state = self._database.shown(state, service, is_probed=insight is not None and insight.is_probed)
        if self.naming.name:
            state = replace(state, host_name=self.naming.name, missed_host_name=self.naming.missed)
        if service is not None and self._slowness() is not Slowness.NONE:
            state = self._with_slow_check(service, state)
        if service is not None and service.is_up and state.endpoint is None:
            state = replace(state, endpoint=self._partial_endpoint(service.spec))
        state = self._trial.shown(self._dated(self._complete(state)))
        return replace(state, sub=WITHDRAWN) if self.is_withdrawn and state.sub == WITHDRAWING else state

    def _with_slow_check(self, service: Service, state: StateRecord) -> StateRecord:
        """Return the state of a run whose checks time out. That is a failure only once more time has not helped."""
        if state.health != "failing" and self._slowness() is not Slowness.PASSES:
            return state
        if self._slowness() is Slowness.UNKNOWN:
            state = replace(state, starting=True)
        has_served = service.is_up and self._workload.notes.has_served
        endpoint = self.endpoint(service.spec) if has_served and not self.withdrawal else None
        if endpoint is None:
            return state
        return replace(state, endpoint=slow_checks.last_resort(endpoint, self._slowness()) or state.endpoint)

    def _partial_endpoint(self, spec: UnitSpec) -> EndpointRecord | None:
        """Return the endpoint of a run that lacks a port. Its other routes use it if they have no ready instance."""
        ports = self._serving_ports()
        endpoint = self.endpoint(spec) if ports else None
        routes = routes_at(endpoint, ports) if endpoint is not None else ()
        return replace(endpoint, fallback_for=routes) if endpoint is not None and routes else None

    def _dated(self, state: StateRecord) -> StateRecord:
        """Return a state with the time from which its monitoring counts, if that is later than its start."""
        if state.health == "failing":
            self._ready_at = None
            return state
        if self._ready_at is None:
            self._ready_at = round(self._clock.wall(), 3)
        is_later = state.active == "active" and self._ready_at > state.since
        return replace(state, ready_at=self._ready_at) if is_later else state

    def endpoint(self, spec: UnitSpec) -> EndpointRecord | None:
        """The endpoint record that the unit has while it is up."""
        return self._reporter.endpoint(spec, self.loaded, self.withdrawal)

    def is_reachable(self, spec: UnitSpec) -> bool:
        """Whether the store may have an endpoint record of the unit, which is up."""
        is_listed_anyway = spec.reachable == "running" or bool(fallback_routes(spec) or self._serving_ports())
        may_be_listed = self._health.status != "failing" or self._health.unchecked or is_listed_anyway
        may_be_listed = may_be_listed or self._slowness() is not Slowness.NONE
        return may_be_listed and self.endpoint(spec) is not None

    def report(self, service: Service | None, is_blocked: bool, was_fenced: bool = False) -> None:
        """Send the state to the machine if it has changed; ``is_blocked``: a hook or a pull holds up the start.

        ``was_fenced``: the fence has ended it, which is neither a failure nor a completion; it starts again.
        """
        self._follow_trial(service)
        if service is not None and service.is_up and self._health.status == "passing" and _may_fail_open(service.spec):
            self._workload.note(replace(self._workload.notes, has_served=True))
        expects_main = service is not None and service.main_running and service.main_known and not service.is_overdue
        # A run that ends while a hook prepares it never gets its main process.
        has_ended = service is not None and (service.is_idle or service.sub is Sub.AUTO_RESTART)
        if expects_main and not self._workload.main_pid and not is_blocked and not has_ended:
            return  # the main process is being started: report when the shim answers
        if not self.is_muted and (self.withdrawal or not self._health.unchecked):
            state = self.state(service)
            is_hidden = (
                service is not None and service.is_idle and (was_fenced or (state.is_over and self._resumes(service)))
            )
            self._reporter.tell(replace(state, active="deactivating", sub="stop") if is_hidden else state)

    def _follow_trial(self, service: Service | None) -> None:
        assigned = self.assigned
        is_assigned = assigned is not None and self.loaded is not None and assigned.start == self.loaded.start
        seconds = assigned.trial if assigned is not None and is_assigned else None
        self._trial.follow(seconds, service is not None and service.is_up, self._health.status)

    def _resumes(self, service: Service) -> bool:
        """Whether a run was stopped and is wanted again, so that its end is no outcome."""
        new = self.assigned
        old = self.loaded
        if service.wanted or new is None or old is None:
            return False
        return new.start == old.start and new.launched and not (new.withdraws or new.is_done)
