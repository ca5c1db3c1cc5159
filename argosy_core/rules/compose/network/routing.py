"""Gives services the routes that ``--route`` has chosen, and offers routes for the ports that stay published."""

from __future__ import annotations

import re

from ...apps.choices import Choice, Kind
from ...apps.exposure import stored_routes
from ...apps.notes import HAS_ROUTES
from ...network.resolv_conf import DNS_PORT
from ...unitfile.ingress import routes
from ...unitfile.ingress.route_options import PROXY
from ..context import Context, Unit
from ..model import EXTENSION, Port
from ..omissions import service_named
from ..traefik.entry_points import HTTP, HTTPS, is_traefik
from . import closing, network_options, pods, safe_ports, written_routes
from .written_routes import lacks_port
lazy from ...container.database_ports import exposed_database
lazy from ...unitfile.host_ports import is_unbound

_ORIGIN = "--route"
_SSH = 22
#: The ports on which servers for mail, MQTT, XMPP, LDAP, IRC, AMQP, FTP, DNS, SIP and TURN speak TLS themselves.
_TLS_PORTS = {25, 110, 143, 465, 587, 993, 995, 8883, 5222, 5223, 5269, 636, 6697, 5671, 990, 853, 5061, 5349}
#: The most ports that a message lists.
_SHOWN_MAX = 5
_INGRESS_ADDRESS = (
    "the service then sees the ingress's address instead of the client's, unless it accepts the PROXY protocol and "
    f"the route has ',protocol={PROXY}'"
)


class BoundPort(ValueError):
    """A route would open a port that is published only on one address."""

    def __init__(self, port: int, address: str) -> None:
        super().__init__(
            f"the file binds port {port} to {address}, and the route would open it on every ingress machine; if you "
            "want that, remove the address from the file"
        )
        self.port = port
        self.address = address


def translate(context: Context) -> None:
    """Add the chosen routes to the units, and take the publications that they replace out of the model."""
    replaced: dict[str, list[Port]] = {}  # by service; every route must see all ports of the file
    written: dict[str, list[routes.Route]] = {}  # by service
    for choice in context.source.choices:
        if choice.kind == Kind.ROUTE and (unit := _unit_for(context, choice)):
            owner = pods.owner_of(context, unit)
            written_routes.leave_bridge(owner)
            try:
                router = _Router(unit, owner, choice, _live_port(context, choice))
                replaced.setdefault(owner.name, []).extend(router.add())
                written.setdefault(unit.name, []).extend(router.written)
            except ValueError as error:
                unit.text.refuse(_ORIGIN, f"{error}{_how_to_remove(context, choice)}")
    _explain_certificates(context, written)
    closed = closing.choose(context)
    for unit in context.units.values():
        _warn_about_first_port(unit)
        _warn_about_bypass(unit, written.get(unit.name, []))
        _unpublish(unit, replaced.get(unit.name, []))
        _close(unit, closed.get(unit.name, []), written.get(unit.name, []))
    network_options.translate(context)  # A route also replaces a port that gets its address from a network.
    safe_ports.translate(context)
    for unit in context.units.values():
        _offer(unit)


def _explain_certificates(context: Context, chosen: dict[str, list[routes.Route]]) -> None:
    """Say that a server with its own TLS cannot get a certificate for a host name that the ingress serves."""
    units = context.units.values()
    by_unit = {unit.name: [*chosen.get(unit.name, ()), *written_routes.parsed(unit)] for unit in units}
    every = [route for own in by_unit.values() for route in own]
    if any(routes.is_for_challenges(route.name) for route in every):
        return
    for unit in units:
        own = by_unit[unit.name]
        reached = {port.target for port in unit.service.ports if port.protocol == "tcp"}
        reached.update(routes.tcp_port(route.name) for route in own)
        hosts = (route.host for route in (*own, *every) if route.tls is not routes.Tls.NONE)
        if (ports := sorted(reached & _TLS_PORTS)) and (host := next(hosts, "")):
            remedy = f"give its ACME client the route {host}{routes.CHALLENGES},port=N"
            if host.startswith(routes.WILDCARD):
                remedy = "let its ACME client use DNS challenges"
            text = f"the ingress keeps the certificate and the ACME challenges of {host} to itself"
            unit.text.note("ports", f"{text}; for a certificate on port {_listed(ports)}, {remedy}", HAS_ROUTES)


