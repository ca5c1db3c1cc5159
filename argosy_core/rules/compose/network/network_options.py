"""The ``driver_opts`` of networks.  The default address of published ports is applied, and all others are reported.

Any option may restrict access, so it gets a warning unless it is known not to.
"""

from __future__ import annotations

import ipaddress

from ...wording import first_of
from ..context import Context, Unit
from ..model import Attachment, Network
lazy from ...apps.exposure.files import ServiceFile

_PREFIX = "com.docker.network."
_BINDING = f"{_PREFIX}bridge.host_binding_ipv4"
#: The most ports that a message lists.
_SHOWN_MAX = 20
_TRUE = ("1", "t", "true")
_FALSE = ("0", "f", "false")
_OUTSIDE = "the services can reach the outside; 'internal: true' prevents that"
_MACHINE = "the services can reach their machine; use its firewall"
_GATEWAY = "ports are published on the machine, which the services can reach; remove 'ports', and use its firewall"
#: The options that restrict access, each with the values that do not, and with what happens instead.
_RESTRICTIONS = {
    "bridge.enable_icc": (_TRUE, "the services in this network reach each other; give each a network of its own"),
    "bridge.enable_ip_masquerade": (_TRUE, _OUTSIDE),
    "bridge.inhibit_ipv4": (_FALSE, _MACHINE),
    "bridge.gateway_mode_ipv4": (("nat", "nat-unprotected"), _GATEWAY),
    "bridge.gateway_mode_ipv6": (("nat", "nat-unprotected"), _GATEWAY),
    "bridge.name": ((), "firewall rules for that interface do not apply; all networks share the bridge argosy0"),
}
#: The options that restrict nothing here.  The private network is always encrypted.
_HARMLESS = ("driver.mtu", "container_iface_prefix", "bridge.trusted_host_interfaces", "encrypted")


def translate(context: Context) -> None:
    """Report the options of all networks, and give the services' published ports their default addresses."""
    for key, network in context.model.networks.items():
        for option, value in network.driver_opts.items():
            _report(context, key, option, str(value))
    for unit in context.units.values():
        if any(attachment and attachment.gw_priority for attachment in unit.service.networks.values()):
            unit.text.note("networks", "gw_priority changes no route: a container has one interface for all networks")
        if unit.service.network_mode in ("", "default"):
            _bind_ports(context, unit)


def _report(context: Context, key: str, option: str, value: str) -> None:
    place = ("networks", key, "driver_opts")
    name = option.removeprefix(_PREFIX)
    harmless_values, effect = _RESTRICTIONS.get(name, ((), "if it restricts access, use the machines' firewall"))
    if option == _BINDING:
        if not _is_address(value):
            effect = "ports are published on all addresses; write one like 127.0.0.1"
            context.report.warn(place, f"{option}: {value[:80]!r} is not an IP address, so {effect}")
    elif name in _HARMLESS or value.lower() in harmless_values:
        context.report.note(place, f"{option} has no effect: all networks are part of the cluster's private network")
    else:
        context.report.warn(place, f"{option} has no effect: {effect}")


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _default_address(network: Network) -> str:
    """Return the address to which a network restricts published ports; empty if it does not."""
    address = str(network.driver_opts.get(_BINDING, ""))
    return address if _is_address(address) and address != "0.0.0.0" else ""  # noqa: S104


def _networks_of(context: Context, unit: Unit) -> dict[str, Network]:
    return {key: context.model.networks.get(key, Network()) for key in unit.service.networks or ["default"]}


def has_only_internal_networks(context: Context, unit: Unit) -> bool:
    """Return whether a service is in networks of the project, and none of them leads to the outside."""
    networks = _networks_of(context, unit).values()
    return unit.service.network_mode in ("", "default") and all(network.internal for network in networks)


def _bind_ports(context: Context, unit: Unit) -> None:
    ports = [port for port in unit.service.ports if not port.host_ip]
    networks = _networks_of(context, unit)
    restricting = [key for key, network in networks.items() if _default_address(network)]
    if not ports or not restricting:
        return

    def rank(key: str) -> tuple[bool, int, str]:
        """Docker publishes ports through the network that has the container's default route."""
        attachment = unit.service.networks.get(key) or Attachment()
        return networks[key].internal, -attachment.gw_priority, networks[key].name or key

    gateway = min(networks, key=rank)
    address = _default_address(networks[gateway])
    numbers = list(dict.fromkeys(port.published or str(port.target) for port in ports))
    named = first_of(numbers, _SHOWN_MAX)
    still_open = f"{named}: open on all addresses, despite host_binding_ipv4 of the network {restricting[0]}"
    closes = not _open_ports(context, unit).isdisjoint(port.target for port in ports)
    deployed = context.source.deployed
    if not address:
        unit.text.warn("ports", f"{still_open}; ports are published through {gateway}, so set the option there")
    elif closes and deployed is not None and deployed.keeps_rights:
        unit.text.warn("ports", f"{still_open}; an administrator's next deployment applies it")
    else:
        for port in ports:
            port.host_ip = address
        text = f"{named}: published only on {address}, by host_binding_ipv4 of the network {gateway}"
        if closes:
            unit.text.warn(
                "ports", f"{text}; this release closes all other addresses, unless you write 0.0.0.0:PORT:PORT"
            )
        else:
            unit.text.note("ports", text)


def _open_ports(context: Context, unit: Unit) -> set[int]:
    """Return the container's ports that the live release publishes on all addresses."""
    texts = context.source.deployed.texts if context.source.deployed is not None else {}
    names = (f"{context.application}-{unit.stem}{suffix}.service" for suffix in ("", "@", "-pod"))
    files = (ServiceFile(context.application, name, texts[name]) for name in names if name in texts)
    return {port.port for file in files for port in file.published if not port.address}
