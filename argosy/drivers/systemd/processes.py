"""The processes of units on a machine where systemd runs them.

A unit that the built-in supervisor has started stays with its shim until it leaves the machine, or the machine boots.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Callable
from pathlib import Path

from argosy_core.rules.workloads import Event, Handle, Instance, LogPage, RunningProcess

from ..processes import port, proc
from ..units.log_search import Search
from .bus import Systemd
from .handle import SystemdHandle
from .machine import SystemdMachine
from .record import UnitRecord, read_record
from .unit_log import UnitLog

#: Names of the supervisors, as in the setting ``supervisor``.
SYSTEMD = "systemd"
BUILT_IN = port.Processes.supervisor


def supervisor_of(folder: Path, boot_id: str) -> str:
    """Which supervisor has run the unit with this directory since the machine was booted; empty if none has."""
    if read_record(folder, boot_id) != UnitRecord(boot_id):
        return SYSTEMD
    try:
        shim = json.loads((folder / "state.json").read_text())["shim"]
    except FileNotFoundError:
        return ""
    except OSError, ValueError, KeyError:
        return BUILT_IN  # damaged: processes may run all the same
    return BUILT_IN if shim["boot_id"].replace("-", "") == boot_id else ""


class SystemdProcesses(port.Processes):
    """Runs the commands of units as services of systemd.  ``base`` is the machine's directory."""

    supervisor = SYSTEMD

    def __init__(self, loop: asyncio.AbstractEventLoop, base: Path, claimed: int, takes_new: bool = True) -> None:
        """``claimed``: see :func:`~.claim.claim`; ``takes_new``: systemd also runs units that it does not run yet."""
        super().__init__(loop, base)
        self._claimed = claimed
        self._takes_new = takes_new
        if not takes_new:
            self.supervisor = BUILT_IN
        self._machine = SystemdMachine(Systemd(loop), base, self.boot_id)

    def close(self) -> None:
        """Disconnect from systemd; the units keep running."""
        self._machine.close()
        os.close(self._claimed)

    def _has_shim(self, unit: str) -> bool:
        """Whether the built-in supervisor runs the unit, or would."""
        started_by = supervisor_of(self.folder(unit), self.boot_id)
        return started_by == BUILT_IN or not (started_by or self._takes_new)

    def open(self, unit: str, fenced: bool, on_event: Callable[[Event], None]) -> Handle:
        if self._has_shim(unit):
            return super().open(unit, fenced, on_event)
        UnitLog(unit, *self._log_folders(unit)).note_journal()
        return SystemdHandle(self._machine, unit, fenced, on_event)

    def existing(self) -> list[str]:
        return sorted({*super().existing(), *self._machine.units()})

    def set_lease(self, stop_in: float, kill_in: float, passed: Callable[[], float] = lambda: 0.0) -> None:
        super().set_lease(stop_in, kill_in, passed)
        if stop_in > passed():
            self._machine.fence.lease_renewed()

    def _pids(self, unit: str) -> list[int]:
        record = read_record(self.folder(unit), self.boot_id)
        return self._machine.processes(record.parts, record.fenced)

    def _processes_of(self, instance: Instance) -> list[int] | None:
        if instance.container or self._has_shim(instance.unit):
            return super()._processes_of(instance)
        return self._pids(instance.unit)

    def running(self, unit: str, container: str, pid: int, done: Callable[[list[RunningProcess]], None]) -> None:
        if container or self._has_shim(unit):
            super().running(unit, container, pid, done)
        else:
            self._in_thread(done, lambda: proc.tree_among(self._pids(unit)))

    def _log_page(self, unit: str, lines: int, after: str, since: float, search: Search | None = None) -> LogPage:
        log = UnitLog(unit, *self._log_folders(unit))
        return log.following(after, since) if after else log.last(lines, since, search)
