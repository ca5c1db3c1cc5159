"""The processes of one machine's units: see :class:`argosy_core.rules.workloads.Processes`.

Everything runs on the event loop; what may block runs in a thread.
"""

from __future__ import annotations

import asyncio
import errno
import fnmatch
import glob
import os
import stat
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from argosy_core.rules import workloads
from argosy_core.rules.records.sides import name_on_side, unit_of
from argosy_core.rules.unitfile.spec import Condition
from argosy_core.rules.workloads import Event, Handle, Instance, LogFilter, LogPage, Probe, RunningProcess
from kernel.errors import CodedError
from kernel.ports.protocols import Completeness

from ..fence import LeaseFile
from ..machine import programs
from ..machine.interfaces import reserve_port
from ..units import logs, two_logs
from ..units.credentials import Credentials
from ..units.labels import folder_name, unit_name
from ..units.log_search import Search
from ..units.probes import Prober
from . import conditions, proc
from .shim_handle import ShimHandle
from .shims import Shims

#: Largest EnvironmentFile=, in bytes.
ENVIRONMENT_BYTES_MAX = 1024 * 1024
#: Seconds for which a free port is not handed out again.
PORT_RESERVED_S = 60.0
#: Logs that are searched at a time, and the seconds that a search may wait for its turn.
SEARCHES_MAX = 2
SEARCH_WAIT_S = 8.0


