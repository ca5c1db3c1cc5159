"""Receives the reports of container guards, which arrive at the transport's port instead of a handshake."""

from __future__ import annotations

import asyncio
import socket
import time
from collections import OrderedDict
from contextlib import suppress

from kernel.ports.guard_reports import PREFIX, REPORT_BYTES_MAX, Finding, GuardReport, decode

#: Guards whose last reports are kept.  One that is forgotten merely gives no evidence.
GUARDS_MAX = 16_384


class GuardReports:
    """The last report of each guard.  Anybody may send one; only the leader knows which tokens count."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._last: OrderedDict[str, tuple[Finding, float]] = OrderedDict()
        #: The number of well-formed reports so far.
        self.received = 0

    def of(self, guard: str) -> GuardReport | None:
        """The last report whose token has this hash."""
        if guard not in self._last:
            return None
        finding, received_at = self._last[guard]
        return GuardReport(finding, time.monotonic() - received_at)

    async def take(self, connection: socket.socket) -> bool:
        """Wait for the first bytes of a connection, and consume it if they are a report; returns whether they were.

        Raises ``OSError``.  If it fails or is canceled, the socket is closed.
        """
        try:
            if not (await self._peek(connection)).startswith(PREFIX):
                return False
            line = connection.recv(REPORT_BYTES_MAX)
        except BaseException:
            connection.close()
            raise
        connection.close()
        with suppress(ValueError):
            self._note(*decode(line))
        return True

    def _note(self, guard: str, finding: Finding) -> None:
        self.received += 1
        self._last[guard] = finding, time.monotonic()
        self._last.move_to_end(guard)
        if len(self._last) > GUARDS_MAX:
            self._last.popitem(last=False)

    async def _peek(self, connection: socket.socket) -> bytes:
        connection.setblocking(False)
        while True:
            with suppress(BlockingIOError):
                return connection.recv(len(PREFIX), socket.MSG_PEEK)
            is_readable = asyncio.Event()
            descriptor = connection.fileno()
            self._loop.add_reader(descriptor, is_readable.set)
            try:
                await is_readable.wait()
            finally:
                self._loop.remove_reader(descriptor)
