"""The settings of the listener that serves metrics, health and service discovery on every machine.  Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from kernel.util.host_port import PORT_MAX

from ..network.records import NETWORK
from ..records import Record

#: :class:`MetricsConfig`; it exists while the listener is on.  Agents may read it.
METRICS = NETWORK + b"metrics"
#: The listener's TCP port, by default.
METRICS_PORT = 9701
#: The path of Prometheus' HTTP service discovery.
DISCOVERY_PATH = "/targets"
#: The most ranges that can be allowed.
RANGES_MAX = 100
#: Lower ports belong to services such as SSH and the ingress, which the listener could keep from starting.
_PORT_MIN = 1024


class MetricsConfig(Record, frozen=True):
    """The settings of ``argosy cluster metrics``."""

    port: int = METRICS_PORT
    allow: tuple[str, ...] = ()  # the ranges that may connect to a machine's own address

    def allows(self, address: str) -> bool:
        """Return whether a client outside the private network may connect."""
        return any(ip_address(address) in ip_network(allowed) for allowed in self.allow)


@dataclass(frozen=True, slots=True)
class MetricsPort:
    """Published on a host: the port at which it serves metrics to the private network, or 0."""

    port: int


def changed(config: MetricsConfig, port: int | None, allow: Sequence[str] | None) -> MetricsConfig:
    """Return the settings with the values that are not None.  Raise ``ValueError`` if one is invalid."""
    if port is not None and not _PORT_MIN <= port <= PORT_MAX:
        raise ValueError(f"port: expected a number from {_PORT_MIN} to {PORT_MAX}, not {port}")
    if allow is None:
        allow = config.allow
    if len(allow) > RANGES_MAX:
        raise ValueError(f"allow: expected at most {RANGES_MAX} ranges")
    return MetricsConfig(port or config.port, tuple(sorted({_range(text) for text in allow if text})))


def _range(text: str) -> str:
    try:
        return str(ip_network(text))
    except ValueError:
        raise ValueError(f"allow: {text[:80]!r} is neither an IP address nor a range such as 192.0.2.0/24") from None
