"""Ends the connections to lost instances.  These functions block."""

from __future__ import annotations

import contextlib
import re
import socket
import struct
from collections.abc import Collection

from argosy_core.rules.network.names_port import Flows
from argosy_core.rules.network.port import NetworkError

from .programs import run_program

#: A line of ``conntrack -L``: the original addresses and ports, then the source of replies.
_ENTRY = re.compile(r"^(tcp|udp) .*?src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+) .*?src=(\S+) ", re.MULTILINE)
_TCP_HEADER = struct.Struct("!HHIIBBHHH")
_IP_HEADER = struct.Struct("!BBHHHBBH4s4s")
_ACK = 0x10


def disconnect(flows: Collection[Flows]) -> int:
    """Delete the kernel's translations of these flows; returns the number of TCP connections among them.

    A client's next packet is then answered with a reset.  One that only waits for data would never send that packet,
    so it is prompted with an empty segment outside its window, which it must acknowledge (RFC 9293, 3.10.7.4).
    """
    clients: dict[Flows, list[tuple[str, int, int]]] = {}
    for protocol in {flow.protocol for flow in flows}:
        listing = run_program(["conntrack", "-L", "-f", "ipv4", "-p", protocol, "--dst-nat"])
        for _, client, service, client_port, port, instance in _ENTRY.findall(listing):
            if (flow := Flows(protocol, service, instance)) in flows:
                clients.setdefault(flow, []).append((client, int(client_port), int(port)))
    count = 0
    for flow, connections in clients.items():
        with contextlib.suppress(NetworkError):  # it fails if the entries have expired meanwhile
            run_program(["conntrack", "-D", "-p", flow.protocol, "-d", flow.service, "-r", flow.instance])
        if flow.protocol == "tcp":
            count += len(connections)
            _prompt(flow.service, connections)
    return count


def _prompt(service: str, connections: list[tuple[str, int, int]]) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        for client, client_port, port in connections:
            with contextlib.suppress(OSError):  # the client is gone
                raw.sendto(_empty_segment(service, port, client, client_port), (client, 0))


def _empty_segment(source: str, source_port: int, destination: str, destination_port: int) -> bytes:
    """An IP packet; the kernel fills in its length, id and checksum (raw(7))."""
    addresses = socket.inet_aton(source), socket.inet_aton(destination)

    def segment(checksum: int) -> bytes:
        return _TCP_HEADER.pack(source_port, destination_port, 0, 0, _TCP_HEADER.size << 2, _ACK, 0, checksum, 0)

    summed = b"".join(addresses) + struct.pack("!HH", socket.IPPROTO_TCP, _TCP_HEADER.size) + segment(0)
    checksum = -int.from_bytes(summed) % 0xFFFF  # the ones' complement sum of 16-bit words is the remainder
    return _IP_HEADER.pack(0x45, 0, 0, 0, 0, 64, socket.IPPROTO_TCP, 0, *addresses) + segment(checksum)
