"""The gateway of a voter: routes each HTTP request and gRPC call to the API that answers it.

Handlers ask the actor that has the answer, and write it when it arrives.  They never block.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

from actors.replica.messages import ReplicaUp
from kernel.actor import handles
from kernel.address import Address
from metrics.exporter import Exporter
from metrics.sample import Sample

from . import fleet_api, fleetlock, probes, status, web
from .admission import admitting
from .backend import Backend
from .grpc.call import HEALTH, GrpcCall
from .http.request import Request
from .http.tls import TlsAddresses
from .listener import ListeningActor
from .policy import FleetAccess
from .public_views import PublicViews
from .scrapes import Scrapes
from .settings import ApiSettings
from .v2.admin import AdminRequest
from .v2.keys import Keys
from .v3.json_gateway import JsonGateway
from .v3.request import V3Request

_V2_ADMIN = ("/v2/machines", "/v2/members", "/v2/stats", "/v2/auth")


class Gateway(ListeningActor):
    """Serves etcd's v2 and v3 APIs, metrics and health; with a fleet also its API, FleetLock and the web page."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: list[tuple[str, int]],
        cluster: str,
        secure: bool,
        raft_ref: Address,
        exporter: Exporter,
        on_open: Callable[[BaseException | None], None],
        fleet: FleetAccess | None = None,
        settings: ApiSettings = ApiSettings(),
        tls: TlsAddresses | None = None,
    ) -> None:
        """``fleet``: None if only the store runs: then etcd's rules apply, and there is no fleet API."""
        super().__init__(loop, addresses, fleet, on_open, admitting(settings, self._dispatch), tls, settings)
        self._status_headers = status.CORS if settings.origins is None else {}
        self._scrapes = Scrapes(exporter)
        self.backend = Backend(
            self, loop, raft_ref, cluster, secure, fleet, self.server.bytes, self.server.backlog, settings
        )
        self._v2_keys = Keys(self.backend, raft_ref)
        self._v3_json = JsonGateway(self.backend)
        self._fleet_api: fleet_api.FleetApi | None = None
        self._page: web.Page | None = None
        if fleet is not None:
            refusal = self.backend.policy.administrators_only
            self._fleet_api = fleet_api.FleetApi(fleet.control, fleet_api.Stops(loop.time), refusal)
            overview = web.OverviewCache(fleet.control, loop.time)
            views = PublicViews(fleet.control, loop.time)
            self._page = web.Page(self.backend, overview, views)

    def on_start(self) -> None:
        """Open the sockets, and follow restarts of the Raft peer."""
        super().on_start()
        self.system.subscribe(ReplicaUp, self.actor_ref)
        if self.backend.replica().is_up:  # it was up already, so no ``ReplicaUp`` follows
            self.backend.subscriptions.renew()

    def on_stop(self) -> None:
        """Close the sockets, and end the worker threads."""
        super().on_stop()
        self.backend.close()

    def metrics(self) -> Iterator[Sample]:
        """Requests, calls and watches."""
        yield from super().metrics()
        yield Sample("argosy_http_watches", len(self.backend.subscriptions))

    @handles(ReplicaUp)
    def _on_replica_up(self, _: ReplicaUp) -> None:
        """The Raft peer was restarted: continue all open watches."""
        self.backend.subscriptions.renew()

    def serve_call(self, call: GrpcCall) -> None:
        """Answer a gRPC call."""
        if call.method is not HEALTH:
            V3Request(self.backend, call).run(call.method.path)
        elif self.system.problems.cannot_write:
            call.answer_health(False)
        else:
            status.check_store(self.backend.peer, call.answer_health)

    def _dispatch(self, request: Request) -> None:
        path = request.path
        if path.startswith("/v2/keys/") or path == "/v2/keys":
            self._v2_keys.answer(request)
        elif path in ("/v3", "/v3beta") or (path.startswith("/v3") and "//" in path):
            clean = "/".join(["", *filter(None, path.split("/"))]) if "//" in path else path + "/"
            request.answer(301, b"", "", {**self.backend.cors, "Location": clean})
        elif path.startswith("/v3/"):
            self._v3_json.answer(request, path[3:])
        elif path.startswith("/v3beta/"):
            self._v3_json.answer(request, path[7:])
        elif path.startswith(_V2_ADMIN):
            AdminRequest(self._v2_keys, request).run()
        elif self._fleet_api is not None and path.startswith(fleet_api.PREFIXES):
            fleet_api.FleetRequest(self._fleet_api, request).run()
        elif self.fleet is not None and path in fleetlock.PATHS:
            fleetlock.LockRequest(self.fleet.control, request).run()
        elif self._page is not None and web.is_page(path):
            web.PageRequest(self._page, request).run()
        elif path not in _PAGES:
            self.backend.plain(request, 404, "404 page not found")
        elif request.method != "GET" and (request.method, path) != ("HEAD", "/metrics"):
            self.backend.plain(request, 405, "Method Not Allowed", "GET")
        else:
            _PAGES[path](self, request)

    def _metrics(self, request: Request) -> None:
        self._scrapes.answer(request)

    def _version(self, request: Request) -> None:
        status.answer_version(request, self._status_headers)

    def _health(self, request: Request) -> None:
        if not self.fails_health(request):
            status.serve_health(self.backend.peer, request, self._status_headers)

    def _probe(self, request: Request) -> None:
        probes.serve_probe(self.backend.peer, request)


_PAGES: dict[str, Callable[[Gateway, Request], None]] = {
    "/metrics": Gateway._metrics,
    "/version": Gateway._version,
    "/health": Gateway._health,
    **dict.fromkeys(probes.CHECKS, Gateway._probe),
}
