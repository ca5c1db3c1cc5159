"""Runs ExecStartPre= and the other commands of a container's [Service] on the machine.

Each command has a shim of its own for as long as it runs, so it is fenced and outlives the host process like any
process of a unit.  When it ends, what it left running is killed, and its output is copied to the unit's log.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from msgspec import structs

from argosy_core.rules.recovery import is_start
from argosy_core.rules.workloads import Ended, Event, Failed, Hello, KnownProcess, Lost, Process, Started

from ..processes.shim_handle import ShimHandle
from ..processes.shims import Shims
from ..shim.child import EXEC
from ..units import logs
from ..units.credentials import Credentials
from ..units.labels import kill_marked
from .record import REMOVED, ContainerContext, ContainerRecord, RunningContainer

#: The most lines of one command's output that are copied; they are the last ones.
LINES_MAX = 1000
#: Tells the processes of a command from those of the container, which have the same unit in their environment.
STEP_VARIABLE = "ARGOSY_STEP"
_FOLDER = "commands"


@dataclass(frozen=True, slots=True)
class Owner:
    """What the commands need from the handle of their container."""

    record: ContainerRecord
    spawn: Callable[[Coroutine[Any, Any, None]], object]
    report: Callable[[Event], None]
    #: reports ``Empty`` if neither the container nor a command runs
    report_if_empty: Callable[[], None]
    #: adds lines to the unit's log
    write: Callable[[str], None]


class MachineCommands:
    """The commands of one container that run on the machine; usually at most one."""

    def __init__(self, context: ContainerContext, unit: str, fenced: bool, owner: Owner) -> None:
        self._context = context
        self._unit = unit
        self._fenced = fenced
        self._owner = owner
        self._running: dict[str, _Command] = {}  # by step
        self._idle = asyncio.Event()

    @property
    def is_empty(self) -> bool:
        """Whether no command runs."""
        return not self._running

    @property
    def processes(self) -> dict[int, KnownProcess]:
        """The commands that were adopted."""
        return {command.pid: KnownProcess(step, False) for step, command in self._running.items()}

    def run(self, step: str, process: Process) -> None:
        """Start a command; raises ``ValueError`` if it cannot be run."""
        if step in self._running:
            raise ValueError(f"{step} has not ended since it was last run")
        process = _without_foreign_pid(process, self._owner.record.running)
        command = self._add(step)
        self._owner.report(Started(step, False, 0))  # a stop must wait for it from now on
        self._owner.spawn(self._start(command, process))

    async def adopt(self) -> None:
        """Record how the commands of an earlier host process have ended; :meth:`watch` follows for the others."""
        for path in sorted((self._context.folder(self._unit) / _FOLDER).glob("*")):
            command = self._add(path.name)
            end = await command.adopt()
            if end is not None or not command.pid:
                await self._finish(command, end)

    def watch(self) -> None:
        """Report the ends of the adopted commands."""
        for command in self._running.values():
            self._owner.spawn(self._watch(command))

    def kill(self, number: int, whole: bool) -> None:
        """Send a signal to the commands, or also to what they have started."""
        for command in self._running.values():
            command.kill(number, whole)

    async def quit(self) -> None:
        """Kill all commands, and wait for their ends."""
        self.kill(REMOVED.signal, True)
        while self._running:
            self._idle.clear()
            await self._idle.wait()

    def close(self) -> None:
        """Disconnect; the commands keep running."""
        for command in self._running.values():
            command.close()

    def _add(self, step: str) -> _Command:
        command = self._running[step] = _Command(self._context, self._unit, step, self._fenced)
        return command

    async def _start(self, command: _Command, process: Process) -> None:
        await command.start(process)
        await self._watch(command)

    async def _watch(self, command: _Command) -> None:
        end = await command.until_end()
        await self._finish(command, end)
        self._owner.report(end)
        # The container may follow, and a late ``Empty`` would hide that it is being created.
        if not is_start(command.step) or command.signalled or (isinstance(end, Ended) and end.fenced):
            self._owner.report_if_empty()

    async def _finish(self, command: _Command, end: Ended | Failed | None) -> None:
        """Record the end before the shim forgets it, so that the next host process does not repeat the command."""
        if end is not None:
            record = self._owner.record
            record.ends[command.step] = end if isinstance(end, Ended) else Ended(command.step, False, end.code)
            record.save(self._context.folder(self._unit))
        await command.clean_up(self._owner.write)
        del self._running[command.step]
        self._idle.set()


class _CommandShim(Shims):
    """Starts the shim of one command, in a directory below the unit's."""

    def __init__(self, context: ContainerContext, step: str) -> None:
        super().__init__(context.calls.loop, context.base, Credentials(context.base))
        self._step = step

    def folder(self, unit: str) -> Path:
        return super().folder(unit) / _FOLDER / self._step

    def kill_processes(self, unit: str) -> None:
        kill_marked(str(self.base), unit, also=f"{STEP_VARIABLE}={self._step}")


