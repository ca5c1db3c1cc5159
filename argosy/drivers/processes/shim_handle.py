"""The connection to the shim of one unit: commands to it, and its events, as lines of JSON.

The protocol must stay compatible with the shims of earlier versions: they keep running while hosts are upgraded.
"""

from __future__ import annotations

import asyncio
import json
import logging
import signal
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import msgspec

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.unitfile.directives.native import needs_systemd
from argosy_core.rules.workloads import (
    Empty,
    Ended,
    Event,
    Failed,
    Handle,
    Hello,
    Inside,
    Lost,
    Process,
    ShimEvent,
    Started,
)

from ..machine import descriptors
from ..machine.processes import descendants, has_ended, is_same_process, kill_all, send_signal, start_time
from ..units.labels import DIRECTORY_VARIABLE, UNIT_VARIABLE
from . import proc
from .session import ProcessSession
from .shims import Connection, NotStarted, Shims

logger = logging.getLogger("argosy.units")

#: Bytes of a command with its environment: half of what a shim reads at once (``LINE_BYTES_MAX``).
COMMAND_BYTES_MAX = 2 * 1024 * 1024
#: Seconds between two attempts to connect to a busy shim.
RETRY_S = 0.2


def read_event(line: bytes) -> ShimEvent:
    """An event as a shim sends it; raises ``ValueError`` for anything else."""
    return msgspec.convert(json.loads(line), ShimEvent, str_keys=True)  # type: ignore[no-any-return]


class _ShimChildren:
    """The processes below a shim, which the host process kills too when the lease is over."""

    def __init__(self, shim: int) -> None:
        self.were_killed = False
        self._shim = shim
        self._start = start_time(shim)

    def kill(self) -> bool:
        """Send SIGKILL, and return whether there was any process.  A shim that is stopped leaves zombies."""
        if not is_same_process(self._shim, self._start):
            return False
        running = [pid for pid in descendants(self._shim) if not has_ended(pid, start_time(pid))]
        if running:
            self.were_killed = True
            send_signal(running, signal.SIGKILL)
        return bool(running)


