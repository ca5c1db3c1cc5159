"""The supervisor of one unit on one machine.

Connects the unit's pure state machine (``fleet/service.py``) to its shim or container, and reports
the unit's state to the machine actor.  It may be killed at any moment: its next incarnation connects to
the shim, which still has the running process, and continues (``fleet/recovery.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from fleet import workloads
from fleet.records import StateRecord
from fleet.recovery import Found, Notes, is_start, recover
from fleet.service import Service
from fleet.service_types import Action, Arm, Changed, Disarm, Exit, Extend, FindMain, Kill, Run, Sub
from fleet.unitfile import execution, parser
from fleet.unitfile.spec import Condition, UnitSpec
from kernel.actor import Actor, handles
from metrics.sample import Sample

from .ports import Ports
from .unit import messages
from .unit.commands import Commands
from .unit.health import Health
from .unit.messages import Assign, Enter, Exchange, Gone, Here, LeaseState, Placement, ReadSecrets, Reload
from .unit.metrics import unit_metrics
from .unit.permission import Permission
from .unit.reporter import Reporter
from .unit.secrets import UnitSecrets
from .unit.sessions import SessionError, Sessions
from .unit.timers import ServiceTimers
from .unit.workload import Link, Workload, as_step

#: Seconds between attempts to reach a shim that was lost.
SHIM_RETRY_S = 1.0
#: Seconds between two requests for permission to start.
ASK_AGAIN_S = 0.5
#: Seconds between two searches for the main process of a forking service.
FIND_MAIN_S = 0.1
#: How often the search is repeated while there are several processes and none is known to be the main one.
GUESSES_MAX = 5
#: Seconds between killing the processes that a previous run left and looking for them again.
LEFTOVERS_S = 0.2
#: Seconds between two attempts to read secrets.
SECRETS_AGAIN_S = 0.5


class UnitManager(Actor):
    """See the module docstring."""

    own_stats = True

    def __init__(self, unit: str, here: Here, owner: Any, ports: Ports) -> None:
        super().__init__()
        self.unit = unit
        self.placement: Placement | None = None  # None: the unit must leave this machine
        self.service: Service | None = None  # None: its unit file cannot be read
        self.workload = Workload(unit)
        self._loaded: Placement | None = None  # the placement that the service was made from
        self._here = here
        self._owner = owner
        self._ports = ports
        self._permission = Permission(self, owner)
        self._is_starting = False  # a start is being prepared: permission is asked for, or conditions are evaluated
        self._fenced = False  # its fence stopped it: it starts again once the lease is held
        self._lacks_secrets = False  # the start waits for secrets
        self._is_start_asked = False  # somebody on the machine waits for a start
        self._guesses = 0
        self._since = ports.clock.wall()  # when the sub-state changed; a reload does not count
        self._last_sub: Sub | None = None
        self._problem = ""
        self._secrets = UnitSecrets(unit, here.id, ports.rng, ports.processes.credentials)
        self._commands = Commands(unit, here, ports.processes, self.workload, self._secrets)
        self._health = Health(self, ports, self._commands, self._report)
        self._sessions = Sessions(self, ports.rng, self.workload.end_session)
        self._timers = ServiceTimers(self, self._timer_due)
        self._reporter = Reporter(self, owner, unit, here.host, self.workload, self._health, self._secrets)

    # -- lifecycle ----------------------------------------------------------------------------------

    def on_start(self) -> None:
        """Ask for the placement: the previous incarnation's may be out of date."""
        self._owner.offer(messages.Started(self.unit))

    def on_stop(self) -> None:
        """Disconnect from the shim, which keeps running."""
        self._sessions.close()
        self.workload.close()

    def on_failure(self, *_: Any) -> None:
        """Disconnect; the next incarnation connects again."""
        self.on_stop()

    def _load(self, placement: Placement) -> None:
        self._loaded = placement
        machine = parser.MachineSpecifiers(self._here.id, self._here.name, self._here.boot_id)
        try:
            self.service = Service(parser.load_shared(self.unit, placement.content, machine))
            self._problem = ""
        except ValueError as error:  # it was checked when it was submitted, but perhaps by another version
            self.service = None
            self._problem = str(error)

    @property
    def _spec(self) -> UnitSpec | None:
        return self.service.spec if self.service is not None else None

    @property
    def _runner(self) -> workloads.Runner | None:
        """What runs the unit: this machine's process runner, or its container engine; None if that is missing."""
        containers = self._ports.containers
        if self._spec is not None:
            return containers if self._spec.container is not None else self._ports.processes
        is_container = containers is not None and self.unit in containers.existing()
        return containers if is_container else self._ports.processes

    @property
    def _obeys_lease(self) -> bool:
        """Whether the unit must stop when the machine loses its lease."""
        if self._spec is None or self.placement is None:
            return True
        return self._spec.on_partition != "keep" and not self.placement.keeps_running

    def _connect(self) -> None:
        if self.workload.link is Link.UNOPENED:
            self.workload.link = Link.OPENING
        runner = self._runner
        if runner is not None:
            self.workload.open(runner, self._obeys_lease, self.in_turn(self._on_event))
        elif self.placement is None:
            self._owner.offer(Gone(self.unit))
        else:
            self._problem = "this machine has no engine for containers (see the key engine of its configuration)"
            self.after(SHIM_RETRY_S, self._connect)
            self._report()

    # -- messages of the machine actor ----------------------------------------------------------------

    @handles(Assign)
    def _on_assign(self, message: Assign) -> None:
        old, new = self.placement, message.placement
        self.placement = new
        if self.workload.link is Link.UNOPENED:
            if new is not None:
                self._load(new)
            self._connect()
            return
        if new is None:
            if self.service is not None:
                self._act(self.service.stop())
        elif old is None or old.start != new.start:  # changed or restarted: stop what runs first
            if self.service is not None and not self.service.is_idle:
                self._act(self.service.stop(restarting=new.launched))
            else:
                self._load(new)
        self._settle()

    @handles(LeaseState)
    def _on_lease(self, message: LeaseState) -> None:
        self._permission.follow_lease(message.held)
        self._reporter.forget()  # the store deleted the unit's state with the previous lease
        if self.workload.link is Link.UNOPENED:
            return
        self._report()
        self._restart_after_fence()
        self._settle()

    def _restart_after_fence(self) -> None:
        """Start a unit again that its fence stopped, once the lease is held: that was no failure."""
        service = self.service
        if not self._fenced or not self._permission.lease_held or self.workload.link is not Link.UP or service is None:
            return
        if service.sub is Sub.AUTO_RESTART and self.workload.empty:
            self._fenced = False  # it had ended before, and restarts anyway
        elif service.is_idle and not self.workload.empty:  # KillMode= spared some processes
            self.workload.kill_all()
            self.after(SHIM_RETRY_S, self._restart_after_fence)
        elif service.is_idle:
            self._fenced = False
            self.service = Service(service.spec, restarts=service.restarts)
            self._report()
            self._settle()

    @handles(Reload)
    def _on_reload(self, _: Reload) -> None:
        inner = self._spec.container if self._spec is not None else None
        if inner is not None and inner.reload_signal:
            self.workload.handle.kill(inner.reload_signal, False)
        elif self.service is not None:
            self._act(self.service.reload())

    @handles(Enter)
    def _on_enter(self, message: Enter) -> str:
        service = self.service
        if service is None or service.active in ("inactive", "failed") or self.workload.link is not Link.UP:
            raise SessionError(f"{self.unit} does not run")
        return self._sessions.enter(message, self._commands, service.spec)

    @handles(Exchange)
    def _on_exchange(self, message: Exchange) -> Any:
        return self._sessions.exchange(message)

    # -- following the placement ------------------------------------------------------------------------

    def _settle(self) -> None:
        """Take the next step towards the placement, unless one is in progress."""
        workload, placement = self.workload, self.placement
        if workload.link is not Link.UP:
            return
        is_idle = self.service is None or self.service.is_idle
        if placement is None:
            if is_idle:
                workload.quit()
            return
        if is_idle and workload.notes.invocation and workload.notes.start != placement.start:
            self._load(placement)
        if (is_idle and workload.fenced != self._obeys_lease) or self._runner is not workload.runner:
            workload.quit()  # ``Lost`` follows, then a new connection to the right shim or container
        elif self.service is None:
            self._report()
        elif not placement.launched:
            if self.service.wanted or not is_idle:
                self._act(self.service.stop())
            self._report()
        elif is_idle and not self.service.wanted and self._permission.lease_held and not self._fenced:
            if not self._is_starting and not self._permission.is_asked:
                self.start_task(self._start(placement))
        self._decline_start(placement)

    def _decline_start(self, placement: Placement) -> None:
        """Answer a request to start, once it is certain that no start follows."""
        service = self.service
        stays_idle = service is None or (service.is_idle and (service.wanted or not placement.launched))
        if self._is_start_asked and stays_idle:
            self._is_start_asked = False
            self.workload.handle.decline_start()

    async def _start(self, placement: Placement) -> None:
        self._is_starting = True
        self._secrets.make_token()
        await self._permission.ask(placement, self._secrets.token_hash)
        is_permitted = self._permission.covers(self.placement)
        if is_permitted:
            await self._start_permitted()
        self._is_starting = False
        if is_permitted or self.placement != placement:  # the placement changed meanwhile
            self._settle()
        else:
            self.after(ASK_AGAIN_S, self._settle)

    async def _start_permitted(self) -> None:
        """Start the service, unless a Condition skips it or an Assert fails it."""
        service = self.service
        if service is None or not self._can_start(service):
            return
        if not self.workload.empty:  # processes of a previous run
            self.workload.kill_all()
            await self.sleep(LEFTOVERS_S)
            return
        unmet = await self._unmet_condition(service.spec)
        if not self._can_start(service):
            return
        self._problem = f"{unmet} does not hold on this machine" if unmet is not None else ""
        self._begin_run(service)
        if unmet is not None:
            self._act(service.settled("assert" if unmet.is_assert else "success", service.last_exit))
        else:
            self._act(service.start(self.now()))

    def _can_start(self, service: Service) -> bool:
        is_next = self.service is service and service.is_idle and not service.wanted
        is_wanted = self.placement is not None and self.placement.launched
        return is_next and is_wanted and self._permission.covers(self.placement) and self.workload.link is Link.UP

    async def _unmet_condition(self, spec: UnitSpec) -> Condition | None:
        if not spec.conditions:
            return None
        host = (self._here.name, self._here.name.split(".")[0], self._here.id)
        unmet: Condition | None = await self.outcome(
            lambda done: self._ports.processes.unmet(spec.conditions, host, lambda found: done(found, None))
        )
        return unmet

    def _begin_run(self, service: Service) -> None:
        """Choose ports and an invocation id, and store them in the shim."""
        assert self.placement is not None
        self.workload.note(
            Notes(
                hash=self.placement.hash,
                fence=self.placement.fence,
                run=self.placement.run,
                invocation=self._ports.rng.token(),
                ports={name: number or self._ports.processes.free_port() for name, number in service.spec.ports},
                token_hash=self._secrets.token_hash,
                credentials=self._secrets.folder(service.spec),
                restarts=service.restarts,
                began=round(self._ports.clock.wall(), 3),
                runs=self.workload.notes.runs,
            )
        )

    # -- what the shim or the engine reports ------------------------------------------------------------

    def _on_event(self, event: workloads.Event) -> None:
        if self._sessions.hear(event):
            return
        if self._spec is not None and self._spec.container is not None and self._spec.type == "oneshot":
            event = as_step(event)
        match event:
            case workloads.Hello():
                self._on_hello(event)
            case workloads.Lost():
                self._on_lost(event)
            case workloads.Started():
                self._on_started(event)
            case workloads.Failed():
                self._problem = event.error
                self._ended(event.step, event.main, Exit(code=event.code))
            case workloads.Ended():
                self._fenced = self._fenced or event.fenced
                self._ended(event.step, event.main, event.exit, event.left)
            case workloads.Empty():
                self._on_empty(event)
            case workloads.StartAsked():
                self._on_start_asked()
            case _ if self.service is not None:
                self._on_service_event(self.service, event)

    def _on_service_event(self, service: Service, event: workloads.Event) -> None:
        match event:
            case workloads.MainFound():
                self._on_main(service, event)
                return
            case workloads.Notified():
                self._act(service.notified(event.said))
                return
            case workloads.EngineSilent():
                self._problem = event.error
            case workloads.Pulling():  # TimeoutStartSec= does not include this time
                self._timers.apply(Disarm())
                service.status = f"fetching the image {event.image}"
            case workloads.Pulled():
                self._timers.apply(Arm(service.spec.timeout_start_sec))
                service.status = ""
            case workloads.HealthChanged():
                self._on_engine_health(service, event)
            case workloads.StopAsked() if service.active in ("active", "reloading"):
                self._act(service.end())
        self._report()

    def _on_start_asked(self) -> None:
        """Begin a new run, under the same conditions as any other: the placement, the lease and the permission."""
        self._is_start_asked = True
        service = self.service
        if service is not None and not service.is_idle:
            self._act(service.restart())
        elif service is not None and service.wanted:
            self.service = Service(service.spec, restarts=service.restarts)
        self._settle()

    def _on_hello(self, event: workloads.Hello) -> None:
        """The connection is established, for the first time or again."""
        is_known = self.workload.link is not Link.OPENING
        found = self.workload.greeted(event)
        self._secrets.token_hash = self._secrets.token_hash or self.workload.notes.token_hash
        self._sessions.linked(event)
        service = self.service
        at_rest = service is None or service.is_idle or service.sub in (Sub.EXITED, Sub.AUTO_RESTART)
        stopping = service if is_known and service is not None and service.active == "deactivating" else None
        if is_known:
            self._problem = ""
        if not is_known or not at_rest:  # otherwise no event was missed
            if is_known and service is not None:
                self._timers.clear()
                self.workload.main_pid = 0
                service = self.service = Service(service.spec)
            is_current = self.placement is not None and self.workload.notes.start == self.placement.start
            if service is not None and service.sub is Sub.DEAD and is_current:
                self._recover(service, found)
            elif service is not None and stopping is not None and not self.workload.empty:
                self.workload.main_pid = found.main  # a run that is replaced or removed keeps its time to stop
                self._act(service.resume_stop(False, stopping.result, bool(found.main)))
            elif not self.workload.empty:
                self.workload.kill_all()
            elif service is not None and service.is_idle and not is_known:
                self._resume_time(service)
        self._restart_after_fence()
        self._settle()

    def _recover(self, service: Service, found: Found) -> None:
        """Continue what the previous incarnation, or the previous host process, began."""
        notes = self.workload.notes
        self.workload.main_pid = found.main
        actions = recover(service, notes, found)
        self._resume_time(service)
        self._health.unchecked = service.spec.health is not None and service.sub is Sub.RUNNING
        self._act(actions)

    def _resume_time(self, service: Service) -> None:
        """Keep the time at which a unit entered the sub-state in which it was found."""
        since = self.workload.notes.entered(service.sub)
        if since:
            self._last_sub, self._since = service.sub, since
            self._reporter.forget()

    def _on_lost(self, event: workloads.Lost) -> None:
        runner = self.workload.runner
        assert runner is not None
        self._sessions.lost()
        if self.placement is None and self.unit not in runner.existing():  # it never ran
            event = replace(event, gone=True)
        self.workload.lost(event)
        if event.gone and self.placement is None:
            runner.forget(self.unit)
            self._owner.offer(Gone(self.unit))
            return
        self._problem = event.error
        if event.gone and self.service is not None:
            self._act(self.service.lost())
        self._report()
        self.after(SHIM_RETRY_S, self._connect)

    def _on_started(self, event: workloads.Started) -> None:
        self.workload.empty = False
        if event.step.startswith("start."):
            self._is_start_asked = False
        if event.main:
            self.workload.main_pid, self.workload.container = event.pid, event.container
            if self.service is not None:
                self._act(self.service.main_started())
        self._report()

    def _ended(self, step: str, main: bool, how: Exit, left: bool = False) -> None:
        if main:
            self.workload.main_pid = 0
        if self.service is None:
            return
        if self._fenced:
            self.service.wanted = False  # without a lease, this machine may not restart it
            self.after(SHIM_RETRY_S, self._restart_after_fence)
        self._act(self.service.ended(step, main, how, left))
        self._settle()

    def _on_empty(self, event: workloads.Empty) -> None:
        self.workload.empty, self.workload.main_pid = True, 0
        self._fenced = self._fenced or event.fenced
        if self.service is not None:
            if self._fenced:
                self.service.wanted = False
            self._act(self.service.group_empty())
            if self._fenced and self.service.sub is Sub.EXITED:
                self._act(self.service.stop())
        if self._fenced:
            self.after(SHIM_RETRY_S, self._restart_after_fence)
        self._settle()

    def _on_engine_health(self, service: Service, event: workloads.HealthChanged) -> None:
        inner = service.spec.container
        assert inner is not None
        self._health.engine_found(event.status, event.detail)
        if event.status == "healthy" and inner.notify_healthy:
            self._act(service.notified({"READY": "1"}))
        if event.status == "unhealthy" and service.is_up:
            if inner.health_on_failure in ("kill", "restart"):  # Restart= decides what follows
                self.workload.kill_all()
            elif inner.health_on_failure == "stop":
                self._act(service.end())

    def _on_main(self, service: Service, event: workloads.MainFound) -> None:
        """Handle the result of the search for a forking service's main process."""
        if service.sub is not Sub.START:
            return
        if event.found:
            self._act(service.main_found(known=True, running=True))
        elif service.spec.pid_file and not self.workload.empty:
            self._problem = event.error  # the file may still appear before the start times out
            self.after(FIND_MAIN_S, self._find_main)
        elif event.running and self._guesses < GUESSES_MAX:
            self._guesses += 1  # processes that it forked to become a daemon may still be exiting
            self.after(FIND_MAIN_S, self._find_main)
        else:
            self.workload.note(replace(self.workload.notes, unknown_main=event.running))
            self._act(service.main_found(known=False, running=event.running))

    def _find_main(self) -> None:
        if self.service is not None and self.service.sub is Sub.START:
            self.workload.handle.find_main(self.service.spec.pid_file, self.service.spec.guess_main_pid)

    # -- actions of the service ---------------------------------------------------------------------------

    def _act(self, actions: list[Action]) -> None:
        for action in actions:
            match action:
                case Run():
                    self.start_task(self._run(action))
                case Kill():
                    self._sessions.hang_up()
                    if self.workload.empty:
                        self.in_turn(self._already_empty)()
                    self.workload.handle.kill(action.signal, action.whole)
                case Arm() | Disarm() | Extend():
                    self._timers.apply(action)
                case FindMain():
                    self._guesses = 0
                    self._find_main()
                case Changed():
                    self._service_changed()

    def _already_empty(self) -> None:
        if self.service is not None and self.workload.empty:
            self._act(self.service.group_empty())
            self._settle()

    def _timer_due(self, kind: str) -> None:
        service = self.service
        assert service is not None
        if kind == "state" and service.sub is Sub.AUTO_RESTART:
            if not self._may_restart():
                self._timers.apply(Arm(ASK_AGAIN_S))
                return
            invocation, now = self._ports.rng.token(), round(self._ports.clock.wall(), 3)
            notes = self.workload.notes
            self.workload.note(notes.restarted(service.restarts + 1, invocation, self._secrets.token_hash, now))
        self._act(service.timer(self.now(), kind))
        self._settle()

    def _may_restart(self) -> bool:
        """Whether the unit may be restarted here; asks for permission again if the lease was lost."""
        if self.workload.link is not Link.UP or self._fenced or self.placement is None:
            return False
        if not self._permission.lease_held:  # permission needs a lease: restart only units that do not
            return not self._obeys_lease and not self.workload.fenced
        is_permitted = self._permission.covers(self.placement)
        if not is_permitted and not self._permission.is_asked:
            self.start_task(self._ask_to_restart(self.placement))
        return is_permitted

    async def _ask_to_restart(self, placement: Placement) -> None:
        if not self._secrets.token:
            self._secrets.make_token()
        await self._permission.ask(placement, self._secrets.token_hash)
        self._settle()  # a start may have been requested meanwhile

    async def _run(self, action: Run) -> None:
        """Run a command of the service, once the secrets that it needs are read."""
        service = self.service
        assert service is not None
        if is_start(action.step) and not self._secrets.token:  # the previous incarnation began the start
            self._secrets.make_token()
            self.workload.note(replace(self.workload.notes, token_hash=self._secrets.token_hash))
        names = self._commands.secret_names(service.spec, action.step)
        secrets = await self._read_secrets(service, names) if names else {}
        if secrets is None:
            return
        try:
            self._commands.run(service, action, secrets)
        except (OSError, ValueError) as error:
            self._problem = str(error)
            self.in_turn(self._not_run)(action)  # after the other actions
        else:
            if service.spec.container is not None and action.step.startswith("start."):
                self.workload.empty = False  # a stop must wait until the engine has made the container, or has not

    def _not_run(self, action: Run) -> None:
        if self._spec is not None and self._spec.container is not None:
            self._ended(action.step, action.main, Exit(code=workloads.NOT_CREATED))
        elif self.service is not None:
            self._act(self.service.refused(action.step, action.main, Exit(code=203)))
            self._settle()

    async def _read_secrets(self, service: Service, names: list[str]) -> dict[str, bytes] | None:
        """Read secrets, and retry until that works; None if the start has ended meanwhile."""
        invocation, sub = self.workload.notes.invocation, service.sub
        while True:
            try:
                found: dict[str, bytes] | None = await self.ask(self._owner, ReadSecrets(tuple(names)), 10.0)
                problem = ""
            except Exception as error:  # there may be no quorum
                found, problem = None, f"its secrets cannot be read yet: {error}"
            is_current = self.service is service and service.sub is sub and self.workload.notes.invocation == invocation
            self._lacks_secrets = is_current and found is None
            if not is_current:
                return None
            self._problem = problem
            if found is not None:
                return found
            self._report()
            await self.sleep(SECRETS_AGAIN_S)

    def _service_changed(self) -> None:
        service = self.service
        assert service is not None
        if service.sub is not self._last_sub and {service.sub, self._last_sub} != {Sub.RUNNING, Sub.RELOAD}:
            self._since = self._ports.clock.wall()
        self._last_sub = service.sub
        self.workload.note(self.workload.notes.followed(service, self._since))
        if (service.is_idle or service.sub is Sub.AUTO_RESTART) and self.workload.link is Link.UP:
            if service.spec.container is None:
                self._secrets.drop()
                self.workload.handle.tidy(*execution.leftovers(service.spec, service.sub is Sub.AUTO_RESTART))
        self._health.follow(service.spec, service.is_up, self._since)
        self._report()

    # -- reporting ------------------------------------------------------------------------------------------

    def state(self) -> StateRecord:
        """The unit's state on this machine, in systemd's terms."""
        return self._reporter.state(self.service, self._loaded, self._since, self._problem)

    def metrics(self) -> Iterator[Sample]:
        """See :mod:`actors.unit.metrics`."""
        return unit_metrics(self.state(), self.actor_inbox)

    def _report(self) -> None:
        """Tell the machine the unit's state, if it has changed."""
        service = self.service
        is_awaited = service is not None and service.main_running and service.main_known
        if is_awaited and not self.workload.main_pid and not self._lacks_secrets:
            return  # the main process is being started: report when the shim answers
        if not self._health.unchecked:
            self._reporter.tell(self.state())
