"""Finds the user at the other end of a TCP connection on loopback, in Linux's tables (proc_net(5)) or with lsof(8)."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

IPV4_TABLE = Path("/proc/net/tcp")
IPV6_TABLE = Path("/proc/net/tcp6")
#: How often the tables are read: the kernel may skip a row while other sockets come and go.
READS_MAX = 3
_ESTABLISHED = "01"
#: Part of macOS, and the seconds that it has to answer.
LSOF = "/usr/sbin/lsof"
LSOF_S = 10.0
IS_MACOS = sys.platform == "darwin"


def missing() -> str:
    """The file that :func:`owner_of` needs and this computer lacks; empty if it works."""
    path, mode = (LSOF, os.X_OK) if IS_MACOS else (str(IPV4_TABLE), os.R_OK)
    return "" if os.access(path, mode) else path


def owner_of(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """The user who has made the socket at ``client`` that is connected to ``server``; None if it is not open.

    Both addresses are IPv4.  The client's socket may be of IPv6, with mapped addresses.
    """
    if IS_MACOS:
        return _owner_by_lsof(client, server)
    for _ in range(READS_MAX):
        for table, mapping in ((IPV4_TABLE, b""), (IPV6_TABLE, bytes(10) + b"\xff\xff")):
            if (row := _find(table, f" {_text(mapping, client)} {_text(mapping, server)} ")) is not None:
                state = row[3]
                user = int(row[7])
                inode = int(row[9])
                # a socket that its process has closed is listed as root's, while its request may still be unread
                return user if state == _ESTABLISHED and inode else None
    return None


def _owner_by_lsof(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """Only root sees the sockets of other users; for everybody else they have no owner."""
    command = [LSOF, "-nPbw", f"-iTCP:{client[1]}", "-sTCP:ESTABLISHED", "-Fun"]
    try:
        listing = subprocess.run(command, input=b"", capture_output=True, timeout=LSOF_S, check=False).stdout
    except OSError, subprocess.TimeoutExpired:
        return None
    name = f"n{client[0]}:{client[1]}->{server[0]}:{server[1]}".encode()  # our own end has the reverse
    user = None
    owners = set[int | None]()
    for line in listing.splitlines():
        if line.startswith((b"p", b"u")):  # a process begins, and its user follows
            user = int(line[1:]) if line.startswith(b"u") else None
        elif line == name:
            owners.add(user)
    return owners.pop() if len(owners) == 1 else None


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