class ShimHandle(Handle):
    """Connects to the shim of a unit, starting one if necessary, and reconnects until the shim is gone."""

    def __init__(self, shims: Shims, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> None:
        self._shims = shims
        self._unit = unit
        self._fenced = fenced
        self._on_event = on_event
        self._writer: asyncio.StreamWriter | None = None
        self._closed = False
        self._children: _ShimChildren | None = None  # of a shim that enforces the fence
        self._starting: set[str] = set()  # steps that were sent to the shim, and that it has not answered
        self._commands_sent = 0
        self._task: asyncio.Task[None] | None = shims.loop.create_task(self._serve())

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        assert isinstance(command, Process), "a shim runs no containers"
        needed = needs_systemd(command.native.keys)
        if needed:
            raise ValueError(f"{needed}= needs systemd, which does not run the units of this machine")
        labels = {DIRECTORY_VARIABLE: str(self._shims.base), UNIT_VARIABLE: self._unit}
        line = self._line(
            op="run",
            step=step,
            argv=list(command.argv),
            env={**command.environment, **labels},
            main=command.main,
            warnings=list(command.warnings),
            **{
                **msgspec.to_builtins(command.setup),
                "limits": {"NOFILE": descriptors.ORIGINAL, **command.setup.limits},
            },
        )
        if len(line) > COMMAND_BYTES_MAX:
            raise ValueError(f"command_bytes_max: a command and its environment have at most {COMMAND_BYTES_MAX} bytes")
        self._starting.add(step)
        self._commands_sent += 1
        self._write(line)

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> ProcessSession:
        assert isinstance(command, Process)

        def end(number: int) -> None:
            self._send(op="kill", signal=int(number), whole=False, step=name)

        session = ProcessSession(self._shims.loop, self._shims.folder(self._unit), name, size, on_news, end)
        try:
            self.run(name, replace(command, setup=session.attached(command.setup)))
        except ValueError:
            session.close()
            raise
        return session

    def end_session(self, name: str) -> None:
        self._send(op="kill", signal=int(signal.SIGKILL), whole=False, step=name)

    def kill(self, number: int, whole: bool) -> None:
        self._send(op="kill", signal=int(number), whole=whole)

    def remember(self, notes: dict[str, Any]) -> None:
        self._send(op="meta", meta=notes)

    def find_main(self, pid_file: str, guess: bool) -> None:
        self._send(op="find_main", pid_file=pid_file, guess=guess)

    def tidy(self, directories: list[str], files: list[str]) -> None:
        self._send(op="tidy", directories=directories, files=files)

    def quit(self) -> None:
        self._send(op="quit")

    def abandon(self, done: Callable[[bool], None]) -> None:
        """The host sends the signals itself, because the shim does not confirm them."""
        commands_sent = self._commands_sent

        def on_killed(killing: asyncio.Future[bool]) -> None:
            is_abandoned = killing.result() and commands_sent == self._commands_sent and not self._closed
            if is_abandoned:
                self.close()
            done(is_abandoned)

        self._shims.loop.run_in_executor(None, self._kill_descendants, set(self._starting)).add_done_callback(on_killed)

    def _kill_descendants(self, starting: set[str]) -> bool:
        """Return whether every process of the unit was sent SIGKILL.  It reads all of /proc, so it blocks."""
        folder = self._shims.folder(self._unit)
        if not starting <= proc.forked_steps(folder):
            return False
        shim = proc.shim_of(folder)
        try:
            kill_all(lambda: descendants(shim))
        except PermissionError:
            return False
        return shim > 0 and proc.shim_of(folder) == shim  # The orphans of a dead shim are not found.

    def close(self) -> None:
        self._closed = True
        self._shims.backstop.unwatch(self)
        if self._task is not None:
            self._task.cancel()
            self._task = None  # its exception will refer to this handle
        if self._writer is not None:
            self._writer.close()

    @staticmethod
    def _line(**command: Any) -> bytes:
        return json.dumps(command, ensure_ascii=False).encode("utf-8", "surrogatepass") + b"\n"

    def _send(self, **command: Any) -> None:
        self._write(self._line(**command))

    def _write(self, line: bytes) -> None:
        if self._writer is not None and not self._closed:
            self._writer.write(line)

    def _report(self, event: Event) -> None:
        if isinstance(event, Started | Failed | Ended):
            self._starting.discard(event.step)
        elif isinstance(event, Hello):
            self._starting.clear()
        if not self._closed:
            self._on_event(self._follow_fence(event))

    def _follow_fence(self, event: Event) -> Event:
        """Keep running processes under the backstop, and attribute the exits that it has caused to the fence."""
        if isinstance(event, Hello):
            is_fenced = self._fenced if event.fenced is None else event.fenced
            self._children = _ShimChildren(event.keeper.pid) if is_fenced else None
        children = self._children
        if children is None:
            return event
        if isinstance(event, Started) or (isinstance(event, Hello) and not event.empty):
            self._shims.backstop.watch(self, children.kill)
        elif isinstance(event, Empty | Lost):
            self._shims.backstop.unwatch(self)
        if children.were_killed and isinstance(event, Ended | Empty):
            children.were_killed = isinstance(event, Ended)
            return msgspec.structs.replace(event, fenced=True)
        return event

    async def _serve(self) -> None:
        """Report the shim's events, over as many connections as it takes; ``Lost`` once it is gone."""
        connection = await self._connect()
        while connection is not None:
            reader, self._writer = connection
            try:
                while line := await reader.readline():
                    self._read(line)
            except OSError, ValueError:
                pass  # it broke, or an event was too long: the next connection begins with the whole state
            self._writer.close()
            self._writer = None
            connection = await self._reconnect()

    def _read(self, line: bytes) -> None:
        try:
            event = read_event(line)
        except ValueError as error:
            logger.warning("%s: cannot parse an event of its shim: %s", self._unit, error)
        else:
            self._report(event)

    async def _connect(self) -> Connection | None:
        """Connect to the shim; start one if there is none."""
        while True:
            try:
                connection = await self._shims.connect(self._unit)
                connection = connection or await self._shims.start(self._unit, self._fenced)
                if connection is not None:
                    return connection
            except NotStarted as error:
                self._report(Lost(f"the shim could not be started: {error}"))
                return None
            except OSError:
                pass  # the shim or this machine is busy: no reason for another shim
            await asyncio.sleep(RETRY_S)

    async def _reconnect(self) -> Connection | None:
        """The connection ended: the shim closed it because this host did not read, or the shim is gone."""
        while True:
            try:
                connection = await self._shims.connect(self._unit)
                if connection is None:
                    await self._shims.kill_leftovers(self._unit)
                    break
                return connection
            except OSError:
                await asyncio.sleep(RETRY_S)
        self._report(Lost("the shim ended"))
        return None
