"""Asks another machine's HAProxy whether it serves.  HAProxy answers by itself, so no application gets the request."""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy.listeners import ALIVE_PATH
from argosy_core.rules.steering.probes import PROBE_S

#: The padding fills a packet.  A path that drops large packets serves no visitor, so it must not pass the probe.
_REQUEST = f"GET {ALIVE_PATH} HTTP/1.1\r\nHost: argosy\r\nConnection: close\r\nPadding: {'0' * 1500}\r\n\r\n".encode()
_PROXY_HEADER = b"PROXY UNKNOWN\r\n"
_EXPECTED = b"HTTP/1.1 200"


def is_alive(address: Address, proxy_protocol: Sequence[str], within_s: float = PROBE_S) -> bool:
    """Return whether HAProxy answers in time.  It expects a PROXY header from the ranges in ``proxy_protocol``."""
    deadline = time.monotonic() + within_s
    answer = b""
    try:
        with socket.create_connection(address, within_s) as link:
            source = ip_address(link.getsockname()[0])
            needs_header = any(source in ip_network(addresses) for addresses in proxy_protocol)
            link.sendall(_PROXY_HEADER + _REQUEST if needs_header else _REQUEST)
            while len(answer) < len(_EXPECTED):
                # After a pause of this process, an answer that has arrived meanwhile is still read.
                link.settimeout(max(deadline - time.monotonic(), 0.0))
                if not (part := link.recv(4096)):
                    break
                answer += part
    except OSError, ValueError:
        return False
    return answer.startswith(_EXPECTED)
