"""Runs the container of the throwaway service; see ``argosy_core/rules/container/throwaway.py``.

No program that every machine has serves HTTP, so the host process listens in the container's network namespace.
"""

from __future__ import annotations

import asyncio
import shutil
import signal
import socket
import time
import uuid
from contextlib import suppress
from functools import partial

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.throwaway import HOST, PORT
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.workloads import EngineSilent, Event

from ..images.pull import Cancelled
from .engine.client import ContainerState, EngineUnavailable, Refused
from .record import ContainerContext, ContainerRecord
from .routes import in_network_of
from .start import ContainerStart

#: The seconds in which the resolver must learn the name, and between two lookups.
_LEARNING_S = 10.0
_PAUSE_S = 0.25
#: The seconds that a lookup or a request may take.
_ANSWER_S = 10.0
#: The exit status of getent for a name that it has not found.
_NOT_FOUND = 2
_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
_FAILURES = (EngineUnavailable, Refused, NetworkError, OSError, ValueError)


class ThrowawayService:
    """One run of the container.  Methods return the reason of a failure, or an empty string."""

    def __init__(self, context: ContainerContext, name: str) -> None:
        self._context = context
        self._engine = context.calls.engine
        self._name = name
        self._container: ContainerState | None = None
        self._server: asyncio.Server | None = None

    async def start(self, run: ContainerRun) -> str:
        """Start the container and listen on its port.  Unlike a unit, it does not wait for a silent engine."""
        silence = ""

        def report(event: Event) -> None:
            nonlocal silence
            if isinstance(event, EngineSilent):
                silence = event.error
                start.cancel(signal.SIGKILL)

        record = ContainerRecord({"invocation": uuid.uuid4().hex})
        start = ContainerStart(self._context, self._name, "start", run, record, False, report)
        try:
            self._context.folder(self._name).mkdir(parents=True, exist_ok=True)
            container = self._container = await start.run()
            if not container.running:
                return "a container has ended right after its start"
            listen = partial(in_network_of, container, partial(socket.create_server, ("", PORT)))
            self._server = await asyncio.start_server(_respond, sock=await self._context.calls.stream(listen))
        except Cancelled:
            return silence
        except _FAILURES as error:
            return str(error)
        return ""

    async def reach(self) -> str:
        """Look up the service with the container's C library, and connect from the container to its address."""
        container = self._container
        assert container is not None
        try:
            address = await self._context.calls.stream(partial(self._look_up, container))
            await self._context.calls.stream(partial(in_network_of, container, partial(_request, address)))
        except _FAILURES as error:
            return str(error)
        return ""

    async def remove(self) -> None:
        """Remove the container.  What the engine refuses is left to the sweep, or to the next start."""
        if self._server is not None:
            self._server.close()
        with suppress(EngineUnavailable, Refused):
            await self._context.calls.stream(self._remove_containers)
        shutil.rmtree(self._context.folder(self._name), ignore_errors=True)

    def _look_up(self, container: ContainerState) -> str:
        deadline = time.monotonic() + _LEARNING_S
        command = ["/bin/getent", "ahostsv4", HOST]
        while True:
            output, status = self._engine.run_inside(container.id, command, {"RES_OPTIONS": "timeout:2"}, _ANSWER_S)
            words = output.decode(errors="replace").split()
            if not status and words:
                return words[0]
            if status != _NOT_FOUND:
                raise NetworkError(f"a command in a container has failed with status {status}: {' '.join(words)}")
            if time.monotonic() > deadline:
                raise NetworkError("a container cannot resolve the name of a service")
            time.sleep(_PAUSE_S)

    def _remove_containers(self) -> None:
        for container in self._context.containers_of(self._name):
            self._engine.remove(container.id, force=True)


async def _respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError, EOFError, asyncio.LimitOverrunError):
        await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), _ANSWER_S)
        writer.write(_RESPONSE)
    writer.close()


def _request(address: str) -> None:
    try:
        with socket.create_connection((address, PORT), _ANSWER_S) as client:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            if not client.recv(1):
                raise ConnectionResetError("the connection was closed")
    except OSError as error:
        raise NetworkError(f"a container cannot reach a service at its address {address}: {error}") from None