def _close(unit: Unit, closed: list[Port], chosen: list[routes.Route]) -> None:
    """Take the publications of ``--close-port`` out of the model."""
    first = next((port for port in unit.service.ports if port.protocol == "tcp"), None)
    if first is not None and first in closed:  # A route without a port would turn to the next published one.
        written_routes.rewrite(unit, lambda text: f"{text},port={first.target}" if lacks_port(text) else text)
    targets = {str(port.target) for port in closed if port.protocol == "tcp"}
    for route in (*chosen, *written_routes.parsed(unit)):
        if routes.tcp_port(route.name) and route.port in targets:
            remedy = f"'--no-route {route.name}' removes it" if route in chosen else "remove it from the file"
            unit.text.warn(closing.OPTION, f"the route {route.name} still opens port {route.port}; {remedy}")
    unit.service.ports = [port for port in unit.service.ports if port not in closed]


def add_to_deployed(unit: Unit, added: list[Choice], kept: list[routes.Route], unpublished: list[Port]) -> None:
    """As :func:`translate`, for a service that is read back from its unit file; raises ``ValueError``.

    ``kept`` has the stored routes that stay, and ``unpublished`` the ports that its stored routes have replaced.
    """
    published = unit.service.ports
    replaced = list[Port]()
    written = list(kept)
    unit.service.ports = [*published, *unpublished]
    for choice in added:
        router = _Router(unit, unit, choice, live_port=0)
        replaced += router.add()
        written += router.written
    unit.service.ports = published
    _warn_about_bypass(unit, written)
    _unpublish(unit, [port for port in replaced if port in published])


def _live_port(context: Context, choice: Choice) -> int:
    """The port to which a stored route leads in the live release; 0 for a new route."""
    deployed = context.source.deployed
    if deployed is None or choice not in deployed.choices or choice in deployed.suspended:
        return 0
    live = stored_routes.listed(context.application, deployed.texts)
    ports = {route.route: int(route.port) for route in live if route.port.isdigit()}
    return ports.get(routes.TLS + choice.subject) or ports.get(choice.subject, 0)


def _unit_for(context: Context, choice: Choice) -> Unit | None:
    if unit := context.units.get(service_named(context, choice.service)):
        return unit
    problem = f"there is no service {choice.service[:80]!r} for {choice.subject}; there are {', '.join(context.units)}"
    if context.source.inactive_profiles:
        problem += f", and those of the profiles {', '.join(context.source.inactive_profiles)}"
    context.report.refuse((_ORIGIN,), problem + _how_to_remove(context, choice))
    return None


def _how_to_remove(context: Context, choice: Choice) -> str:
    deployed = context.source.deployed
    if deployed is None or choice not in deployed.choices:
        return ""
    return f". The application has stored this route: --route replaces it, and '--no-route {choice.subject}' removes it"


