"""The listening sockets of a host, voter or agent: each serves HTTP/1.1 and gRPC."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterator

from kernel.actor import Actor
from kernel.util.host_port import join_host_port
from metrics.sample import Sample

from . import command_api, policy, status
from .grpc.call import GrpcCall
from .grpc.server import GrpcServer
from .http.request import Request
from .http.server import HttpServer
from .http.tls import ClientTls, TlsAddresses
from .policy import FleetAccess
from .settings import ApiSettings
from .v3.messages import STREAMS

#: Requests whose bodies are streamed.
STREAMED = frozenset(version + path for version in ("/v3", "/v3beta") for path in STREAMS)


class ListeningActor(Actor):
    """Owns the sockets.  Subclasses answer HTTP requests in ``dispatch``, and gRPC calls in :meth:`serve_call`."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: list[tuple[str, int]],
        fleet: FleetAccess | None,
        on_open: Callable[[BaseException | None], None],
        dispatch: Callable[[Request], None],
        tls: TlsAddresses | None = None,
        settings: ApiSettings = ApiSettings(),
    ) -> None:
        """Listens on ``addresses``, those of ``tls``, and the sockets of ``fleet``; ``on_open`` gets the outcome."""
        super().__init__()
        self._loop = loop
        self._addresses: list[tuple[tuple[str, int], ClientTls | None]] = [(address, None) for address in addresses]
        self._addresses += (tls or {}).items()
        self.fleet = fleet
        self._on_open = on_open
        self._task: asyncio.Task[None] | None = None
        self._answer = dispatch
        self.server = HttpServer(self._receive, STREAMED)
        self.grpc = GrpcServer(self.serve_call, settings)
        self.server.streams_of_http2 = self.grpc
        self._requests: defaultdict[str, int] = defaultdict(int)  # of HTTP/1.1, by method

    def on_start(self) -> None:
        """Open the sockets."""
        self._task = self._loop.create_task(self._listen())

    async def _listen(self) -> None:
        for (host, port), tls in self._addresses:
            for attempt in range(20):
                try:
                    await self.server.listen(host, port, tls)
                    break
                except OSError as error:
                    if attempt == 19 or self.actor_inbox.incarnation == 0:
                        self._on_open(OSError(f"cannot listen on {join_host_port(host, port)}: {error.strerror}"))
                        return
                    await asyncio.sleep(0.1)  # the previous incarnation's socket may still be closing
        for path in self.fleet.sockets if self.fleet is not None else ():
            try:
                await self.server.listen_unix(path)
            except OSError as error:
                self._on_open(OSError(f"cannot listen on {path}: {error.strerror}"))
                return
        self._on_open(None)

    def metrics(self) -> Iterator[Sample]:
        """HTTP requests, and gRPC calls by the names that etcd's dashboards use."""
        requests = dict(self._requests)
        if calls := self.grpc.started.total():  # each is a POST of HTTP/2
            requests["POST"] = requests.get("POST", 0) + calls
        for method, count in requests.items():
            yield Sample("argosy_http_requests", count, (method,))
        yield Sample("argosy_http_connections", len(self.server.connections))
        yield Sample("argosy_http_cut_off", self.server.bytes.cut_offs)
        for call, count in self.grpc.started.items():
            yield Sample("grpc_server_started", count, call)
        for outcome, count in self.grpc.handled.items():
            yield Sample("grpc_server_handled", count, outcome)

    def _receive(self, request: Request) -> None:
        if request.caller.placed is not None and not policy.is_open_to_containers(request.path, request.method):
            request.answer(403, policy.CONFINED.encode() + b"\n", "text/plain; charset=utf-8")
            return
        if self.fleet is not None:
            if refusal := policy.cross_site_refusal(self.fleet, request):
                request.answer(403, refusal.encode() + b"\n", "text/plain; charset=utf-8")
                return
            if policy.is_command(request):
                command_api.answer(self.fleet.control, request)
                return
        self._requests[request.method] += 1
        self._answer(request)

    def answer_status(self, request: Request) -> None:
        """Answer a request for metrics or health that the metrics listener has received."""
        self._answer(request)

    def serve_call(self, call: GrpcCall) -> None:
        """Answer a gRPC call."""
        raise NotImplementedError

    def fails_health(self, request: Request) -> bool:
        """Answer a request for ``/health`` if this machine cannot write; returns whether it was answered."""
        if not (self.system.problems.cannot_write and status.includes_machine(request)):
            return False
        status.answer_cannot_write(request)
        return True

    def on_stop(self) -> None:
        """Close the sockets."""
        self.server.close()
        if self._task is not None:
            self._task.cancel()

    def on_failure(self, *_: object) -> None:
        """Close the sockets; the next incarnation opens them again."""
        self.on_stop()
