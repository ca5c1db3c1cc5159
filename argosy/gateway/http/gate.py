"""Limits how many events of one kind, from all connections, are handled in one turn of the event loop."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from typing import Final

logger = logging.getLogger("argosy.http")

#: Events from which on the count is reset after the turn: fewer are not worth a callback.
_COUNTED_FROM: Final = 16


class Gate:
    """Events beyond the limit wait for later turns, and no new one overtakes them.  A connection waits only once."""

    def __init__(self, per_turn: int) -> None:
        self._per_turn = per_turn
        self._passed = 0
        self._waiting: deque[Callable[[], None]] = deque()
        self._is_due = False

    def admits(self) -> bool:
        """Count an event that may be handled now; if False, call :meth:`wait`."""
        if self._waiting or self._passed >= self._per_turn:
            return False
        self._passed += 1
        if self._passed >= _COUNTED_FROM or self._passed == self._per_turn:
            self._open_soon()
        return True

    def wait(self, handle: Callable[[], None]) -> None:
        """Handle an event in a later turn."""
        self._waiting.append(handle)
        self._open_soon()

    def _open_soon(self) -> None:
        if not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_soon(self._open)

    def _open(self) -> None:
        self._is_due = False
        self._passed = min(len(self._waiting), self._per_turn)
        if self._passed:
            self._open_soon()
        for _ in range(self._passed):
            handle = self._waiting.popleft()
            try:
                handle()
            except Exception:
                logger.exception("the work for a client failed")
