"""Finds the user at the other end of a TCP connection on loopback, in the kernel's tables (proc_net(5))."""

from __future__ import annotations

import socket
import struct
from pathlib import Path

IPV4_TABLE, IPV6_TABLE = Path("/proc/net/tcp"), Path("/proc/net/tcp6")
#: How often the tables are read: the kernel may skip a row while other sockets come and go.
READS_MAX = 3
_ESTABLISHED = "01"


def owner_of(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """The user who has made the socket at ``client`` that is connected to ``server``; None if it is not open.

    Both addresses are IPv4.  The client's socket may be of IPv6, with mapped addresses.
    """
    for _ in range(READS_MAX):
        for table, mapping in ((IPV4_TABLE, b""), (IPV6_TABLE, bytes(10) + b"\xff\xff")):
            if (row := _find(table, f" {_text(mapping, client)} {_text(mapping, server)} ")) is not None:
                state, user, inode = row[3], int(row[7]), int(row[9])
                # a socket that its process has closed is listed as root's, while its request may still be unread
                return user if state == _ESTABLISHED and inode else None
    return None


def _text(mapping: bytes, address: tuple[str, int]) -> str:
    """An address as the tables print it: words of 32 bits in this machine's byte order."""
    words = struct.iter_unpack("=I", mapping + socket.inet_aton(address[0]))
    return "".join(f"{word:08X}" for (word,) in words) + f":{address[1]:04X}"


def _find(table: Path, addresses: str) -> list[str] | None:
    try:
        with table.open() as rows:
            return next((row.split() for row in rows if addresses in row), None)
    except OSError:  # a kernel without IPv6
        return None