def _without_foreign_pid(command: Process, container: RunningContainer | None) -> Process:
    """Keep ``$MAINPID`` only if it names the container's process here; raises ``ValueError`` if an argument has it."""
    pid = command.environment.get("MAINPID")
    if pid is None or (container is not None and container.start):
        return command
    if container is not None and any(pid in word for word in command.argv[1:]):
        raise ValueError("$MAINPID is not available: the engine runs on another machine or in another PID namespace")
    return replace(command, environment={key: text for key, text in command.environment.items() if key != "MAINPID"})


class _Command:
    """One command.  Call :meth:`start` or :meth:`adopt`, then :meth:`until_end` and :meth:`clean_up`."""

    def __init__(self, context: ContainerContext, unit: str, step: str, fenced: bool) -> None:
        self.step = step
        #: the last signal that it was meant to get
        self.signalled = 0
        self.pid = 0
        shim = _CommandShim(context, step)
        self._calls = context.calls
        self._folder = shim.folder(unit)
        self._events: asyncio.Queue[Event] = asyncio.Queue()
        self._end: Ended | Failed | None = None
        self._is_lost = False
        self._shim = ShimHandle(shim, unit, fenced, self._events.put_nowait)

    async def _next_event(self) -> Event:
        event = await self._events.get()
        if isinstance(event, Lost):
            self._is_lost = True
            self._end = self._end or Failed(self.step, False, event.error, EXEC)
        elif isinstance(event, Failed):
            self._end = event
        elif isinstance(event, Ended):
            self._end = structs.replace(event, left=False)  # ``clean_up`` kills the others
        elif isinstance(event, Hello):  # also after a broken connection
            self.pid = next(iter(event.processes), 0)
            if end := event.ends.get(self.step):
                self._end = structs.replace(end, step=self.step, left=False)
        return event

    async def start(self, command: Process) -> None:
        """Run the command, unless it has been signalled meanwhile."""
        await self._next_event()
        if self._end is None and self.signalled:
            self._end = Ended(self.step, False, signal=self.signalled)
        elif self._end is None:
            environment = {**command.environment, STEP_VARIABLE: self.step}
            try:
                self._shim.run(self.step, replace(command, environment=environment))
            except ValueError as error:
                self._end = Failed(self.step, False, str(error), EXEC)

    async def adopt(self) -> Ended | Failed | None:
        """Find what became of a command of an earlier host process; ``pid`` is set if it still runs."""
        await self._next_event()
        return self._end

    async def until_end(self) -> Ended | Failed:
        """How the command ended."""
        while self._end is None:
            if isinstance(await self._next_event(), Hello) and not self.pid and self._end is None:
                self._end = Ended(self.step, False, signal=REMOVED.signal)  # the request was lost with the connection
        return self._end

    def kill(self, number: int, whole: bool) -> None:
        """Send a signal to the command, or also to what it has started."""
        self.signalled = number
        self._shim.kill(number, whole)

    async def clean_up(self, write: Callable[[str], None]) -> None:
        """End the shim with all its processes, and pass the output to ``write``."""
        self._shim.quit()
        while not self._is_lost:
            if isinstance(await self._next_event(), Hello):
                self._shim.quit()
        if lines := await self._calls.stream(self._take_output):
            write("\n".join(f"{self.step}: {line}" for line in lines))

    def _take_output(self) -> list[str]:
        try:
            lines = [line.text for line in logs.last(self._folder, LINES_MAX + 1).lines]
        except OSError as error:
            lines = [f"its output cannot be read: {error}"]
        shutil.rmtree(self._folder, ignore_errors=True)
        return lines if len(lines) <= LINES_MAX else [f"only the last {LINES_MAX} lines follow", *lines[1:]]

    def close(self) -> None:
        """Disconnect; the command keeps running."""
        self._shim.close()
