"""One unit's container: found by its labels, started once, watched, reported.

When the engine does not answer, nothing is assumed: the state is queried again.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Any

from argosy_core.rules.causes import Cause
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.host_names import HostName, Naming, is_generated
from argosy_core.rules.container.kept import REPLACED, Kept
from argosy_core.rules.records.sides import other_side, unit_of
from argosy_core.rules.service import Exit
from argosy_core.rules.sessions import Attach, Channel, Connect, Copy, Execute, Observe
from argosy_core.rules.unitfile.container import hooks
from argosy_core.rules.workloads import (
    Activity,
    CheckDone,
    Empty,
    Ended,
    Event,
    Failed,
    Handle,
    HealthChanged,
    Hello,
    Inside,
    Keeper,
    KnownProcess,
    Lost,
    Process,
    StartAsked,
    Started,
)
from kernel.util.weak import weakly

from ..container_guard import RECORD_FILE
from ..defects import report_port_defect
from ..images.pull import Cancelled, PullFailed
from ..machine.processes import descendants, send_signal, visible_start
from ..storage_watch import STORAGE_LABEL
from ..units import listeners
from ..units.sessions import UnitSession
from . import certainty, host_names, restarts
from .access import activity, channels, checks, observation
from .access.one_off import AttachedSession, Rendezvous
from .access.session import ContainerSession
from .access.socket_session import SocketSession
from .access.volume_writes import VolumeWrites
from .engine.calls import BackOff
from .engine.client import ContainerState, EngineUnavailable, Missing, Refused
from .engine.log import Tail, write_note
from .kept_container import KeptContainer
from .machine_commands import MachineCommands, Owner
from .mounts import anchors
from .mounts.kept_volumes import KeptVolumes
from .networking import bar_from_private_network
from .record import (
    CLUSTER,
    MACHINE,
    OVERLAP_SUFFIX,
    REMOVED,
    SEAL,
    STORE,
    UNIT,
    ContainerContext,
    ContainerRecord,
    RunningContainer,
)
from .seal import UnitSeal
from .start import ContainerStart, LeaseOver
from .watch import PAUSED, ContainerWatch, drain

#: Seconds in which the engine must answer each request about a command inside a container.  This does not limit the
#: command itself, because docker-py waits for its output without a timeout.
INSIDE_S_MAX = 300.0


class ContainerHandle(Handle):
    """Supervises the container of one unit, and adopts one that an earlier host process started."""

    def __init__(self, context: ContainerContext, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> None:
        self.unit = unit
        self.is_closed = False
        self._context = context
        self._calls = context.calls
        self._engine = context.calls.engine
        self._labels = {**context.labels, UNIT: unit_of(unit)}
        self.is_fenced = fenced
        self._on_event = on_event
        self._ready = False  # Hello was reported; until then there is nothing to command
        self._knows_commands = False  # those that an earlier handle has started on the machine
        self._folder = context.folder(unit)
        self._record = ContainerRecord.read(self._folder).in_boot(context.boot_id)
        labels = {anchors.UNIT: unit, anchors.MACHINE: context.labels.get(MACHINE, "")}
        labels[CLUSTER] = context.labels.get(CLUSTER, "")
        self._anchor = anchors.Anchor(self._engine, context.name_of(unit), labels, self._folder)
        self._volumes = KeptVolumes(self._engine, unit, self._folder, self._anchor)
        self._kept = KeptContainer(self._folder)
        self._current: ContainerState | None = None
        self._stale: list[str] = []  # running containers of other runs
        self._stopped = ""  # the container that this handle has last told to end
        self._restarted = ""  # the container that a client of the engine has last started again
        self._start: ContainerStart | None = None
        self._rendezvous: Rendezvous | None = None  # of a one-off container
        self._tail: Tail | None = None
        self._writes: VolumeWrites | None = None
        self._watch: ContainerWatch | None = None
        self._watching: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        spawn = weakly(self._spawn)
        report = weakly(self._report)
        owner = Owner(self._record, spawn, report, weakly(self._report_if_empty), weakly(self._write))
        self._commands = MachineCommands(context, unit, fenced, owner)
        self._seal = UnitSeal(context, unit, weakly(self._write))
        self._spawn(self._open())

    # -- commands ----------------------------------------------------------------------------

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        if not self._ready:
            return
        if isinstance(command, Inside):
            self._spawn(self._run_inside(step, command))
        elif isinstance(command, Process):
            self._commands.run(step, command)
        elif self._start is None:  # else the answer to that start is the answer to this one
            self._stopped = ""
            self._restarted = ""
            self._start = ContainerStart(
                context=self._context,
                unit=self.unit,
                step=step,
                wanted=command,
                record=self._record,
                fenced=self.is_fenced,
                report=weakly(self._report),
                volumes=self._volumes,
                rendezvous=self._meet() if command.one_off else None,
                seal=self._seal,
                kept_container=self._kept,
            )
            self._spawn(self._run_container(self._start))

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> UnitSession:
        current = self._current
        if current is None:
            raise OSError("its container is not running")

        def kill_command(command: str) -> None:
            pid = self._engine.entered(command)[1]
            if pid and visible_start(pid, current.id):
                send_signal([pid, *descendants(pid)], signal.SIGKILL)

        argv = list(command.argv)
        environment = {**command.environment, **self._context.variables}
        options = command.options if isinstance(command, Inside) else Execute()
        if options.is_privileged and SEAL in current.labels and STORE not in current.labels:
            raise OSError("its container is sealed, and a privileged command could open the seal; omit --privileged")
        return ContainerSession(
            loop=self._calls.loop,
            engine=self._engine,
            container=current.id,
            argv=argv,
            environment=environment,
            size=size,
            on_news=on_news,
            kill=kill_command,
            options=options,
        )

    def open_channel(self, request: Channel, size: tuple[int, int] | None, on_news: Callable[[], None]) -> UnitSession:
        loop = self._calls.loop
        engine = self._engine
        current = self._current
        if isinstance(request, Attach):
            if current is not None:
                raise OSError("it has started already")
            return AttachedSession(loop, engine, self._meet(), size, on_news)
        copy = partial(channels.copy, engine, spool=self._folder)
        if isinstance(request, Copy) and request.is_one_off and current is None:
            created = self._meet().created
            return SocketSession(loop, lambda to: copy(created.result(), request, to), on_news)
        if current is None:
            raise OSError("its container is not running")
        if isinstance(request, Connect):
            return SocketSession(loop, partial(channels.connect, engine, current.id, request.port), on_news)
        if isinstance(request, Observe):
            return SocketSession(loop, partial(observation.observe, engine, current.id, request), on_news)
        return SocketSession(loop, partial(copy, current.id, request), on_news)

    def _meet(self) -> Rendezvous:
        """The start and the session may come in either order."""
        self._rendezvous = self._rendezvous or Rendezvous()
        return self._rendezvous

    def end_session(self, name: str) -> None:
        """A session in a container ends itself when it is closed."""

    def kill(self, number: int, whole: bool) -> None:
        """SIGTERM is sent as the container's own stop signal.

        ``whole`` makes no difference to it: when the first process ends, so do all others.
        """
        if not self._ready:
            return
        self._commands.kill(number, whole)
        if self._start is not None and self._current is None:
            self._start.cancel(number)
        elif self._current is None and not self._stale:
            self._calls.loop.call_soon(self._report_if_empty)
        else:
            self._spawn(self._signal(int(number)))

    def remember(self, notes: dict[str, Any]) -> None:
        if not self._ready:
            return
        if notes.get("invocation") != self._record.notes.get("invocation"):
            self._record.ends = {}
        self._record.notes = dict(notes)
        self._record.save(self._folder)

    def keep_volumes(self) -> None:
        self._volumes.enable()

    def keep_container(self) -> None:
        if self._current is not None and not self._kept.has_id(self._current.id):
            self._kept.keep(self._current, self._record, secrets=None)

    def kept_container(self) -> Kept | None:
        return self._kept.known

    def discard_container(self, reason: str = "") -> None:
        known = self._kept.known
        if self._ready and known is not None and self._current is None and self._start is None:
            self._kept.forget()
            self._spawn(self._discard(known.id))
            if reason:
                self._write(f"{REPLACED} {reason}")

    async def _discard(self, container: str) -> None:
        with suppress(EngineUnavailable, Refused):  # The next start or the next handle removes it.
            async with self._calls.lock(self.unit):
                await self._remove(container)
                await self._put_holder_away()

    def keep_host_name(self, wanted: HostName) -> None:
        if self._current is not None and wanted.stores:
            self._spawn(self._mark_data(host_names.Namer(self._engine, self._folder, wanted, self._raise_if_ended)))

    async def _mark_data(self, namer: host_names.Namer) -> None:
        with suppress(Cancelled, EngineUnavailable, Refused):  # the next start marks it
            async with self._calls.marking:
                await self._calls.stream(namer.mark)

    def _raise_if_ended(self) -> None:
        if self.is_closed or self._current is None:
            raise Cancelled

    def check_health(self, interval_s: float, patience_s: float, done: CheckDone) -> None:
        if self._current is None:
            done(None)
        else:
            check = partial(checks.passes_health_check, self._engine, self._current.id, interval_s, patience_s)
            self._check(check, done)

    def check_ports(self, ports: Sequence[int], done: CheckDone) -> None:
        running = self._record.running
        if self._current is None or running is None:
            done(None)
        elif not running.start:  # Its engine is on another machine.
            done(True)
        else:
            self._check(partial(checks.is_listening, self._current, ports), done)

    def find_ports(self, done: Callable[[tuple[int, ...] | None], None]) -> None:
        self._look(lambda pid: tuple(listeners.ports_inside(pid)), done)

    def find_socket_paths(self, done: Callable[[tuple[str, ...] | None], None]) -> None:
        self._look(listeners.socket_paths_inside, done)

    def measure_activity(self, done: Callable[[Activity | None], None]) -> None:
        if self._current is not None and (self._writes is None or self._writes.pid != self._current.pid):
            self._writes = VolumeWrites(self._current.pid)
        self._look(partial(activity.measure, writes=self._writes), done)

    def read_inside(self, argv: list[str], done: Callable[[str | None], None]) -> None:
        if self._current is None:
            done(None)
        else:
            self._check(partial(checks.output_of, self._engine, self._current.id, argv), done)

    def check_busy(self, done: CheckDone) -> None:
        self._look(activity.is_busy, done)

    def _look[T](self, read: Callable[[int], T], done: Callable[[T | None], None]) -> None:
        """Read something about the container's first process, unless its engine is on another machine."""
        running = self._record.running
        if self._current is None or running is None or not running.start:
            done(None)
        else:
            self._check(partial(read, self._current.pid), done)

    def _check[T](self, check: Callable[[], T | None], done: Callable[[T | None], None]) -> None:
        """Run a check in a thread.  It is no task of this handle, because ``done`` must follow even after a close."""
        self._calls.stream(check).add_done_callback(lambda ended: done(None if ended.exception() else ended.result()))

    def take_usual_name(self) -> None:
        """Rename a container that has got a temporary name, unless the unit's other side still exists."""
        current = self._current
        if current is not None and current.name.endswith(OVERLAP_SUFFIX):
            if not self._context.folder(other_side(self.unit)).exists():
                self._spawn(self._rename(current))

    async def _rename(self, container: ContainerState) -> None:
        with suppress(EngineUnavailable, Refused):  # Only people use the name, and the next handle tries again.
            await self._call(partial(self._engine.rename, container.id, container.name.removesuffix(OVERLAP_SUFFIX)))

    def find_main(self, pid_file: str, guess: bool) -> None:
        """The main process of a container is its first."""

    def tidy(self, directories: list[str], files: list[str]) -> None:
        """There is nothing to remove on the machine; the engine removes its control group."""

    def quit(self) -> None:
        if not self._ready:
            return
        if self._start is not None:
            self._start.cancel(signal.SIGKILL)
        self._spawn(self._quit())

    def close(self) -> None:
        self.is_closed = True
        self._ready = False
        if self._start is not None:
            self._start.cancel(signal.SIGKILL)
        for task in self._tasks:
            task.cancel()
        self._watching = None  # its exception will refer to this handle
        self._commands.close()
        self._seal.release()
        if self._rendezvous is not None:
            self._rendezvous.fail("its unit was removed")
        if self._tail is not None:
            self._tail.close()

    async def release(self, kills: bool) -> bool:
        """Close the handle if the kernel shows that nothing runs, and nothing can start; returns whether it did."""
        running = self._record.running
        has_ended = certainty.kill if kills else certainty.is_gone
        if running is not None and not await self._calls.stream(partial(has_ended, running)):
            return False
        is_idle = self._start is None and not self._stale and self._knows_commands and self._commands.is_empty
        if self.is_closed or not is_idle or self._record.running is not running:
            return False
        if not certainty.is_certain(self._folder):
            return False
        self.close()
        self._context.secrets.drop(self.unit)
        return True

    # -- what others must know -----------------------------------------------------------------

    @property
    def needs_guard(self) -> bool:
        """Whether a container runs that must end with the machine's lease."""
        return self.is_fenced and (self._current is not None or self._start is not None)

    def owns(self, container: ContainerState) -> bool:
        """Whether a container belongs to this handle; during a start, every container of the unit does."""
        if self._current is not None and self._current.labels.get(SEAL) == container.id:
            return True
        return self._start is not None or container.id in self._stale or self._is_current(container)

    @property
    def container_id(self) -> str:
        """The id of the unit's container; empty if it has none."""
        return self._current.id if self._current is not None else ""

    def runs(self, container: str) -> bool:
        """Return whether a container is the unit's. Its program may run before the engine has answered the start."""
        return container == self.container_id or (self._start is not None and container in self._start.sent)

    def _is_current(self, container: ContainerState) -> bool:
        return self._current is not None and self._current.id == container.id

    # -- tasks and events ----------------------------------------------------------------------

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._calls.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)
        return task

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            report_port_defect(error, "the handle of a container")
            self._lose(f"{type(error).__name__}: {error}", gone=False)

    def _report(self, event: Event) -> None:
        if self._rendezvous is not None:
            self._rendezvous.follow(event)
        if not self.is_closed:
            self._on_event(event)

    def _report_health(self, status: str, detail: str) -> None:
        if status == PAUSED:
            self._report(HealthChanged("unhealthy", detail, is_from_pause=True))
        else:
            self._report(HealthChanged(status, detail))

    def _report_empty(self) -> None:
        """The container is gone; if a command still runs on the machine, its end reports this."""
        if self._commands.is_empty:
            self._report(Empty())

    def _report_if_empty(self) -> None:
        if self._current is None and self._start is None and not self._stale:
            self._report_empty()

    def _write(self, text: str) -> None:
        """Add lines of Argosy's own to the unit's log."""
        if self._tail is None:
            write_note(self._folder, text)
            return
        for line in text.splitlines():
            self._tail.note(line)

    def _lose(self, error: str, gone: bool) -> None:
        self._report(Lost(error, gone))
        self.close()

    def _call[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._calls.call(self.unit, work)

    # -- finding existing containers ------------------------------------------------------------------

    async def _open(self) -> None:
        """Report ``Hello``: from the engine, or from a live process if the engine does not answer."""
        await self._commands.adopt()
        self._knows_commands = True
        back_off = BackOff()
        began = time.monotonic()
        while True:
            async with self._calls.lock(self.unit):
                try:
                    current = await self._find()
                    break
                except EngineUnavailable as error:
                    recorded = self._record.running
                    if (
                        recorded is not None
                        and recorded.invocation == self._record.invocation
                        and self._is_alive(recorded)
                    ):
                        current = recorded.state(self._labels)
                        break
                    if time.monotonic() - began > self._calls.patience_s:
                        self._lose(str(error), gone=False)
                        return
                except Refused as error:
                    self._lose(str(error), gone=False)
                    return
            await back_off.pause()
        before = self._record.running
        if current is not None:
            self._adopt(current)
        self._ready = True
        self._report(
            Hello(
                keeper=Keeper() if current is None else Keeper(0, current.id, current.address, current.exposed),
                notes=self._record.notes,
                processes=self._commands.processes | ({} if current is None else {current.pid: self._known(current)}),
                ends=self._record.ends,
                empty=current is None and not self._stale and self._commands.is_empty,
                pending=tuple(self._record.ends.values()),
            )
        )
        self._commands.watch()
        if current is not None and before is not None and current.address and current.pid != before.pid:
            self._replace_restarted(current)

    def _is_alive(self, recorded: RunningContainer) -> bool:
        return recorded.boot_id == self._context.boot_id and recorded.is_alive

    @staticmethod
    def _known(container: ContainerState) -> KnownProcess:
        return KnownProcess(container.step, True, visible_start(container.pid, container.id))

    async def _find(self) -> ContainerState | None:
        """The running container of this run; one that ended is noted in the record, and kept or removed."""
        listed = await self._call(partial(self._context.containers_of, self.unit))
        found = [self._record.as_last_run(seen) for seen in listed]
        invocation = self._record.invocation
        current = None
        self._stale = []
        for seen in found:
            same = bool(invocation) and seen.invocation == invocation
            if seen.started:
                self._note_host_name(seen)
            was_started_by_hand = self._kept.has_id(seen.id) and "main" in self._record.ends
            if seen.running and same and not was_started_by_hand:
                current = seen
            elif seen.running:
                self._stale.append(seen.id)
            elif seen.started or not same:  # one of this run may still be started
                if same and seen.started and "main" not in self._record.ends:
                    tail = self._tail_of(seen)
                    await drain(self._calls, tail)
                    tail.close()
                    self._note_end(seen, await self._true_end(seen, seen.end()))
                await (self._keep_stopped(seen.id) if self._kept.has_id(seen.id) else self._remove(seen.id))
        recorded = self._record.running
        if current is None and recorded is not None:  # it ran, and somebody removed it
            if "main" not in self._record.ends and recorded.invocation == invocation:
                self._note_end(recorded, REMOVED)
            self._record.running = None
            self._record.save(self._folder)
        self._seal.may_exist = any(seen.labels.get(SEAL) for seen in found) or bool(recorded and recorded.seal)
        if current is None and all(seen.started for seen in found):
            await self._put_holder_away()
        if self._stale:
            with suppress(OSError):
                certainty.forget(self._folder)
        elif current is None and all(seen.started for seen in found):
            certainty.note(self._folder, self._record)
        return current

    def _note_host_name(self, seen: ContainerState) -> None:
        """Remember the name of a container that an earlier version of Argosy has left to the engine."""
        if is_generated(seen.host_name) and seen.host_name != host_names.last_naming(self._folder).name:
            host_names.remember(self._folder, Naming(seen.host_name))

    def _note_end(self, container: ContainerState | RunningContainer, end: Exit) -> Ended:
        self._context.fence.unwatch(self.unit)
        reuse = self._record.reuse_of(container.id)
        was_fenced = self._context.fence.has_ended(container.id, reuse.signalled_before if reuse is not None else None)
        event = self._record.note_end(container, end, was_fenced)
        self._record.save(self._folder)
        return event

    async def _remove(self, container: str) -> None:
        """Remove a container that ended; what cannot be removed now does not matter before the next start."""
        try:
            await self._call(lambda: self._volumes.remove_container(container, False))
        except Refused:
            pass

    async def _keep_stopped(self, container: str) -> None:
        """Leave the kept container in the engine until the unit's next run.  The caller has the unit's lock."""
        bar_from_private_network(self._folder)
        await self._call(partial(self._volumes.note_stopped, container))

    async def _put_holder_away(self) -> None:
        """Stop the holder of the network if a kept container needs it again, and otherwise remove it."""
        await (self._seal.remove() if self._kept.known is None else self._seal.stop())

    def _tail_of(self, seen: ContainerState) -> Tail:
        return Tail(self._engine, self._folder, seen.id, self._record.log, self._record.output_since(seen.id))

    def _adopt(self, seen: ContainerState) -> None:
        """Make this the unit's container, and watch it."""
        self._current = seen
        self._tail = self._tail_of(seen)
        self._record.log = self._tail.begun
        recorded = self._record.running = RunningContainer(
            id=seen.id,
            pid=seen.pid,
            start=visible_start(seen.pid, seen.id),
            boot_id=self._context.boot_id,
            step=seen.step,
            invocation=seen.invocation,
            stop_signal=seen.stop_signal,
            fenced=self.is_fenced,
            address=seen.address,
            exposed=seen.exposed,
            follows=seen.labels.get(STORAGE_LABEL, ""),
            seal=seen.labels.get(SEAL),
            has_store=STORE in seen.labels,
        )
        self._record.save(self._folder)
        if seen.is_from_engine:
            self._volumes.note_declared(seen.volumes)
            if not self._stale:
                certainty.note(self._folder, self._record)
        self._watch = ContainerWatch(self._calls, self.unit, recorded, self._tail, weakly(self._report_health))
        self._watching = self._spawn(self._until_end(seen, self._watch))
        if self.is_fenced:
            self._spawn(self._ensure_guard())
            kill = partial(self._calls.loop.call_soon_threadsafe, weakly(self._kill_for_fence), seen)
            self._context.fence.watch(self.unit, seen.id, recorded.process, kill)
        else:
            self._context.fence.unwatch(self.unit)
        self.take_usual_name()
        if self._anchor.may_exist:
            self._spawn(self._remove_anchor(seen))
        if seen.labels.get(SEAL):
            self._seal.may_exist = True
            self._spawn(self._adopt_seal(seen))

    async def _adopt_seal(self, seen: ContainerState) -> None:
        try:
            await self._seal.adopt(seen)
            await self._seal.watch_holder(seen)
        except OSError as error:
            if self._is_current(seen) and visible_start(seen.pid, seen.id):
                self._write(f"the container is killed, because {error}")
                await self._signal(int(signal.SIGKILL))

    async def _remove_anchor(self, seen: ContainerState) -> None:
        """A container refers to the volumes again, unless it has ended meanwhile."""
        with suppress(EngineUnavailable):
            async with self._calls.lock(self.unit):
                if self._is_current(seen):
                    await self._call(self._anchor.remove)

    def _kill_for_fence(self, seen: ContainerState) -> None:
        if self._is_current(seen) and not self.is_closed:
            self._spawn(self._signal(int(signal.SIGKILL)))

    async def _ensure_guard(self) -> None:
        with suppress(OSError):  # it is checked regularly; no fenced container starts without it
            await self._calls.stream(self._context.fence.ensure_guard)

    # -- a run ------------------------------------------------------------------------------------

    async def _run_container(self, start: ContainerStart) -> None:
        seen = None
        event: Event
        try:
            seen = await start.run()
        except Cancelled:
            event = Ended(start.step, True, signal=start.cancelled)
        except LeaseOver:
            event = Ended(start.step, True, signal=signal.SIGTERM, fenced=True)
        except (Refused, OSError, ValueError) as error:
            self._record.ends["main"] = Ended(start.step, True, code=203)
            self._record.save(self._folder)
            write_note(self._folder, f"not started: {error}")
            cause = error.cause if isinstance(error, PullFailed) else Cause.APPLICATION
            event = Failed(start.step, True, str(error), cause=cause)
        if start.cleared:
            self._stale = []
        if seen is None:
            bar_from_private_network(self._folder)
            if self._seal.may_exist:
                with suppress(EngineUnavailable, Refused):  # the next start or the sweep removes it
                    async with self._calls.lock(self.unit):
                        await self._put_holder_away()
            self._start = None
            self._context.secrets.drop(self.unit)
            self._report(event)
            self._report_empty()
            return
        if not self._is_current(seen):
            self._adopt(seen)
        self._start = None
        if self._watch is not None and seen.health == "starting":  # first, or it would count as up until the next poll
            self._watch.report_health(seen)
        self._report(Started(start.step, True, seen.pid, seen.id, seen.address, seen.exposed))
        if start.cancelled:  # while the engine was starting it
            await self._signal(start.cancelled)

    async def _until_end(self, seen: ContainerState, watch: ContainerWatch) -> None:
        """Wait for the exit, record it, report it, and only then keep or remove the container."""
        try:
            end = await watch.until_end(seen)
        except EngineUnavailable as error:
            self._lose(f"its process is gone, and how it ended is not known: {error}", gone=True)
            return
        sequel = await restarts.sequel_of(self._calls, self.unit, seen, is_expected=self._stopped == seen.id)
        if sequel.restarted is not None:
            if self._tail is not None:
                self._tail.close()
            self._adopt(self._record.as_last_run(sequel.restarted))
            self._replace_restarted(sequel.restarted)
            return
        if sequel.was_stopped and end == Exit():  # it has handled the signal, and has not completed its work
            end = Exit(signal=signal.SIGTERM)
        elif self._stopped != seen.id:
            end = await self._true_end(seen, end)
        event = None
        if end is REMOVED:  # another handle may have seen how it ended
            saved = ContainerRecord.read(self._folder)
            event = saved.ends.get("main") if saved.notes == self._record.notes else None
        event = event or self._note_end(seen, end)
        self._seal.release()
        if self._tail is not None:
            if event.fenced:
                self._tail.note("the machine's lease is over: the container was ended")
            self._tail.close()
        self._tail = self._current = None
        self._context.secrets.drop(self.unit)
        self._report(event)
        self._report_empty()
        try:
            async with self._calls.lock(self.unit):
                await self._put_away(seen)
                await self._put_holder_away()
        except EngineUnavailable, Refused:
            pass  # the next start or the next handle removes it

    async def _true_end(self, seen: ContainerState, end: Exit) -> Exit:
        """Report a service that the engine has ended in its own shutdown as terminated, and so not as completed."""
        may_complete = end == Exit() and self._kept.has_id(seen.id)
        if may_complete and not await restarts.has_ended_by_itself(self._calls, self.unit, seen):
            return Exit(signal=signal.SIGTERM)
        return end

    async def _put_away(self, seen: ContainerState) -> None:
        """Keep or remove a container whose end is reported. If it has been started again since, ask for a new run."""
        if self._kept.has_id(seen.id):
            await self._keep_stopped(seen.id)
            with suppress(Missing):
                if not (await self._call(partial(self._engine.inspect, seen.id))).running:
                    return
            self._kept.forget()
        try:
            await self._call(partial(self._volumes.remove_container, seen.id, False))
        except Refused as error:
            if error.status == HTTPStatus.CONFLICT:
                await self._call(partial(self._volumes.remove_container, seen.id, True))
                if self._start is None and self._current is None:
                    self._replace_restarted(seen)

    def _replace_restarted(self, seen: ContainerState) -> None:
        """Ask for a new run after ``docker restart``, which bypasses the lease, the private network and the hooks."""
        if self._rendezvous is None:
            self._restarted = seen.id
            sequel = "is started once more by Argosy" if self._kept.has_id(seen.id) else "is replaced with a new one"
            self._write(f"the container was restarted through Docker, and {sequel}")
            self._report(StartAsked())

    async def _run_inside(self, step: str, command: Inside) -> None:
        current = self._current
        if current is None and command.hook:  # it has exited by itself, which is no fault of the hook
            self._report(Ended(step, False, 0))
            return
        if current is None:
            self._report(Failed(step, False, "its container is not running"))
            return
        if command.hook and command.hook not in current.labels:  # the unit's file has changed since the start
            self._report(Failed(step, False, "its container was started without this hook"))
            return
        if command.hook:
            try:
                hook = hooks.read(current.labels[command.hook])
            except ValueError as error:
                self._report(Failed(step, False, f"the label {command.hook} of its container is no hook: {error}"))
                return
            is_privileged = hook.privileged and command.options.is_privileged  # the label may be the image's
            options = Execute(user=hook.user, workdir=hook.working_dir, is_privileged=is_privileged)
            command = Inside(hook.command, hook.environment, options)
        argv = list(command.argv)
        environment = {**command.environment, **self._context.variables}
        self._report(Started(step, False, 0, current.id))
        try:
            output, code = await self._calls.stream(
                lambda: self._engine.run_inside(current.id, argv, environment, INSIDE_S_MAX, command.options)
            )
        except (Refused, EngineUnavailable) as error:
            output = str(error).encode()
            code = 203
        if self._tail is not None:
            for line in output.decode("utf-8", "replace").splitlines():
                self._tail.note(f"{step}: {line}")
        number = code - 128 if code - 128 in signal.valid_signals() else 0
        self._report(Ended(step, False, 0 if number else code, number))

    # -- stopping ------------------------------------------------------------------------------------

    async def _signal(self, number: int) -> None:
        current = self._current
        if current is not None and number in (signal.SIGTERM, signal.SIGKILL):
            self._stopped = current.id
            if current.id == self._restarted and restarts.is_young(current):
                number = int(signal.SIGKILL)
        back_off = BackOff()
        while not self.is_closed:
            try:
                await self._signal_by_engine(number)
                break
            except EngineUnavailable:
                recorded = self._record.running
                if recorded is not None and recorded.kill(number):
                    break
            await back_off.pause()
        if self._watch is not None:
            self._watch.wake()
        if self._current is None and not self._stale:
            self._report_empty()

    async def _signal_by_engine(self, number: int) -> None:
        current = self._current
        for container in [current.id] if current is not None else list(self._stale):
            try:
                if current is None and number == signal.SIGKILL:
                    await self._call(partial(self._volumes.remove_container, container, True))
                    self._stale.remove(container)
                else:
                    own = current.stop_signal if current is not None and number == signal.SIGTERM else ""
                    await self._call(partial(self._engine.kill, container, own or number))
            except Refused:
                pass  # it is not running any more

    async def _quit(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
        await self._commands.quit()
        back_off = BackOff()
        while True:
            try:
                async with self._calls.lock(self.unit):
                    for seen in await self._call(partial(self._context.containers_of, self.unit)):
                        await self._call(partial(self._volumes.remove_container, seen.id, True, is_leaving=True))
                    await self._seal.remove()
                    if self._anchor.may_exist:
                        await self._call(self._anchor.remove)
                break
            except EngineUnavailable, Refused:
                await back_off.pause()
        if self._current is not None:
            event = self._note_end(self._current, REMOVED)
            self._current = None
            self._report(event)
            self._report_empty()
        self._kept.forget()
        (self._folder / RECORD_FILE).unlink(missing_ok=True)
        self._lose("the container was removed", gone=True)
