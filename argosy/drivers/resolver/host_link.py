"""The resolver's copy of the machine's table, and its connection to the host process, which may be gone."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable

from argosy_core.rules.network.names_table import Change, Table

from .protocol import QUIT, Report, Settings

#: Seconds for which a service counts as absent after the host has said so, and after which it is asked again.
ABSENT_S = 1.0
ASK_AGAIN_S = 1.0
#: Names that are remembered as absent or as asked for; all are forgotten when there are more.
NAMES_MAX = 4_096
#: Unread bytes beyond which nothing more is sent to a host process.
BACKLOG_BYTES_MAX = 64 * 1024


class HostLink:
    """Keeps the table up to date, and asks for what it lacks."""

    def __init__(self, settings: Settings, table: Table, on_change: Callable[[Change], None]) -> None:
        self.table = table
        #: set when the host process tells the resolver to exit
        self.quit = asyncio.Event()
        self._settings = settings
        self._on_change = on_change
        self._writer: asyncio.StreamWriter | None = None
        self._changed = asyncio.Event()
        self._absent: dict[str, float] = {}  # since when
        self._asked: dict[str, float] = {}

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Follow a host process until it disconnects, or its successor connects."""
        self._writer = writer
        self._asked = {}
        self.report(Report(self._settings))
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while (line := await reader.readline()).endswith(b"\n") and self._writer is writer:
                if line == QUIT:
                    self.quit.set()
                    await asyncio.Future()  # the connection ends with the process
                self._apply(Change.load(line))

    def report(self, report: Report) -> None:
        """Tell the host process, if there is one."""
        writer = self._writer
        if writer and not writer.is_closing() and writer.transport.get_write_buffer_size() < BACKLOG_BYTES_MAX:
            writer.write(report.dump() + b"\n")

    def is_absent(self, service: str) -> bool:
        """Whether a service that the table lacks is known not to exist."""
        return self.table.scope.is_complete or time.monotonic() - self._absent.get(service, -ABSENT_S) < ABSENT_S

    async def wait(self, service: str, deadline: float) -> bool:
        """Ask for a service, if one is named, and wait for any change; False if the deadline has passed."""
        now = time.monotonic()
        if service and now - self._asked.get(service, -ASK_AGAIN_S) >= ASK_AGAIN_S:
            _note(self._asked, service)
            self.report(Report(wanted=service))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(deadline - now, ASK_AGAIN_S)):
                await self._changed.wait()
        return now < deadline

    def _apply(self, change: Change) -> None:
        self._on_change(change)
        self.table.apply(change)
        for name, service in change.services.items():
            self._asked.pop(name, None)
            if service is None:
                _note(self._absent, name)
        self._changed.set()
        self._changed = asyncio.Event()


def _note(times: dict[str, float], name: str) -> None:
    if len(times) >= NAMES_MAX:
        times.clear()
    times[name] = time.monotonic()
