"""The firewall in the network namespace of a sealed container (docs/decisions/clones.md#the-seal).  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from .differences import element_changes
from .ranges import bridge_address

_TABLE = "inet argosy-seal"
#: A script that changes nothing, and fails in a namespace that is not sealed.
CHECK = f"add chain {_TABLE} output\n"
#: The group of nfnetlink_log that gets refused packets, and how much of each it needs.
LOG_GROUP = 5301
LOGGED_BYTES = 360
#: Distinct destinations that are reported for one run of a container.
REFUSALS_MAX = 100
#: Begins the line that a unit's log gets for each of them.
REFUSED = "the seal refused "
_LINE = re.compile(rf"argosy: {REFUSED}(\w+ \S+)$")
_PROTOCOLS = {6: "tcp", 17: "udp"}
_NAME = re.compile(rb"[a-z0-9_.-]{1,253}")
_UDP_AND_DNS_HEADER_BYTES = 20


@dataclass(frozen=True, slots=True)
class VirtualAddresses:
    """Published on this host: the addresses of the services in each network that has a sealed container here."""

    by_network: Mapping[str, frozenset[str]]


class Refusal(NamedTuple):
    """What a sealed container has tried to reach.  ``address`` is empty for a DNS name."""

    text: str
    address: str = ""


def rules(address: str, container_range: str, service_range: str, resolver: str = "") -> str:
    """The script that seals the namespace with this address.  It leaves the peers of :func:`peer_rules` as they are.

    A packet for the private network is dropped, not rejected: its destination may be a new member, and
    the retransmission then succeeds.  A machine, whose address ends in 1, gets only replies, such as to a health check.
    By default, ``resolver`` is the first address of the container's subnet.
    """
    resolver = str(IPv4Address(resolver or bridge_address(address)))
    containers = IPv4Network(container_range)
    services = IPv4Network(service_range)
    log = f"limit rate 50/second burst 500 packets log group {LOG_GROUP}"
    return f"""\
add table {_TABLE}
flush table {_TABLE}
table {_TABLE} {{
    set peers {{ type ipv4_addr; }}
    chain output {{
        type filter hook output priority filter; policy drop;
        oifname "lo" accept
        ip daddr @peers accept
        ip daddr {resolver} meta l4proto {{ tcp, udp }} th dport 53 accept
        ct direction reply ip daddr {containers} ip daddr & 0.0.0.255 == 0.0.0.1 accept
        ct direction reply drop
        meta nfproto ipv4 {log}
        ip daddr {{ {containers}, {services} }} ip daddr != {resolver} drop
        meta l4proto tcp reject with tcp reset
    }}
    chain forward {{
        type filter hook forward priority filter; policy drop;
    }}
    chain input {{
        type filter hook input priority filter;
        ip saddr {resolver} udp sport 53 @th,92,4 5 {log} comment "a DNS answer with the code REFUSED"
    }}
}}
"""


def peer_rules(peers: Iterable[str]) -> str:
    """The script that replaces the addresses which a sealed namespace may reach."""
    listed = ", ".join(_checked(peers))
    return f"flush set {_TABLE} peers\n" + (f"add element {_TABLE} peers {{ {listed} }}\n" if listed else "")


def peer_changes(before: frozenset[str] | None, after: frozenset[str]) -> str:
    """Return the script that changes the peers of a sealed namespace.  ``before`` is None if they are unknown."""
    if before is None:
        return peer_rules(after)
    return element_changes(f"{_TABLE} peers", _checked(before - after), _checked(after - before))


def _checked(peers: Iterable[str]) -> list[str]:
    return sorted(str(IPv4Address(peer)) for peer in peers)


def refusal_of(packet: bytes, address: str) -> Refusal | None:
    """The meaning of an IPv4 packet that the namespace with this address has logged."""
    destination = str(IPv4Address(packet[16:20]))
    payload = packet[(packet[0] & 15) * 4 :]
    if destination == address:
        name = _question(payload[_UDP_AND_DNS_HEADER_BYTES:])
        return Refusal(f"name {name.decode()}") if _NAME.fullmatch(name) else None
    if protocol := _PROTOCOLS.get(packet[9]):
        return Refusal(f"{protocol} {destination}:{int.from_bytes(payload[2:4])}", destination)
    return Refusal(f"ip {destination}", destination)


def _question(data: bytes) -> bytes:
    labels = []
    while data and data[0]:
        labels.append(data[1 : 1 + data[0]])
        data = data[1 + data[0] :]
    return b".".join(labels).lower()


def refusal_in(line: str) -> str:
    """What a line of a unit's log reports as refused, such as ``tcp 192.0.2.1:25`` or ``name smtp.example.com``."""
    found = _LINE.search(line)
    return found[1] if found else ""
