"""Reads and changes the interfaces and routes of this machine with ip(8).  These functions block."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from argosy_core.rules.network.plan import VXLAN_INTERFACE, WIREGUARD_PREFIX
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import SUBNET_PREFIX, Route, bridge_address, hardware_address
from argosy_core.rules.network.records import BRIDGE, BRIDGES

from .programs import run_program

#: Marks Argosy's routes, for ``ip route show proto 77``; iproute2 assigns this number to nobody.
PROTOCOL = "77"
#: The metric of a route that applies only while no other does.
LAST_RESORT = 4096
#: What the alias of a container's port begins with.
_PORT_MARK = "argosy:"


@dataclass(frozen=True, slots=True)
class Link:
    """A network interface."""

    name: str
    kind: str  # such as bridge, tun or wireguard; empty for hardware
    mtu: int
    is_up: bool
    hardware_address: str
    addresses: tuple[str, ...]  # with their prefix lengths
    port: int  # of VXLAN
    local: str  # the source address of VXLAN
    master: str = ""  # the bridge of which it is a port
    container_address: str = ""  # see mark_ports


class OwnRoute(NamedTuple):
    """One of Argosy's routes; without an interface, its destination is unreachable."""

    destination: str
    interface: str = ""
    gateway: str = ""
    source: str = ""
    mtu: int = 0
    metric: int = 0

    def arguments(self) -> str:
        """The route as ``ip route replace`` takes it."""
        common = f"{self.destination} proto {PROTOCOL} metric {self.metric}"
        if not self.interface:
            return f"unreachable {common}"
        via = f" via {'inet6 ' if ':' in self.gateway else ''}{self.gateway}" if self.gateway else ""
        onlink = " onlink" if self.interface == VXLAN_INTERFACE else ""
        return f"{common} src {self.source} mtu {self.mtu}{via} dev {self.interface}{onlink}"


def is_tunnel(name: str) -> bool:
    """Whether an interface is one of Argosy's tunnels, also of an earlier identity of this machine."""
    return name == VXLAN_INTERFACE or (name.startswith(WIREGUARD_PREFIX) and name not in BRIDGES)


def read_links() -> dict[str, Link]:
    """All interfaces, by name."""
    links = {}
    for row in json.loads(run_program(["ip", "-json", "-details", "address", "show"])):
        info = row.get("linkinfo", {})
        vxlan = info.get("info_data", {}) if info.get("info_kind") == "vxlan" else {}
        links[row["ifname"]] = Link(
            name=row["ifname"],
            kind=info.get("info_kind", ""),
            mtu=row["mtu"],
            is_up="UP" in row["flags"],
            hardware_address=row.get("address", ""),
            addresses=tuple(
                f"{address['local']}/{address['prefixlen']}" for address in row["addr_info"] if "local" in address
            ),
            port=vxlan.get("port", 0),
            local=vxlan.get("local") or vxlan.get("local6", ""),
            master=row.get("master", ""),
            container_address=marked_address(row),
        )
    return links


def link_with(links: Mapping[str, Link], address: str) -> Link:
    """The interface that has an address."""
    for link in links.values():
        if any(own.partition("/")[0] == address for own in link.addresses):
            return link
    raise NetworkError(f"no interface has the address {address}; give --transport an address of this machine")


def read_routes() -> tuple[set[OwnRoute], list[Route]]:
    """Argosy's IPv4 routes, and those of all tables that are not for its interfaces."""
    own = set()
    others = []
    for row in json.loads(run_program(["ip", "-json", "-4", "route", "show", "table", "all"])):
        destination = row["dst"]
        interface = row.get("dev", "")
        if row.get("protocol") == PROTOCOL:
            gateway = row.get("gateway") or row.get("via", {}).get("host", "")
            mtu = next((metrics["mtu"] for metrics in row.get("metrics", ()) if "mtu" in metrics), 0)
            own.add(OwnRoute(destination, interface, gateway, row.get("prefsrc", ""), mtu, row.get("metric", 0)))
        elif destination != "default" and interface not in BRIDGES and not is_tunnel(interface):
            others.append(Route(destination, interface))
    return own, others


def run_batch(commands: Iterable[str], program: str = "ip") -> bool:
    """Run all commands, also those after one that fails; returns whether there were any."""
    script = "".join(f"{command}\n" for command in commands)
    if script:
        run_program([program, "-force", "-batch", "-"], script)
    return bool(script)


def set_routes(wanted: set[OwnRoute], present: set[OwnRoute]) -> bool:
    """Make Argosy's routes the wanted ones; returns whether any had to change."""
    kept = {(route.destination, route.metric) for route in wanted}
    stale = [route for route in present if (route.destination, route.metric) not in kept]
    return run_batch(
        [f"route replace {route.arguments()}" for route in sorted(wanted - present)]
        + [f"route delete {route.destination} proto {PROTOCOL} metric {route.metric}" for route in stale]
    )


def set_bridge(present: Link | None, address: str, mtu: int, name: str = BRIDGE) -> bool:
    """Create the bridge, which the engine then adopts; returns whether anything had to change.

    Its MAC address is fixed: it would otherwise change with its ports, and containers would send to the old one.
    """
    if present is not None and present.kind != "bridge":
        raise NetworkError(f"the interface {name} exists and is not a bridge; rename or delete it")
    wanted = f"{address}/{SUBNET_PREFIX}"
    mac = hardware_address(address)
    addresses = [own for own in present.addresses if ":" not in own] if present is not None else []
    commands = [] if present is not None else [f"link add {name} mtu {mtu} type bridge"]
    commands += [f"address delete {own} dev {name}" for own in addresses if own != wanted]
    if wanted not in addresses:
        commands.append(f"address add {wanted} broadcast + dev {name}")
    if present is None or not present.is_up or present.hardware_address != mac:
        commands.append(f"link set {name} address {mac} up")
    return run_batch(commands)


def mark_ports(addresses: Mapping[str, str]) -> None:
    """Note each container's address in the alias of its port, and let it reach itself through its service's address."""
    run_batch(
        [*(f"link set {port} alias {_PORT_MARK}{own}" for port, own in addresses.items()), *map(_hairpin, addresses)]
    )


def marked_address(row: Mapping[str, Any]) -> str:
    """Return the address that :func:`mark_ports` has noted in a row of ``ip -json link``, or an empty string."""
    alias: str = row.get("ifalias", "")
    return alias.removeprefix(_PORT_MARK) if alias.startswith(_PORT_MARK) else ""


def reconnect_ports(links: Iterable[Link], bridges: Mapping[str, str]) -> bool:
    """Return marked ports to their bridges, which the engine does not do after one was deleted.

    ``bridges`` has the subnet of each.  Return whether anything had to change.
    """
    by_address = {bridge_address(subnet): name for name, subnet in bridges.items()}
    commands = []
    for link in links:
        if link.container_address and not link.master:
            if bridge := by_address.get(bridge_address(link.container_address)):
                commands += [f"link set {link.name} master {bridge}", _hairpin(link.name)]
    with suppress(NetworkError):  # A container has ended meanwhile.
        run_batch(commands)
    return bool(commands)


def _hairpin(port: str) -> str:
    return f"link set {port} type bridge_slave hairpin on"
