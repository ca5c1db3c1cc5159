"""The commands of one unit, each a systemd service.

systemd sets up the processes, keeps their log and remembers how they ended; Argosy decides what runs.
The start of the unit has its own name, so ``systemctl status`` and ``journalctl -u`` find it.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import (
    Empty,
    Ended,
    Event,
    Failed,
    Handle,
    Hello,
    Inside,
    Keeper,
    KnownProcess,
    Lost,
    MainFound,
    Notified,
    Process,
    StartAsked,
    Started,
    StopAsked,
)
from kernel.util.weak import weakly

from ..machine import descriptors
from ..machine.processes import kill_all, parent_of, send_signal, start_time
from ..processes.session import ProcessSession
from ..shim.child import remove_tree
from ..shim.notify import KEPT_FIELDS
from ..units.labels import DIRECTORY_VARIABLE, UNIT_VARIABLE
from . import paths, unit_file
from .bus import Disconnected, SystemdError
from .machine import SystemdMachine
from .manual_jobs import ManualJobs
from .notifications import Message
from .record import NOT_STARTED, CommandRecord, Properties, read_record, setup_problem

logger = logging.getLogger("argosy.units")

#: Bytes of a command with its environment: the most that execve(2) takes is near.
COMMAND_BYTES_MAX = 2 * 1024 * 1024
#: Seconds between two polls of processes that outlived the command that started them.
_EMPTY_POLL_S = 0.1
#: Seconds that other requests wait for the set-up of a command.
_SETUP_S = 5.0
#: Seconds between two polls whether systemd has started the first process of a daemon.
_SPAWN_POLL_S = 0.01


class SystemdHandle(Handle):
    """Runs the commands of one unit through systemd.  Requests are executed one after another."""

    def __init__(self, machine: SystemdMachine, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> None:
        self._machine = machine
        self._systemd = machine.systemd
        self._unit = unit
        self._folder = machine.folder(unit)
        self._on_event = on_event
        self._record = read_record(self._folder, machine.boot_id)
        if not self._record.parts:
            self._record.fenced = fenced
        self._last_properties: dict[str, Properties] = {}  # the last properties of each service
        self._is_empty = True
        self._starting: set[int] = set()  # commands whose processes may not exist yet, by when they were asked for
        self._has_reported_state = False
        self._was_fenced = False  # the fence ended its last command
        self._candidate = 0  # for the main process of a daemon
        self._closed = False
        self._signalled = 0  # a process that has its signal from systemd already
        self._manual = ManualJobs(self._systemd, unit, weakly(self._deliver))
        self._empty_timer: asyncio.TimerHandle | None = None
        self._work: asyncio.Queue[Callable[[], Awaitable[None]]] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = self._systemd.loop.create_task(self._serve())

    # -- requests ---------------------------------------------------------------------------------------

    def run(self, step: str, command: Process | Inside | ContainerRun) -> None:
        assert isinstance(command, Process), "systemd runs no containers here"
        labels = {}
        if command.setup.access != "none":
            labels["NOTIFY_SOCKET"] = str(paths.RUN / "notify")
        labels |= {DIRECTORY_VARIABLE: str(self._machine.base), UNIT_VARIABLE: self._unit}
        command = replace(command, environment={**command.environment, **labels})
        strings = (*command.argv, *command.environment, *command.environment.values())
        size = sum(len(string.encode("utf-8", "surrogateescape")) for string in strings)
        if size > COMMAND_BYTES_MAX:
            raise ValueError(f"command_bytes_max: a command and its environment have at most {COMMAND_BYTES_MAX} bytes")
        self._enqueue(lambda: self._start(step, command))

    def enter(
        self, name: str, command: Process | Inside, size: tuple[int, int] | None, on_news: Callable[[], None]
    ) -> ProcessSession:
        assert isinstance(command, Process)

        def end(number: int) -> None:
            self._enqueue(lambda: self._signal_step(name, number))

        session = ProcessSession(self._systemd.loop, self._folder, name, size, on_news, end)
        try:
            self.run(name, replace(command, setup=session.attached(command.setup)))
        except ValueError:
            session.close()
            raise
        return session

    def end_session(self, name: str) -> None:
        self._enqueue(lambda: self._signal_step(name, signal.SIGKILL))

    def kill(self, number: int, whole: bool) -> None:
        self._enqueue(lambda: self._kill(number, whole))

    def decline_start(self) -> None:
        self._enqueue(self._manual.open_gate)

    def remember(self, notes: dict[str, Any]) -> None:
        self._enqueue(lambda: self._remember(notes))

    def find_main(self, pid_file: str, guess: bool) -> None:
        self._enqueue(lambda: self._find_main(guess and not pid_file))

    def tidy(self, directories: list[str], files: list[str]) -> None:
        self._enqueue(lambda: self._tidy(directories, files))

    def quit(self) -> None:
        self._enqueue(self._quit)

    def abandon(self, done: Callable[[bool], None]) -> None:
        """This bypasses the queue of requests, which may be waiting for the same processes."""
        starting = [service for service, part in self._record.parts.items() if part.asked in self._starting]
        have_spawned = all(self._machine.processes([service], self._record.fenced) for service in starting)
        if self._closed or not have_spawned:
            done(False)
            return
        kill_all(self._processes)
        self.close()
        done(True)

    def close(self) -> None:
        self._closed = True
        if self._task is not None:
            self._task.cancel()
            self._task = None  # its exception will refer to this handle, as the requests do
        while not self._work.empty():
            self._work.get_nowait()
        self._manual.close()
        if self._empty_timer is not None:
            self._empty_timer.cancel()
        for service in self._record.parts:
            self._unwatch(service)

    def _enqueue(self, work: Callable[[], Awaitable[None]]) -> None:
        if not self._closed:
            self._work.put_nowait(work)

    async def _serve(self) -> None:
        await self._until_done(self._report_state)
        while True:
            await self._until_done(await self._work.get())

    async def _until_done(self, work: Callable[[], Awaitable[None]]) -> None:
        """Execute a request; once more if the connection to systemd was lost meanwhile."""
        while True:
            await self._systemd.ready()
            try:
                await work()
                return
            except Disconnected:
                continue
            except SystemdError as error:
                logger.warning("%s: systemd refuses: %s", self._unit, error)
                return

    def _report(self, event: Event) -> None:
        self._manual.report(event)

    def _deliver(self, event: Event) -> None:
        part = self._record.parts.get(self._unit)
        if isinstance(event, StopAsked) and part is None:
            return  # the service is inactive because Argosy has not started it
        if isinstance(event, (StartAsked, StopAsked)) and self._manual.is_stopping and part is not None:
            self._signalled = part.pid
        if not self._closed:
            self._on_event(event)

    def _save(self) -> None:
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            paths.write(self._folder / "systemd.json", msgspec.json.encode(self._record).decode(), 0o600)
        except OSError as error:
            logger.warning("%s: its state cannot be saved for the next host process: %s", self._unit, error)

    # -- connecting -------------------------------------------------------------------------------------

    async def _report_state(self) -> None:
        """Report what runs, and what ended while there was no host process."""
        record = self._record
        request = await self._manual.missed()
        for service, part in list(record.parts.items()):
            self._watch(service)
            found = self._last_properties[service] = await self._properties(service)
            part.pid = part.running(found)
            if part.pid:
                part.up = True
            elif part.up or (part.owns(found) and not part.ended):
                part.up = False
                record.note_end(part, self._end_of(part, found))
        self._has_reported_state = True
        self._is_empty = not self._processes()
        running = {
            part.pid: KnownProcess(part.step, part.main, start_time(part.pid))
            for part in record.parts.values()
            if part.up and part.pid
        }
        self._save()
        ends = dict(record.ends)
        self._report(
            Hello(
                keeper=Keeper(),
                notes=record.notes,
                processes=running,
                ends=ends,
                empty=self._is_empty,
                said=record.said,
                fenced=record.fenced,
            )
        )
        if request is not None:
            self._report(request)
        self._manual.resume()
        self._check_empty_soon()

    async def _properties(self, service: str) -> Properties:
        """All properties of a service, at a time at which it does not change."""
        while True:
            self._last_properties[service] = {}
            found = await self._systemd.properties(service)
            if not self._last_properties[service]:
                return found

    def _watch(self, service: str) -> None:
        self._systemd.watch(service, lambda changed: self._changed(service, changed))
        self._machine.notifications.listen(service, self._on_notification)

    def _unwatch(self, service: str) -> None:
        self._systemd.unwatch(service)
        self._machine.notifications.unlisten(service)

    def _on_notification(self, message: Message) -> None:
        """Handle a notification from a process of the unit."""
        part = self._record.parts.get(message.service)
        if part is None or not self._may_notify(part, message.pid):
            return
        fields = {key: value for key, value in message.said.items() if key in KEPT_FIELDS}
        if fields:
            self._record.said = {**self._record.said, **fields}
            self._save()
        if self._has_reported_state:
            self._report(Notified(message.said))

    def _may_notify(self, part: CommandRecord, pid: int) -> bool:
        if part.access == "main":
            return part.main and pid in (part.pid, 0)
        return part.access == "all" or (part.access == "exec" and pid == part.pid)

    def _changed(self, service: str, changed: dict[str, Any] | None) -> None:
        part = self._record.parts.get(service)
        if part is None or self._closed:
            return
        if changed is None:
            self._manual.pause()  # the next Hello reports what was missed
            self._enqueue(self._report_state)
            return
        found = self._last_properties.setdefault(service, {})
        found.update(changed)
        if not part.up:
            return
        if part.is_forking and not part.running(found):
            self._enqueue(lambda: self._forked(service, part))
        elif not part.is_forking and part.owns(found):
            self._follow(part, found)

    def _follow(self, part: CommandRecord, found: dict[str, Any]) -> None:
        """A command that runs has changed: it ended, or named another main process."""
        if found.get("ExecMainCode"):
            part.up = False
            self._ended(part, self._end_of(part, found))
        elif found.get("MainPID") and found["MainPID"] != part.pid and not part.forks:
            part.pid = found["MainPID"]
            self._report(Started(part.step, part.main, part.pid))

    def _end_of(self, part: CommandRecord, found: Properties) -> Ended:
        is_fenced = self._record.fenced and part.owns(found) and self._machine.fence.was_fenced(found)
        return msgspec.structs.replace(part.main_end(found), fenced=is_fenced)

    # -- starting ---------------------------------------------------------------------------------------

    async def _start(self, step: str, command: Process) -> None:
        service = paths.service_name(self._unit, step)
        if self._record.fenced:
            await self._machine.fence.wait_until_running()
            if self._machine.fence.is_lease_over():
                self._refuse_without_lease(step, command.main)
                return
        conflict = await self._machine.conflicting_file(service)
        if conflict:
            text = f"this machine has a unit of that name, {conflict}"
            self._failed(CommandRecord(step, command.main, 0), NOT_STARTED, text)
            return
        is_known = service in self._record.parts or (paths.FILES / service).exists()
        if is_known:
            await self._stop(service)
        environment = self._write(service, step, command)
        if is_known:
            await self._systemd.load(service)
        now = time.monotonic_ns() // 1000
        paths.pid_file(service).unlink(missing_ok=True)
        part = CommandRecord(step, command.main, now, forks=command.native.forks, access=command.setup.access)
        if command.main:
            self._record.said = {}
        self._record.parts[service] = part
        self._last_properties[service] = {}
        self._is_empty = self._was_fenced = False
        self._starting.add(now)
        self._watch(service)
        self._save()
        try:
            if part.forks:
                await self._fork(service, part, await self._launch(service, environment))
            else:
                await self._execute(service, part, command.argv[0], environment)
        except Disconnected:
            self._starting.discard(now)  # whether it was started is found out by the next connection
        except SystemdError as error:
            self._failed(part, NOT_STARTED, str(error))
        finally:
            paths.environment_file(service).unlink(missing_ok=True)
        self._save()

    async def _stop(self, service: str) -> None:
        """Stop a service whose processes have ended, unless a manual job has done so and waits to start it."""
        await self._manual.settled()
        if service != self._unit or not self._manual.is_start_asked:
            await self._systemd.stop(service)

    async def _launch(self, service: str, environment: dict[str, str]) -> asyncio.Future[str]:
        """Allow the start of a service, and ask for it; a manual job that waits becomes the same job."""
        paths.write(paths.environment_file(service), unit_file.environment_text(environment), 0o600)
        job = await self._systemd.start(service)
        if service == self._unit:
            await self._manual.open_gate()
        return job

    def _refuse_without_lease(self, step: str, main: bool) -> None:
        """Another machine may run the unit by now."""
        self._report(Ended(step, main, signal=signal.SIGKILL, fenced=True))
        self._check_empty()

    def _write(self, service: str, step: str, command: Process) -> dict[str, str]:
        """Write the unit file of a command; returns its variables."""
        setup = command.setup
        setup = msgspec.structs.replace(setup, limits={"NOFILE": descriptors.ORIGINAL, **setup.limits})
        others = [name for name in self._record.parts if name != service] if command.native.shares else []
        environment, credentials = self._machine.hand_over(service, command)
        context = unit_file.ServiceContext(
            unit=self._unit,
            invocation=str(self._record.notes.get("invocation", "")),
            slice=paths.FENCED_SLICE if self._record.fenced else paths.SLICE,
            environment_file=str(paths.environment_file(service)),
            pid_file=str(paths.pid_file(service)),
            lease=str(paths.LEASE) if self._record.fenced else "",
            joins=tuple(others),
            unset=tuple(name for name in self._machine.inherited if name not in environment),
            credentials=credentials,
            gate=paths.gate_of(service) if service == self._unit else "",
        )
        if context.gate:
            self._manual.write_gate()
        text = unit_file.text(replace(command, setup=setup), context)
        paths.write(paths.FILES / service, text, 0o644)
        return environment

    async def _execute(self, service: str, part: CommandRecord, program: str, environment: dict[str, str]) -> None:
        """Start a command and wait until its program runs.  One whose set-up hangs can be killed meanwhile."""
        found = self._last_properties[service]
        async with self._machine.starting:
            job = await self._launch(service, environment)
            await asyncio.wait([job], timeout=_SETUP_S)
        if job.done():
            self._on_job_done(part, found, job.result(), program)
            return

        def on_done(late: asyncio.Future[str]) -> None:
            if not late.cancelled() and late.exception() is None and not self._closed:
                self._on_job_done(part, found, late.result(), program)

        job.add_done_callback(on_done)

    def _on_job_done(self, part: CommandRecord, found: dict[str, Any], result: str, program: str) -> None:
        """The job of a start has ended: the program runs, or has already ended, or could not be started."""
        self._starting.discard(part.asked)
        if result == "assert":
            self._refuse_without_lease(part.step, part.main)
            return
        if not part.owns(found):
            self._failed(part, NOT_STARTED, f"{program}: systemd could not start it ({found.get('Result', result)})")
            return
        part.pid = found["ExecMainPID"]
        problem = setup_problem(found["ExecMainCode"], found["ExecMainStatus"]) if result != "done" else ""
        if problem:
            self._failed(part, found["ExecMainStatus"], f"{program}: {problem}")
            return
        part.up = True
        self._report(Started(part.step, part.main, part.pid))
        self._follow(part, found)

    async def _fork(self, service: str, part: CommandRecord, job: asyncio.Future[str]) -> None:
        """Wait until a command runs that becomes a daemon; its end is awaited by :meth:`_changed`."""
        found = self._last_properties[service]
        job.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        while not found.get("ControlPID") and not job.done():
            await asyncio.wait([job], timeout=_SPAWN_POLL_S)
            if not found.get("ControlPID") and part.has_forked(await self._systemd.properties(service)):
                break  # between two polls; the job goes on until there is a PID file
        self._starting.discard(part.asked)
        if job.done() and job.result() == "assert":
            self._refuse_without_lease(part.step, part.main)
            return
        part.pid = found.get("ControlPID", 0)
        part.up = True
        self._report(Started(part.step, part.main, part.pid))
        if not part.pid:
            await self._forked(service, part)

    async def _forked(self, service: str, part: CommandRecord) -> None:
        """The first process of a daemon has ended."""
        if not part.up or not part.is_forking:
            return  # it was noticed twice
        _, program, *_, code, status = (await self._systemd.properties(service))["ExecStart"][-1]
        part.up = False
        problem = setup_problem(code, status)
        if problem:
            self._failed(part, status, f"{program[0]}: {problem}")
        else:
            self._ended(part, part.end(code, status))

    def _failed(self, part: CommandRecord, code: int, text: str) -> None:
        self._starting.discard(part.asked)
        self._record.note_end(part, Ended(part.step, part.main, code=code))
        self._report(Failed(part.step, part.main, text, code))
        self._check_empty()

    # -- ending -----------------------------------------------------------------------------------------

    def _ended(self, part: CommandRecord, event: Ended) -> None:
        event = msgspec.structs.replace(event, left=bool(self._processes()))
        self._was_fenced = event.fenced
        self._record.note_end(part, event)
        self._save()
        self._report(event)
        self._check_empty()

    def _processes(self) -> list[int]:
        """All processes of the unit."""
        return self._machine.processes(self._record.parts, self._record.fenced)

    def _check_empty(self) -> None:
        """Report that the unit is empty, now or once its last process has ended."""
        if self._empty_timer is not None:
            self._empty_timer.cancel()
            self._empty_timer = None
        if self._starting or any(part.up for part in self._record.parts.values()):
            return  # its end is reported first
        if self._processes():
            self._check_empty_soon()
        elif not self._is_empty:
            self._is_empty = True
            self._report(Empty(fenced=self._was_fenced))

    def _check_empty_soon(self) -> None:
        if not self._is_empty and not self._closed:
            self._empty_timer = self._systemd.loop.call_later(_EMPTY_POLL_S, self._check_empty)

    async def _kill(self, number: int, whole: bool) -> None:
        running = [part for part in self._record.parts.values() if part.up]
        named = [part.pid for part in running if not part.is_session]
        # many programs take a second request to stop as one to abort
        spared = self._signalled if number != signal.SIGKILL else 0
        self._signalled = 0
        send_signal([pid for pid in (self._processes() if whole else named) if pid != spared], number)
        if not self._processes() and not any(part.up for part in running):
            self._is_empty = True
            self._report(Empty())

    async def _signal_step(self, step: str, number: int) -> None:
        """Send a signal to all processes of one command."""
        service = paths.service_name(self._unit, step)
        part = self._record.parts.get(service)
        if part is not None:
            send_signal(self._machine.processes([service], self._record.fenced), number)

    async def _remember(self, notes: dict[str, Any]) -> None:
        if notes.get("invocation") != self._record.notes.get("invocation"):
            self._record.ends = {}
            self._record.said = {}
        self._record.notes = notes
        self._save()

    async def _find_main(self, guess: bool) -> None:
        """Make the main process of a daemon the unit's, once systemd has read its id in a file."""
        part = self._record.parts.get(self._unit)
        found = self._last_properties.get(self._unit, {})
        if part is not None and part.forks and found.get("MainPID"):
            part.main = True
            part.pid = found["MainPID"]
            part.up = True
            part.ended = False
            self._is_empty = False
            self._save()
            self._report(Started(part.step, True, part.pid))
            self._report(MainFound(True))
            return
        left = self._machine.processes([self._unit], self._record.fenced)
        orphans = [pid for pid in left if parent_of(pid) == 1]
        # it must be found twice: while a service becomes a daemon, it has short-lived processes
        candidate = self._candidate
        self._candidate = orphans[0] if len(orphans) == 1 else 0
        if guess and candidate and candidate == self._candidate:
            paths.write(paths.pid_file(self._unit), f"{candidate}\n", 0o644)
        self._report(MainFound(False, running=bool(left)))

    async def _tidy(self, directories: list[str], files: list[str]) -> None:
        """Let systemd forget the commands that ended, except for a failure of the unit itself."""
        for service, part in list(self._record.parts.items()):
            failed = self._last_properties.get(service, {}).get("Result", "success") != "success"
            if not part.up and not (service == self._unit and failed):
                await self._forget(service)
        await self._systemd.loop.run_in_executor(None, _remove, directories, files)
        self._save()

    async def _forget(self, service: str) -> None:
        """Let systemd forget a command.  The file of the unit itself stays, so that its status has a name."""
        await self._stop(service)
        self._unwatch(service)
        self._record.parts.pop(service, None)
        self._last_properties.pop(service, None)
        if service != self._unit:
            (paths.FILES / service).unlink(missing_ok=True)

    async def _quit(self) -> None:
        while left := self._processes():
            send_signal(left, signal.SIGKILL)
            await asyncio.sleep(0.02)
        for service in list(self._record.parts):
            await self._forget(service)
        await self._manual.remove_gate()
        (paths.FILES / self._unit).unlink(missing_ok=True)
        (self._folder / "systemd.json").unlink(missing_ok=True)
        self._deliver(Lost("its services were removed"))  # closing drops the events that are held back
        self.close()


def _remove(directories: list[str], files: list[str]) -> None:
    """Remove a run's files.  With DynamicUser=, a directory is a link to a private one; no other is followed."""
    for folder in directories:
        private = f"/run/private/{folder.removeprefix('/run/')}"
        try:
            if os.path.islink(folder) and os.path.realpath(folder) == private:
                os.unlink(folder)
                folder = private
            remove_tree(folder)
        except OSError:
            pass  # it is gone, or not the unit's
    for file in files:
        Path(file).unlink(missing_ok=True)
