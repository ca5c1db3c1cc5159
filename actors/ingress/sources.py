"""Follows what a machine's proxy must serve: routes, endpoints and certificates.

One watch covers all endpoints. One for each service would mean thousands of long polls, and lose the order on which
confirmations rely.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping

from argosy_core.rules.ingress.certificates.records import certified
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.handovers import Handovers
from argosy_core.rules.ingress.outages.gaps import Gaps
from argosy_core.rules.ingress.proxy import HOLD_S, Layout, Server, Wanted
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.ingress.route_settings import RouteSettings
from argosy_core.rules.ingress.table import RouteTable
from argosy_core.rules.records import ENDPOINTS, EndpointRecord, name_in
from argosy_core.rules.unitfile.ingress.routes import host_of
from argosy_core.store.store import Item
from kernel.actor import Timer

from ..store_client import StoreClient
from ..stored_geography import GeographyMirror
from .certificate_mirror import CertificateMirror
from .login_servers import LoginServers
from .lost_instances import LostInstances
from .order_tokens import OrderTokens
from .password_mirror import PasswordMirror
from .paused_routes import Order, PausedRoutes
from .stop_notice import StopNotice

#: What the stored form of an endpoint with routes contains; the others are not decoded.
_HAS_ROUTES = b'"routes":{"'
#: Seconds by which a timer is set late.  Rounding could otherwise leave a rest that is too short for the clock.
_LATE_S = 0.01


class Sources:
    """One watch brings the endpoints of all services, so changes arrive in the order of the store."""

    def __init__(
        self,
        owner: StoreClient,
        table: RouteTable,
        place: bytes,
        on_change: Callable[[], None],
        wall: Callable[[], float] | None = None,
    ) -> None:
        """``place``: the key of the placement of HAProxy's unit on this machine.  ``wall`` reads the wall clock."""
        self.table = table
        self.notice = StopNotice(owner)
        self.gaps = Gaps(table.routes)
        self._reached: Collection[str] = ()
        self._handovers = Handovers(table)
        self._goodbye: Timer | None = None  # until the streams of the next stopping instance are closed
        self._lost = LostInstances(owner, table, self._on_lost)
        self._owner = owner
        self._on_change = on_change
        self._settings = RouteSettings()
        self._logins = LoginServers(table)
        self._layout: Layout | None = None
        self._pems: Mapping[str, bytes] | None = None
        self._is_outdated = True  # the two above
        self._pauses = PausedRoutes(owner, wall, on_change, table.routes)
        self._sites = GeographyMirror(owner, self._on_sites)
        self._routes = owner.mirror(ROUTES, self._on_routes, self._on_route)
        self._endpoints = owner.mirror(ENDPOINTS, self._on_endpoints, self._on_endpoint)
        self._place = owner.mirror(place, is_single=True)
        self._front = owner.mirror(FRONT, lambda _: self._outdate(), lambda *_: self._outdate(), is_single=True)
        self._certificates = CertificateMirror(owner, self._outdate)
        self._passwords = PasswordMirror(owner, self._outdate)
        self._tokens = OrderTokens(owner, self._outdate)
        self._closed: dict[str, frozenset[Server]] = {}  # routes without their passwords, which have no servers

    def stop(self) -> None:
        """Stop following."""
        self._owner.drop_mirror(self._routes)
        self._owner.drop_mirror(self._endpoints)
        self._owner.drop_mirror(self._place)
        self._owner.drop_mirror(self._front)
        self._certificates.stop()
        self._passwords.follow(set())
        self._tokens.follow(())
        self._lost.stop()
        self._sites.stop()
        self._pauses.stop()
        self.notice.stop()

    @property
    def is_unplaced(self) -> bool:
        """Whether the store says that this machine has no ingress."""
        return self._place.ready and not self._place.items

    @property
    def problem(self) -> str:
        """Why a certificate or a secret is missing; empty if none is."""
        return min([*self._certificates.problems.values(), *self._passwords.problems], default="")

    @property
    def front(self) -> Front | None:
        """None until it has been read."""
        if item := self._front.items.get(FRONT):
            return Front.load(item.value)
        return Front() if self._front.ready else None

    def wanted(self, shares_checks: bool = False) -> Wanted | None:
        """None until the routes and endpoints have been read: an empty table must never replace a good one."""
        if not (self._routes.ready and self._endpoints.ready):
            return None
        if self._is_outdated and self._certificates.ready and (front := self.front) is not None:
            self._update(front)
        now = self._owner.now()
        handovers = self._handovers
        held = handovers.held(now)
        stopping = handovers.stopping(now)
        signaled = handovers.signaled(now)
        if self._goodbye is not None:
            self._goodbye.cancel()
        self._goodbye = self._owner.after(min(signaled.values()) + _LATE_S, self._on_change) if signaled else None
        offered = self.table.servers()
        paused = self._pauses.routes()
        hold_s = self._holds()
        self.gaps.observe(
            {**offered, **dict.fromkeys(self._unreachable(offered), frozenset[Server]())},
            held,
            now,
            paused,
            self._pauses.failing(),
            hold_s=hold_s,
            given_up=self._pauses.given_up(),
        )
        servers = {**offered, **self._closed}
        required = self.table.protections()
        return Wanted(
            layout=self._layout,
            servers=servers,
            certificates=self._pems,
            held=held,
            stopping=stopping,
            is_leaving=self.notice.is_given,
            required=required,
            shares_checks=shares_checks,
            paused=paused,
            signaled=frozenset(signaled),
            exempt=self._pauses.exempt(),
            logins=self._logins.servers(),
            guarded=handovers.guarded(servers),
            hold_s=hold_s,
        )

    def _holds(self) -> dict[str, int]:
        """Return the seconds for which a request may be held, for the routes that do not have the default."""
        own = self._settings.holds()
        holds = dict(own)
        for route, extension_s in (*self._handovers.extensions().items(), *self._pauses.extensions().items()):
            holds[route] = max(holds.get(route, 0), own.get(route, HOLD_S) + math.ceil(extension_s))
        return holds

    def note_reached(self, routes: Collection[str]) -> None:
        """Take the routes to whose instances the proxy can connect."""
        self._reached = routes
        self._handovers.note_reached(routes, self._owner.now())

    def _unreachable(self, servers: Mapping[str, frozenset[Server]]) -> list[str]:
        """Return the routes that have only instances on lost machines, unless the proxy still reaches those."""
        lost = (route for route in self.table.routes_of_lost() if route not in self._reached)
        return [route for route in lost if route in servers and all(server.is_lost for server in servers[route])]

    def awaited_pauses(self) -> list[Order]:
        """Return the pauses that this ingress must confirm."""
        return list(self._pauses.awaited(self._endpoints.items))

    def _update(self, front: Front) -> None:
        routes = self.table.routes.items()
        secrets = self._settings.password_secrets
        self._passwords.follow(set(secrets.values()))
        self._tokens.follow(self._settings.challenged_hosts())
        if not (self._passwords.ready and self._tokens.ready):
            return
        bundles = self._certificates.by_host((host_of(certified(name, one.options)), one.tls) for name, one in routes)
        pems = {host: bundle.pem for host, bundle in bundles.items()}
        tokens = self._tokens.by_host()
        layout = self._settings.layout(self._certificates.thumbprint, front, self._passwords.users, tokens)
        self._logins.follow(layout, self._endpoints.items)
        self._closed = {name: frozenset() for name, secret in secrets.items() if secret not in layout.users}
        self._pems = self._pems if pems == self._pems else pems
        self._layout = self._layout if layout == self._layout else layout
        self._is_outdated = False

    def _outdate(self) -> None:
        self._is_outdated = True
        self._on_change()

    def _on_sites(self) -> None:
        self.table.set_geography(self._sites.geography)
        self._on_change()

    def _on_routes(self, items: dict[bytes, Item]) -> None:
        for name in self.table.routes.keys() - {name_in(ROUTES, key) for key in items}:
            self._set_route(name, None)
        for key, item in items.items():
            self._set_route(name_in(ROUTES, key), item)
        self._outdate()

    def _on_route(self, key: bytes, item: Item | None, _: Item | None) -> None:
        name = name_in(ROUTES, key)
        if name in self.table.routes:
            self._handovers.note_route(name, self._owner.now())
        self._set_route(name, item)
        self._outdate()

    def _set_route(self, name: str, item: Item | None) -> None:
        if item is None:
            self.table.set_route(name, None)
        else:
            self.table.set_route(name, RouteRecord.load(item.value), item.create)
        self._settings.set_route(name, self.table.routes.get(name))

    def _on_endpoints(self, items: dict[bytes, Item]) -> None:
        self._logins.read_all(items)
        for key in {*self.table.endpoint_keys(), *items}:
            before = self.table.endpoint(key)
            after = routed_endpoint(items.get(key))
            self.table.set_endpoint(key, after)
            self._lost.note(before, after)
            if before != after and (before is not None or key in self.table.withdrawn):  # not all, at the first reading
                self._handovers.note(key, before, after, self._owner.now())
        self._on_change()

    def _on_endpoint(self, key: bytes, item: Item | None, _: Item | None) -> None:
        before = self.table.endpoint(key)
        after = routed_endpoint(item)
        if self._logins.set_endpoint(key, item):
            self._on_change()
        if self.table.set_endpoint(key, after):
            self._handovers.note(key, before, after, self._owner.now())
            self._lost.note(before, after)
            self._on_change()
        elif item is None and self._pauses.routes():
            self._on_change()  # A confirmation may have become obsolete.

    def _on_lost(self, expecting: list[str]) -> None:
        for route in expecting:
            self._handovers.expect(route, self._owner.now())
        self._on_change()


def routed_endpoint(item: Item | None) -> EndpointRecord | None:
    """A stored endpoint record, if it has routes."""
    return EndpointRecord.load(item.value) if item is not None and _HAS_ROUTES in item.value else None