class Processes(workloads.Processes):
    """Runs each unit below a shim.  ``base`` is the machine's directory."""

    #: what runs them, as in the setting ``supervisor``
    supervisor = "built-in"

    def __init__(self, loop: asyncio.AbstractEventLoop, base: Path) -> None:
        self.credentials = Credentials(base)
        self._loop = loop
        self._base = base
        self._lease = LeaseFile(base / "lease")
        self.completeness = Completeness(self._lease.complete_at())
        self._shims = Shims(loop, base, self.credentials)
        self.boot_id = self._shims.boot_id
        self._prober = Prober(self._processes_of)
        self._probes: set[asyncio.Task[None]] = set()
        self._searches = ThreadPoolExecutor(SEARCHES_MAX, "log-search")

    def folder(self, unit: str) -> Path:
        """The directory of a unit's shim."""
        return self._shims.folder(unit)

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> Handle:
        return ShimHandle(self._shims, unit, fenced, on_event)

    def existing(self) -> list[str]:
        return self._shims.existing()

    def forget(self, unit: str) -> None:
        self.credentials.drop(unit)
        self._prober.forget(unit)
        self._shims.forget(unit)

    def set_lease(self, stop_in: float, kill_in: float, passed: Callable[[], float] = lambda: 0.0) -> None:
        """Write the lease where the fences read it."""
        self._lease.renew(stop_in, kill_in, passed, self.completeness.at)

    def free_port(self) -> int:
        """Return a TCP port that is not in use, and that no host on this computer has given out in the last minute."""
        port, reservation = reserve_port()
        self._loop.call_later(PORT_RESERVED_S, os.close, reservation)
        return port

    def probe(self, probe: Probe, done: Callable[[bool, str], None]) -> None:

        async def run() -> None:
            done(*await self._prober.run(probe))

        task = self._loop.create_task(run())
        self._probes.add(task)
        task.add_done_callback(self._probes.discard)

    def unit_of_check(self, pid: int) -> str:
        """Return the unit whose health a process checks, or an empty string."""
        return self._prober.checked_units.get(pid, "")

    def try_programs(self, done: Callable[[str | None], None]) -> None:
        self._in_thread(done, programs.first_failure)

    def _processes_of(self, instance: Instance) -> list[int] | None:
        return proc.processes_of(self.folder(instance.unit), instance.container, instance.pid)

    def read_environment(self, pattern: str) -> dict[str, bytes]:
        paths = sorted(glob.glob(pattern)) if glob.has_magic(pattern) else [pattern]
        if not paths:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), pattern)
        return {path: _read_plain(path) for path in paths}

    def variable(self, name: str) -> str | None:
        return os.environ.get(name)

    def unmet(self, wanted: list[Condition], host: tuple[str, ...], done: Callable[[Condition | None], None]) -> None:
        self._in_thread(done, conditions.first_unmet, wanted, host)

    def running(self, unit: str, container: str, pid: int, done: Callable[[list[RunningProcess]], None]) -> None:
        self._in_thread(done, proc.tree_of, self.folder(unit), container, pid)

    def read_log(self, unit: str, lines: int, after: str, since: float, done: Callable[[LogPage], None]) -> None:
        """A part of a unit's log, also of one that left this machine."""

        def read() -> LogPage:
            try:
                return self._unit_page(unit, lines, after, since)
            except OSError as error:
                return LogPage(after, [], (f"the log cannot be read: {error}",))

        self._in_thread(done, read)

    def search_log(
        self,
        unit: str,
        lines: int,
        after: str,
        since: float,
        wanted: LogFilter,
        done: Callable[[LogPage | None, BaseException | None], None],
    ) -> None:
        """Searches have threads of their own, so that they hold up nothing else."""
        asked = time.monotonic()

        def find() -> LogPage:
            if time.monotonic() - asked > SEARCH_WAIT_S:
                raise CodedError("overloaded", "the machine is busy with other searches; try again")
            search = Search(wanted)
            try:
                if after in ("", logs.START):
                    search.check()
                if after:
                    return search.forwards(after, lambda position: self._unit_page(unit, lines, position, since))
                page = self._unit_page(unit, lines, after, since, search, wanted.side)
                return page._replace(notices=search.notices or page.notices)
            except OSError as error:
                return LogPage(after, [], (f"the log cannot be searched: {error}",))

        self._searches.submit(find).add_done_callback(
            lambda ended: done(None, error) if (error := ended.exception()) else done(ended.result(), None)
        )

    def _unit_page(
        self, unit: str, lines: int, after: str, since: float, search: Search | None = None, side: int | None = None
    ) -> LogPage:
        """Return a page of a unit's log, with the lines of both its sides.  ``side`` limits the last lines to one."""
        second = name_on_side(unit, 1)
        if side is not None:
            return self._log_page(name_on_side(unit, side), lines, after, since, search)
        if not any(folder.exists() for folder in self._log_folders(second)):
            return self._log_page(unit, lines, two_logs.positions_in(after)[0], since, search)
        sides = [two_logs.Log(*self._log_folders(name)) for name in (unit, second)]
        return two_logs.following(sides, after, since) if after else two_logs.last(sides, lines, since, search)

    def _log_page(self, unit: str, lines: int, after: str, since: float, search: Search | None = None) -> LogPage:
        folder, kept = self._log_folders(unit)
        return logs.following(folder, after, since, kept) if after else logs.last(folder, lines, since, kept, search)

    def find_logs(self, units: list[str], done: Callable[[list[str]], None]) -> None:
        self._in_thread(done, self._logged, units)

    def _logged(self, patterns: list[str]) -> list[str]:
        found: set[str] = set()
        for folder in self._log_folders("any"):
            with suppress(OSError):
                found.update(unit_of(unit_name(name)) for name in os.listdir(folder.parent))
        matches = (fnmatch.filter(found, one) if glob.has_magic(one) else found & {one} for one in patterns)
        return sorted(set[str]().union(*matches))

    def _log_folders(self, unit: str) -> tuple[Path, Path]:
        """The directory with the current log of a unit, and the one with its log of earlier placements here."""
        return self.folder(unit), self._base / "logs" / folder_name(unit)

    def _in_thread[T](self, done: Callable[[T], None], work: Callable[..., T], *arguments: Any) -> None:
        future = self._loop.run_in_executor(None, work, *arguments)
        future.add_done_callback(lambda ended: None if ended.cancelled() else done(ended.result()))


def _read_plain(path: str) -> bytes:
    """Read a regular file of a limited size; a pipe or a device at that path would block the whole host."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as file:
        status = os.fstat(handle)
        if not stat.S_ISREG(status.st_mode) or status.st_size > ENVIRONMENT_BYTES_MAX:
            raise OSError(errno.EINVAL, f"not a plain file of at most {ENVIRONMENT_BYTES_MAX} bytes", path)
        return file.read(ENVIRONMENT_BYTES_MAX)
