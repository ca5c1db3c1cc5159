"""Starts the actors that serve HTTP and gRPC: a voter's gateway and relay, or an agent's proxy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from actors.agent.own_keys import is_known
from argosy.drivers.defects import port_defect_metrics
from argosy.gateway.agent_proxy import AgentProxy
from argosy.gateway.http.caller import Caller, FindOrigin, Origin, PlacedUnit
from argosy.gateway.http.connection import Connection
from argosy.gateway.http.request import Request
from argosy.gateway.http.tls import ClientTls
from argosy.gateway.listener import ListeningActor
from argosy.gateway.metrics_listener import METRICS_LISTENER, MetricsListener
from argosy.gateway.metrics_server import MetricsServer
from argosy.gateway.policy import FleetAccess
from argosy.gateway.relay import Relay
from argosy.gateway.server import Gateway
from argosy.gateway.settings import ApiSettings
from argosy.gateway.status import TEXT
from kernel.actor import Ref
from kernel.address import Address
from metrics.exporter import Exporter
from metrics.process import process_metrics
from metrics.sample import Sample
from transport.handshake import AGENT
from transport.tcp import TcpNet
from transport.tls import IdentityError
from transport.user_tls import UserTls
lazy from argosy.drivers.local_clients import LocalClients

from .config import HostConfig
from .listeners import host_names, resolve, socket_paths, tls_addresses
from .membership import HostError, Membership
from .store_actors import LIMIT, HostActors
from .store_only import StoreOnly


@dataclass(frozen=True, slots=True)
class ClientApi:
    """The API that a host serves to clients."""

    config: HostConfig
    folder: Path
    membership: Membership
    addresses: list[tuple[str, int]]
    #: False where only the store runs
    has_fleet: bool
    #: called if the listeners cannot be opened again after a restart of their actor
    on_fatal: Callable[[BaseException], None]
    settings: ApiSettings = field(default_factory=ApiSettings)
    tls: ClientTls | None = None
    #: whether members use TLS with the user's certificates
    has_peer_tls: bool = False
    #: identifies clients on this machine; None where only the store runs
    find_origin: FindOrigin | None = None

    async def serve(self, actors: HostActors, exporter: Exporter) -> None:
        """Start the actors and wait until they listen; raises :class:`HostError`."""
        config = self.config
        member = self.membership
        loop = asyncio.get_running_loop()
        listening: asyncio.Future[None] = loop.create_future()
        on_open = partial(self._on_open, listening)
        fleet = FleetAccess(
            actors.control, socket_paths(self.folder), host_names(config), config.locksmith_clients, config.open_keys
        )
        if self.find_origin is not None:
            fleet = replace(fleet, find_origin=self.find_origin)
        system = actors.system
        raft = actors.raft
        tls = dict.fromkeys(tls_addresses(config), self.tls) if self.tls is not None else {}
        if member.role == AGENT:
            gateway = system.spawn(
                AgentProxy, loop, self.addresses, raft, actors.router, exporter, on_open, fleet, tls, name="gateway"
            )
        else:
            gateway = system.spawn(
                Gateway,
                loop,
                self.addresses,
                member.cluster,
                member.secure or self.has_peer_tls,
                raft,
                exporter,
                on_open,
                fleet if self.has_fleet else None,
                self.settings,
                tls,
                name="gateway",
            )
            system.spawn(
                Relay,
                lambda: gateway._mailbox.actor.server,  # type: ignore[union-attr]  # it may have been restarted
                lambda agent: is_known(raft, agent),
                name="relay",
                limit=LIMIT,
            )
        await listening
        if self.has_fleet:
            self._start_metrics_listener(actors, gateway)

    def _start_metrics_listener(self, actors: HostActors, gateway: Ref) -> None:
        def answer_status(request: Request) -> None:
            current = gateway._mailbox.actor
            if isinstance(current, ListeningActor):
                current.answer_status(request)
            else:
                request.answer(503, b"the gateway is restarting\n", TEXT)

        def voter() -> Address:
            if self.membership.role != AGENT:
                return actors.control
            control: Address = actors.router.ref(actors.raft.view.asked, "control")
            return control

        host, _ = resolve(self.config.transport)
        arguments = (asyncio.get_running_loop(), host, actors.raft, answer_status, voter)
        actors.system.spawn(MetricsListener, *arguments, name=METRICS_LISTENER, limit=LIMIT)

    def _on_open(self, listening: asyncio.Future[None], error: BaseException | None) -> None:
        if listening.done():  # the actor was restarted
            if error is not None:
                self.on_fatal(error)
        elif error is not None:
            listening.set_exception(HostError(str(error)))
        else:
            listening.set_result(None)


def find_origin(clients: LocalClients, machine: str, client: tuple[str, int], server: tuple[str, int]) -> Origin:
    """Return who has connected to a listener of this machine. An agent passes on only the unit."""
    found = clients.identify(client, server)
    return Origin(found.is_privileged, PlacedUnit(machine, found.unit) if found.unit else None)


def accept_container(actors: HostActors, machine: str, unit: str) -> asyncio.Protocol:
    """Return the protocol for a connection that a unit has made inside its own container."""
    ref = actors.system.find("gateway")
    gateway = ref._mailbox.actor if ref is not None else None
    if not isinstance(gateway, ListeningActor):
        return _Refusal()
    return Connection(gateway.server, Caller(placed=PlacedUnit(machine, unit)))


class _Refusal(asyncio.Protocol):
    """Closes a connection that arrives while the gateway restarts."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


async def serve_metrics(store_only: StoreOnly, raft: Address, exporter: Exporter) -> MetricsServer:
    """Open the addresses of ``etcd --listen-metrics-urls``; raises :class:`HostError`."""
    server = MetricsServer(raft, exporter)
    for address, has_tls in store_only.metrics_addresses:
        try:
            await server.http.listen(*resolve(address), store_only.client_tls if has_tls else None)
        except OSError as error:
            raise HostError(f"--listen-metrics-urls: cannot listen on {address}: {error.strerror}") from None
    return server


def make_exporter(actors: HostActors, net: TcpNet, *sources: Callable[[], Iterator[Sample]]) -> Exporter:
    """The exporter behind ``/metrics``: actors, transport and process, then the other ``sources``."""

    def net_metrics() -> Iterator[Sample]:
        return net.metrics(actors.raft.view.names())

    return Exporter(
        actors.system.metrics, actors.router.metrics, net_metrics, process_metrics, port_defect_metrics, *sources
    )


def expiry_metrics(certificates: dict[str, UserTls]) -> Iterator[Sample]:
    """How long the certificates that new connections get are valid, by their labels."""
    for label, files in certificates.items():
        try:
            yield Sample("argosy_tls_remaining_seconds", files.certificate_end() - time.time(), (label,))
        except IdentityError:  # it has not been signed yet
            continue
