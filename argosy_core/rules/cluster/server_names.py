"""The addresses and names for which the cluster's authority certifies a machine's HTTP and gRPC ports.

Clients send tokens and passwords to whoever has such a certificate, so an agent must not get one for a voter.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import ip_address

from kernel.util.host_port import host_of, is_loopback

from ..records import AgentRecord

#: Names in one certificate.
NAMES_MAX = 64
_HOST_NAME = re.compile(r"(?=.{1,253}$)[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*\.?", re.IGNORECASE | re.ASCII)


def is_name(text: str) -> bool:
    """Whether it is an IP address, or a host name without a wildcard."""
    try:
        ip_address(text)
    except ValueError:
        return _HOST_NAME.fullmatch(text) is not None
    return "%" not in text


def problems(names: list[str]) -> list[str]:
    """Why a certificate cannot have these names; empty if it can."""
    if len(names) > NAMES_MAX:
        return [f"names_max: {NAMES_MAX} names in a certificate, not {len(names)}"]
    return [f"{name[:100]!r} is not an IP address or a host name" for name in names if not is_name(name)]


def of_agent(wanted: list[str], agent: AgentRecord, members: Iterable[tuple[str, str, str]]) -> list[str]:
    """Those of the names that an agent may have; ``members``: the name, address and URLs of each."""
    own = {_canonical(agent.name), _canonical(host_of(agent.address))}
    for name, address, urls in members:
        hosts = (host_of(url.partition("://")[2]) for url in urls.split(","))
        own -= set(map(_canonical, (name, host_of(address), *hosts)))
    return [name for name in wanted if is_loopback(name) or _canonical(name) in own]


def _canonical(host: str) -> str:
    try:
        address = ip_address(host)
    except ValueError:
        return host.lower().rstrip(".")
    return str(getattr(address, "ipv4_mapped", None) or address)
