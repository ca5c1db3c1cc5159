"""Finds the socket at the other end of a TCP connection, if that is on this machine."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

#: Numbers and structures of netlink(7) and sock_diag(7).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_INET_DIAG_CGROUP_ID = 21
_ALL_STATES = 0xFFFFFFFF
_NO_COOKIE = b"\xff" * 8
_HEADER = struct.Struct("=IHHII")
_REQUEST = struct.Struct("=BBxxI")
_ENDS = struct.Struct("!HH16s16s4x8s")
_ANSWER = struct.Struct("=xB62xII")  # The state, the user and the inode.
_ATTRIBUTE = struct.Struct("=HH")
_ANSWER_BYTES_MAX = 8192
_LISTENING = 10
#: The prefix with which a socket of IPv6 writes an address of IPv4.
_MAPPED = bytes(10) + b"\xff\xff"


class End(NamedTuple):
    """One end of a connection."""

    address: IPv4Address | IPv6Address
    port: int


class OpenSocket(NamedTuple):
    """A connected socket that a process still has open."""

    user: int
    inode: int
    #: The inode of the control group (v2) in which it was made, or 0 if that is unknown.
    group: int = 0


def ask_kernel(own: End, other: End) -> OpenSocket | None:
    """Look a socket up in this network namespace. Unlike a table, that takes no longer on a busy machine."""
    family = socket.AF_INET if own.address.version == 4 else socket.AF_INET6
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, _ALL_STATES)
    request += _ENDS.pack(own.port, other.port, own.address.packed, other.address.packed, _NO_COOKIE)
    header = _HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0)
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(header + request)
            answer = kernel.recv(_ANSWER_BYTES_MAX)
    except OSError:
        return None
    if _HEADER.unpack_from(answer)[1] != _SOCK_DIAG_BY_FAMILY:
        return None
    state, user, inode = _ANSWER.unpack_from(answer, _HEADER.size)
    # Without such a connection, the kernel offers a listener of the same port. A closed socket is shown as root's.
    if state == _LISTENING or not inode:
        return None
    attributes = dict(_attributes(answer[_HEADER.size + _ANSWER.size :]))
    (group,) = struct.unpack("=Q", attributes.get(_INET_DIAG_CGROUP_ID, bytes(8)))
    return OpenSocket(user, inode, group)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    position = 0
    while position + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, position)
        yield kind, data[position + _ATTRIBUTE.size : position + length]
        position += (max(length, _ATTRIBUTE.size) + 3) // 4 * 4


def search_tables(pid: int, own: End, other: End) -> OpenSocket | None:
    """Look a socket up in the network namespace of a process. Every user may do that (proc_pid_net(5))."""
    tables = {"tcp": b"", "tcp6": _MAPPED} if own.address.version == 4 else {"tcp6": b""}
    for table, prefix in tables.items():
        ends = f" {_as_in_table(prefix, own)} {_as_in_table(prefix, other)} "
        try:
            with open(f"/proc/{pid}/net/{table}") as rows:
                fields = next((row.split() for row in rows if ends in row), None)
        except OSError:  # The process has ended, or the kernel lacks IPv6.
            continue
        if fields is not None and int(fields[9]):
            return OpenSocket(user=int(fields[7]), inode=int(fields[9]))
    return None


def _as_in_table(prefix: bytes, end: End) -> str:
    """The tables print an address as words of 32 bits in this machine's byte order."""
    words = struct.iter_unpack("=I", prefix + end.address.packed)
    return "".join(f"{word:08X}" for (word,) in words) + f":{end.port:04X}"