class _Router:
    """Applies one choice.  ``owner``: the service whose network, and so whose ports, the unit has."""

    def __init__(self, unit: Unit, owner: Unit, choice: Choice, live_port: int) -> None:
        self._live_port = live_port
        self._unit = unit
        self._owner = owner
        self._choice = choice
        self._route = routes.parse(choice.value)
        parts = routes.parts_of(choice.value)[1:]
        self._options = [(key, value) for key, value in parts if key != "port"]
        self._ports = [port for port in owner.service.ports if port.protocol == "tcp"]
        self.written: list[routes.Route] = []

    def add(self) -> list[Port]:
        """Write the route, and return the publications that it replaces; raises ``ValueError``."""
        unit = self._unit
        route = self._route
        if (mode := self._owner.service.network_mode) not in ("", "default"):
            raise ValueError(f"a route needs the private network, and network_mode is {mode}")
        if unit.is_job:
            raise ValueError("a job cannot have a route")
        if route.name in _names_in_file(unit):
            raise ValueError(f"{EXTENSION}.route has {route.name} too")
        unit.record(self._choice)
        unit.has_adopted_routes = True
        if route.name.startswith(routes.TCP):
            return self._forward()
        port = self._given_port() or self._own_tls_port() or self._only_port()
        if route.name.startswith(routes.TLS) or port in self._targets_of(HTTPS):
            return self._pass_through(port)
        self._write(route.name, port, self._options)
        unit.text.note(_ORIGIN, f"{route.name} leads to port {port}; later deployments keep this route", HAS_ROUTES)
        return self._publications(port)

    def _forward(self) -> list[Port]:
        name = self._route.name
        published = [port.target for port in self._ports if port.published == str(routes.tcp_port(name))]
        port = self._given_port() or next(iter(published), 0) or self._only_port()
        self._refuse_widening(port)
        self._write(name, port, self._options)
        text = f"port {routes.tcp_port(name)} of every ingress machine leads to port {port}"
        self._unit.text.note(_ORIGIN, f"{text}; later deployments keep this route", HAS_ROUTES)
        self._explain_address()
        if routes.tcp_port(name) == DNS_PORT:
            self._unit.text.warn(_ORIGIN, f"{name} collides with Argosy's resolver; publish the port without a route")
        if (database := exposed_database("", port)) and not self._route.options.allow:
            self._unit.text.warn(_ORIGIN, f"{name} opens {database} to the network; ',allow=RANGE' restricts it")
        return self._publications(port)

    def _pass_through(self, port: int) -> list[Port]:
        unit = self._unit
        host = self._choice.subject
        self._refuse_widening(port)
        self._write(routes.TLS + host, port, self._options)
        text = f"TLS for {host} is passed through to port {port}, so the service needs its own certificate"
        replaced = self._publications(port, "udp") + self._publications(port)
        if plain := next((target for target in self._targets_of(HTTP) if self._publications(target)), 0):
            options = [(key, value) for key, value in self._options if key != "protocol"]
            self._write(host, plain, [("tls", "none"), *options])
            text += f"; HTTP, including ACME challenges, goes to port {plain}"
            replaced += self._publications(plain)
        unit.text.note(_ORIGIN, f"{text}; later deployments keep this route", HAS_ROUTES)
        self._explain_address()
        if is_traefik(unit.service):
            remedy = f"'--adopt-routes --omit {unit.name}' lets the ingress replace it"
            unit.text.warn(_ORIGIN, f"Traefik's Docker provider sees only the containers of its own machine; {remedy}")
        return replaced

    def _write(self, location: str, port: int, options: list[tuple[str, str]]) -> None:
        words = (f"{key}={value}" if value else key for key, value in options)
        text = routes.joined([location, f"port={port}", *words])
        self.written.append(routes.parse(text))  # the options may not suit a route that is passed through
        self._unit.text.add_words(_ORIGIN, "X-Argosy.Route", [text])

    def _explain_address(self) -> None:
        if self._route.options.protocol != PROXY:
            self._unit.text.warn(_ORIGIN, f"{self._choice.subject} is forwarded: {_INGRESS_ADDRESS}")

    def _publications(self, target: int, protocol: str = "tcp") -> list[Port]:
        """Those of a container's port on all addresses."""
        ports = self._owner.service.ports
        return [
            port for port in ports if (port.target, port.protocol) == (target, protocol) and is_unbound(port.host_ip)
        ]

    def _refuse_widening(self, target: int) -> None:
        bound = [port.host_ip for port in self._ports if port.target == target]
        if bound and not self._publications(target):
            raise BoundPort(target, bound[0])

    def _targets_of(self, number: int) -> list[int]:
        """The container's ports that are published under a well-known number, and then that number itself."""
        return [*(port.target for port in self._ports if port.published == str(number)), number]

    def _own_tls_port(self) -> int:
        """The port of a service that terminates TLS itself, unless the route asks for the ingress's certificate."""
        published = self._targets_of(HTTPS)
        if self._route.name.startswith(routes.TLS):
            return published[0]
        return published[0] if len(published) > 1 and not self._route.tls else 0

    def _given_port(self) -> int:
        given = dict(routes.parts_of(self._choice.value)).get("port", "")
        if given and not given.isdigit():
            raise ValueError(f"port={given} is not the number of a port in the container")
        meant = [port.target for port in self._ports if given and port.published == given]
        if meant and int(given) not in self._candidates():
            raise ValueError(
                f"port= names a port in the container, and {given} is the machine's; write port={meant[0]}"
            )
        return int(given or 0)

    def _candidates(self) -> list[int]:
        return sorted({port.target for port in self._ports} | _exposed(self._unit) | _exposed(self._owner))

    def _only_port(self) -> int:
        """The port that the live release uses, or else the one that the file leaves no doubt about.

        A TCP route never turns to another port by itself: it would open that port, whatever protects it.
        """
        candidates = self._candidates()
        name = self._route.name
        live = self._live_port
        if live and (live in candidates or not candidates):
            return live
        is_tcp = name.startswith(routes.TCP)
        suitable = [port for port in candidates if is_tcp or not (port == _SSH or exposed_database("", port))]
        if len(candidates) == 1 and suitable and not (is_tcp and live):
            return candidates[0]
        if not candidates:
            port = routes.tcp_port(name) or HTTP
            self._unit.text.warn(_ORIGIN, f"the file names no port, so {name} leads to {port}; ',port=N' changes that")
            return port
        example = f"--route {self._unit.name}={name},port={suitable[0] if suitable else 'N'}"
        raise ValueError(f"choose the port for {name}, as in '{example}'; the file names {_listed(candidates)}")


