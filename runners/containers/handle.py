"""One unit's container: found by its labels, started once, watched, reported.

It never concludes anything from an engine's silence: it asks again what is true.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

from fleet.container.arguments import ContainerRun
from fleet.service import Exit
from fleet.workloads import (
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
    Started,
)

from ..container_guard import RECORD_FILE
from ..machine.processes import visible_start
from ..units.sessions import UnitSession
from .engine import INVOCATION, STEP, EngineAway, Refused, Seen
from .engine_calls import BackOff
from .engine_log import Tail, write_note
from .image_pull import Cancelled
from .record import REMOVED, UNIT, ContainerRecord, Ran, Site
from .session import ContainerSession
from .start import ContainerStart, LeaseOver
from .watch import ContainerWatch, drain

T = TypeVar("T")
#: Seconds a command inside a container may take.
INSIDE_S_MAX = 300.0


class ContainerHandle(Handle):
    """See the module docstring."""

    def __init__(self, site: Site, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> None:
        self.unit = unit
        self.is_closed = False
        self._site = site
        self._calls = site.calls
        self._engine = site.calls.engine
        self._labels = {**site.labels, UNIT: unit}
        self.is_fenced = fenced
        self._on_event = on_event
        self._ready = False  # Hello was reported; until then there is nothing to command
        self._folder = site.folder(unit)
        self._record = ContainerRecord.read(self._folder)
        self._current: Seen | None = None
        self._strays: list[str] = []  # running containers of other runs
        self._start: ContainerStart | None = None
        self._tail: Tail | None = None
        self._watch: ContainerWatch | None = None
        self._watching: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._spawn(self._open())

    # -- commands ----------------------------------------------------------------------------

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        if not self._ready:
            return
        if isinstance(command, Inside):
            self._spawn(self._run_inside(step, command))
        elif self._start is None:  # else the answer to that start is the answer to this one
            assert isinstance(command, ContainerRun), "the engine runs no processes of the machine"
            self._start = ContainerStart(
                self._site, self.unit, step, command, self._record, self.is_fenced, self._report
            )
            self._spawn(self._run_container(self._start))

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> UnitSession:
        current = self._current
        if current is None:
            raise OSError("its container is not running")

        def expel(command: str) -> None:
            pid = self._engine.entered(command)[1]
            if pid and visible_start(pid, current.id):
                os.kill(pid, signal.SIGKILL)

        argv, environment = list(command.argv), {**command.environment, **self._site.marks}
        return ContainerSession(self._calls.loop, self._engine, current.id, argv, environment, size, on_news, expel)

    def end_session(self, name: str) -> None:
        """A session in a container ends itself when it is closed."""

    def kill(self, number: int, whole: bool) -> None:
        """SIGTERM is sent as the container's own stop signal.

        ``whole`` makes no difference: when the first process ends, so do all others.
        """
        if not self._ready:
            return
        if self._start is not None and self._current is None:
            self._start.cancel(number)
        elif self._current is None and not self._strays:
            self._calls.loop.call_soon(self._report, Empty())
        else:
            self._spawn(self._signal(int(number)))

    def remember(self, notes: dict[str, Any]) -> None:
        if not self._ready:
            return
        if notes.get("invocation") != self._record.notes.get("invocation"):
            self._record.ends = {}
        self._record.notes = dict(notes)
        self._record.save(self._folder)

    def find_main(self, pid_file: str, guess: bool) -> None:
        """The main process of a container is its first."""

    def tidy(self, directories: list[str], files: list[str]) -> None:
        """Nothing on the machine was made for it; the engine removes its control group."""

    def quit(self) -> None:
        if not self._ready:
            return
        if self._start is not None:
            self._start.cancel(signal.SIGKILL)
        self._spawn(self._quit())

    def close(self) -> None:
        self.is_closed, self._ready = True, False
        if self._start is not None:
            self._start.cancel(signal.SIGKILL)
        for task in self._tasks:
            task.cancel()
        if self._tail is not None:
            self._tail.close()

    # -- what others must know -----------------------------------------------------------------

    @property
    def needs_guard(self) -> bool:
        """Whether a container runs that must end with the machine's lease."""
        return self.is_fenced and (self._current is not None or self._start is not None)

    def owns(self, container: Seen) -> bool:
        """Whether a container is of this handle; while one is started, all are taken for its own."""
        return self._start is not None or container.id in self._strays or self._is_current(container)

    def _is_current(self, container: Seen) -> bool:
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
            self._lose(f"{type(error).__name__}: {error}", gone=False)

    def _report(self, event: Event) -> None:
        if not self.is_closed:
            self._on_event(event)

    def _lose(self, error: str, gone: bool) -> None:
        self._report(Lost(error, gone))
        self.close()

    def _call(self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._calls.call(self.unit, work)

    # -- finding what is there ------------------------------------------------------------------

    async def _open(self) -> None:
        """Report ``Hello``: from the engine, or while that is silent from a process that is seen to live."""
        back_off, began = BackOff(), time.monotonic()
        while True:
            async with self._calls.turn(self.unit):
                try:
                    mine = await self._find()
                    break
                except EngineAway as error:
                    ran = self._record.running
                    if ran is not None and ran.invocation == self._record.invocation and self._lives(ran):
                        labels = {**self._labels, INVOCATION: ran.invocation, STEP: ran.step}
                        mine = Seen(ran.id, "", labels, True, True, ran.pid, 0, False, "", "", ran.stop_signal)
                        break
                    if time.monotonic() - began > self._calls.patience_s:
                        self._lose(str(error), gone=False)
                        return
                except Refused as error:
                    self._lose(str(error), gone=False)
                    return
            await back_off.pause()
        if mine is not None:
            self._adopt(mine)
        self._ready = True
        self._report(
            Hello(
                keeper=Keeper(container=mine.id if mine is not None else ""),
                notes=self._record.notes,
                processes={} if mine is None else {mine.pid: self._known(mine)},
                ends=self._record.ends,
                empty=mine is None and not self._strays,
                pending=tuple(self._record.ends.values()),
            )
        )

    def _lives(self, ran: Ran) -> bool:
        return ran.boot_id == self._site.boot_id and ran.lives

    @staticmethod
    def _known(container: Seen) -> KnownProcess:
        return KnownProcess(container.step, True, visible_start(container.pid, container.id))

    async def _find(self) -> Seen | None:
        """The running container of this run; one that ended is noted in the record and removed."""
        found = await self._call(lambda: self._engine.labelled(self._labels))
        invocation, mine = self._record.invocation, None
        self._strays = []
        for seen in found:
            same = bool(invocation) and seen.invocation == invocation
            if seen.running and same:
                mine = seen
            elif seen.running:
                self._strays.append(seen.id)
            elif seen.started or not same:  # one of this run that waits to be started may yet be
                if same and seen.started and "main" not in self._record.ends:
                    tail = Tail(self._engine, self._folder, seen.id, self._record.log)
                    await drain(self._calls, tail)
                    tail.close()
                    self._note_end(seen, seen.end())
                await self._remove(seen.id)
        ran = self._record.running
        if mine is None and ran is not None:  # it ran, and somebody removed it
            if "main" not in self._record.ends and ran.invocation == invocation:
                self._note_end(ran, REMOVED)
            self._record.running = None
            self._record.save(self._folder)
        return mine

    def _note_end(self, container: Seen | Ran, end: Exit) -> Ended:
        event = self._record.note_end(container, end, self._site.fence.has_ended(container.id))
        self._record.save(self._folder)
        return event

    async def _remove(self, container: str) -> None:
        """Remove a container that ended; what cannot be removed now does not matter before the next start."""
        try:
            await self._call(lambda: self._engine.remove(container, False))
        except Refused:
            pass

    def _adopt(self, seen: Seen) -> None:
        """From here on this container is the unit's."""
        self._current = seen
        self._tail = Tail(self._engine, self._folder, seen.id, self._record.log)
        self._record.log = self._tail.begun
        ran = self._record.running = Ran(
            seen.id,
            seen.pid,
            visible_start(seen.pid, seen.id),
            self._site.boot_id,
            seen.step,
            seen.invocation,
            seen.stop_signal,
            self.is_fenced,
        )
        self._record.save(self._folder)
        self._watch = ContainerWatch(
            self._calls, self.unit, ran, self._tail, lambda status, detail: self._report(HealthChanged(status, detail))
        )
        self._watching = self._spawn(self._until_end(seen, self._watch))
        if self.is_fenced:
            self._spawn(self._ensure_guard())

    async def _ensure_guard(self) -> None:
        with suppress(OSError):  # it is looked for again and again; no fenced container starts without it
            await self._calls.stream(self._site.fence.ensure_guard)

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
            event = Failed(start.step, True, str(error))
        if start.cleared:
            self._strays = []
        if seen is None:
            self._start = None
            self._site.secrets.drop(self.unit)
            self._report(event)
            self._report(Empty())
            return
        if not self._is_current(seen):
            self._adopt(seen)
        self._start = None
        self._report(Started(start.step, True, seen.pid, seen.id))
        if start.cancelled:  # while the engine was starting it
            await self._signal(start.cancelled)

    async def _until_end(self, seen: Seen, watch: ContainerWatch) -> None:
        """The end is written down first, then reported, then the container is removed."""
        try:
            end = await watch.until_end(seen)
        except EngineAway as error:
            self._lose(f"its process is gone, and how it ended is not known: {error}", gone=True)
            return
        event = None
        if end is REMOVED:  # another handle may have seen how it ended
            told = ContainerRecord.read(self._folder)
            event = told.ends.get("main") if told.notes == self._record.notes else None
        event = event or self._note_end(seen, end)
        if self._tail is not None:
            if event.fenced:
                self._tail.note("the machine's lease is over: the container was ended")
            self._tail.close()
        self._tail = self._current = None
        self._site.secrets.drop(self.unit)
        self._report(event)
        self._report(Empty())
        try:
            async with self._calls.turn(self.unit):
                await self._remove(seen.id)
        except EngineAway:
            pass  # the next start, or the next look at the unit, does

    async def _run_inside(self, step: str, command: Inside) -> None:
        current = self._current
        if current is None:
            self._report(Failed(step, False, "its container is not running"))
            return
        environment = {**command.environment, **self._site.marks}
        self._report(Started(step, False, 0, current.id))
        try:
            output, code = await self._calls.stream(
                lambda: self._engine.run_inside(current.id, list(command.argv), environment, INSIDE_S_MAX)
            )
        except (Refused, EngineAway) as error:
            output, code = str(error).encode(), 203
        if self._tail is not None:
            for line in output.decode("utf-8", "replace").splitlines():
                self._tail.note(f"{step}: {line}")
        number = code - 128 if code - 128 in signal.valid_signals() else 0
        self._report(Ended(step, False, 0 if number else code, number))

    # -- its end ------------------------------------------------------------------------------------

    async def _signal(self, number: int) -> None:
        back_off = BackOff()
        while not self.is_closed:
            try:
                await self._signal_by_engine(number)
                break
            except EngineAway:
                ran = self._record.running
                if ran is not None and ran.kill(number):
                    break
            await back_off.pause()
        if self._watch is not None:
            self._watch.poke()
        if self._current is None and not self._strays:
            self._report(Empty())

    async def _signal_by_engine(self, number: int) -> None:
        current = self._current
        for container in [current.id] if current is not None else list(self._strays):
            try:
                if current is None and number == signal.SIGKILL:
                    await self._call(partial(self._engine.remove, container, True))
                    self._strays.remove(container)
                else:
                    own = current.stop_signal if current is not None and number == signal.SIGTERM else ""
                    await self._call(partial(self._engine.kill, container, own or number))
            except Refused:
                pass  # it is not running any more

    async def _quit(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
        back_off = BackOff()
        while True:
            try:
                async with self._calls.turn(self.unit):
                    for seen in await self._call(lambda: self._engine.labelled(self._labels)):
                        await self._call(partial(self._engine.remove, seen.id, True))
                break
            except (EngineAway, Refused):
                await back_off.pause()
        if self._current is not None:
            event = self._note_end(self._current, REMOVED)
            self._current = None
            self._report(event)
            self._report(Empty())
        (self._folder / RECORD_FILE).unlink(missing_ok=True)
        self._lose("the container was removed", gone=True)
