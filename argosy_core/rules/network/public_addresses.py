"""Tells public addresses from private ones."""

from __future__ import annotations

from ipaddress import ip_address, ip_network

_PRIVATE = tuple(map(ip_network, ("10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")))


def is_public(text: str) -> bool:
    """Whether visitors from the Internet could reach an address."""
    address = ip_address(text)
    return not (address.is_loopback or address.is_link_local or any(address in network for network in _PRIVATE))
