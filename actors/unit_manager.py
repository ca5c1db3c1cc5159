"""The unit manager is the supervisor of one unit on one machine. It decides when the unit starts and stops.

It follows the unit's placement and the machine's lease, and keeps the connection to the unit's *workload*: either a
container, or the shim that is the parent of the unit's processes. Whenever one of these changes, ``_settle`` takes the
next step towards what the placement asks for. The service's state machine is driven by :mod:`actors.unit.executor`, and
each run is prepared and cleaned up by :mod:`actors.unit.hooks`.

A unit starts only with *permission*, which the machine actor gives once the store records that the unit runs here. If
the lease is not renewed in time, the *fence* stops an exclusive unit without this actor's help.

The actor may be killed at any moment without disturbing the unit. It keeps *notes* about the current run in the shim,
and its next incarnation reconnects and continues from them (see ``argosy_core/rules/recovery.py``).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from argosy_core.rules import withdrawal, workloads
from argosy_core.rules.apps.data import host_names, image_volumes
from argosy_core.rules.causes import Cause
from argosy_core.rules.container.host_names import Naming
from argosy_core.rules.figures.port import Target
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.sides import side_of, unit_of
from argosy_core.rules.recovery import CONTENT_CHARS_MAX, Notes
from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Sub
from argosy_core.rules.storage.doubts import CUT_OFF
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import Condition, UnitSpec
from kernel.actor import Actor, Ref, handles
from metrics.sample import Sample

from .network.attachments import Detach, StillAttached
from .ports import Ports
from .replica.messages import Status
from .storage.messages import MountBroke
from .unit import messages
from .unit.context import UnitContext
from .unit.drivers import driver_of
from .unit.executor import Callbacks, Executor
from .unit.hooks.runner import RETRY_S as SECRETS_AGAIN_S
from .unit.main_process import FIND_MAIN_S, GUESSES_MAX
from .unit.messages import (
    Assign,
    DiscardContainer,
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

#: Seconds between attempts to reconnect to a shim, or to restart a unit that the fence has stopped.
SHIM_RETRY_S = 1.0
#: Seconds between killing the processes that a previous run left and checking for them again.
LEFTOVERS_S = 0.2
#: Seconds to wait for a killed unit to exit before it is given up, while the machine cannot reach the storage.
_KILLED_S = 2.0


class UnitManager(Actor):
    """This actor keeps one unit in the state that its placement asks for, as far as the lease allows."""

    own_stats = True
    is_dismantled = True

    def __init__(self, unit: str, here: Here, owner: Ref, ports: Ports) -> None:
        super().__init__()
        #: The local name of the side of the unit that it supervises; see ``argosy_core/rules/records/sides.py``.
        self.unit = unit
        #: The unit's current placement. None means that it must leave this machine, or that none has arrived yet.
        self.placement: Placement | None = None
        self.workload = Workload(unit)
        self._here = here
        #: The machine actor.
        self._owner = owner
        self._ports = ports
        self._permission = Permission(self, owner)
        #: Whether a start is waiting for permission, or for its conditions to be evaluated.
        self._is_starting = False
        #: Whether the unit was told to stop because the machine is shutting down. New placements are then ignored.
        self._is_halted = False
        #: Whether :meth:`_release_hung` is running.
        self._is_releasing = False
        #: Whether a local ``systemctl start`` or ``systemctl restart`` is waiting for its answer.
        self._is_start_asked = False
        self._secrets = UnitSecrets(unit, here.id, ports.rng, ports.processes.credentials)
        context = UnitContext(
            unit=unit,
            here=here,
            turns=self,
            machine=owner,
            ports=ports,
            workload=self.workload,
            secrets=self._secrets,
            system=self.system,
            holds_lease=self._permission.holds_lease,
        )
        self._executor = Executor(context, Callbacks(self._settle, self._begin_restart, self._retry_after_fence))
        self._status = self._executor.status
        self._withdrawal = Withdrawal(context, self._status, self._on_withdrawn)

    @property
    def service(self) -> Service | None:
        """Return the unit's state machine, or None if its unit file is invalid or not known yet."""
        return self._executor.service

    @service.setter
    def service(self, service: Service | None) -> None:
        self._executor.service = service

    def state(self) -> StateRecord:
        """Return the unit's state on this machine, in systemd's terms."""
        return self._status.state(self.service)

    def target(self) -> Target:
        """Return what the machine's monitor needs to measure the unit: its process, container and local volumes."""
        workload = self.workload
        service = self.service
        volumes = service.spec.volumes if service is not None else ()
        replicated = dict(workload.notes.mounts)
        return Target(
            unit=unit_of(self.unit),
            is_running=not workload.empty or bool(workload.main_pid),
            pid=workload.main_pid,
            container=workload.container,
            restarts=service.restarts if service is not None else 0,
            ends=tuple(run.ended for run in workload.notes.runs),
            volumes=tuple(volume for volume in volumes if volume not in replicated),
        )

    @property
    def is_in_front(self) -> bool:
        """Return whether this actor stands for the unit. Of two sides, the one that serves gets the unit's path."""
        return not side_of(self.actor_ref.path)

    def metrics(self) -> Iterator[Sample]:
        """Return the metrics of the unit and of this actor's mailbox."""
        return unit_metrics(self.state(), self.actor_inbox) if self.is_in_front else iter(())

    # -- lifecycle ----------------------------------------------------------------------------------

    def on_start(self) -> None:
        """Ask the machine actor for the unit's current placement and for the state of the lease."""
        self._owner.offer(messages.Started(self.unit))

    def on_stop(self) -> None:
        """Close the operators' sessions and disconnect from the workload, which keeps running."""
        self._executor.sessions.close()
        self.workload.close()

    def on_failure(self, *_: Any) -> None:
        """Disconnect as for a normal stop. The next incarnation of this actor connects again."""
        self.on_stop()

    def dismantle(self) -> None:
        """Break the executor's reference cycles as well as this actor's, so that their memory is freed."""
        self._executor.dismantle()
        super().dismantle()

    def _load(self, placement: Placement) -> None:
        """Parse a placement's unit file into a new, idle state machine. An invalid file becomes the unit's problem."""
        self._status.loaded = placement
        here = self._here
        specifiers = here.specifiers or parser.MachineSpecifiers(here.id, here.name, here.boot_id)
        try:
            spec = parser.load_shared(placement.unit, placement.content, specifiers)
            self.service = Service(spec)
            self._status.problem = ""
        except ValueError as error:  # The file was validated when it was submitted, but perhaps by another version.
            self.service = None
            self._status.problem = str(error)

    @property
    def _spec(self) -> UnitSpec | None:
        """Return the parsed unit file, or None if it is invalid or not known yet."""
        return self.service.spec if self.service is not None else None

    @property
    def _runner(self) -> workloads.Runner | None:
        """Return the process runner or the container engine of this unit, or None if it needs an engine and has none.

        Without a unit file, the choice depends on whether a container of the unit exists.
        """
        if self._spec is not None:
            return driver_of(self._spec).runner(self._ports)
        containers = self._ports.containers
        is_container = containers is not None and self.unit in containers.existing()
        return containers if is_container else self._ports.processes

    @property
    def _obeys_lease(self) -> bool:
        """Return whether the unit must stop when the machine loses its lease.

        A unit without replicated volumes is exempt if its file has ``OnPartition=keep``, or if the scheduler has chosen
        that as its default. A unit whose file or placement is unknown must stop, because that is the safe choice.
        """
        if self._spec is None or self.placement is None or self.placement.mounts:
            return True
        return self._spec.on_partition != "keep" and not self.placement.keeps_running

    @property
    def _keeps_volumes(self) -> bool:
        """Return whether each container of the unit inherits the previous one's anonymous volumes, as under Compose.

        This applies to the services of applications, but not to jobs.
        """
        return self._spec is not None and bool(self._spec.application) and self._spec.type != "oneshot"

    def _note_unnamed_volumes(self) -> None:
        """Record in the unit's state whether its image declares anonymous volumes that may hold data.

        The scheduler must know of such data before it moves the unit, and cannot see it in the unit file.
        """
        spec = self._spec
        containers = self._ports.containers
        if spec is not None and spec.container is not None and containers is not None and self._keeps_volumes:
            declared_volumes = containers.image_volumes(self.unit)
            self._status.has_unnamed_volumes = bool(image_volumes.unmounted(spec, declared_volumes))

    def _note_host_name(self) -> None:
        """Record the container's host name in the unit's state, so that the scheduler can pass it on."""
        containers = self._ports.containers
        self._status.naming = Naming()
        if self._spec is not None and containers is not None and host_names.keeps_name(self._spec):
            self._status.naming = containers.naming(self.unit)

    def _connect(self) -> None:
        """Open the connection to the unit's shim or container, which answers with a ``Hello`` or a ``Lost`` event.

        If the unit needs a container engine and the machine has none, report that and try again later. Such a unit is
        reported as gone if it has no placement any more.
        """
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
        """Adopt a new placement, or the lack of one, and stop the current run if it no longer matches.

        The first assignment only opens the connection to the workload, because what runs is not known before that.
        """
        if self._is_halted and message.placement is not None:
            return
        old = self.placement
        new = message.placement
        self.placement = new
        self._status.assigned = new
        if new is not None:
            self._withdrawal.is_superseded = new.is_superseded
        if self.workload.link is Link.UNOPENED:
            if new is not None:
                self._load(new)
            self._connect()
            return
        if new is None:
            self._stop_unit()
        elif old is None or old.start != new.start:
            # The unit was changed, restarted or placed anew. Whatever runs must stop before the new file is loaded.
            if self.service is not None and not self.service.is_idle:
                self._stop_unit()
            else:
                self._load(new)
        elif (old.trial, old.insight) != (new.trial, new.insight) and self.workload.link is not Link.OPENING:
            self._executor.report()
        self._settle()

    @handles(LeaseState)
    def _on_lease(self, message: LeaseState) -> None:
        """Handle the gain or loss of the machine's lease: report the state again, and resume a start that waited."""
        self._permission.follow_lease(message.held)
        self._status.invalidate()  # The store deletes the unit's state together with the previous lease.
        if self.workload.link in (Link.UNOPENED, Link.OPENING):
            return  # What runs is not known yet, so a running unit would be reported as inactive.
        self._executor.report()
        self._restart_after_fence()
        self._settle()

    def _restart_after_fence(self) -> None:
        """Restart a unit that the fence has stopped, once the lease is held again and none of its processes is left.

        Such a stop is not the unit's failure, so the unit restarts regardless of its ``Restart=`` setting.
        """
        service = self.service
        if not self._executor.was_fenced or service is None:
            return
        if not self._permission.lease_held or self.workload.link is not Link.UP:
            return
        if service.sub is Sub.AUTO_RESTART and self.workload.empty:
            self._executor.was_fenced = False  # The unit had ended before the fence, and restarts anyway.
        elif service.is_idle and not self.workload.empty:  # KillMode= has spared some processes.
            self.workload.kill_all()
            self._retry_after_fence()
        elif service.is_idle:
            self._executor.was_fenced = False
            self._executor.reset(service)
            self._executor.report()
            self._settle()

    def _retry_after_fence(self) -> None:
        """Schedule another attempt to restart a unit that the fence has stopped."""
        self.after(SHIM_RETRY_S, self._restart_after_fence)

    @handles(MountBroke)
    def _on_mount_broke(self, message: MountBroke) -> bool:
        """End a run whose replicated volume is no longer mounted properly, and arrange for a new run.

        As after a stop by the fence, the unit restarts regardless of its ``Restart=`` setting. So does a service that
        has already failed, since the broken mount may be the cause. The reply is False if the message could not be
        handled because the workload is not connected.
        """
        service = self.service
        if self.workload.link is Link.ENDING and message.problem == CUT_OFF:
            self.start_task(self._release_hung())  # Its stop has timed out, and its processes still hang.
        if self.workload.link is not Link.UP:
            return False
        if service is None or message.volume not in dict(self.workload.notes.mounts):
            return True
        if not self.workload.empty:
            self.workload.kill_all()
            if message.problem == CUT_OFF:
                self.start_task(self._release_hung())
        elif service.active == "activating" and service.sub is not Sub.AUTO_RESTART:
            self._stop_now()
        elif service.active != "failed" or service.spec.type == "oneshot":
            return True  # Nothing runs, and this is not a failed service that deserves another run.
        self._executor.was_fenced = True
        self._status.set_problem(f"the mount of its volume {message.volume} broke: {message.problem}", Cause.STORAGE)
        self._retry_after_fence()
        return True

    async def _release_hung(self) -> None:
        """Keep trying to give up a killed unit that cannot exit while the storage is unreachable.

        With Ceph's kernel client, even a killed process hangs in its I/O. The unit's failover must not wait for that.
        """
        if self._is_releasing:
            return
        self._is_releasing = True
        workload = self.workload
        killed_run = workload.notes.invocation
        while True:
            await self.sleep(_KILLED_S)
            is_hung = not workload.empty and workload.notes.invocation == killed_run
            if not is_hung or workload.link not in (Link.UP, Link.ENDING) or await self._release(kills=True):
                break
        self._is_releasing = False

    @handles(EngineDown)
    async def _on_engine_down(self, _: EngineDown) -> None:
        """Try to give up a unit that must leave, without the engine, unless it is connected and known to be active."""
        if self.service is None or self.service.is_idle or self.workload.link is not Link.UP:
            await self._release(kills=False)

    async def _release(self, kills: bool) -> bool:
        """Report a unit without a placement as gone if nothing of it can run any more, and return whether it is.

        This lets the unit start elsewhere although its end cannot be confirmed as usual. Its files and its stopped
        container stay, and the machine actor removes them later. With ``kills``, its processes are killed first, and
        count as ended even if they still hang in I/O. Without it, only a container is released.
        """
        if self.placement is not None:
            return False
        containers = self._ports.containers
        release: Callable[[Callable[[bool], None]], None]
        if containers is not None and self.workload.runner is containers:
            release = partial(containers.release, self.unit, kills=kills)
        elif kills:
            release = self.workload.handle.abandon
        else:
            return False
        if not await self.outcome(lambda done: release(lambda result: done(result, None))):
            return False
        self.workload.link = Link.ENDING
        if self.service is not None:
            self._executor.hooks.clean_up(self.service.spec, is_restarting=False)
        self._owner.offer(Gone(self.unit))
        return True

    @handles(StillAttached)
    def _on_still_attached(self, message: StillAttached) -> None:
        """Release the address of a stopped unit, because a crash may have prevented that when it stopped."""
        is_idle = self.service is not None and self.service.is_idle and not self._is_starting
        if is_idle and self.workload.link is Link.UP and self.workload.empty:
            message.reply_to.offer(Detach(self.unit))

    @handles(Halt)
    def _on_halt(self, _: Halt) -> bool:
        """Stop the unit because the machine is shutting down, and reply whether the shutdown may go on without it.

        The machine actor repeats this request until the reply is True. Only the local copy of the placement is changed,
        so the unit starts again after the next boot.
        """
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
        if self._withdrawal.is_active and not self._permission.lease_held:
            self._stop_now()  # Without the lease, no ingress can confirm the withdrawal from traffic.
        if service.is_idle:
            # Drop the notes of this run, so that the unit starts after the boot regardless of its Restart= setting.
            self.workload.note(Notes(runs=self.workload.notes.runs))
        return service.is_idle

    @handles(Status)
    def _on_status(self, _: Status) -> StateRecord:
        """Reply with the unit's state, without the digest of its token."""
        return msgspec.structs.replace(self.state(), token_hash="")

    @handles(Reload)
    def _on_reload(self, _: Reload) -> None:
        """Reload the service in the way that suits its kind, such as by running its ``ExecReload=`` commands."""
        if self.service is not None:
            actions = driver_of(self.service.spec).reload(self.service, self.workload)
            self._executor.act(actions)

    @handles(DiscardContainer)
    def _on_discard_container(self, _: DiscardContainer) -> None:
        """Remove the container that the stopped unit keeps, so that its next run gets a new one."""
        if self.workload.link is Link.UP:
            self.workload.handle.discard_container()

    @handles(SetGrace)
    def _on_set_grace(self, message: SetGrace) -> bool:
        """Override the time between SIGTERM and SIGKILL for a stop that is under way, or that begins soon."""
        self._executor.set_grace(message.seconds, message.within)
        return True

    @handles(Enter)
    def _on_enter(self, message: Enter) -> str:
        """Start an operator's command inside the running unit, like ``docker exec``, and reply with the session's name.

        Raises :class:`SessionError` if the unit does not run.
        """
        service = self.service
        if service is not None and service.spec.one_off and service.active == "failed":
            raise SessionError(f"{self.unit} has failed: {self._status.problem or service.last_exit}")
        if service is None or service.active in ("inactive", "failed") or self.workload.link is not Link.UP:
            raise SessionError(f"{self.unit} does not run")
        return self._executor.sessions.enter(message, self._executor.commands, service.spec)

    @handles(Exchange)
    def _on_exchange(self, message: Exchange) -> Any:
        """Pass input to the command of an operator's session, and reply with its new output if that is requested."""
        return self._executor.sessions.exchange(message)

    # -- following the placement ------------------------------------------------------------------------

    def _settle(self) -> None:
        """Take the next step that brings the unit closer to its placement, unless a step is already in progress.

        This is the unit's reconciliation. It looks only at the current state, so it is safe to call after any change.
        """
        workload = self.workload
        placement = self.placement
        if self._withdrawal.is_active:
            self._stop_unit()  # This ends the withdrawal if the unit has exited, or the fence has stopped it.
        if workload.link is not Link.UP:
            return
        is_idle = self.service is None or self.service.is_idle
        if placement is None:
            if is_idle:
                workload.quit()
            return
        if is_idle and workload.notes.invocation and workload.notes.start != placement.start:
            self._load(placement)  # The run of an earlier placement has ended.
        if is_idle:
            self._discard_outdated_container(placement)
        if (is_idle and self._needs_new_shim(placement)) or self._runner is not workload.runner:
            workload.quit()  # A ``Lost`` event follows, and then a new connection to the right shim or container.
        elif self.service is None:
            self._executor.report()
        elif not placement.launched or placement.withdraws:
            if self.service.wanted or not is_idle:
                self._stop_unit()
            self._executor.report()
        elif placement.is_done or placement.is_superseded:
            self._executor.report()
        elif is_idle and not self.service.wanted and self._may_ask_to_start():
            # A service that is idle but ``wanted`` has ended by itself, and is not started again from here.
            self.start_task(self._start(placement))
        self._decline_start(placement)

    def _discard_outdated_container(self, placement: Placement) -> None:
        """Remove a container that was kept for another placement, so that a stopped unit holds no old image."""
        kept = self.workload.handle.kept_container()
        if kept is not None and not kept.is_for(placement.hash, placement.fence):
            self.workload.handle.discard_container()

    def _needs_new_shim(self, placement: Placement) -> bool:
        """Return whether the unit's shim must be replaced before this placement can start.

        It must if the unit has changed in whether it stops with the lease. It also must if a process unit gains its
        first replicated volumes, because the old shim may be of a version that would not mount them.
        """
        workload = self.workload
        gains_mounts = bool(placement.mounts and workload.notes.invocation and not workload.notes.mounts)
        return workload.fenced != self._obeys_lease or (gains_mounts and workload.runner is self._ports.processes)

    def _may_ask_to_start(self) -> bool:
        """Return whether a start may begin: the lease is held, and no other start or fenced run is in the way."""
        is_busy = self._is_starting or self._permission.is_asked
        return self._permission.lease_held and not self._executor.was_fenced and not is_busy

    def _decline_start(self, placement: Placement) -> None:
        """Refuse a pending ``systemctl start`` once it is certain that no start follows, so that it does not hang."""
        service = self.service
        stays_idle = service is None or (service.is_idle and (service.wanted or not placement.launched))
        if self._is_start_asked and stays_idle:
            self._is_start_asked = False
            self.workload.handle.decline_start()

    # -- stopping ---------------------------------------------------------------------------------------

    def _stop_unit(self) -> None:
        """Stop the unit gracefully. A unit that serves traffic is first *withdrawn*, so that its requests can finish.

        This is called again when the withdrawal is over, and then stops the unit, even if the placement wants it again
        by then. The exception is a placement with ``withdraws``, which keeps the unit running outside the traffic until
        the next placement arrives.
        """
        service = self.service
        if service is None:
            return
        only_withdraws = self.placement is not None and self.placement.withdraws
        is_final = self.placement is None or not self.placement.launched
        may_wait = service.is_up and (only_withdraws or not self._status.is_withdrawn)
        if not may_wait:
            self._stop_now()
            return
        is_withdrawing = self._withdrawal.is_active
        if not is_withdrawing:
            is_withdrawing = self._withdrawal.begin(service.spec, only_withdraws, is_final)
        if is_withdrawing:
            service.wanted = False  # Restart= no longer applies if the unit exits in the meantime.
            self._executor.report()
        else:
            self._stop_now()

    def _stop_now(self) -> None:
        """Begin the service's stop sequence at once, without waiting for its requests to finish."""
        self._withdrawal.end()
        if self.service is not None:
            is_restarting = self.placement is not None and self.placement.launched
            self._executor.act(self.service.stop(restarting=is_restarting))

    def _on_withdrawn(self) -> None:
        """Continue a graceful stop, now that the unit's requests have finished or their time is up."""
        self._stop_unit()
        self._settle()

    def _unwanted_run(self, event: workloads.Hello) -> Placement | None:
        """Return the placement of a run that was found on connecting, if that run must be stopped gracefully.

        The caller adopts the run under that placement in order to stop it. If the run belongs to an earlier placement,
        that placement is rebuilt from the unit file in the shim's notes. The result is None if nothing runs, the run is
        already stopping, it is still wanted, or its unit file is not known.
        """
        notes = Notes.load(event.notes)
        placement = self.placement
        has_main_process = any(process.main for process in event.processes.values())
        is_running = has_main_process or (notes.unknown_main and not event.empty)
        is_stopping = self.service is not None and self.service.active == "deactivating"
        if not is_running or is_stopping:
            return None
        if placement is not None and placement.start == notes.start:
            must_stop = self._withdrawal.is_active or placement.withdraws or not placement.launched
            return placement if must_stop else None
        if not notes.content:
            return self._status.loaded if self._withdrawal.is_active else None
        unit = unit_of(self.unit)
        side = side_of(self.unit)
        return Placement(unit, notes.content, notes.hash, launched=False, fence=notes.fence, run=notes.run, side=side)

    # -- starting and restarting ------------------------------------------------------------------------

    async def _start(self, placement: Placement) -> None:
        """Ask the machine actor for permission to run the unit, and start it if that is granted.

        After a refusal, the next attempt follows after a delay, or at once if the placement has changed in the
        meantime.
        """
        self._is_starting = True
        self._secrets.make_token()
        await self._permission.ask(placement, self._secrets.token_hash)
        is_permitted = self._permission.covers(self.placement)
        if is_permitted:
            await self._start_permitted()
        self._is_starting = False
        if is_permitted or self.placement != placement:
            self._settle()
        else:
            self.after(ASK_AGAIN_S, self._settle)

    async def _start_permitted(self) -> None:
        """Start a service that has permission to run, after checking the unit file's conditions.

        An unmet ``Condition...=`` skips the start, and an unmet ``Assert...=`` fails it. If processes of a previous run
        are left, they are killed instead, and the start is left to the next attempt.
        """
        service = self.service
        if service is None or not self._can_start(service):
            return
        if not self.workload.empty:
            self.workload.kill_all()
            await self.sleep(LEFTOVERS_S)
            return
        unmet = await self._unmet_condition(service.spec)
        if not self._can_start(service):  # Other messages were handled while the conditions were evaluated.
            return
        self._status.problem = unmet.complaint if unmet is not None else ""
        self._begin_run(service)
        if unmet is not None:
            result = "assert" if unmet.is_assert else "success"
            self._executor.act(service.settled(result, service.last_exit))
        else:
            self._executor.act(service.start(self.now()))

    def _can_start(self, service: Service) -> bool:
        """Return whether this service still awaits its start, and the placement, permission and link allow it."""
        awaits_start = self.service is service and service.is_idle and not service.wanted
        placement = self.placement
        is_wanted = placement is not None and placement.launched and not (placement.is_done or placement.is_superseded)
        return awaits_start and is_wanted and self._permission.covers(self.placement) and self.workload.link is Link.UP

    async def _unmet_condition(self, spec: UnitSpec) -> Condition | None:
        """Evaluate the unit's conditions and assertions on this machine. Return one that is not met, or None."""
        if not spec.conditions:
            return None
        short_name = self._here.name.split(".")[0]
        host_names = (self._here.name, short_name, self._here.id)  # ConditionHost= may match any of these.
        unmet: Condition | None = await self.outcome(
            lambda done: self._ports.processes.unmet(spec.conditions, host_names, lambda found: done(found, None))
        )
        return unmet

    def _begin_run(self, service: Service) -> None:
        """Store the notes of a new run in the shim, so that a later incarnation of this actor can adopt the run.

        For a unit that serves traffic or writes to storage, the notes include the unit file unless it is too long. The
        run can then be stopped gracefully even if its placement is gone.
        """
        assert self.placement is not None
        content = self.placement.content
        needs_graceful_stop = withdrawal.may_have_traffic(service.spec) or self.placement.writes
        notes = Notes(
            hash=self.placement.hash,
            fence=self.placement.fence,
            run=self.placement.run,
            invocation=self._ports.rng.token(),
            restarts=service.restarts,
            began=round(self._ports.clock.wall(), 3),
            runs=self.workload.notes.runs,
            content=content if needs_graceful_stop and len(content) <= CONTENT_CHARS_MAX else "",
            mounts=self.placement.mounts,
            follows_storage=self.placement.follows_storage,
            host_name=self.placement.host_name,
            is_on_trial=self.placement.trial is not None,
        )
        notes = self._executor.hooks.allocate(service.spec, notes)  # The hooks add the run's resources, such as ports.
        self.workload.note(notes)

    def _begin_restart(self, service: Service) -> bool:
        """Return whether an automatic restart may begin now, and if so, store the notes of the new run in the shim."""
        if not self._may_restart():
            return False
        invocation = self._ports.rng.token()
        now = round(self._ports.clock.wall(), 3)
        notes = self.workload.notes
        self.workload.note(notes.restarted(service.restarts + 1, invocation, self._secrets.token_hash, now))
        return True

    def _may_restart(self) -> bool:
        """Return whether the unit may restart automatically now.

        Losing the lease revokes the permission to run. If the lease is held again, this asks for a new permission in
        the background, so that a later attempt can succeed.
        """
        if self.workload.link is not Link.UP or self._executor.was_fenced or self.placement is None:
            return False
        if self.placement.is_superseded:
            return False  # The newer version may have migrated the data.
        if not self._permission.lease_held:
            # There is no permission without the lease, so only a unit that keeps running without it may restart.
            return not self._obeys_lease and not self.workload.fenced
        is_permitted = self._permission.covers(self.placement)
        if not is_permitted and not self._permission.is_asked:
            self.start_task(self._ask_to_restart(self.placement))
        return is_permitted

    async def _ask_to_restart(self, placement: Placement) -> None:
        """Ask the machine actor for permission to restart, keeping the unit's token if it has one."""
        if not self._secrets.token:
            self._secrets.make_token()
        await self._permission.ask(placement, self._secrets.token_hash)
        self._settle()  # A start may have been requested in the meantime.

    # -- events of the shim or the engine ---------------------------------------------------------------

    def _on_event(self, event: workloads.Event) -> None:
        """Dispatch an event of the shim or the container engine to a session, to this actor, or to the executor."""
        if self._executor.sessions.on_event(event):
            return
        if self._spec is not None:
            event = driver_of(self._spec).translate(event)
        if isinstance(event, workloads.Started) and event.step.startswith("start."):
            self._is_start_asked = False  # The start of ExecStart= answers a pending ``systemctl start``.
        if isinstance(event, workloads.Hello | workloads.Lost) or (isinstance(event, workloads.Started) and event.main):
            self._note_unnamed_volumes()
        if isinstance(event, workloads.Hello | workloads.Started):
            self._note_host_name()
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
        """Handle a new connection to the workload: adopt what runs there, and stop it if it is no longer wanted."""
        unwanted = self._unwanted_run(event)
        if unwanted is None:
            self._executor.on_hello(event, self.placement)
        else:
            if self.workload.link is Link.OPENING:
                self._load(unwanted)
            # The run is adopted only to be stopped. Reports are muted so that it is not announced for traffic again.
            self._status.is_muted = True
            self._executor.on_hello(event, unwanted)
            self._status.is_muted = False
            self._stop_unit()
            self._executor.report()
        self._restart_after_fence()
        self._settle()

    def _on_start_asked(self) -> None:
        """Handle a local ``systemctl start``, ``systemctl restart`` or ``docker restart`` by preparing a new run.

        Like any other run, it begins only if the placement, the lease and the permission allow it.
        """
        self._is_start_asked = True
        service = self.service
        if service is not None and not service.is_idle:
            self._executor.act(service.restart())
        elif service is not None and service.wanted:
            self._executor.reset(service)
        self._settle()

    def _on_lost(self, event: workloads.Lost) -> None:
        """Handle the end of the connection to the workload: report the unit as gone, or reconnect after a delay.

        The unit is gone once it has no placement and nothing of it is left. ``event.gone`` means that none of its
        processes runs; without it, their state is unknown.
        """
        runner = self.workload.runner
        assert runner is not None
        self._executor.sessions.on_lost()
        # A container that has exited while its engine was down still exists, until :meth:`_release` gives it up.
        container_remains = runner is self._ports.containers and self.workload.link is Link.UP
        if self.placement is None and self.unit not in runner.existing():  # The unit never ran here.
            event = replace(event, gone=True)
            container_remains = False
        self.workload.on_lost(event)
        if event.gone and self.placement is None and not container_remains:
            runner.forget(self.unit)
            self._owner.offer(Gone(self.unit))
            return
        self._status.set_problem(event.error, Cause.MACHINE)
        if event.gone and self.service is not None:
            self._executor.act(self.service.lost())
        self._executor.report()
        self.after(SHIM_RETRY_S, self._connect)
