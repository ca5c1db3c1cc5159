"""Tries which addresses of machines accept a connection from this computer."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from kernel.util.host_port import split_host_port

#: Seconds after which an address counts as unreachable; they allow for two lost packets.
CONNECT_S = 3.5
#: Connections that are tried at a time.
_PARALLEL = 96


def is_reachable(address: str) -> bool:
    """Whether ``HOST:PORT`` accepts a connection."""
    try:
        socket.create_connection(split_host_port(address), CONNECT_S).close()
    except OSError, ValueError:
        return False
    return True


def reachable(addresses: Iterable[str]) -> set[str]:
    """Those that accept a connection."""
    distinct = list(set(addresses))
    with ThreadPoolExecutor(_PARALLEL) as threads:
        return {one for one, accepts in zip(distinct, threads.map(is_reachable, distinct), strict=True) if accepts}
