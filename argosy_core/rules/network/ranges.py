"""The address ranges of the private network: which are valid, and how they are divided."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from kernel.errors import BadRequest
from kernel.util.host_port import PORT_MAX

from .records import Mode, NetworkConfig

#: The prefix length of a machine's subnet.
SUBNET_PREFIX = 24
#: Ranges for containers and services; a new cluster takes the first pair that is free.  The first two have 8,192
#: subnets each, and their services lie outside the /10 to which they can be widened.  The last has 256.
#: A /10 from the start would hide twice as many of the user's addresses.  10.192.0.0/16 is common in templates for
#: AWS, and 10.93.0.0/16 lies between the usual ranges of Podman and Kubernetes.
DEFAULT_RANGES = (
    ("10.128.0.0/11", "10.193.0.0/16"),
    ("10.32.0.0/11", "10.93.0.0/16"),
    ("198.18.0.0/16", "198.19.0.0/16"),
)
#: The step that must come before a range is replaced.
STOP_CONTAINERS = "stop the containers with 'argosy app stop' or 'argosy unit stop'"
#: The limits of ``NetworkConfig.mtu``.
MTU_MIN = 576
MTU_MAX = 1420
#: The blocks that are not routed on the internet (RFC 1918, RFC 6598, RFC 2544).
_PRIVATE = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15")
#: Google Cloud gives each region a part of it by default, and machines have no routes to the other parts.
_REGIONS_BLOCK = "10.128.0.0/9"
#: Routes with a shorter prefix stand for the default route, as the two halves that VPN clients add.
_SPECIFIC_PREFIX = 8


class Route(NamedTuple):
    """An IPv4 route or address that a machine has for other purposes."""

    destination: str
    interface: str


def bridge_address(subnet: str) -> str:
    """The machine's own address in its subnet."""
    return f"{subnet.rpartition('.')[0]}.1"


def probe_address(subnet: str) -> str:
    """The address in a subnet that is reserved for ``network check``."""
    return f"{subnet.rpartition('.')[0]}.254"


def hardware_address(address: str) -> str:
    """A locally administered MAC address that every machine can derive from an IPv4 address."""
    return "02:61:" + ":".join(f"{int(part):02x}" for part in address.split("."))


@lru_cache(2)
def subnets_of(container_range: str) -> tuple[str, ...]:
    """All subnets of a range, in ascending order."""
    network = IPv4Network(container_range)
    starts = range(int(network.network_address), int(network.broadcast_address), 1 << (32 - SUBNET_PREFIX))
    return tuple(f"{start >> 24}.{start >> 16 & 255}.{start >> 8 & 255}.0/{SUBNET_PREFIX}" for start in starts)


def default_configs(hosts: Iterable[str]) -> list[NetworkConfig]:
    """The configurations to try for a cluster whose machines have these addresses or names, the best first."""
    is_crowded = any(_is_within(host, _REGIONS_BLOCK) for host in hosts)
    return [NetworkConfig(Mode.WIREGUARD, *ranges) for ranges in DEFAULT_RANGES[is_crowded:]]


def address_collision(config: NetworkConfig, host: str) -> str:
    """Why a machine with this address would be cut off by a configuration; empty if it would not."""
    for kind, block in (("container", config.container_range), ("service", config.service_range)):
        if _is_within(host, block):
            return f"its address {host} is in the {kind} range {block}; choose another with --{kind}-range"
    return ""


def _is_within(host: str, block: str) -> bool:
    try:
        return IPv4Address(host) in IPv4Network(block)
    except ValueError:  # a name, or IPv6
        return False


def check_config(config: NetworkConfig) -> None:
    """Raise :class:`BadRequest` for a configuration that can work on no machine."""
    containers = _parse("--container-range", config.container_range, SUBNET_PREFIX - 1)
    services = _parse("--service-range", config.service_range, SUBNET_PREFIX)
    if containers.overlaps(services):
        raise BadRequest(f"the container range {containers} overlaps the service range {services}")
    if not 0 < config.port <= PORT_MAX:
        raise BadRequest(f"--port {config.port}: not between 1 and {PORT_MAX}")
    if config.mtu and not MTU_MIN <= config.mtu <= MTU_MAX:
        raise BadRequest(f"--mtu {config.mtu}: not between {MTU_MIN} and {MTU_MAX}, or 0 for automatic")


def check_widening(before: NetworkConfig, after: NetworkConfig) -> None:
    """Raise :class:`BadRequest`, with the way around it, if the container range would grow over the services."""
    containers = _parse("--container-range", after.container_range, SUBNET_PREFIX - 1)
    if after.service_range != before.service_range or not containers.overlaps(IPv4Network(before.service_range)):
        return
    free = next(services for _, services in DEFAULT_RANGES if not containers.overlaps(IPv4Network(services)))
    raise BadRequest(
        f"the container range {containers} overlaps the service range {before.service_range}, which can move only "
        f"while no container uses the private network; {STOP_CONTAINERS}, run 'argosy network enable "
        f"--container-range {containers} --service-range {free}', and start them again"
    )


def restarts_after(before: NetworkConfig, after: NetworkConfig) -> str:
    """Return what the operator must restart after this change of the ranges, or an empty string."""
    old, new = ([IPv4Network(one.container_range), IPv4Network(one.service_range)] for one in (before, after))
    if not old[0].subnet_of(new[0]):
        return "restart the units afterwards: their resolver's address changes"
    if old != new and old[1].subnet_of(new[1]):
        return (
            "restart sealed containers and VPN clients afterwards: they know only the previous range, and the next "
            "machine or subnet can lie outside it"
        )
    return ""


def _parse(option: str, text: str, prefix_max: int) -> IPv4Network:
    try:
        network = IPv4Network(text, strict=False)
    except ValueError:
        network = None
    if network is None or str(network) != text:
        example = network or DEFAULT_RANGES[0][0]
        raise BadRequest(f"{option} {text!r}: not the first address and prefix length of an IPv4 range, like {example}")
    if not any(network.subnet_of(IPv4Network(block)) for block in _PRIVATE):
        raise BadRequest(
            f"{option} {text}: it would hide addresses of the internet; use a part of {', '.join(_PRIVATE)}"
        )
    if network.prefixlen > prefix_max:
        raise BadRequest(f"{option} {text}: too small; the prefix length is at most {prefix_max}")
    return network


def collision(config: NetworkConfig, routes: Iterable[Route]) -> str:
    """The first of a machine's routes that overlaps a range, with the remedy; empty if there is none."""
    ranges = {"container": IPv4Network(config.container_range), "service": IPv4Network(config.service_range)}
    for route in routes:
        destination = IPv4Network(route.destination, strict=False)
        for kind, network in ranges.items():
            if destination.prefixlen >= _SPECIFIC_PREFIX and destination.overlaps(network):
                where = f" on {route.interface}" if route.interface else ""
                return (
                    f"the {kind} range {network} overlaps the route to {route.destination}{where}; "
                    f"choose another with 'argosy network enable --{kind}-range'"
                )
    return ""
