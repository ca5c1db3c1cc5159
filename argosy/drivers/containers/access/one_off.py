"""A one-off container is created as any other, but starts only when its client has attached: no output is lost."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import Any

from argosy_core.rules.workloads import NOT_CREATED, Ended, Event, Failed, Started

from ..engine.client import QUERY_S_MAX, Engine, EngineUnavailable, Missing, Refused
from .session import ContainerSession

#: Seconds that a detached container waits for its client; the others end with their leases.
CLIENT_S_MAX = 30.0
#: Seconds between two looks whether a start that waits was cancelled.
_CHECK_S = 0.05


class Rendezvous:
    """Where the start of a one-off container meets its sessions.  Their threads wait for the futures."""

    def __init__(self) -> None:
        self.created = Future[str]()
        self.started = Future[None]()
        self.ended = Future[int]()
        self.is_claimed = self.is_detached = False
        self.attached = asyncio.Event()

    async def await_client(self, container: str, is_detached: bool, check: Callable[[], None]) -> None:
        """Wait until the container may start; ``check`` raises to end that."""
        if self.created.done() and (self.started.done() or self.created.result() != container):
            raise OSError("a one-off container starts only once")
        self.is_detached, deadline = is_detached, time.monotonic() + CLIENT_S_MAX
        _resolve(self.created, container)
        while not self.attached.is_set():
            check()
            if is_detached and time.monotonic() > deadline:
                raise OSError("a one-off container starts only once, when 'argosy app run' asks for it")
            with suppress(TimeoutError):
                await asyncio.wait_for(self.attached.wait(), _CHECK_S)

    def follow(self, event: Event) -> None:
        """Note an event of the container's handle."""
        if isinstance(event, Started) and event.main:
            _resolve(self.started, None)
        elif isinstance(event, Failed) and event.main:
            self.fail(event.error)
        elif isinstance(event, Ended) and event.main:
            _resolve(self.ended, 128 + event.signal if event.signal else event.code)
            self.fail("it was stopped before it started")

    def fail(self, reason: str) -> None:
        """What has not happened yet never will."""
        for future in (self.created, self.started, self.ended):
            with suppress(InvalidStateError):
                future.set_exception(OSError(reason))


def _resolve[T](future: Future[T], value: T) -> None:
    with suppress(InvalidStateError):
        future.set_result(value)


class AttachedSession(ContainerSession):
    """The standard streams of a one-off container.  Closing them kills nothing: the container ends with its unit."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        engine: Engine,
        rendezvous: Rendezvous,
        size: tuple[int, int] | None,
        on_news: Callable[[], None],
    ) -> None:
        if rendezvous.is_claimed:
            raise OSError("another client is attached to it")
        rendezvous.is_claimed = True
        self._rendezvous = rendezvous
        super().__init__(loop, engine, "", [], {}, size, on_news, lambda _: None)

    def _connect(self) -> None:
        container = self._container = self._rendezvous.created.result()

        def attach(client: Any) -> Any:
            return client.attach_socket(container, dict.fromkeys(("stdin", "stdout", "stderr", "stream"), 1))

        if self._closed:
            return
        if not self._rendezvous.is_detached:
            self._stream = self._engine.call(QUERY_S_MAX, attach)
        self._on_loop(self._rendezvous.attached.set)
        self._rendezvous.started.result()
        self._exec_id = container

    def _code_of(self, error: str) -> int:
        """As ``docker run``."""
        if "exec: " not in error:
            return NOT_CREATED
        return 127 if "not found" in error or "no such file" in error else 126

    def _inspect(self) -> tuple[bool, int, int]:
        try:
            seen = self._engine.inspect(self._container)
        except Missing:
            return False, 0, self._rendezvous.ended.result(QUERY_S_MAX)
        return seen.running, seen.pid, seen.code

    def _resize(self, rows: int, columns: int) -> None:
        with suppress(EngineUnavailable, Refused):  # it may have ended
            self._engine.call(QUERY_S_MAX, lambda client: client.resize(self._container, rows, columns))
