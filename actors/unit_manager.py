"""The supervisor of one unit on one machine: it decides when the unit starts and stops.

It follows the unit's placement and the machine's lease, and keeps the connection to the unit's shim or container.
The service itself is run by :mod:`actors.unit.executor`, and prepared and cleaned up by :mod:`actors.unit.hooks`.
The actor may be killed at any moment: its next incarnation connects to the shim, which still has the running process,
and continues (``fleet/recovery.py``).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from fleet import withdrawal, workloads
from fleet.apps import image_volumes
from fleet.causes import Cause
from fleet.figures.port import Target
from fleet.records import StateRecord
from fleet.recovery import CONTENT_CHARS_MAX, Notes
from fleet.service import Service
from fleet.service_types import Sub
from fleet.storage.doubts import CUT_OFF
from fleet.unitfile import parser
from fleet.unitfile.spec import Condition, UnitSpec
from kernel.actor import Actor, Ref, handles
from metrics.sample import Sample

from .ports import Ports
from .storage.messages import MountBroke
from .unit import messages
from .unit.context import UnitContext
from .unit.drivers import driver_of
from .unit.executor import Callbacks, Executor
from .unit.hooks.runner import RETRY_S as SECRETS_AGAIN_S
from .unit.main_process import FIND_MAIN_S, GUESSES_MAX
from .unit.messages import (
    Assign,
    EngineDown,
    Enter,
    Exchange,
    Gone,
    Halt,
    Here,
    LeaseState,
    Placement,
    Reload,
    SetGrace,
)
from .unit.metrics import unit_metrics
from .unit.permission import ASK_AGAIN_S, Permission
from .unit.secrets import UnitSecrets
from .unit.sessions import SessionError
from .unit.withdrawal import Withdrawal
from .unit.workload import Link, Workload

__all__ = ["ASK_AGAIN_S", "FIND_MAIN_S", "GUESSES_MAX", "LEFTOVERS_S", "SECRETS_AGAIN_S", "SHIM_RETRY_S", "UnitManager"]

#: Seconds between attempts to reach a shim that was lost.
SHIM_RETRY_S = 1.0
#: Seconds between killing the processes that a previous run left and checking for them again.
LEFTOVERS_S = 0.2
#: Seconds that a killed container gets to end, while its machine cannot reach the storage.
_KILLED_S = 2.0


class UnitManager(Actor):
    """Keeps one unit in the state that its placement asks for, as far as the lease allows."""

    own_stats = True
    is_dismantled = True

    def __init__(self, unit: str, here: Here, owner: Ref, ports: Ports) -> None:
        super().__init__()
        self.unit = unit
        self.placement: Placement | None = None  # None: the unit must leave this machine
        self.workload = Workload(unit)
        self._here = here
        self._owner = owner
        self._ports = ports
        self._permission = Permission(self, owner)
        self._is_starting = False  # a start is waiting for permission, or for its conditions to be evaluated
        self._is_halted = False  # the machine shuts down
        self._is_releasing = False  # a killed container is waiting for the storage
        self._is_start_asked = False  # somebody on the machine waits for a start
        self._secrets = UnitSecrets(unit, here.id, ports.rng, ports.processes.credentials)
        context = UnitContext(unit, here, self, owner, ports, self.workload, self._secrets, self.system)
        self._executor = Executor(context, Callbacks(self._settle, self._begin_restart, self._retry_after_fence))
        self._status = self._executor.status
        self._withdrawal = Withdrawal(context, self._status, self._on_withdrawn)

    @property
    def service(self) -> Service | None:
        """The unit's state machine; None if its unit file is not known yet, or invalid."""
        return self._executor.service

    @service.setter
    def service(self, service: Service | None) -> None:
        self._executor.service = service

    def state(self) -> StateRecord:
        """The unit's state on this machine, in systemd's terms."""
        return self._status.state(self.service)

    def target(self) -> Target:
        """What the machine's monitor needs to measure the unit."""
        workload, service = self.workload, self.service
        volumes, replicated = service.spec.volumes if service is not None else (), dict(workload.notes.mounts)
        return Target(
            self.unit,
            is_running=not workload.empty or bool(workload.main_pid),
            pid=workload.main_pid,
            container=workload.container,
            restarts=service.restarts if service is not None else 0,
            ends=tuple(run.ended for run in workload.notes.runs),
            volumes=tuple(volume for volume in volumes if volume not in replicated),
        )

    def metrics(self) -> Iterator[Sample]:
        """The metrics of the unit and of this actor."""
        return unit_metrics(self.state(), self.actor_inbox)

    # -- lifecycle ----------------------------------------------------------------------------------

    def on_start(self) -> None:
        """Ask for the placement: the previous incarnation's may be out of date."""
        self._owner.offer(messages.Started(self.unit))

    def on_stop(self) -> None:
        """Disconnect from the shim, which keeps running."""
        self._executor.sessions.close()
        self.workload.close()

    def on_failure(self, *_: Any) -> None:
        """Disconnect; the next incarnation connects again."""
        self.on_stop()

    def dismantle(self) -> None:
        """The executor has cycles of its own."""
        self._executor.dismantle()
        super().dismantle()

    def _load(self, placement: Placement) -> None:
        self._status.loaded = placement
        here = self._here
        machine = here.specifiers or parser.MachineSpecifiers(here.id, here.name, here.boot_id)
        try:
            self.service = Service(parser.load_shared(self.unit, placement.content, machine))
            self._status.problem = ""
        except ValueError as error:  # it was checked when it was submitted, but perhaps by another version
            self.service = None
            self._status.problem = str(error)

    @property
    def _spec(self) -> UnitSpec | None:
        return self.service.spec if self.service is not None else None

    @property
    def _runner(self) -> workloads.Runner | None:
        """What runs the unit: this machine's process runner, or its container engine; None if that is missing."""
        if self._spec is not None:
            return driver_of(self._spec).runner(self._ports)
        containers = self._ports.containers
        is_container = containers is not None and self.unit in containers.existing()
        return containers if is_container else self._ports.processes

    @property
    def _obeys_lease(self) -> bool:
        """Whether the unit must stop when the machine loses its lease."""
        if self._spec is None or self.placement is None or self.placement.mounts:
            return True
        return self._spec.on_partition != "keep" and not self.placement.keeps_running

    @property
    def _keeps_volumes(self) -> bool:
        """Whether the volumes of the unit's image are handed from one container to the next, even without names."""
        return self._spec is not None and bool(self._spec.application) and self._spec.type != "oneshot"

    def _note_unnamed_volumes(self) -> None:
        """The scheduler must know of such data, which is not in the unit's file."""
        spec, containers = self._spec, self._ports.containers
        if spec is not None and spec.container is not None and containers is not None and self._keeps_volumes:
            self._status.has_unnamed_volumes = bool(image_volumes.unmounted(spec, containers.image_volumes(self.unit)))

    def _connect(self) -> None:
        if self.workload.link is Link.UNOPENED:
            self.workload.link = Link.OPENING
        runner = self._runner
        if runner is not None:
            self.workload.open(runner, self._obeys_lease, self.in_turn(self._on_event))
            if self._keeps_volumes:
                self.workload.handle.keep_volumes()
        elif self.placement is None:
            self._owner.offer(Gone(self.unit))
        else:
            self._status.problem = "this machine has no engine for containers (see the key engine of its configuration)"
            self.after(SHIM_RETRY_S, self._connect)
            self._executor.report()

    # -- messages of the machine actor ----------------------------------------------------------------

    @handles(Assign)
    def _on_assign(self, message: Assign) -> None:
        if self._is_halted and message.placement is not None:
            return
        old, new = self.placement, message.placement
        self.placement = self._status.assigned = new
        if self.workload.link is Link.UNOPENED:
            if new is not None:
                self._load(new)
            self._connect()
            return
        if new is None:
            self._stop_unit()
        elif old is None or old.start != new.start:  # changed or restarted: stop what runs first
            if self.service is not None and not self.service.is_idle:
                self._stop_unit()
            else:
                self._load(new)
        self._settle()

    @handles(LeaseState)
    def _on_lease(self, message: LeaseState) -> None:
        self._permission.follow_lease(message.held)
        self._status.invalidate()  # the store deleted the unit's state with the previous lease
        if self.workload.link in (Link.UNOPENED, Link.OPENING):
            return  # what runs is not known yet: a running unit would be reported as inactive
        self._executor.report()
        self._restart_after_fence()
        self._settle()

    def _restart_after_fence(self) -> None:
        """Restart a unit that the fence has stopped, once the lease is held; such a stop is not a failure."""
        service = self.service
        if not self._executor.was_fenced or service is None:
            return
        if not self._permission.lease_held or self.workload.link is not Link.UP:
            return
        if service.sub is Sub.AUTO_RESTART and self.workload.empty:
            self._executor.was_fenced = False  # it had ended before, and restarts anyway
        elif service.is_idle and not self.workload.empty:  # KillMode= spared some processes
            self.workload.kill_all()
            self._retry_after_fence()
        elif service.is_idle:
            self._executor.was_fenced = False
            self._executor.reset(service)
            self._executor.report()
            self._settle()

    def _retry_after_fence(self) -> None:
        self.after(SHIM_RETRY_S, self._restart_after_fence)

    @handles(MountBroke)
    def _on_mount_broke(self, message: MountBroke) -> bool:
        """As after the fence, the unit starts again whatever its Restart= says; so does one that has just failed."""
        service, executor = self.service, self._executor
        if self.workload.link is not Link.UP:
            return False
        if service is None or message.volume not in dict(self.workload.notes.mounts):
            return True
        if not self.workload.empty:
            self.workload.kill_all()
            if message.problem == CUT_OFF and not self._is_releasing:
                self.start_task(self._release_hung())
        elif service.active == "activating" and service.sub is not Sub.AUTO_RESTART:
            self._stop_now()
        elif service.active != "failed" or service.spec.type == "oneshot":
            return True
        executor.was_fenced = True
        self._status.set_problem(f"the mount of its volume {message.volume} broke: {message.problem}", Cause.STORAGE)
        self._retry_after_fence()
        return True

    async def _release_hung(self) -> None:
        """With Ceph's kernel client, even a killed container waits for the storage.  Its successor must not."""
        self._is_releasing = True
        while not self.workload.empty and self.workload.link is Link.UP:
            await self.sleep(_KILLED_S)
            if not self.workload.empty:
                await self._release(kills=True)
        self._is_releasing = False

    @handles(EngineDown)
    async def _on_engine_down(self, _: EngineDown) -> None:
        if self.service is None or self.service.is_idle or self.workload.link is not Link.UP:
            await self._release(kills=False)

    async def _release(self, kills: bool) -> None:
        """Give up an unplaced container on the kernel's word.  Its files stay, and the machine cleans up later."""
        containers = self._ports.containers
        if self.placement is not None or containers is None or self.workload.runner is not containers:
            return
        if await self.outcome(lambda done: containers.release(self.unit, lambda found: done(found, None), kills)):
            self.workload.link = Link.ENDING
            if self.service is not None:
                self._executor.hooks.clean_up(self.service.spec, False)
            self._owner.offer(Gone(self.unit))

    @handles(Halt)
    def _on_halt(self, _: Halt) -> bool:
        service = self.service
        if service is None or self.workload.link is Link.LOST:
            return True
        if self.placement is None or self.workload.link is not Link.UP:
            return service.is_idle
        if not self._is_halted:
            if service.is_idle or (service.sub is Sub.EXITED and not service.spec.exec_stop):
                return True
            self._is_halted = True
            self.placement = dataclasses.replace(self.placement, launched=False, withdraws=False)
            self._status.assigned = self.placement
            self._settle()
        if self._withdrawal.is_active and not self._permission.lease_held:  # nobody can confirm it
            self._stop_now()
        if service.is_idle:  # without the notes of this run, the unit starts after the boot whatever its Restart= says
            self.workload.note(Notes(runs=self.workload.notes.runs))
        return service.is_idle

    @handles(Reload)
    def _on_reload(self, _: Reload) -> None:
        if self.service is not None:
            self._executor.act(driver_of(self.service.spec).reload(self.service, self.workload))

    @handles(SetGrace)
    def _on_set_grace(self, message: SetGrace) -> bool:
        self._executor.set_grace(message.seconds, message.within)
        return True

    @handles(Enter)
    def _on_enter(self, message: Enter) -> str:
        service = self.service
        if service is not None and service.spec.one_off and service.active == "failed":
            raise SessionError(f"{self.unit} has failed: {self._status.problem or service.last_exit}")
        if service is None or service.active in ("inactive", "failed") or self.workload.link is not Link.UP:
            raise SessionError(f"{self.unit} does not run")
        return self._executor.sessions.enter(message, self._executor.commands, service.spec)

    @handles(Exchange)
    def _on_exchange(self, message: Exchange) -> Any:
        return self._executor.sessions.exchange(message)

    # -- following the placement ------------------------------------------------------------------------

    def _settle(self) -> None:
        """Take the next step towards the placement, unless one is in progress."""
        workload, placement = self.workload, self.placement
        if self._withdrawal.is_active:
            self._stop_unit()  # it may have ended by itself, or by the fence
        if workload.link is not Link.UP:
            return
        is_idle = self.service is None or self.service.is_idle
        if placement is None:
            if is_idle:
                workload.quit()
            return
        if is_idle and workload.notes.invocation and workload.notes.start != placement.start:
            self._load(placement)
        if (is_idle and self._needs_new_shim(placement)) or self._runner is not workload.runner:
            workload.quit()  # ``Lost`` follows, then a new connection to the right shim or container
        elif self.service is None:
            self._executor.report()
        elif not placement.launched or placement.withdraws:
            if self.service.wanted or not is_idle:
                self._stop_unit()
            self._executor.report()
        elif placement.is_done:
            self._executor.report()
        elif is_idle and not self.service.wanted and self._may_ask_to_start():
            self.start_task(self._start(placement))
        self._decline_start(placement)

    def _needs_new_shim(self, placement: Placement) -> bool:
        """One that has run the unit without replicated volumes may be of a version that would not mount them."""
        workload = self.workload
        gains_mounts = bool(placement.mounts and workload.notes.invocation and not workload.notes.mounts)
        return workload.fenced != self._obeys_lease or (gains_mounts and workload.runner is self._ports.processes)

    def _may_ask_to_start(self) -> bool:
        is_busy = self._is_starting or self._permission.is_asked
        return self._permission.lease_held and not self._executor.was_fenced and not is_busy

    def _decline_start(self, placement: Placement) -> None:
        """Answer a request to start, once it is certain that no start follows."""
        service = self.service
        stays_idle = service is None or (service.is_idle and (service.wanted or not placement.launched))
        if self._is_start_asked and stays_idle:
            self._is_start_asked = False
            self.workload.handle.decline_start()

    # -- stopping ---------------------------------------------------------------------------------------

    def _stop_unit(self) -> None:
        """Stop the unit as planned: one that has traffic leaves it first, and is then stopped whatever comes."""
        service = self.service
        if service is None:
            return
        lingers = self.placement is not None and self.placement.withdraws
        is_final = self.placement is None or not self.placement.launched
        may_wait = service.is_up and (lingers or not self._status.is_withdrawn)
        if may_wait and (self._withdrawal.is_active or self._withdrawal.begin(service.spec, lingers, is_final)):
            service.wanted = False  # Restart= does not apply any more
            self._executor.report()
        else:
            self._stop_now()

    def _stop_now(self) -> None:
        self._withdrawal.end()
        if self.service is not None:
            self._executor.act(self.service.stop(restarting=self.placement is not None and self.placement.launched))

    def _on_withdrawn(self) -> None:
        self._stop_unit()
        self._settle()

    def _unwanted_run(self, event: workloads.Hello) -> Placement | None:
        """The placement of the run that a shim has, if that run must end and can be adopted for its stop."""
        notes, placement = Notes.load(event.notes), self.placement
        is_running = any(known.main for known in event.processes.values()) or (notes.unknown_main and not event.empty)
        is_stopping = self.service is not None and self.service.active == "deactivating"
        if not is_running or is_stopping:
            return None
        if placement is not None and placement.start == notes.start:
            return placement if self._withdrawal.is_active or placement.withdraws or not placement.launched else None
        if not notes.content:
            return self._status.loaded if self._withdrawal.is_active else None
        return Placement(self.unit, notes.content, notes.hash, False, notes.fence, notes.run)

    # -- starting and restarting ------------------------------------------------------------------------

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
        self._status.problem = unmet.complaint if unmet is not None else ""
        self._begin_run(service)
        if unmet is not None:
            self._executor.act(service.settled("assert" if unmet.is_assert else "success", service.last_exit))
        else:
            self._executor.act(service.start(self.now()))

    def _can_start(self, service: Service) -> bool:
        is_next = self.service is service and service.is_idle and not service.wanted
        is_wanted = self.placement is not None and self.placement.launched and not self.placement.is_done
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
        """Store the notes of a new run in the shim."""
        assert self.placement is not None
        content = self.placement.content
        needs_stop = withdrawal.may_have_traffic(service.spec) or self.placement.writes
        notes = Notes(
            hash=self.placement.hash,
            fence=self.placement.fence,
            run=self.placement.run,
            invocation=self._ports.rng.token(),
            restarts=service.restarts,
            began=round(self._ports.clock.wall(), 3),
            runs=self.workload.notes.runs,
            content=content if needs_stop and len(content) <= CONTENT_CHARS_MAX else "",
            mounts=self.placement.mounts,
            follows_storage=self.placement.follows_storage,
        )
        self.workload.note(self._executor.hooks.allocate(service.spec, notes))

    def _begin_restart(self, service: Service) -> bool:
        """Store the notes of an automatic restart, if it may begin now."""
        if not self._may_restart():
            return False
        invocation, now = self._ports.rng.token(), round(self._ports.clock.wall(), 3)
        notes = self.workload.notes
        self.workload.note(notes.restarted(service.restarts + 1, invocation, self._secrets.token_hash, now))
        return True

    def _may_restart(self) -> bool:
        """Whether the unit may be restarted here; asks for permission again if the lease was lost."""
        if self.workload.link is not Link.UP or self._executor.was_fenced or self.placement is None:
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

    # -- events of the shim or the engine ---------------------------------------------------------------

    def _on_event(self, event: workloads.Event) -> None:
        if self._executor.sessions.on_event(event):
            return
        if self._spec is not None:
            event = driver_of(self._spec).translate(event)
        if isinstance(event, workloads.Started) and event.step.startswith("start."):
            self._is_start_asked = False
        if isinstance(event, workloads.Hello | workloads.Lost) or (isinstance(event, workloads.Started) and event.main):
            self._note_unnamed_volumes()
        match event:
            case workloads.Hello():
                self._on_hello(event)
            case workloads.Lost():
                self._on_lost(event)
            case workloads.StartAsked():
                self._on_start_asked()
            case _:
                self._executor.on_event(event)

    def _on_hello(self, event: workloads.Hello) -> None:
        unwanted = self._unwanted_run(event)
        if unwanted is None:
            self._executor.on_hello(event, self.placement)
        else:
            if self.workload.link is Link.OPENING:
                self._load(unwanted)
            self._status.is_muted = True
            self._executor.on_hello(event, unwanted)
            self._status.is_muted = False
            self._stop_unit()
            self._executor.report()
        self._restart_after_fence()
        self._settle()

    def _on_start_asked(self) -> None:
        """Begin a new run, under the same conditions as any other: the placement, the lease and the permission."""
        self._is_start_asked = True
        service = self.service
        if service is not None and not service.is_idle:
            self._executor.act(service.restart())
        elif service is not None and service.wanted:
            self._executor.reset(service)
        self._settle()

    def _on_lost(self, event: workloads.Lost) -> None:
        runner = self.workload.runner
        assert runner is not None
        self._executor.sessions.on_lost()
        # A container that has ended without its engine is still there; :meth:`_release` gives it up.
        is_left = runner is self._ports.containers and self.workload.link is Link.UP
        if self.placement is None and self.unit not in runner.existing():  # it never ran
            event, is_left = replace(event, gone=True), False
        self.workload.on_lost(event)
        if event.gone and self.placement is None and not is_left:
            runner.forget(self.unit)
            self._owner.offer(Gone(self.unit))
            return
        self._status.set_problem(event.error, Cause.MACHINE)
        if event.gone and self.service is not None:
            self._executor.act(self.service.lost())
        self._executor.report()
        self.after(SHIM_RETRY_S, self._connect)
