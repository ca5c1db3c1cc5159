"""The networks of a project, and the names, ports and routes of its services."""

from __future__ import annotations

import ipaddress
import re

from ...apps.choices import Choice, Kind
from ...apps.notes import PUBLISHES_PORTS
from ...network.resolv_conf import DNS_PORT
from ...unitfile.container.networks import ALIAS
from ...unitfile.container.values import PORT_RANGE_MAX
from ..context import Context, Names, Unit
from ..model import EXTENSION, Port
from . import pods
lazy from ...container.database_ports import exposed_database

_DRIVERS = ("", "bridge", "overlay")
ENGINES_OWN = ("host", "none", "bridge")
_PRIVATE = "all networks are part of the cluster's private network"
_DEFAULT = "_default"
_INGRESS_PORTS = ("80", "443")
#: More published ports than this get a warning.
_MANY_PORTS = 256


class Networks:
    """Writes a file for each network that a service is in."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._names = Names()
        self._joins = {choice.subject: choice for choice in context.source.choices if choice.kind == Kind.NETWORK}
        #: the names of the networks that other projects may have too, by their keys
        self.shared: dict[str, str] = {}
        self._guests = pods.form(context)
        self._linked: dict[str, list[str]] = {}  # by service, the names that links give it
        for unit in context.units.values():
            for name, _, alias in (link.partition(":") for link in unit.service.links):
                self._linked.setdefault(name, []).append(alias)

    def translate(self, unit: Unit) -> None:
        """Add the keys about the network."""
        service = unit.service
        text = unit.network_text
        if unit.name in self._guests:
            if service.ports or service.hostname:
                unit.text.refuse("network_mode", "set ports and hostname on the service whose network this one shares")
        elif service.network_mode in ("", "default"):
            self._join(unit)
        elif service.network_mode in ENGINES_OWN:
            text.add("network_mode", "Network", service.network_mode)
            if service.links or unit.name in self._linked:
                remedy = "remove it, so that the linked services are in one network"
                text.refuse("network_mode", f"links do not work with {service.network_mode}; {remedy}")
            if service.network_mode == "host":
                text.warn(
                    "network_mode", "it uses the ports of whichever machine runs it; other services may be elsewhere"
                )
        else:
            remedy = "use service:NAME, with a deployed service of this project"
            text.refuse("network_mode", f"{service.network_mode} is not supported: {remedy}")
        text.add("hostname", "HostName", service.hostname)
        unit.text.add("domainname", "DomainName", service.domainname)
        text.add("extra_hosts", "AddHost", *(line.replace("=", ":", 1) for line in service.extra_hosts))
        if any(line.endswith("host-gateway") for line in service.extra_hosts):
            text.note("extra_hosts", "host-gateway is whichever machine runs the service")
        text.add("dns", "DNS", *service.dns)
        text.add("dns_opt", "DNSOption", *service.dns_opt)
        text.add("dns_search", "DNSSearch", *service.dns_search)
        add_ports(unit)
        text = unit.text
        routes = service.extension.route
        for route in [routes] if isinstance(routes, str) else routes:
            if ",header=" in route:  # its spaces and quotes are a part of the value
                text.add_words(f"{EXTENSION}.route", "X-Argosy.Route", [route])
            else:
                text.add(f"{EXTENSION}.route", "X-Argosy.Route", route)
        if not all(key.lower().startswith("traefik.") for key in service.deploy.labels):
            text.note("deploy.labels", "apply only to Swarm services, and have no effect")
        if unit.is_reached_early:
            text.add("", "X-Argosy.Reachable", "running")  # peers such as MinIO's become healthy only together

    def forget_unused(self) -> None:
        """Drop the stored choices for networks that no service is in any more."""
        used = self.shared.values()
        self._context.dropped_choices += [choice.key for name, choice in self._joins.items() if name not in used]

    def _join(self, unit: Unit) -> None:
        service = unit.service
        text = unit.network_text
        for key, attachment in (service.networks or {"default": None}).items():
            options = ",".join(f"alias={alias}" for alias in (attachment.aliases if attachment else ()))
            text.add("networks", "Network", f"{self._file(key)}:{options}".removesuffix(":"))
            if choice := self._joins.get(self.shared.get(key, "")):
                text.add("networks", "Network", f"{self._file_of_owner(key, choice)}:{options}".removesuffix(":"))
                unit.record(choice)
        for alias in filter(None, (unit.name, service.container_name, *self._linked.get(unit.name, ()))):
            if ALIAS.fullmatch(alias.lower()):
                text.add("", "NetworkAlias", alias)
            else:
                text.warn("", f"{alias} is not a valid host name; other services reach this one as {unit.stem}")

    def _file(self, key: str) -> str:
        model = self._context.model
        file = f"{self._names.of(key, key)}.network"
        if file in self._context.companions:
            return file
        text = self._context.add_companion(file, "Network", ("networks", key))
        if (network := model.networks.get(key)) is None:
            return file
        text.add_switch("internal", "Internal", network.internal)
        if network.driver not in _DRIVERS:
            text.refuse("driver", f"{network.driver} is not supported: {_PRIVATE}; remove it, and publish ports")
        if not network.enable_ipv4:
            text.refuse("enable_ipv4", "false is not supported: the private network has only IPv4; remove it")
        if network.name in ENGINES_OWN:
            text.refuse("name", f"{network.name} is a built-in Docker network; use network_mode")
        elif model.has_own_name(key, network):
            name = self.shared[key] = network.name or key
            text.add("name", "NetworkName", name)
            text.add_switch("external", "X-Argosy.External", True)
            text.note("", f"is shared with all applications that name the network {name}")
            if name.endswith(_DEFAULT) and name not in self._joins:
                remedy = "deploy that project first, and then this one, as an administrator"
                text.warn("", f"does not lead to the services of {name.removesuffix(_DEFAULT)}; {remedy}")
        return file

    def _file_of_owner(self, key: str, choice: Choice) -> str:
        """The file for the network of another application.  Its members stay in the network of the written name."""
        owner = choice.value.partition(".")[0]
        file = f"{self._names.of(choice, f'{key}-of-{owner}')}.network"
        if file not in self._context.companions:
            text = self._context.add_companion(file, "Network", ("networks", key))
            text.add_switch("internal", "Internal", self._context.model.networks[key].internal)
            text.add("name", "NetworkName", choice.value)
            text.add_switch("external", "X-Argosy.External", True)
            text.note("", f"is a network of the application {owner}, whose services and these reach each other")
        return file


def add_ports(unit: Unit) -> None:
    """Add the keys for the ports that a service publishes and exposes."""
    service = unit.service
    text = unit.text
    if service.network_mode in ("host", "none"):
        if service.ports:
            text.note("ports", f"have no effect with network_mode {service.network_mode}")
        return
    total = len(service.ports)
    if total > PORT_RANGE_MAX:
        text.refuse("ports", f"at most {PORT_RANGE_MAX:,} ports, not {total:,}; use 'network_mode: host' for more")
        return
    if total > _MANY_PORTS:
        text.warn("ports", f"Docker starts a process for each of these {total:,} ports; 'network_mode: host' does not")
    runs: list[tuple[Port, int, int]] = []  # Compose prints a range port by port
    for port in service.ports:
        published = _published(unit, port)
        if runs and _continues(*runs[-1], port, published):
            runs[-1] = (runs[-1][0], runs[-1][1], runs[-1][2] + 1)
        else:
            runs.append((port, published, 1))
    for port, published, count in runs:
        address = f"[{port.host_ip}]" if ":" in port.host_ip else port.host_ip
        written = f"{address}:{_range(published, count) if published else ''}:{_range(port.target, count)}"
        if port.protocol != "tcp":
            written += f"/{port.protocol}"
        unit.network_text.add("ports", "PublishPort", written.lstrip(":"))
        _explain_address(unit, port)
    text.add("expose", "ExposeHostPort", *service.expose)
    if runs:
        text.note("ports", "are published on whichever machine runs the service", PUBLISHES_PORTS)
    if (unit.replicas or 0) > 1 and any(published for _, published, _ in runs):
        text.warn("ports", f"each of the {unit.replicas} replicas needs a machine of its own to publish these ports")


def _published(unit: Unit, port: Port) -> int:
    """The port on the machine; 0 for any."""
    match = re.fullmatch(r"(\d{1,5})(-\d+)?", port.published or "0")
    if match is None:
        unit.text.refuse("ports", f"{port.published!r} is not a port or a range of ports")
        return 0
    if match[2]:
        unit.text.note("ports", f"only the first port of {port.published} is used")
    if match[1] in _INGRESS_PORTS and port.protocol == "tcp" and unit.replicas != 0:
        unit.text.warn("ports", f"{match[1]} cannot be published on a machine that runs the ingress")
    if int(match[1]) == DNS_PORT and port.host_ip in ("", "0.0.0.0"):  # noqa: S104
        unit.text.note(
            "ports", "53 is published on the addresses that the machine has when the service starts", PUBLISHES_PORTS
        )
    return int(match[1])


def _continues(first: Port, start: int, count: int, port: Port, published: int) -> bool:
    is_alike = (first.host_ip, first.protocol) == (port.host_ip, port.protocol)
    return is_alike and port.target == first.target + count and published == (start and start + count)


def _range(first: int, count: int) -> str:
    return f"{first}-{first + count - 1}" if count > 1 else str(first)


def _explain_address(unit: Unit, port: Port) -> None:
    try:
        address = ipaddress.ip_address(port.host_ip)
    except ValueError:  # there is none, or the check of the unit refuses it
        return
    if address.is_loopback and not exposed_database("", port.target, port.protocol):  # For a database, that is usual.
        unit.text.warn(
            "ports",
            f"{address} is reachable only from the machine that runs the service; see '--route {unit.name}=HOST'",
        )
    elif not address.is_loopback and not address.is_unspecified:
        unit.text.warn("ports", f"the service runs only on the machines that have {address}")
