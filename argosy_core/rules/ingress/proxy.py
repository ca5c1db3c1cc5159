"""The port through which the ingress drives the proxy of its machine, and what passes through it."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from kernel.errors import ArgosyError

from ..cluster.firewall_commands import FirewallKind
from ..unitfile.ingress.passwords import Users
from ..unitfile.ingress.route_options import HOLD_S as HOLD_S  # noqa: PLC0414 - It is offered here, too.
from ..unitfile.ingress.route_options import RouteOptions
from .coalescing import OwnProxy
from .front import Front
from .haproxy.request_log import Search
from .haproxy.response_times import ResponseTimes
from .maintenance_page import MaintenancePage
from .offers import Protection

#: Gets the result or an error, once, from any thread.  It fits ``Actor.outcome``.
Done = Callable[[object, BaseException | None], None]


class ProxyError(ArgosyError):
    """The proxy cannot be started or reached; the message gives the cause, and a remedy if there is one."""


def short_digest(data: bytes) -> str:
    """A name for any data that is safe in HAProxy's files and commands."""
    return hashlib.sha256(data).hexdigest()[:16]


class Server(NamedTuple):
    """An instance that gets the requests of a route."""

    instance: str  # the :func:`short_digest` of its endpoint's key
    host: str  # an IP address, or a host name that the proxy's port resolves
    port: int
    #: on another machine: an address such as 127.0.0.1, which would lead to this one, is ignored
    is_remote: bool = False
    protocol: str = ""  # as in the options of a route
    #: its machine has no lease: it gets requests only after it has passed another check
    is_lost: bool = False
    #: it takes the place of the instance's usual server under another name, and does not share its checks
    is_substitute: bool = False
    #: its share of the requests; see ``table.py``
    weight: int = 1
    #: it gets connections only while all other servers are down
    is_backup: bool = False


@dataclass(frozen=True, slots=True)
class Layout:
    """What cannot change while HAProxy runs."""

    #: by the name of each route, whether it is served over HTTPS
    routes: Mapping[str, bool]
    #: of the ACME account; empty without one
    thumbprint: str = ""
    front: Front = field(default_factory=Front)
    options: Mapping[str, RouteOptions] = field(default_factory=dict)  # of the routes that have some
    #: by secret; a route whose secret is not among them is closed
    users: Mapping[str, Users] = field(default_factory=dict, repr=False)
    maintenance: Mapping[str, MaintenancePage] = field(default_factory=dict)  # of the routes that are in maintenance
    #: by route, the headers that its service trusts for a visitor's identity, on this route or on another
    identities: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    #: the host names whose ACME challenges go to a service, each with the token of the cluster's order if there is one
    tokens: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Wanted:
    """All that the proxy must serve.  Parts that have not changed are passed as the same objects, to save work."""

    #: None, like ``certificates``, until the certificates have been read: a running proxy keeps what it has
    layout: Layout | None
    servers: Mapping[str, frozenset[Server]]  # by route
    certificates: Mapping[str, bytes] | None = field(repr=False)  # chain and key in PEM, by host name
    #: routes whose requests wait, instead of failing, while no server accepts connections
    held: frozenset[str] = frozenset()
    #: instances whose WebSockets and event streams are closed, because a graceful shutdown would wait for them
    stopping: frozenset[str] = frozenset()
    #: the health path fails, because the proxy is about to stop
    is_leaving: bool = False
    #: by instance, the protections without which it gets no requests
    required: Mapping[str, frozenset[Protection]] = field(default_factory=dict)
    #: the fleet is large, so the instances of a route share a fixed rate of checks; it applies to new servers and files
    shares_checks: bool = False
    #: routes whose new requests wait although they have servers; this lapses unless it is applied every few seconds
    paused: frozenset[str] = frozenset()
    #: the program has been updated; this is set for one call, and the proxy then reloads as soon as it can
    must_reload: bool = False
    #: instances that have got their stop signal; they join ``stopping`` when they have had time to close their streams
    signaled: frozenset[str] = frozenset()
    #: pairs of a paused route and an address whose requests do not wait, because the awaited service sends them
    exempt: frozenset[tuple[str, str]] = frozenset()
    #: the servers of the login services, by ``_sign_on.login_name``
    logins: Mapping[str, frozenset[Server]] = field(default_factory=dict)
    #: routes that have been working, whose requests wait if their servers suddenly accept no connections
    guarded: frozenset[str] = frozenset()
    #: the seconds for which a request may be held, for the routes that do not have :data:`HOLD_S`
    hold_s: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Applied:
    """The state of the proxy after it was brought in line with :class:`Wanted`."""

    is_running: bool
    #: instances that get no new requests on some route, and still have open ones there; streams do not count
    busy: frozenset[str] = frozenset()
    #: a reload was put off, because the last one was a moment ago
    is_pending: bool = False
    #: what an operator must repair; the proxy serves the rest
    problem: str = ""
    reloads: int = 0  # since the proxy started
    #: whether new requests meet the wanted layout
    has_layout: bool = True
    #: paused routes whose servers still have requests; streams do not count
    busy_routes: frozenset[str] = frozenset()
    #: a reload is still needed whatever the layout is; it is pending, or has failed
    awaits_reload: bool = False


