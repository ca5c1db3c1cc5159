"""The listener of ``argosy cluster metrics``: metrics, health and Prometheus' service discovery, and never a key.

See docs/decisions/monitoring.md#metrics-have-their-own-listener.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from functools import partial

from actors.operator.verbs.monitoring import metrics as metrics_verbs
from actors.store_client import StoreClient
from argosy_core.rules.monitoring import discovery
from argosy_core.rules.monitoring.listener import DISCOVERY_PATH, METRICS, MetricsConfig, MetricsPort
from argosy_core.rules.network.port import NetworkState
from kernel.actor import Ref, handles
from kernel.address import Address
from kernel.util.host_port import join_host_port

from . import probes
from .http.connection import Connection
from .http.request import Request
from .http.server import HttpServer
from .status import TEXT

#: The actor's name, which is also the source of its problem.
METRICS_LISTENER = "metrics-listener"
#: The most open connections at each address, so that scrapers cannot use up the host's file descriptors.
CONNECTIONS_MAX = 128
#: The seconds between two attempts to open an address.
_RETRY_S = 5.0
#: The seconds that a voter has to list the machines.
_ANSWER_S = 10.0
#: The paths that are answered as on the host's other listeners.
_STATUS_PATHS = frozenset({"/metrics", "/health", *probes.CHECKS})


class _Gate(asyncio.Protocol):
    """Closes the connection of a client that is not allowed, before reading from it."""

    def __init__(self, server: HttpServer, config: MetricsConfig) -> None:
        self._server = server
        self._config = config

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        peer = transport.get_extra_info("peername")
        if peer is None or not self._config.allows(peer[0]):
            transport.close()
            return
        connection = Connection(self._server)
        transport.set_protocol(connection)
        connection.connection_made(transport)


class MetricsListener(StoreClient):
    """Opens and closes its sockets as the stored settings and the private network change."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        host: str,
        raft_ref: Ref,
        answer_status: Callable[[Request], None],
        voter: Callable[[], Address],
    ) -> None:
        """``host`` is the address of this machine's transport, and ``voter`` returns a voter's control actor."""
        super().__init__(raft_ref)
        self._loop = loop
        self._host = host
        self._answer_status = answer_status
        self._voter = voter
        self._config: MetricsConfig | None = None
        self._bridge = ""
        self._tasks: list[asyncio.Task[None]] = []
        self._servers: list[HttpServer] = []
        self._failures: dict[str, str] = {}  # by address

    def on_start(self) -> None:
        """Follow the settings, and this machine's address on the private network."""
        self._stored = self.mirror(METRICS, lambda _: self._on_config(), lambda *_: self._on_config(), is_single=True)
        self.system.subscribe(NetworkState, self.actor_ref, replay=True)

    def on_stop(self) -> None:
        """Close the sockets."""
        self._close()

    def on_failure(self, *_: object) -> None:
        """Close the sockets; the next incarnation opens them again."""
        self.on_stop()

    # -- sockets ---------------------------------------------------------------------------------

    def _on_config(self) -> None:
        item = self._stored.items.get(METRICS)
        config = MetricsConfig.load(item.value) if item is not None else None
        if config != self._config:
            self._config = config
            self._reopen()

    @handles(NetworkState)
    def _on_network(self, state: NetworkState) -> None:
        if state.bridge_address != self._bridge:
            self._bridge = state.bridge_address
            self._reopen()

    def _close(self) -> None:
        while self._tasks:
            self._tasks.pop().cancel()
        while self._servers:
            self._servers.pop().close()
        for host in list(self._failures):
            self._report(host, "")

    def _reopen(self) -> None:
        self._close()
        config = self._config
        self.system.publish(MetricsPort(config.port if config is not None else 0))
        if config is not None and self._bridge:
            self._tasks.append(self._loop.create_task(self._listen(self._bridge, config, is_private=True)))
        if config is not None and config.allow:
            self._tasks.append(self._loop.create_task(self._listen(self._host, config, is_private=False)))

    async def _listen(self, host: str, config: MetricsConfig, is_private: bool) -> None:
        """Open an address, as soon as it is free. The firewall of the private network guards the bridge's address."""
        server = HttpServer(partial(self._dispatch, is_private))
        server.connections_max = CONNECTIONS_MAX
        self._servers.append(server)
        accept: Callable[[], asyncio.Protocol] = partial(_Gate, server, config)
        if is_private:
            accept = partial(Connection, server)
        listening = await self._bind(host, config.port)
        while listening is None:
            await asyncio.sleep(_RETRY_S)
            listening = await self._bind(host, config.port)
        await server.listen_with(listening, accept)

    async def _bind(self, host: str, port: int) -> socket.socket | None:
        try:
            family, *_, address = (await self._loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))[0]
            listening = socket.create_server(address, family=family)
        except OSError as error:
            cause = error.strerror if isinstance(error, socket.gaierror) else os.strerror(error.errno or 0)
            remedy = "free it, or run 'argosy cluster metrics on --port PORT'"
            self._report(host, f"metrics unavailable: cannot listen on {join_host_port(host, port)}: {cause}; {remedy}")
            return None
        self._report(host, "")
        return listening

    def _report(self, host: str, failure: str) -> None:
        self._failures[host] = failure
        self.system.problems.report(METRICS_LISTENER, max(self._failures.values()))

    # -- requests --------------------------------------------------------------------------------

    def _dispatch(self, is_private: bool, request: Request) -> None:
        if request.path != DISCOVERY_PATH and request.path not in _STATUS_PATHS:
            request.answer(404, f"this port serves only /metrics, /health and {DISCOVERY_PATH}\n".encode(), TEXT)
        elif request.method != "GET":
            request.answer(405, b"Method Not Allowed\n", TEXT, {"Allow": "GET"})
        elif request.path == DISCOVERY_PATH:
            self.in_turn(self._answer_discovery)(request, is_private)
        else:
            self._answer_status(request)

    async def _answer_discovery(self, request: Request, is_private: bool) -> None:
        query = metrics_verbs.TARGETS.query()
        try:
            targets = query.read(await self.ask(self._voter(), query.command, _ANSWER_S))
        except Exception:  # Prometheus keeps its targets after an error, but would drop them for an empty list.
            request.answer(503, b"no voter has listed the machines\n", TEXT)
        else:
            request.answer(200, discovery.document(targets, is_private), "application/json")