def _exposed(unit: Unit) -> set[int]:
    """The TCP ports in ``expose``; a range counts as its two ends."""
    found = (re.fullmatch(r"(\d{1,5})(?:-(\d{1,5}))?(?:/tcp)?", entry) for entry in unit.service.expose)
    return {int(number) for match in found if match for number in match.groups() if number}


def _listed(ports: list[int]) -> str:
    return ", ".join(map(str, ports[:_SHOWN_MAX])) + (" and more" if len(ports) > _SHOWN_MAX else "")


def _names_in_file(unit: Unit) -> set[str]:
    return {text.partition(",")[0].lower() for text in written_routes.texts(unit)}


def _warn_about_first_port(unit: Unit) -> None:
    """A route in the file that names no port leads to the first published one, as it always has."""
    targets = list(dict.fromkeys(port.target for port in unit.service.ports if port.protocol == "tcp"))
    for text in written_routes.texts(unit) if len(targets) > 1 else ():
        if lacks_port(text):
            problem = f"{text.partition(',')[0]} leads to {targets[0]}, the first of the ports {_listed(targets)}"
            unit.text.warn(f"{EXTENSION}.route", f"{problem}; choose one with ',port=N'")


def _warn_about_bypass(unit: Unit, chosen: list[routes.Route]) -> None:
    """A chosen TCP route admits clients that another route to the same port keeps out."""
    others = [*chosen, *written_routes.parsed(unit)]
    protected = [route for route in others if route.options.keeps_out]
    for route in (route for route in chosen if routes.tcp_port(route.name) and not route.options.allow):
        if names := [other.name for other in protected if other.port == route.port]:
            problem = f"{route.name} bypasses the protection of {names[0]}, which leads to the same port"
            unit.text.warn(_ORIGIN, f"{problem}; ',allow=RANGE' restricts it")


def _unpublish(unit: Unit, replaced: list[Port]) -> None:
    kept = [port for port in unit.service.ports if port not in replaced]
    if replaced and _has_route_without_port(unit):
        unit.text.refuse(
            f"{EXTENSION}.route", "--route changes the published ports, so each route here needs ',port=N'"
        )
    for port in (port for port in unit.service.ports if port in replaced):
        written = f"{port.published}:{port.target}".lstrip(":")
        if port.protocol == "udp":
            unit.text.note("ports", f"{written}/udp is no longer published: the ingress does not forward HTTP/3")
        else:
            unit.text.note("ports", f"{written} is no longer published, because that would bypass its route")
    unit.service.ports = kept


def _has_route_without_port(unit: Unit) -> bool:
    """Such a route would follow the first port that is still published, which may be that of ssh."""
    return any(map(lacks_port, written_routes.texts(unit)))


def _offer(unit: Unit) -> None:
    """Name the options with which a service's ports would follow it.  A database's port is better closed."""
    service = unit.service
    if service.network_mode not in ("", "default", "bridge") or unit.is_job or unit.is_global or unit.replicas == 0:
        return
    ports = (port for port in service.ports if port.protocol == "tcp" and is_unbound(port.host_ip))
    ports = (port for port in ports if not exposed_database(port.host_ip, port.target))
    numbers = list(dict.fromkeys(int(port.published) for port in ports if port.published.isdigit()))
    if HTTPS in numbers or HTTP in numbers:
        effect = "passes its TLS through" if HTTPS in numbers else "serves it with HTTPS"
        offer = f"with '--route {unit.name}=HOST', the ingress {effect}"
        if is_traefik(service):
            offer = f"with '--adopt-routes --omit {unit.name}', the ingress replaces Traefik"
        unit.text.note("ports", offer)
    if others := [number for number in numbers if number not in (0, DNS_PORT, HTTP, HTTPS)]:
        options = " ".join(f"--route {unit.name}=tcp:{number}" for number in others[:_SHOWN_MAX])
        unit.text.note(
            "ports",
            f"'{options}' makes {_listed(others)} answer on every ingress machine; {_INGRESS_ADDRESS}. "
            f"For HTTPS, use '--route {unit.name}=HOST'",
        )
