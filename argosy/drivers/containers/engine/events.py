"""Follows the engine's events, so that a change of a container's health needs no poll to be noticed.

The end of that stream also tells the containers without a stream of their own that the engine is gone.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .client import QUERY_S_MAX, Engine, EngineUnavailable, Refused, close_stream, interrupt_stream
lazy from .docker_api import BROKEN, DockerException, StreamParseError

#: The events that change the health of a running container. An exit or a restart also ends its output.
_FILTERS = {"type": "container", "event": ["health_status", "pause", "unpause"]}
#: The seconds between two attempts to subscribe. Each one wakes all listeners, which thus poll in the meantime.
_RETRY_S = 1.0


class EngineEvents:
    """Keeps one stream of events open for as long as anybody listens."""

    def __init__(self, engine: Engine, loop: asyncio.AbstractEventLoop) -> None:
        self._engine = engine
        self._loop = loop
        self._listeners: dict[Callable[[], None], str] = {}  # the container of each
        self._reader: _Reader | None = None

    @contextmanager
    def listening(self, container: str, wake: Callable[[], None]) -> Iterator[None]:
        """Call ``wake`` on the event loop whenever a container's health may have changed, or the engine is gone."""
        self._listeners[wake] = container
        reader = self._reader = self._reader or _Reader(self._engine, self._post)
        try:
            yield
        finally:
            del self._listeners[wake]
            if not self._listeners:
                reader.stop()
                self._reader = None

    def _post(self, changed: str | None) -> None:
        with suppress(RuntimeError):  # The loop is closed.
            self._loop.call_soon_threadsafe(self._wake, changed)

    def _wake(self, changed: str | None) -> None:
        for wake, container in self._listeners.items():
            if changed in (None, container):
                wake()


class _Reader:
    """A thread that reports the container of each event, or None if it may have missed events."""

    def __init__(self, engine: Engine, report: Callable[[str | None], None]) -> None:
        self._engine = engine
        self._report = report
        self._stopped = threading.Event()
        self._stream: object = None
        threading.Thread(target=self._run, name="argosy-engine-events", daemon=True).start()

    def stop(self) -> None:
        """End the thread without waiting for it."""
        self._stopped.set()
        if (stream := self._stream) is not None:
            interrupt_stream(stream)

    def _run(self) -> None:
        while not self._stopped.is_set():
            with suppress(
                EngineUnavailable, Refused, DockerException, StreamParseError, ValueError, LookupError, *BROKEN
            ):
                self._read()
            self._report(None)
            self._stopped.wait(_RETRY_S)

    def _read(self) -> None:
        since = int(time.time())  # The engine may answer before it has subscribed.
        stream = self._engine.call(
            QUERY_S_MAX, lambda client: client.events(since=since, filters=_FILTERS, decode=True)
        )
        self._stream = stream
        try:
            if not self._stopped.is_set():
                self._report(None)
                for event in stream:
                    self._report(event["Actor"]["ID"])
        finally:
            self._stream = None
            close_stream(stream)
