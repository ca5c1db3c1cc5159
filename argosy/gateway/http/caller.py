"""Identifies the sender of a request: the user of a Unix socket, and the web site in a browser.

Applications reach the TCP ports, where callers are anonymous or have a certificate.  Operators of the fleet use the
host's Unix socket.  A browser lets any web site send requests to any address, also to loopback:
:func:`foreign` tells those apart by their ``Host`` and ``Origin``.
"""

from __future__ import annotations

import asyncio
import os
import pwd
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache, lru_cache
from ipaddress import IPv6Address, ip_address
from typing import Final

from kernel.util.host_port import host_of

#: Longest ``Host``, in characters: a DNS name and a port.
HOST_CHARS_MAX: Final = 260
#: ``struct ucred``: process, user and group.
_CREDENTIALS: Final = struct.Struct("iII")


@dataclass(frozen=True, slots=True)
class PlacedUnit:
    """A unit, and the id of its machine."""

    machine: str
    unit: str

    @property
    def service(self) -> str:
        """The name that all instances of the unit's template share. Limits and leases belong to it."""
        template, at, _ = self.unit.partition("@")
        return f"{template}@.service" if at else self.unit


@dataclass(frozen=True, slots=True)
class Origin:
    """Who has connected to a TCP port of a machine. The default stands for a stranger."""

    #: Whether it may use the keys that units name, as root may on a voter.
    has_all_keys: bool = False
    unit: PlacedUnit | None = None


#: Returns the origin of a connection, given the addresses of its client and its server.
FindOrigin = Callable[[tuple[str, int], tuple[str, int]], Origin]


class Peer:
    """The other end of a TCP connection. It is identified at most once, when a request depends on it."""

    def __init__(self, client: tuple[str, int], server: tuple[str, int], origin: Origin | None = None) -> None:
        self._client = client
        self._server = server
        self._origin = origin

    def origin(self, find: FindOrigin) -> Origin:
        """Return who it is."""
        if self._origin is None:
            self._origin = find(self._client, self._server)
        return self._origin


def relayed_peer(origin: Origin) -> Peer:
    """Return the peer of a request that an agent has identified and forwarded."""
    return Peer(("", 0), ("", 0), origin)


def peer_of(transport: asyncio.BaseTransport) -> Peer | None:
    """Return the other end of a TCP connection, or None if that has been reset already."""
    client = transport.get_extra_info("peername")
    server = transport.get_extra_info("sockname")
    return Peer((client[0], client[1]), (server[0], server[1])) if client and server else None


@dataclass(frozen=True, slots=True)
class Caller:
    """The client of a connection; headers of requests do not affect it."""

    #: root or the host's own user, at the host's Unix socket
    administrator: bool = False
    #: the user's name and number there
    user: str = ""
    has_tls: bool = False
    #: the etcd user that the client's certificate names
    certified: str = ""
    #: the unit in whose container the connection was made; it reaches only its ``Keys=`` and its own leases
    placed: PlacedUnit | None = None
    #: at a TCP port of the machine
    peer: Peer | None = field(default=None, compare=False)


def caller_of(transport: asyncio.BaseTransport) -> Caller:
    """The user of a Unix socket (``SO_PEERCRED``, unix(7)), or what TLS has found out; else anonymous."""
    known = transport.get_extra_info("caller")
    if isinstance(known, Caller):
        return known
    connection = transport.get_extra_info("socket")
    if connection is None or connection.family != socket.AF_UNIX:
        return Caller(peer=peer_of(transport))
    with socket.socket(fileno=os.dup(connection.fileno())) as named:
        credentials = named.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    _, user, _ = _CREDENTIALS.unpack(credentials)
    return Caller(user in (0, os.geteuid()), _name_of(user))


@cache
def _name_of(user: int) -> str:
    try:
        return f"{pwd.getpwuid(user).pw_name} (uid {user})"
    except KeyError:
        return f"uid {user}"


def foreign(method: str, host: str, origin: str, names: frozenset[str] | None) -> str:
    """Why a request is refused that another web site may have sent; empty if it is not.

    ``names``: the names, in lower case, by which clients may call this host besides its addresses; None with
    TLS, where a browser has compared the name with the certificate.
    ``host`` is empty for HTTP/1.0 and gRPC, which no browser speaks.
    """
    if host and names is not None and not _is_known(host, names):
        return (
            f"Host {host[:100]!r} is not a name of this host: use its address or localhost, "
            "or set the name with --advertise"
        )
    if origin and method not in ("GET", "HEAD", "OPTIONS") and origin.partition("://")[2].lower() != host.lower():
        return f"a page of {origin[:100]!r} cannot change anything here"
    return ""


def _is_known(host: str, names: frozenset[str]) -> bool:
    return len(host) <= HOST_CHARS_MAX and _is_name_here(host, names)


@lru_cache(1_000)
def _is_name_here(host: str, names: frozenset[str]) -> bool:
    name = host_of(host).rstrip(".").lower()
    if name == "localhost" or name in names:
        return True
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def client_of(transport: asyncio.BaseTransport) -> str:
    """The client that limits apply to: an IPv4 address, an IPv6 /64 network, or all users of a Unix socket."""
    peer = transport.get_extra_info("peername")
    try:
        address = ip_address(peer[0])
    except TypeError, ValueError, IndexError:
        return ""
    if address.is_loopback:
        return "loopback"  # it has 16 million addresses
    if not isinstance(address, IPv6Address):
        return str(address)
    return str(address.ipv4_mapped or address.packed[:8].hex(":", 2))
