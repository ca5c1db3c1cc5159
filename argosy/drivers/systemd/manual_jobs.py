"""Turns the jobs of ``systemctl start``, ``restart`` and ``stop`` into requests to the unit's supervisor.

systemd cannot start a unit by itself: the file describes one run, whose secrets and permission end with it.  So the
service asserts a file that exists only while Argosy starts it, and is ordered after a *gate*, a service that runs only
while that file is missing.  The gate holds the job until Argosy has prepared the next run and joined the job with its
own, or has declined.  It also ends with the host process, and then stays active as a request to the next one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress

from argosy_core.rules.workloads import Event, StartAsked, StopAsked

from . import paths, unit_file
from .bus import Disconnected, Systemd, SystemdError

logger = logging.getLogger("argosy.units")

_RESTARTS = ("restart", "try-restart")
_STOPPED = ("inactive", "deactivating")


class ManualJobs:
    """The jobs of one unit that Argosy did not ask for."""

    def __init__(self, systemd: Systemd, unit: str, on_event: Callable[[Event], None]) -> None:
        #: a job waits at the gate, or did when the last host process ended; stopping the service would cancel it
        self.is_start_asked = False
        #: for the last request, systemd sends KillSignal= to the main process itself
        self.is_stopping = False
        self._systemd = systemd
        self._unit = unit
        self._gate = paths.gate_of(unit)
        self._on_event = on_event
        self._is_paused = True
        self._is_due = False
        self._checking: asyncio.Task[None] | None = None
        self._held: list[Event] = []
        systemd.watch_jobs(unit, self._schedule_check)
        systemd.watch(self._gate, self._gate_changed)

    def close(self) -> None:
        """Stop watching."""
        self._systemd.unwatch_jobs(self._unit)
        self._systemd.unwatch(self._gate)
        if self._checking is not None:
            self._checking.cancel()
            self._checking = None  # its exception will refer to this object

    def report(self, event: Event) -> None:
        """Pass on an event, after the request that may have caused it."""
        if self._checking is None:
            self._on_event(event)
        else:
            self._held.append(event)

    async def missed(self) -> Event | None:
        """The request that was made while nobody watched.  No others are reported until :meth:`resume`."""
        self.pause()
        await self.settled()
        self.is_start_asked = self._is_due = False
        return await self._request()

    def pause(self) -> None:
        """Do not check for requests until :meth:`resume`."""
        self._is_paused = True

    def resume(self) -> None:
        """Report requests from here on."""
        self._is_paused = False
        if self._is_due:
            self._schedule_check()

    async def settled(self) -> None:
        """Wait until :attr:`is_start_asked` covers all jobs that systemd has announced."""
        if self._checking is not None:
            await asyncio.wait([self._checking])

    def write_gate(self) -> None:
        """Write the unit file of the gate."""
        file = paths.FILES / self._gate
        with suppress(OSError):  # its name may be too long; without a gate, a manual start fails at once
            if not file.exists():
                paths.write(file, unit_file.gate_text(self._unit), 0o644)

    async def open_gate(self) -> None:
        """Let a waiting job proceed; it fails unless Argosy is starting the service."""
        if self.is_start_asked:
            self.is_start_asked = False
            await self._systemd.stop(self._gate)

    async def remove_gate(self) -> None:
        """The unit leaves this machine."""
        await self.settled()
        await self.open_gate()
        with suppress(OSError):
            (paths.FILES / self._gate).unlink()

    def _gate_changed(self, changed: Mapping[str, object] | None) -> None:
        """A start shows only at the gate if systemd merges it into an existing job, or if there was no connection."""
        if changed is None or changed.get("MainPID"):
            self._schedule_check()

    def _schedule_check(self) -> None:
        self._is_due = True
        if self._checking is None and not self._is_paused:
            self._checking = self._systemd.loop.create_task(self._check())

    async def _check(self) -> None:
        with suppress(Disconnected):  # the next connection finds what was missed
            while self._is_due and not self._is_paused:
                self._is_due = False
                if request := await self._request():
                    self._on_event(request)
        held = self._held
        self._held = []
        self._checking = None
        for event in held:
            self._on_event(event)

    async def _request(self) -> Event | None:
        """What the states and jobs of the service and its gate ask for."""
        if not (paths.FILES / self._unit).exists():
            return None  # it never ran here, or a service of the machine has its name
        try:
            service, gate = await self._systemd.states(self._unit, self._gate)
            if service.job == "stop" and await self._systemd.is_shutting_down():
                return None  # the host stops the units itself: in order, and after their withdrawal
        except Disconnected:
            raise
        except SystemdError as error:
            logger.warning("%s: systemd does not list its jobs: %s", self._unit, error)
            return None
        is_restart = service.job in _RESTARTS
        is_waiting = gate.job == "start" or gate.active in ("activating", "active")
        self.is_stopping = is_restart or service.job == "stop"
        if service.job == "stop":
            return StopAsked()
        if not is_restart and not is_waiting:
            return StopAsked() if service.active in _STOPPED and not service.job else None
        is_running = service.active in ("active", "activating") or paths.environment_file(self._unit).exists()
        if is_running and not is_restart:
            self.is_start_asked = False
            await self._systemd.stop(self._gate)
            return None
        was_asked = self.is_start_asked
        self.is_start_asked = True
        return None if was_asked else StartAsked()
