"""What a machine's other networks mean for the private one: Tailscale's addresses, and an uplink with only IPv6."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import IPv4Network

from ...network.records import NetworkConfig
from ...unitfile.spec import UnitSpec
from ..report import Check, Problem, some
from ..trouble import Severity

#: Tailscale's firewall drops all input from these addresses that does not arrive on its own interface.
_TAILSCALE_BLOCK = IPv4Network("100.64.0.0/10")


def about_tailscale(config: NetworkConfig) -> str:
    """Say which ranges of the private network Tailscale would cut off, or nothing if it would cut off none."""
    ranges = (config.container_range, config.service_range)
    inside = [block for block in ranges if IPv4Network(block).overlaps(_TAILSCALE_BLOCK)]
    if not inside:
        return ""
    return f"the private network uses {' and '.join(inside)}, and Tailscale drops other packets from {_TAILSCALE_BLOCK}"


def of_tailscale(config: NetworkConfig, names: list[str], has_failures: bool) -> list[Problem]:
    """Return the problem of a cluster whose ranges collide with the Tailscale of these machines.

    While nothing fails it is only advice, because Tailscale's firewall may be switched off.
    """
    reason = about_tailscale(config)
    if not names or not reason:
        return []
    problem = Problem(
        check=Check.NETWORK,
        id="tailscale",
        severity=Severity.CRITICAL if has_failures else Severity.WARNING,
        summary=f"the private network collides with Tailscale on {some(names)}",
        reason=reason,
        remedy="Stop all containers, and give 'argosy network enable' another --container-range and --service-range. "
        "Until then, switch off Tailscale's firewall rules on those machines",
        fix="tailscale set --netfilter-mode=off",
        fix_on=names[0],
    )
    return [problem]


def about_ipv6_only(names: list[str]) -> str:
    """Say that containers on these machines can reach nothing outside, or nothing if there is no such machine."""
    if not names:
        return ""
    return (
        f"containers on {some(names)} can reach nothing outside, because they have only IPv4 and the way out has only "
        "IPv6; give the machine an IPv4 route, or use a proxy or 'network_mode: host'"
    )


def expecting_way_out(specs: Iterable[UnitSpec]) -> Collection[str]:
    """Return the units whose containers are in a private network that is not internal."""
    return [
        spec.name.full
        for spec in specs
        if spec.container is not None and not spec.container.is_sealed
        if any(not network.is_internal for network in spec.container.private_networks)
    ]
