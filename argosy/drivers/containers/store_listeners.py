"""Listens for the store's clients inside the network namespaces of containers."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from functools import partial

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.store_endpoint import ADDRESS

from .engine.client import ContainerState
from .routes import in_network_of

#: Returns the protocol for a new connection from a container of the unit with this name.
Accept = Callable[[str], asyncio.Protocol]


class StoreListeners:
    """Passes the connections of all containers to the gateway. They wait in the kernel until that has started."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._accept: asyncio.Future[Accept] = loop.create_future()

    def serve(self, accept: Accept) -> None:
        """Begin to accept connections."""
        self._accept.set_result(accept)

    async def open(self, unit: str, member: ContainerState) -> asyncio.Task[None]:
        """Listen in the namespace of a running container until the returned task is canceled. Raise ``OSError``."""
        try:
            listening = await asyncio.to_thread(in_network_of, member, partial(socket.create_server, ADDRESS))
        except NetworkError as error:
            raise OSError(str(error)) from None
        task = self._loop.create_task(self._listen(unit, listening))
        task.add_done_callback(lambda _: listening.close())
        return task

    async def _listen(self, unit: str, listening: socket.socket) -> None:
        accept = await asyncio.shield(self._accept)
        server = await self._loop.create_server(partial(accept, unit), sock=listening)
        try:
            await self._loop.create_future()
        finally:
            server.close()
