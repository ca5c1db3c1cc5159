"""Keeps the ports of a Compose file from being open by accident.

A service with only internal networks publishes nothing, a protected route closes the port that it serves, and a
database's port is bound to the loopback address.

Published ports bypass the machine's firewall. A database is recognized by the container's port, because its image may
have any name. A rate limit admits everybody, so it closes no port.
"""

from __future__ import annotations

from ...apps.choices import Kind
from ...apps.notes import PUBLISHES_PORTS
from ...unitfile.container.section import Publish
from ...unitfile.ingress import routes
from ...wording import first_of
from ..context import Context, Unit
from ..model import Port
from . import network_options, pods, written_routes
lazy from ...apps.exposure import database_ports
lazy from ...apps.exposure.database_ports import LOOPBACK
lazy from ...apps.exposure.files import ServiceFile
lazy from ...container.database_ports import exposed_database

_SINCE = "0.12.0"
#: The most ports that a message lists.
_SHOWN_MAX = 20


def translate(context: Context) -> None:
    """Take the ports that must not be published out of the model, and give those of databases their address."""
    live = _live_ports(context)
    for unit in context.units.values():
        if unit.service.ports and unit.service.network_mode not in ("host", "none"):
            publisher = _Publisher(context, unit, _predecessors(context, unit, live))
            publisher.close_internal()
            publisher.close_protected()
            publisher.bind_databases()
    # The cluster forgets a decision that no unit has recorded: it is the default, or its port is gone.
    decisions = (choice for choice in context.source.choices if choice.kind == Kind.DATABASE_PORT)
    context.dropped_choices += [choice.key for choice in decisions]


def _live_ports(context: Context) -> dict[str, list[Publish]]:
    """Return the ports that the live release publishes, by service."""
    texts = context.source.deployed.texts if context.source.deployed is not None else {}
    files = (ServiceFile(context.application, unit, text) for unit, text in texts.items() if "PublishPort" in text)
    return {database_ports.service_of(file.spec): file.published for file in files if file.published}


def _predecessors(context: Context, unit: Unit, live: dict[str, list[Publish]]) -> list[Publish]:
    """Return the live ports of a service, and those of the services that are gone, which may have been renamed."""
    others = {other.stem for other in context.units.values() if other is not unit}
    return [port for service, ports in live.items() if service not in others for port in ports]


def _as_published(port: Port) -> Publish:
    """Return a port as its unit file has it."""
    first = port.published.partition("-")[0]
    return Publish(port.target, port.protocol, "" if first == "0" else first, port.host_ip)


def _listed(ports: list[Port]) -> str:
    written = (f"{port.published}:{port.target}/{port.protocol}".lstrip(":").removesuffix("/tcp") for port in ports)
    return first_of(list(dict.fromkeys(written)), _SHOWN_MAX)


class _Publisher:
    """A service that has ports. Those that share its network may have routes to them."""

    def __init__(self, context: Context, unit: Unit, live: list[Publish]) -> None:
        self._context = context
        self._unit = unit
        self._live = set(live)
        self._members = [other for other in context.units.values() if pods.owner_of(context, other) is unit]

    def close_internal(self) -> None:
        """As with Docker, nothing is published for a container whose networks are all internal."""
        if network_options.has_only_internal_networks(self._context, self._unit):
            reason = "all networks of the service are internal"
            self._close(list(self._unit.service.ports), reason, "add a network that is not internal")

    def close_protected(self) -> None:
        """Close the ports without an address that would let in the visitors whom a route keeps out."""
        for route, target in self._routes():
            if not route.options.keeps_out:
                continue
            protocols = ("tcp", "udp") if route.name.startswith(routes.TLS) else ("tcp",)  # HTTP/3 uses UDP.
            ports = [
                port
                for port in self._unit.service.ports
                if str(port.target) == target and port.protocol in protocols and not port.host_ip
            ]
            reason = f"that would bypass the protection of {route.name}"
            self._close(ports, reason, "write the address 0.0.0.0 before the port")

    def bind_databases(self) -> None:
        """Bind the databases' ports to the loopback address, unless they are open already or by choice."""
        unit = self._unit
        chosen = self._context.source.choices
        exposed = set(database_ports.exposed([_as_published(port) for port in unit.service.ports]))
        for port in unit.service.ports:
            if _as_published(port) not in exposed:
                continue
            database = exposed_database("", port.target)
            kept_open = database_ports.kept_open(unit.stem, port.target)
            if kept_open in chosen:
                unit.record(kept_open)
                unit.text.note("ports", f"{port.target} ({database}) is public by an administrator's decision")
            elif database_ports.restricted(unit.stem, port.target) in chosen or not self._is_live(port):
                port.host_ip = LOOPBACK
                if any(target == str(port.target) for _, target in self._routes()):
                    written_routes.leave_bridge(unit)
                text = (
                    f"{port.target} ({database}) is published only on {LOOPBACK}, and other services reach it by name"
                )
                remedy = f"for other machines or host.docker.internal, write 0.0.0.0:{port.published}:{port.target}"
                unit.text.note("ports", f"{text}; {remedy}", PUBLISHES_PORTS)

    def _routes(self) -> list[tuple[routes.Route, str]]:
        """Return the written routes that lead to the container, each with its port there."""
        first = str(self._first_target())
        written = (route for member in self._members for route in written_routes.parsed(member))
        return [(route, route.port or first) for route in written if not route.options.redirect]

    def _first_target(self) -> int:
        """Return the port to which a route leads if it names none."""
        return next((port.target for port in self._unit.service.ports if port.protocol == "tcp"), 0)

    def _is_live(self, port: Port) -> bool:
        return _as_published(port) in self._live

    def _close(self, ports: list[Port], reason: str, remedy: str) -> None:
        unit = self._unit
        source = self._context.source
        live = [port for port in ports if self._is_live(port)]
        if live and source.deployed is not None and source.deployed.keeps_rights and not source.is_since(_SINCE):
            text = f"an administrator's next deployment stops publishing {_listed(live)}, because {reason}"
            unit.text.warn("ports", text)
            return
        if not ports:
            return
        if live:
            unit.text.warn(
                "ports", f"this release closes {_listed(live)}, because {reason}; to keep that open, {remedy}"
            )
        else:
            unit.text.note("ports", f"{_listed(ports)}: not published, because {reason}; to change that, {remedy}")
        first = self._first_target()
        unit.service.ports = [port for port in unit.service.ports if port not in ports]
        for member in self._members if first != self._first_target() else ():
            written_routes.lead_to(member, first)
        written_routes.leave_bridge(unit)
