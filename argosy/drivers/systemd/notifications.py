"""Receives the messages of sd_notify(3) from their relay (:mod:`argosy.drivers.systemd.notify`) in the host process."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

import msgspec

from . import paths

logger = logging.getLogger("argosy.units")

#: Messages of one service that are kept until its handle is open.
_PENDING_MAX = 100
#: Services whose messages are kept so; the last message of one that has left may come after its handle is closed.
SERVICES_MAX = 10_000
#: Seconds between attempts to connect to the relay.
_RETRY_S = 0.2


class Message(msgspec.Struct, frozen=True):
    """A notification from a process of a service."""

    service: str
    pid: int
    said: dict[str, str]


Listener = Callable[[Message], None]


class Notifications:
    """Dispatches each message to the listener of its service."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._listeners: dict[str, Listener] = {}
        self._pending: dict[str, list[Message]] = {}  # of services without a listener
        self._task = loop.create_task(self._receive())

    def close(self) -> None:
        """Disconnect; the relay keeps further messages for the next host process."""
        self._task.cancel()

    async def _receive(self) -> None:
        """Read messages from the relay, and reconnect when it restarts."""
        while True:
            try:
                reader, writer = await asyncio.open_unix_connection(str(paths.RUN / "host"))
            except OSError:
                await asyncio.sleep(_RETRY_S)
                continue
            try:
                while line := await reader.readline():
                    self._dispatch(msgspec.json.decode(line, type=Message))
            except (OSError, ValueError) as error:
                logger.warning("messages of units may have been lost: %s", error)
            finally:
                writer.close()

    def _dispatch(self, message: Message) -> None:
        listener = self._listeners.get(message.service)
        if listener is not None:
            listener(message)
        else:
            waiting = self._pending.setdefault(message.service, [])
            waiting.append(message)
            del waiting[:-_PENDING_MAX]
            if len(self._pending) > SERVICES_MAX:
                del self._pending[next(iter(self._pending))]

    def listen(self, service: str, listener: Listener) -> None:
        """Call ``listener`` with the messages of a service, first with those that came before."""
        self._listeners[service] = listener
        for message in self._pending.pop(service, []):
            listener(message)

    def unlisten(self, service: str) -> None:
        """Undo :meth:`listen`."""
        self._listeners.pop(service, None)
