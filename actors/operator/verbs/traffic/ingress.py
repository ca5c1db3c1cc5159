"""Verbs about the ingress."""

from __future__ import annotations

from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.ingress.outages.server_errors import Answers
lazy from argosy_core.rules.troubles.applications.starts_at_work import interruption

from ...arguments import Arguments
from ...verb import Verb


class ListArguments(Arguments, frozen=True):
    """These shorten the answer."""

    with_routes: bool = True
    #: Only the routes that units with this application's prefix claim.
    app: str = ""
    #: The most endpoints of each route.
    endpoints_max: Annotated[int, Meta(ge=0)] | None = None
    #: A page ends with the route that brings it to so many instances. If more follow, the answer has ``next``.
    limit: Annotated[int, Meta(ge=1)] | None = None
    #: ``next`` of the previous page.
    after: str = ""
    #: Without it, no HAProxy is asked, and the state of the routes is ``unknown``.
    with_machines: bool = True


class DisableArguments(Arguments, frozen=True):
    """``within``: the seconds to wait for the machines."""

    within: float = 60.0


class EnableArguments(DisableArguments, frozen=True):
    """The settings of the ingress; None keeps the stored one."""

    machine_metadata: list[str] | None = None
    acme: str | None = None
    acme_email: str | None = None
    acme_authority: str | None = None
    trusted_proxies: list[str] | None = None
    proxy_protocol: list[str] | None = None
    stop_notice_s: int | None = None
    floating_addresses: list[str] | None = None
    floating_command: str | None = None
    floating_secret: str | None = None
    acme_eab_id: str | None = None
    acme_eab_secret: str | None = None
    acme_dns: str | None = None
    acme_dns_secret: str | None = None
    acme_dns_resolver: str | None = None
    floating_provider: str | None = None
    floating_token: str | None = None
    floating_endpoint: str | None = None
    floating_take_over: bool | None = None
    floating_timeout_s: int | None = None
    floating_token_secret: str | None = None  # the secret that has the token, instead of ``floating_token``


class LogsArguments(Arguments, frozen=True):
    """See :class:`~argosy_core.rules.ingress.haproxy.request_log.Search`.

    Without ``machine``, all that serve are asked.
    """

    lines: int = 100
    route: str = ""
    status: str = ""
    since: float = 0.0
    machine: str = ""


class ShareArguments(Arguments, frozen=True):
    """``floating``: the stored form of :class:`~argosy_core.rules.ingress.floating.Floating`."""

    floating: bytes


class HoldingArguments(Arguments, frozen=True):
    """``revision``: of the settings that the answer must be about."""

    revision: int = 0


class CheckMaintenanceArguments(Arguments, frozen=True):
    """``is_on``: whether the routes of the application ``name`` should answer with the maintenance page."""

    name: str
    is_on: bool


class CheckPortsArguments(Arguments, frozen=True):
    """``name``: the application whose units are checked."""

    name: str


class RoutedUnits(Struct, frozen=True):
    """For each routed unit that an ingress knows, whether its ports accept connections."""

    is_open: dict[str, bool]


class RouteAnswers(Struct, frozen=True):
    """The recent successes and errors at one ingress, by route."""

    routes: dict[str, Answers]


class Entrance(Struct, frozen=True):
    """The ports on which a machine's HAProxy accepts visitors at any address."""

    machine: str
    transport: str  # the address of its host
    ports: list[int]
    firewall: FirewallKind = FirewallKind.UFW  # also for a host that cannot tell


class OutagesArguments(Arguments, frozen=True):
    """What would stop: the whole ingress, units, an application or some of its services, or a drained machine."""

    all: bool = False
    units: tuple[str, ...] = ()
    app: str = ""
    services: tuple[str, ...] = ()
    machine: str = ""
    #: With ``machine``: only the units stop that this change of its metadata would send away.
    metadata: dict[str, str] = {}


class Outages(Struct, frozen=True):
    """The routes that would have no instance, and those whose instances would lack a service that they depend on."""

    down: list[str] = []
    impaired: list[str] = []
    omitted: int = 0
    #: The units whose starts are at work on data, and would be interrupted.
    starts: list[str] = []

    def about_sites(self, cause: str) -> list[str]:
        """Return the warnings about the sites, which ``cause`` takes down."""
        warnings = []
        if self.down:
            warnings.append(f"{cause} takes down {', '.join(self.down)}")
        if self.impaired:
            warnings.append(f"{cause} stops a service that is needed by {', '.join(self.impaired)}")
        if self.omitted:
            warnings.append(f"{self.omitted} more sites are affected; 'argosy ingress list' shows all")
        return warnings

    def about_starts(self, cause: str) -> list[str]:
        """Return the warning about the starts, if there are any."""
        if not self.starts:
            return []
        return [interruption(cause, self.starts)]

    def about_stop(self, cause: str) -> list[str]:
        """Return all warnings."""
        return self.about_sites(cause) + self.about_starts(cause)


class ProxyRow(Struct):
    """HAProxy on one machine: ``serving``, ``starting``, ``failing`` or ``unknown``."""

    machine: str
    state: str
    problem: str = ""
    floating: str = ""  # the state of argosy_core.rules.ingress.floating.Holding; empty without a floating address


class InstanceRow(Struct):
    """An instance that names a route; ``address`` is empty if the ingress cannot reach its port."""

    unit: str
    machine: str
    address: str
    withdrawn: bool


class RouteRow(Struct):
    """A route: ``serving``, ``maintenance``, ``unreachable``, ``no instance``, ``no ingress`` or ``disabled``."""

    route: str
    host: str
    path: str
    service: str
    tls: str
    state: str
    instances: int  # that get its requests
    endpoints: list[InstanceRow]
    ingresses: list[str]  # of the machines that were asked, those whose HAProxy has it
    problems: list[str]
    options: list[str] = []
    #: The number of endpoints that ``endpoints_max`` has left out, if any.
    omitted: int | UnsetType = UNSET


class Listing(Struct):
    """The state of the ingress."""

    enabled: bool
    machines: list[ProxyRow]
    routes: list[RouteRow]
    #: If this is a page and more follow, ``after`` for the next one.
    next: str | UnsetType = UNSET


ENABLE = Verb("ingress.enable", EnableArguments).answering(list[ProxyRow])
#: The same command, under the name that clients of 0.11.0 use with a provider.
ENABLE_WITH_PROVIDER = Verb("ingress.enable-with-provider", EnableArguments).answering(list[ProxyRow])
DISABLE = Verb("ingress.disable", DisableArguments)
OUTAGES = Verb("ingress.outages", OutagesArguments).answering(Outages)
LIST = Verb("ingress.list", ListArguments).answering(Listing)
LOGS = Verb("ingress.logs", LogsArguments)
LOGS_HERE = Verb("host.requests", LogsArguments)
CHECK_FLOATING_HERE = Verb("host.check-floating", ShareArguments)
HOLDING_HERE = Verb("host.floating", HoldingArguments)
CHECK_MAINTENANCE_HERE = Verb("host.check-maintenance", CheckMaintenanceArguments)
CHECK_PORTS_HERE = Verb("host.check-ports", CheckPortsArguments).answering(RoutedUnits)
ANSWERS_HERE = Verb("host.route-answers", Arguments).answering(RouteAnswers)
COUNT_HERE = Verb("host.ingress", Arguments)
ENTRANCES = Verb("ingress.entrances", Arguments).answering(list[Entrance])
FIREWALL_HERE = Verb("host.firewall", Arguments)
PORTS_HERE = Verb("host.ingress-ports", Arguments)
