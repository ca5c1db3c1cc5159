"""An HTTP server for each test: real sockets, and answers that the test gives."""

from __future__ import annotations

import asyncio
import functools
import inspect
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import uvloop

from argosy.gateway.http.connection import Connection
from argosy.gateway.http.request import Request
from argosy.gateway.http.server import HttpServer
from argosy.gateway.http.stream import Stream

#: Seconds anything on loopback may take before it counts as stuck.
PATIENCE_S = 60.0


class Server:
    """A server that keeps requests to ``/wait`` without an answer, and answers others with what it read."""

    def __init__(self) -> None:
        self.http = HttpServer(self._dispatch, frozenset({"/open"}))
        self.requests: list[Request] = []
        self.bodies: list[bytes] = []
        self.streams: list[Stream] = []
        self.http.streams_of_http2 = self._serve
        self._writers: list[asyncio.StreamWriter] = []

    def _dispatch(self, request: Request) -> None:
        self.requests.append(request)
        self.bodies.append(request.body)
        if request.path != "/wait" and not request.open:
            headers = b"&".join(b"%b=%b" % pair for pair in sorted(request.all_headers().items()))
            request.answer(200, headers + b"\n" + request.body, "text/plain")

    def _serve(self, stream: Stream) -> None:
        self.streams.append(stream)
        stream.stays_open = stream.headers.get(b":path") == b"/watch"
        stream.handler = Silence()

    def connection(self) -> asyncio.Protocol:
        """What serves a new connection."""
        return Connection(self.http)

    async def open(self) -> int:
        """Listen; the port."""
        await self.http.listen("127.0.0.1", 0)
        return int(self.http._servers[-1].sockets[0].getsockname()[1])  # type: ignore[attr-defined]

    async def connect(
        self, data: bytes = b"", address: str = "127.0.0.1"
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """A client at an address that has sent these bytes."""
        port = self.http._servers[-1].sockets[0].getsockname()[1]  # type: ignore[attr-defined]
        reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(address, 0))
        self._writers.append(writer)
        writer.write(data)
        return reader, writer

    async def answer(self, data: bytes, address: str = "127.0.0.1") -> bytes:
        """All that is answered to these bytes until the server hangs up."""
        reader, writer = await self.connect(data, address)
        answered = await asyncio.wait_for(reader.read(), PATIENCE_S)
        writer.close()  # else the server lingers for seconds
        return answered

    async def close(self) -> None:
        """Close everything."""
        for writer in self._writers:
            writer.transport.abort()
        self.http.close()
        await asyncio.sleep(0)


def read_nothing(server: Server, writer: asyncio.StreamWriter) -> None:
    """The client of the server's only connection reads nothing more, and the kernel keeps little for it."""
    writer.transport.pause_reading()  # type: ignore[attr-defined]
    (connection,) = server.http.connections
    connection._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)


class Silence:
    """Answers nothing by itself."""

    def received(self, data: bytes) -> None: ...

    def ended(self) -> None: ...

    def drained(self) -> None: ...

    def gone(self) -> None: ...


async def until(condition: Callable[[], object], what: str) -> None:
    """Let the loop turn until the condition holds."""
    deadline = asyncio.get_running_loop().time() + PATIENCE_S
    while not condition():
        assert asyncio.get_running_loop().time() < deadline, f"timed out waiting for {what}"
        await asyncio.sleep(0.002)


def with_server(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Run a test with a server on a loop as hosts have it; a problem on the loop is a failure."""

    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        problems: list[dict[str, Any]] = []

        async def main() -> None:
            asyncio.get_running_loop().set_exception_handler(lambda loop, context: problems.append(context))
            server = Server()
            await server.open()
            try:
                await test(server=server, **fixtures)
            finally:
                await server.close()

        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(main())
        assert problems == []

    signature = inspect.signature(test)  # what pytest sees: all but the server
    others = [fixture for name, fixture in signature.parameters.items() if name != "server"]
    run.__signature__ = signature.replace(parameters=others)  # type: ignore[attr-defined]
    return run
