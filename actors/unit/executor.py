"""Connects the pure state machine of a service (``argosy_core/rules/service.py``) to a unit's processes or container.

Those are called the unit's *workload*. Its events are fed into the state machine, whose actions are carried out as
commands, signals and timers. Whether the unit may run on this machine is decided by the unit manager, never here.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass

from argosy_core.rules import workloads
from argosy_core.rules.causes import OF_PULLS, Cause
from argosy_core.rules.container.kept import may_prevent_start
from argosy_core.rules.images.names import shortened
from argosy_core.rules.records.units import Insight, Served
from argosy_core.rules.recovery import Found, is_start, recover
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Action, Arm, Changed, Disarm, Exit, Extend, FindMain, Kill, Run, Sub
from argosy_core.rules.unitfile.container.section import HEAL
from argosy_core.rules.unitfile.parser import secret_names
from argosy_core.rules.wording import format_size
from kernel.actor import Timer

from .commands import Commands
from .context import UnitContext
from .drivers import driver_of
from .healer import Healer
from .health import Health
from .hooks.runner import HookRunner
from .hooks.table import HOOKS
from .main_process import MainProcessSearch
from .messages import Placement
from .permission import ASK_AGAIN_S
from .sessions import Sessions
from .slow_checks import SlowChecks
from .start_checks import StartChecks
from .status import Status
from .timers import ServiceTimers
from .workload import Link

#: The values of ``HealthOnFailure=`` with which a failed health check ends the container.
_ENDS_A_RUN = ("kill", "restart", "stop")
#: The seconds that the container engine may take to report the result of a health check.
_REPORT_S = 3.0


@dataclass(frozen=True, slots=True)
class Callbacks:
    """The functions through which an executor calls back into its unit manager."""

    #: Called when the service may have become idle, so that the manager can take its next step towards the placement.
    settle: Callable[[], None]
    #: Called when an automatic restart is due. It returns whether the restart may begin.
    begin_restart: Callable[[Service], bool]
    #: Called when the fence has stopped the unit, because the machine's lease was about to expire.
    on_fenced: Callable[[], None]


#: The causes of problems that no longer apply once the main process has started.
_SOLVED_BY_A_START = (*OF_PULLS, Cause.MACHINE)


class Executor:
    """Runs the service of one unit, and owns its hooks, health checks, timers and exec sessions."""

    def __init__(self, context: UnitContext, callbacks: Callbacks) -> None:
        turns = context.turns
        ports = context.ports
        workload = context.workload
        #: The state machine, or None if the unit file is not known yet or is invalid.
        self.service: Service | None = None
        #: Whether the fence has stopped the unit. It starts again once the machine holds its lease.
        self.was_fenced = False
        self.hooks = HookRunner(turns, [hook(context) for hook in HOOKS], self._on_hook_problem)
        self.commands = Commands(
            context.unit, context.here, ports.processes, workload, context.secrets, self.hooks.hooks
        )
        self.sessions = Sessions(turns, ports.rng, workload.end_session)
        self._health = Health(turns, ports, self.commands, self.report)
        self._healer = Healer(context, self._heal)
        self._start_checks = StartChecks(context, self._served, self._insight, self._on_start_check, self.report)
        slow_checks = self._slow_checks = SlowChecks(context, self._on_verdict)
        self.status = Status(
            context,
            self._health,
            self.report,
            self._start_checks.shown,
            self._start_checks.serving_ports,
            lambda: slow_checks.slowness,
        )
        self._main_search = MainProcessSearch(turns, workload, self.status, lambda: self.service)
        self._timers = ServiceTimers(turns, self._on_timer, ports.paused_within)
        # The timer that reconsiders a failed health check that a backup's pause may have caused.
        self._deferred_check: Timer | None = None
        # Since when that failure has been deferred.
        self._deferred_since = math.inf
        # A special stop timeout: the invocation that it is for, the time until which it applies, and its seconds.
        self._grace: tuple[str, float, float] | None = None
        # The reports of this run's pull. One that ends before its second report is not worth a write to the store.
        self._pull_events = 0
        self._ports = ports
        self._turns = turns
        self._workload = workload
        self._callbacks = callbacks

    def dismantle(self) -> None:
        """Drop all attributes, to break the reference cycles with the components.

        The executor is unusable afterwards.
        """
        self._start_checks.close()
        self.__dict__ = {}

    def report(self) -> None:
        """Send the unit's state to the machine, if it has changed."""
        self.status.report(self.service, self.hooks.is_blocked or self._pull_events > 1, self.was_fenced)

    def _served(self) -> Served | None:
        """Return what the predecessor of the current run has served, according to the newest placement."""
        assigned = self.status.assigned
        return assigned.served if assigned is not None and assigned.start == self._workload.notes.start else None

    def _insight(self) -> Insight:
        """Return what the newest placement says about the data of the current run."""
        assigned = self.status.assigned
        is_current = assigned is not None and assigned.start == self._workload.notes.start
        return (assigned.insight if assigned is not None and is_current else None) or Insight()

    def reset(self, service: Service) -> None:
        """Replace an idle service with a fresh one that has not been started, keeping the count of restarts."""
        self.service = Service(service.spec, restarts=service.restarts)

    # -- connecting ---------------------------------------------------------------------------------------

    def on_hello(self, event: workloads.Hello, placement: Placement | None) -> None:
        """Handle the workload's greeting, which lists what is running, after a connection or a reconnection.

        Processes that belong to the current placement are adopted, so that they survive a restart of the host. A stop
        that was in progress is continued. Any other processes are killed.
        """
        workload = self._workload
        service = self.service
        is_reconnection = workload.link is not Link.OPENING
        found = workload.on_hello(event)
        self.hooks.adopt(workload.notes)
        self.sessions.on_hello(event)
        stopping = None
        if is_reconnection:
            self.status.problem = ""
            if service is None or service.is_idle or service.sub in (Sub.EXITED, Sub.AUTO_RESTART):
                return  # Nothing was running, so no event was missed.
            stopping = service if service.active == "deactivating" else None
            self._timers.clear()
            workload.main_pid = 0
            service = Service(service.spec)
            self.service = service
        is_current = placement is not None and workload.notes.start == placement.start
        if service is not None and service.sub is Sub.DEAD and is_current:
            self._recover(service, found)
        elif service is not None and stopping is not None and not workload.empty:
            # A run that is being replaced or removed still gets its time to stop gracefully.
            workload.main_pid = found.main
            self.act(service.resume_stop(False, stopping.result, bool(found.main)))
        elif not workload.empty:
            workload.kill_all()
        elif service is not None and service.is_idle and not is_reconnection:
            self.status.restore(service.sub)

    def _recover(self, service: Service, found: Found) -> None:
        """Bring a fresh state machine to the point that the run had reached under the previous supervisor or host."""
        self._workload.main_pid = found.main
        actions = recover(service, self._workload.notes, found)
        self.status.restore(service.sub)
        self._health.unchecked = service.spec.health is not None and service.sub is Sub.RUNNING
        if found.main and self._start_checks.is_starting:  # Not even the first report may call it healthy.
            self._health.on_engine_check("starting", "")
        if found.main and service.active != "deactivating":
            self._start_checks.adopt(service.spec)
        elif found.steps and service.sub is Sub.START:
            self._start_checks.watch_job(service.spec, is_adopted=True)
        self.act(actions)
        if found.main and service.active != "deactivating":
            self._start_checks.resume(service.spec)
        if not service.is_idle:
            self.hooks.resume(service.spec)

    # -- events of the workload ---------------------------------------------------------------------------

    def on_event(self, event: workloads.Event) -> None:
        """Pass an event of the unit's processes or container to the state machine, and carry out its actions."""
        match event:
            case workloads.Started():
                if event.main and self.status.cause in _SOLVED_BY_A_START:
                    self.status.problem = ""
                self._on_started(event)
            case workloads.Failed():
                self.status.set_problem(event.error, event.cause)
                self._on_exit(event.main, lambda service: service.ended(event.step, event.main, Exit(code=event.code)))
            case workloads.Ended():
                if event.main and self.service is not None:
                    self.service.ran_for(self._ports.clock.wall() - self._workload.notes.began)
                self.was_fenced = self.was_fenced or event.fenced
                self._on_exit(event.main, lambda service: service.ended(event.step, event.main, event.exit, event.left))
            case workloads.Empty():
                self._on_empty(event)
            case _ if self.service is not None:
                self._on_service_event(self.service, event)

    def _on_service_event(self, service: Service, event: workloads.Event) -> None:
        """Handle the events that matter only while there is a service: notifications, image pulls and health."""
        match event:
            case workloads.MainFound():
                self.act(self._main_search.on_result(service, event))
                return
            case workloads.Notified():
                self.act(service.notified(event.said))
                return
            case workloads.EngineSilent():
                self.status.set_problem(event.error, Cause.MACHINE)
            case workloads.Pulling() if service.active != "deactivating":
                self._on_pulling(service, event)
            case workloads.Pulled():
                self._timers.apply(Arm(service.spec.timeout_start_sec))
                service.status = ""
                self.status.problem = ""
            case workloads.HealthChanged():
                self._slow_checks.on_engine_check(service.spec, event)
            case workloads.StopAsked() if service.active in ("active", "reloading"):
                self.act(service.end())
        self.report()

    def _on_pulling(self, service: Service, event: workloads.Pulling) -> None:
        """Show a pull's progress, or the registry's answer. ``TimeoutStartSec=`` does not include a pull."""
        self._timers.apply(Disarm())
        self._pull_events += 1
        image = shortened(event.image)
        service.status = f"fetching the image {image}"
        if event.size:
            service.status += f": {format_size(event.received)} of {format_size(event.size)}"
        if event.refusal:
            self.status.problem = f"image {image} could not be pulled: {event.refusal}"
        elif event.size or self.status.cause not in OF_PULLS:  # The last run's refusal stands until data arrives.
            self.status.problem = ""
        if self.status.cause not in OF_PULLS:
            self.status.cause = Cause.REGISTRY

    def _on_verdict(self, event: workloads.HealthChanged) -> None:
        """Apply a verdict on the container's health, unless the checks of its start know better."""
        if self.service is not None and self._start_checks.on_engine_check(self.service.spec, event.status):
            self._on_engine_check(self.service, event)
        self.report()

    def _on_engine_check(self, service: Service, event: workloads.HealthChanged) -> None:
        """Apply the result of a health check that the container engine has run.

        The engine keeps checking while a backup has paused units, and those checks may fail. A failure during or just
        after such a pause is therefore deferred, and counts only if no success follows within one more check interval.
        """
        container_spec = service.spec.container
        container = self._workload.container
        if self._deferred_check is not None:
            self._deferred_check.cancel()
            self._deferred_check = None
        turns_unhealthy = event.status == "unhealthy" and (self._health.status != "failing" or self._health.starting)
        window_s = (
            container_spec.health_interval + container_spec.health_timeout + _REPORT_S
            if container_spec is not None
            else 0.0
        )

        def reconsider() -> None:
            if self.service is service and self._workload.container == container and not self._workload.empty:
                self._on_engine_check(service, event)
                self.report()

        now = self._turns.now()
        self._deferred_since = min(self._deferred_since, now) if turns_unhealthy else math.inf
        paused_s = self._ports.paused_within(window_s + now - self._deferred_since) if turns_unhealthy else 0.0
        if paused_s and now - self._deferred_since < paused_s + window_s:
            self._deferred_check = self._turns.after(_REPORT_S, reconsider)
            return
        self._deferred_since = math.inf
        self._health.on_engine_check(event.status, event.detail)
        ends_run = service.spec.container is not None and service.spec.container.health_on_failure in _ENDS_A_RUN
        if ends_run and event.status == "unhealthy" and service.is_up:
            self._health.fatal = self._health.detail
        self.act(driver_of(service.spec).on_health(service, event.status, self._workload))
        if event.is_from_pause:
            self._healer.cancel()
        elif container_spec is not None and container_spec.health_on_failure == HEAL:
            self._healer.on_check(event.status, secret_names(service.spec))

    def _on_start_check(self, event: workloads.HealthChanged) -> None:
        """Apply the result of an extra check as if the engine had reported it."""
        if self.service is not None:
            self._on_engine_check(self.service, event)
            self.report()

    def _heal(self) -> None:
        """Replace the unhealthy container, unless it is ending anyway."""
        service = self.service
        if service is not None and service.wanted and service.main_running and service.active != "deactivating":
            self._health.fatal = self._health.detail
            self.act(service.heal())

    def _on_started(self, event: workloads.Started) -> None:
        self._workload.empty = False
        if event.main:
            self._workload.on_main_started(event)
            if self.service is not None:
                self._start_checks.on_started(self.service.spec, has_check=self._health.status != "none")
                self.act(self.service.main_started())
        elif self.service is not None and self.service.sub is Sub.START:
            self._start_checks.watch_job(self.service.spec, is_adopted=False)
        self.report()

    def _on_exit(self, is_main: bool, notify: Callable[[Service], list[Action]]) -> None:
        """Handle a command that has ended or could not be run. ``notify`` passes the details to the state machine."""
        if is_main:
            self._workload.main_pid = 0
            self._pull_events = 0
        if self.service is None:
            return
        if is_main and self.status.cause in OF_PULLS:
            self.service.status = ""
        if self.was_fenced:
            self.service.wanted = False  # Without a lease, this machine must not restart the unit.
            self._callbacks.on_fenced()
        self.act(notify(self.service))
        self._callbacks.settle()

    def _on_empty(self, event: workloads.Empty) -> None:
        """Handle the end of the unit's last process. If the fence caused it, keep the service from restarting."""
        self._workload.empty = True
        self._workload.main_pid = 0
        self.was_fenced = self.was_fenced or event.fenced
        if self.service is not None:
            if self.was_fenced:
                self.service.wanted = False
            self.act(self.service.group_empty())
            if self.was_fenced and self.service.sub is Sub.EXITED:
                self.act(self.service.stop())
        if self.was_fenced:
            self._callbacks.on_fenced()
        self._callbacks.settle()

    # -- actions of the service ---------------------------------------------------------------------------

    def act(self, actions: list[Action]) -> None:
        """Carry out the actions that the service has returned, in order."""
        for action in actions:
            match action:
                case Run():
                    self._turns.start_task(self._run(action))
                case Kill():
                    self.sessions.hang_up()
                    if self._workload.empty:
                        self._turns.in_turn(self._on_already_empty)()
                    self._workload.handle.kill(action.signal, action.whole)
                case Arm() | Disarm() | Extend():
                    self._timers.apply(action)
                    if action.kind == "state":
                        self._apply_grace()
                case FindMain():
                    self._main_search.begin()
                case Changed():
                    self._on_changed()

    def set_grace(self, seconds: float, within: float) -> None:
        """Use ``seconds`` as the timeout of a stop that is in progress, or begins in the next ``within`` seconds."""
        self._grace = self._workload.notes.invocation, self._turns.now() + within, seconds
        self._apply_grace()

    def _apply_grace(self) -> None:
        """Re-arm the stop timer with the timeout from :meth:`set_grace`, if that applies to the current stop."""
        if self._grace is not None and self.service is not None and self.service.sub is Sub.STOP_SIGTERM:
            invocation, until, seconds = self._grace
            if invocation == self._workload.notes.invocation and self._turns.now() <= until:
                self._timers.apply(Arm(seconds))

    async def _run(self, action: Run) -> None:
        """Run a command of the service. A command of the start sequence first waits until the hooks are prepared."""
        service = self.service
        assert service is not None
        try:
            if not is_start(action.step) or await self._prepare(service):
                self.commands.run(service, action)
        except (OSError, ValueError) as error:
            self.status.problem = str(error)
            self._turns.in_turn(self._on_refused)(action)  # This runs after the remaining actions of the list.

    async def _prepare(self, service: Service) -> bool:
        """Prepare the hooks for a start. Return False if the start was stopped or has timed out in the meantime.

        For a unit with replicated volumes, the start timeout begins afresh, since mounting them does not count towards
        it.
        """
        invocation = self._workload.notes.invocation
        sub = service.sub

        def is_current() -> bool:
            return self.service is service and service.sub is sub and self._workload.notes.invocation == invocation

        is_prepared = await self.hooks.prepare(service.spec, invocation, is_current)
        if is_prepared and self._workload.notes.mounts and service.active == "activating":
            self._timers.apply(Arm(service.spec.timeout_start_sec))
        return is_prepared

    def _on_hook_problem(self, problem: str) -> None:
        """Show why a hook is holding up the start in the unit's status. An empty string clears the problem."""
        self.status.set_problem(problem, self.hooks.waits_for)
        if problem:
            self.report()

    def _on_refused(self, action: Run) -> None:
        """Tell the state machine, and the client of a one-off container, that a command could not be run."""
        if self.service is not None and self.service.spec.one_off:
            self.sessions.fail(workloads.NOT_CREATED, self.status.problem)
        self._on_exit(action.main, lambda service: driver_of(service.spec).refuse(service, action))

    def _on_already_empty(self) -> None:
        """Tell the state machine that a signal found no processes, since no event will report their end."""
        if self.service is not None and self._workload.empty:
            self.act(self.service.group_empty())
            self._callbacks.settle()

    def _on_timer(self, kind: str) -> None:
        """Pass an expired timer to the state machine, unless it must be postponed.

        An automatic restart is postponed until the unit manager permits it. The start timeout is postponed while a hook
        is waiting whose time does not count, such as one that mounts a volume.
        """
        service = self.service
        assert service is not None
        if kind == "state" and service.sub is Sub.AUTO_RESTART and not self._callbacks.begin_restart(service):
            self._timers.apply(Arm(ASK_AGAIN_S))
            return
        if kind == "state" and service.active == "activating":
            if self.hooks.waits_patiently(self._workload.notes.invocation):
                self._timers.apply(Arm(service.spec.timeout_start_sec))
                return
        self.act(service.timer(self._turns.now(), kind))
        if service.is_overdue:
            self.report()
        self._callbacks.settle()

    def _on_changed(self) -> None:
        """React to a change of the service's state: record it, clean up after a finished run, and report it."""
        service = self.service
        workload = self._workload
        assert service is not None
        self.status.enter(service.sub)
        workload.note(workload.notes.followed(service, self.status.since))
        is_restarting = service.sub is Sub.AUTO_RESTART
        if service.active == "activating" and not is_restarting:
            self._health.fatal = ""
        if service.is_idle or is_restarting:
            self._healer.cancel()
        if service.is_idle or is_restarting or service.active == "deactivating" or service.sub is Sub.EXITED:
            self._start_checks.cancel()
            self._slow_checks.cancel()
        if (service.is_idle or is_restarting) and workload.link is Link.UP:
            self.hooks.clean_up(service.spec, is_restarting)
        if service.sub is not Sub.START_POST:  # The engine may already have reported the health of this run.
            self._health.follow(service.spec, service.is_up, self.status.since)
        if service.sub is Sub.FAILED and service.wanted and workload.link is Link.UP:
            self._retry_without_old_files(service)
        self.report()

    def _retry_without_old_files(self, service: Service) -> None:
        """Let a service that has given up start in a new container, if a file such as a stale lock may be the cause."""
        handle = self._workload.handle
        kept = handle.kept_container()
        if kept is not None and may_prevent_start(kept, self._workload.notes.runs):
            handle.discard_container("it has failed to start with the files of an earlier run")
            self.reset(service)