class RouteCounts(NamedTuple):
    """The figures of one route since the last reload."""

    responses: tuple[int, ...]  # that have ended, with a final status of 1xx to 5xx
    servers_up: int


def growth(before: Sequence[int], after: Sequence[int], has_reloaded: bool) -> list[int]:
    """Return how far counters have grown between two readings. Only a reload resets them."""
    return [new if has_reloaded else max(0, new - old) for old, new in zip(before, after, strict=False)]


class _Exchanges(NamedTuple):
    requests: int
    responses: int


class Traffic(_Exchanges):
    """The requests that one instance has been sent on one route since the last reload, and its responses.

    It unpacks and compares as that pair. The further figures are only attributes.
    """

    #: The requests that their clients have given up, and the bytes that clients have sent.
    aborted = 0
    received_bytes = 0
    #: The responses with a status of 5xx.
    errors = 0
    #: Those with a status of 1xx, most of which only precede the real response, as ``100 Continue`` does.
    informational = 0
    #: The WebSockets that it has accepted. This count survives when the instance leaves the route and returns.
    upgrades = 0

    def with_details(
        self, aborted: int = 0, received_bytes: int = 0, errors: int = 0, informational: int = 0, upgrades: int = 0
    ) -> Traffic:
        """Return a copy that has the further figures."""
        detailed = Traffic(*self)
        detailed.aborted = aborted
        detailed.received_bytes = received_bytes
        detailed.errors = errors
        detailed.informational = informational
        detailed.upgrades = upgrades
        return detailed


@dataclass(frozen=True, slots=True)
class Statistics:
    """What the proxy has counted since the last reload."""

    routes: Mapping[str, RouteCounts]
    unrouted: int  # requests that matched no route
    connections: int  # of clients, that are open
    health_checks: int = 0  # requests for the health path
    times: Mapping[str, ResponseTimes] = field(default_factory=dict)  # of the routes whose instances have responded
    open_requests: Mapping[str, int] = field(default_factory=dict)  # by route
    #: By route, those of them that are not held, and whose response has not begun.
    waiting_requests: Mapping[str, int] = field(default_factory=dict)
    #: Names the process that has counted all this. A reload or a restart changes it.
    worker: str = ""
    #: By route, the open requests that are held.
    held_requests: Mapping[str, int] = field(default_factory=dict)


class Proxy(Protocol):
    """HAProxy on this machine.  The unit runs the process; this port owns its files and talks to it.

    No method blocks; errors are :class:`ProxyError`.
    """

    @property
    def directory(self) -> str:
        """Where its files are."""

    def open_ports(self) -> list[int]:
        """The ports on which it listens at all addresses of the machine."""
        return []

    def listening_ports(self) -> list[int]:
        """Its ports for HTTP and HTTPS, unless visitors can reach them only through another proxy on the machine."""
        return self.open_ports()

    def firewall(self) -> FirewallKind:
        """The tool with which an operator opens those ports."""
        return FirewallKind.UFW

    def is_set_up(self) -> bool:
        """Whether it has files, perhaps from an earlier host process."""

    def prepare(self, wanted: Wanted | None, done: Done) -> None:
        """Check that HAProxy can start, and write its files.  None keeps those that exist, and fails without them."""

    def apply(self, wanted: Wanted, done: Done) -> None:
        """Change the running proxy without losing a request; the result is :class:`Applied`."""

    def statistics(self, routes: tuple[str, ...], done: Done) -> None:
        """Read the :class:`Statistics` of these routes."""

    def traffic(self, routes: tuple[str, ...], done: Done) -> None:
        """Read the :class:`Traffic` of these routes, by route and instance.  TCP routes have none."""

    def accepting(self, routes: tuple[str, ...], done: Done) -> None:
        """Find the servers that accepted the last check, as a set of pairs of route and instance."""
        done(None, ProxyError("this proxy does not check its instances"))

    def requests(self, search: Search, routes: tuple[str, ...], done: Done) -> None:
        """Search the log; the result is a list of :class:`~argosy_core.rules.ingress.haproxy.request_log.Request`."""

    def drawn_hosts(self, proxy: OwnProxy, done: Done) -> None:
        """Connect to an instance of a ``tls:`` route; the result lists the foreign hosts whose requests it takes."""

    def try_route(self, server: Server | None, done: Done) -> None:
        """Start a second proxy of the installed program on loopback, and send a request through it to this server."""
        done(None, None)

    def remove(self) -> None:
        """Delete the files, and with them the keys."""
