"""What stands between the visitors and the ingress: balancers and other proxies."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_network

from ..records import Record
from .records import INGRESS

#: :class:`Front`, unless all its settings have their defaults.
FRONT = INGRESS + b"front"
#: The most ranges in each list, and the longest notice in seconds.
RANGES_MAX = 1000
STOP_NOTICE_S_MAX = 120


class Front(Record, frozen=True):
    """Settings of ``argosy ingress enable``."""

    trusted_proxies: tuple[str, ...] = ()  # ranges whose X-Forwarded-For and X-Forwarded-Proto are believed
    proxy_protocol: tuple[str, ...] = ()  # ranges whose connections begin with a PROXY header
    stop_notice_s: int = 30  # for which the health path fails before a planned stop


def ranges(option: str, texts: Sequence[str]) -> tuple[str, ...]:
    """The canonical form of the values of an option, without empty ones; raises ``ValueError``."""
    if len(texts) > RANGES_MAX:
        raise ValueError(f"{option}: at most {RANGES_MAX} ranges")
    return tuple(sorted({_range(option, text) for text in texts if text}))


def _range(option: str, text: str) -> str:
    try:
        network = ip_network(text)
    except ValueError:
        network = None
    if network is None or "%" in text:
        raise ValueError(f"{option}: {text[:80]!r} is neither an IP address nor a range such as 10.0.0.0/24")
    if network.prefixlen == 0:
        raise ValueError(f"{option}: {network} would let any visitor claim any address; name the proxy's own range")
    return str(network)
