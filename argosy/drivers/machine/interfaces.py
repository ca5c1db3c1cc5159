"""Addresses and ports of this machine's network interfaces, with IPv4, IPv6 or both."""

from __future__ import annotations

import array
import errno
import fcntl
import re
import socket
import struct
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

#: The request of ioctl(2) for an interface's IPv4 address (netdevice(7)).
_SIOCGIFADDR = 0x8915
#: The request for all IPv4 addresses, and the size of each one's ``struct ifreq``.
_SIOCGIFCONF = 0x8912
_IFREQ_BYTES = struct.calcsize("16sLLHBBB0L")
#: With more addresses than this, a machine reports none.
_ADDRESSES_MAX = 200
#: The bridges of Docker's networks, which come and go with the applications.
_ENGINE_BRIDGE = re.compile(r"br-[0-9a-f]{12}")
#: A row for each IPv6 address: the address, index of the interface, prefix length, scope, flags, and interface.
_IPV6_ADDRESSES = Path("/proc/net/if_inet6")
#: In ``route``, columns 3 and 7 have a route's flags and mask; in ``ipv6_route``, 1 and 8 its prefix length and flags.
_ROUTING_TABLES = Path("/proc/net")
#: The flag of a route that leads nowhere (RTF_REJECT in linux/route.h).
_REJECTS = 0x0200
#: Flags of addresses that do not last: temporary, duplicate, deprecated (linux/if_addr.h).
_TRANSIENT = 0x01 | 0x08 | 0x20
#: The scope of link-local addresses, of which each container's interface has one (IPV6_ADDR_LINKLOCAL in net/ipv6.h).
_LINK_SCOPE = 0x20
#: Free ports that may all turn out to be reserved, before the search for one is given up.
_RESERVATION_ATTEMPTS = 1_000


def address_of_interface(name: str) -> str:
    """Its IPv4 address, or else a stable IPv6 address that is valid beyond its link; empty if it has neither."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            reply = fcntl.ioctl(probe.fileno(), _SIOCGIFADDR, struct.pack("256s", name.encode()[:15]))
    except OSError:
        return _ipv6_address(name)
    return socket.inet_ntoa(reply[20:24])


def own_addresses() -> set[str]:
    """The address of each interface, such as ``docker0``; the many ports of containers have none."""
    return {address_of_interface(name) for _, name in socket.if_nameindex() if not name.startswith("veth")} - {""}


def bindable_addresses() -> tuple[str, ...] | None:
    """All lasting addresses that tell this machine from others, including secondary ones; None if that is not known."""
    buffer = array.array("B", bytes(_IFREQ_BYTES * 10 * _ADDRESSES_MAX))
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            reply = fcntl.ioctl(probe.fileno(), _SIOCGIFCONF, struct.pack("iP", len(buffer), buffer.buffer_info()[0]))
    except OSError:
        return None
    size, _ = struct.unpack("iP", reply)
    rows = (buffer[start : start + _IFREQ_BYTES].tobytes() for start in range(0, size, _IFREQ_BYTES))
    ipv4 = [(row[:16].partition(b"\0")[0].decode(errors="replace"), IPv4Address(row[20:24])) for row in rows]
    everything: list[tuple[str, IPv4Address | IPv6Address]] = [*ipv4, *_ipv6_addresses()]
    found = {str(address) for name, address in everything if not (address.is_loopback or _ENGINE_BRIDGE.match(name))}
    return tuple(sorted(found)) if size < len(buffer) and len(found) <= _ADDRESSES_MAX else None


def has_tailscale() -> bool:
    """Whether Tailscale has an interface here."""
    return any(name.startswith("tailscale") for _, name in socket.if_nameindex())


def has_only_ipv6(tables: Path = _ROUTING_TABLES) -> bool:
    """Whether there is a default route for IPv6, and none for IPv4.  VPN clients split theirs into two halves."""
    try:
        ipv4 = [line.split() for line in (tables / "route").read_text().splitlines()[1:]]
        ipv6 = [line.split() for line in (tables / "ipv6_route").read_text().splitlines()]
    except OSError:
        return False
    has_ipv4 = any(int(row[7], 16).bit_count() <= 1 and not int(row[3], 16) & _REJECTS for row in ipv4)
    return not has_ipv4 and any(int(row[1], 16) <= 1 and not int(row[8], 16) & _REJECTS for row in ipv6)


def _ipv6_address(name: str) -> str:
    return str(min((address for interface, address in _ipv6_addresses() if interface == name), default=""))


def _ipv6_addresses() -> list[tuple[str, IPv6Address]]:
    """The stable addresses that are valid beyond their links, with their interfaces."""
    try:
        rows = [line.split() for line in _IPV6_ADDRESSES.read_text().splitlines()]
    except OSError:
        return []  # the kernel has no IPv6
    wanted = (row for row in rows if int(row[3], 16) != _LINK_SCOPE and not int(row[4], 16) & _TRANSIENT)
    return [(row[5], IPv6Address(int(row[0], 16))) for row in wanted]


def unused_port() -> int:
    """A TCP port that is free at every address of the machine."""
    has_ipv6 = socket.has_dualstack_ipv6()
    with socket.socket(socket.AF_INET6 if has_ipv6 else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if has_ipv6:
            probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        probe.bind(("", 0))
        return int(probe.getsockname()[1])


def reserve_port() -> tuple[int, int]:
    """Return a free TCP port, and a file descriptor that keeps other callers from getting it until it is closed.

    The port itself stays unbound, so that any program can listen on it.  The reservation is a socket with an abstract
    name, which has the same scope as the port: all processes in this network namespace, such as the hosts of
    ``argosy up``.  Raises ``OSError`` if no port can be reserved.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as reservation:
        for _ in range(_RESERVATION_ATTEMPTS):
            port = unused_port()
            try:
                reservation.bind(f"\0argosy-port-{port}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                return port, reservation.detach()
    raise OSError(errno.EADDRINUSE, "no TCP port is free; widen net.ipv4.ip_local_port_range")
