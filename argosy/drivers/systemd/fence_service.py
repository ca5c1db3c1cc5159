"""The host's side of ``argosy-fence.service`` (``fence.py``): installs it and keeps it running."""

from __future__ import annotations

import asyncio
import logging
import signal
import sys
import time
from collections import deque
from contextlib import suppress
from pathlib import Path

from argosy_core.rules.version import VERSION

from ..backstop import Backstop
from ..fence import FENCE_S_MAX, LeaseFile
from ..machine.processes import members, send_signal
from . import paths
from .bus import Systemd, SystemdError
from .record import Properties

logger = logging.getLogger("argosy.units")

#: Seconds until the next attempt after a start has failed, and after another job has interfered with it.
_RETRY_S = 1.0
_RECHECK_S = 0.2
#: Signals of the host process that are remembered, to explain the exits of units.
_KILLS_MAX = 256
_PROGRAM = Path(__file__).parent


class FenceService:
    """The service that stops exclusive units when the lease expires, even if this process is frozen or dead."""

    def __init__(self, systemd: Systemd, lease_path: Path) -> None:
        self._systemd = systemd
        self._lease_path = lease_path
        self._is_running = asyncio.Event()
        self._is_disturbed = False  # somebody has queued a job for it since its last start began
        self._task = systemd.loop.create_task(self._ensure_running())
        systemd.watch_jobs(paths.FENCE, self._restore)
        self._killed: deque[int] = deque(maxlen=_KILLS_MAX)  # when; in microseconds of the monotonic clock
        self._backstop = Backstop(lease_path)
        self._backstop.watch(paths.FENCE, self._kill_units)

    def close(self) -> None:
        """Stop supervising the service; it keeps running."""
        self._task.cancel()
        self._backstop.close()

    def _kill_units(self) -> bool:
        """Do the service's work too, in case it is stopped; return whether any process was left."""
        paths.LEASE.unlink(missing_ok=True)
        pids = members(paths.slice_group(True))
        if pids:
            self._killed.append(time.monotonic_ns() // 1000)
            send_signal(pids, signal.SIGKILL)
        return bool(pids)

    async def wait_until_running(self) -> None:
        """Wait until the service runs; no fenced unit may start before."""
        await self._is_running.wait()

    def _restore(self) -> None:
        """Start the service again after somebody has stopped or restarted it."""
        self._is_disturbed = True
        if self._is_running.is_set():
            self._is_running.clear()
            self._task = self._systemd.loop.create_task(self._ensure_running())

    async def _ensure_running(self) -> None:
        """Start the service, and try again until it is active."""
        while not self._is_running.is_set():
            await self._systemd.ready()
            try:
                self._is_disturbed = False
                if await self._systemd.is_shutting_down():  # it stops after the units, whose ExecStop= must run
                    self._is_running.set()
                    return
                if await self._start() == "done":
                    [state] = await self._systemd.states(paths.FENCE)
                    if self._is_disturbed or state.job or state.active != "active":
                        await asyncio.sleep(_RECHECK_S)
                        continue
                    if not self.is_lease_over():
                        self.lease_renewed()  # the fence of a host with another directory may have forbidden it
                    self._is_running.set()
                    return
                problem = "it did not start"
            except (OSError, SystemdError) as error:
                problem = str(error)
            logger.error("%s: %s; exclusive units wait for it", paths.FENCE, problem)
            await asyncio.sleep(_RETRY_S)

    async def _start(self) -> str:
        """Write the unit files and start the service; returns the result of the job."""
        argv = [sys.executable, "-I", "-S", str(_PROGRAM), str(self._lease_path)]
        command = " ".join(f'"{argument}"' for argument in argv)
        service = f"""{paths.MARK} {VERSION}: ends units when this machine's lease is over.
[Unit]
Description=Argosy: ends units with the machine's lease
StartLimitIntervalSec=0
[Service]
ExecStart={command} {paths.slice_group(True)} {paths.RUN}
Slice={paths.SLICE}
Sockets={paths.FENCE_SOCKET}
Restart=always
RestartSec=0
OOMScoreAdjust=-1000
"""
        socket = f"""{paths.MARK}: messages of units.
[Unit]
Description=Argosy: messages of units (sd_notify(3))
[Socket]
ListenDatagram={paths.RUN}/notify
PassCredentials=yes
"""
        changed = False
        for name, text in ((paths.FENCE_SOCKET, socket), (paths.FENCE, service)):
            file = paths.FILES / name
            if not file.exists() or file.read_text() != text:  # an upgrade, or a host with another directory
                paths.write(file, text, 0o644)
                await self._systemd.load(name)
                changed = True
        return await (await self._systemd.start(paths.FENCE, restart=changed))

    def lease_renewed(self) -> None:
        """Let fenced units start; the service revokes that when the lease expires."""
        if not paths.LEASE.exists():
            paths.LEASE.touch()

    def is_lease_over(self) -> bool:
        """Whether fenced units may not start."""
        return LeaseFile(self._lease_path).is_over()

    def was_fenced(self, found: Properties) -> bool:
        """Whether the fence stopped the service with these properties."""
        spans = [(moment, moment) for moment in self._killed.copy()]
        with suppress(OSError, ValueError):
            first, last = map(int, (paths.RUN / "fenced").read_text().split())
            spans.append((first, last))
        began = found["ExecMainStartTimestampMonotonic"]
        ended = found["ExecMainExitTimestampMonotonic"]
        return any(began <= last and first <= ended <= last + FENCE_S_MAX * 1e6 for first, last in spans)
