"""Renders ``/metrics`` in short turns of the event loop: a host with hundreds of units has thousands of series.

The values are collected in one turn.  The backlog of clients is not used: with its shorter slices, a page would take
many more turns, and each of a busy voter's is long.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from time import thread_time

from metrics.exporter import CONTENT_TYPE, Exporter

from .http.request import Request
from .status import TEXT

logger = logging.getLogger("argosy.http")

#: Seconds of CPU time after which a turn renders no further metric.
TURN_S = 0.005


class Scrapes:
    """Renders one page at a time.  Requests that arrive meanwhile share the next, so none gets earlier values."""

    def __init__(self, exporter: Exporter) -> None:
        self._exporter = exporter
        self._served: list[Request] = []
        self._waiting: list[Request] = []

    def answer(self, request: Request) -> None:
        """Send the page in a later turn."""
        self._waiting.append(request)
        if not self._served:
            self._begin()

    def _begin(self) -> None:
        self._served = self._waiting
        self._waiting = []
        if self._served:
            asyncio.get_running_loop().call_soon(self._render, self._exporter.pieces(), [])

    def _render(self, pieces: Iterator[bytes], page: list[bytes]) -> None:
        until = thread_time() + TURN_S
        try:
            for piece in pieces:
                page.append(piece)
                if thread_time() >= until:
                    asyncio.get_running_loop().call_soon(self._render, pieces, page)
                    return
        except Exception:
            logger.exception("the metrics cannot be collected")
            self._finish(500, b"the metrics cannot be collected; see the host's log\n", TEXT)
        else:
            self._finish(200, b"".join(page), CONTENT_TYPE)

    def _finish(self, status: int, body: bytes, content_type: str) -> None:
        served = self._served
        self._begin()
        for request in served:
            request.answer(status, body, content_type)
