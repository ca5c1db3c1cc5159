"""The gateway of an agent, which has no copy of the store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from actors.agent.agent import Voters
from actors.unit.messages import KeysNamedHere
from kernel.actor import handles
from kernel.address import Address
from metrics.exporter import Exporter
from transport.router import Router

from . import probes
from .forwarding import ForwardedRequest
from .grpc.call import HEALTH, GrpcCall
from .grpc.forwarding import ForwardedCall
from .http.caller import Caller
from .http.request import Request
from .http.tls import TlsAddresses
from .listener import ListeningActor
from .policy import FleetAccess, is_about_keys, is_scrape
from .scrapes import Scrapes
from .status import EXCLUDE_MACHINE


class AgentProxy(ListeningActor):
    """Reports this machine's metrics and problems itself, and forwards every other request to a voter."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: list[tuple[str, int]],
        agent_ref: Address,
        router: Router,
        exporter: Exporter,
        on_open: Callable[[BaseException | None], None],
        fleet: FleetAccess,
        tls: TlsAddresses | None = None,
    ) -> None:
        super().__init__(loop, addresses, fleet, on_open, self._dispatch, tls)
        self._agent = agent_ref
        self._router = router
        self._scrapes = Scrapes(exporter)
        self._origin_of = fleet.origin_of
        #: Whether a unit of this machine may name keys. That is assumed until the placements are known.
        self._identifies_units = True

    def on_start(self) -> None:
        """Open the sockets, and learn whether clients have to be identified."""
        super().on_start()
        self.system.subscribe(KeysNamedHere, self.actor_ref, replay=True)

    @handles(KeysNamedHere)
    def _on_keys_named(self, message: KeysNamedHere) -> None:
        self._identifies_units = message.are_named

    def _unit_of(self, caller: Caller, path: str) -> str:
        """Return the unit that has made a connection, if the answer to a request may depend on it."""
        unit = self._origin_of(caller).unit if self._identifies_units and is_about_keys(path) else None
        return "" if unit is None else unit.unit

    def _dispatch(self, request: Request) -> None:
        if is_scrape(request):
            self._scrapes.answer(request)
            return
        if request.method == "GET" and request.path.startswith("/livez") and request.path in probes.CHECKS:
            probes.answer_probe(request, probes.CHECKS[request.path], {})  # with or without a voter
            return
        if (request.method, request.path) == ("GET", "/health"):
            if self.fails_health(request):
                return
            # the voter's own disk says nothing about this machine
            request.query = f"{request.query}&{EXCLUDE_MACHINE}".removeprefix("&")
        ForwardedRequest(self._router, self.voters(), request, self._unit_of(request.caller, request.path)).start()

    def serve_call(self, call: GrpcCall) -> None:
        """Forward a gRPC call."""
        if call.method is HEALTH and self.system.problems.cannot_write:
            call.answer_health(False)
        else:
            ForwardedCall(self._router, self.voters(), call, self._unit_of(call.caller, call.path)).start()

    def voters(self) -> list[str]:
        """Ids of the voters, starting with the one in use."""
        known: Voters = self._agent.view
        return sorted(known.addresses, key=lambda voter: (voter != known.asked, voter))
