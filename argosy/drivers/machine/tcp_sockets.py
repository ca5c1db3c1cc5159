"""Finds the socket at the other end of a TCP connection, if that is on this machine."""

from __future__ import annotations

import socket
import struct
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
#: Numbers of connection tracking, from linux/netfilter/nfnetlink_conntrack.h.
_NETLINK_NETFILTER = 12
_CONNTRACK_NEW = 0x100
_CONNTRACK_GET = 0x101
_NESTED = 0x8000
_TUPLE_ORIGINAL = 1
_TUPLE_REPLY = 2
_TUPLE_ADDRESSES = 1
_TUPLE_PROTOCOL = 2
_SOURCE_ADDRESS = 1
_DESTINATION_ADDRESS = 2
_PROTOCOL_NUMBER = 1
_SOURCE_PORT = 2
_DESTINATION_PORT = 3
_NETFILTER_HEADER = bytes([socket.AF_INET, 0, 0, 0])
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
    answer = _ask(_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, request, _SOCK_DIAG_BY_FAMILY)
    if answer is None:
        return None
    state, user, inode = _ANSWER.unpack_from(answer)
    # Without such a connection, the kernel offers a listener of the same port. A closed socket is shown as root's.
    if state == _LISTENING or not inode:
        return None
    attributes = _attributes(answer[_ANSWER.size :])
    (group,) = struct.unpack("=Q", attributes.get(_INET_DIAG_CGROUP_ID, bytes(8)))
    return OpenSocket(user, inode, group)


def before_masquerading(client: End, server: End) -> End:
    """Return a client's end as its own socket has it, if the firewall has changed it. Only root may ask."""
    if client.address.version != 4:
        return client
    addresses = _attribute(_SOURCE_ADDRESS, server.address.packed)
    addresses += _attribute(_DESTINATION_ADDRESS, client.address.packed)
    protocol = _attribute(_PROTOCOL_NUMBER, bytes([socket.IPPROTO_TCP]))
    protocol += _attribute(_SOURCE_PORT, server.port.to_bytes(2))
    protocol += _attribute(_DESTINATION_PORT, client.port.to_bytes(2))
    reply = _attribute(_TUPLE_ADDRESSES | _NESTED, addresses) + _attribute(_TUPLE_PROTOCOL | _NESTED, protocol)
    request = _NETFILTER_HEADER + _attribute(_TUPLE_REPLY | _NESTED, reply)
    answer = _ask(_NETLINK_NETFILTER, _CONNTRACK_GET, request, _CONNTRACK_NEW)
    if answer is None:
        return client
    original = _attributes(_attributes(answer[len(_NETFILTER_HEADER) :])[_TUPLE_ORIGINAL])
    address = _attributes(original[_TUPLE_ADDRESSES])[_SOURCE_ADDRESS]
    port = _attributes(original[_TUPLE_PROTOCOL])[_SOURCE_PORT]
    return End(IPv4Address(address), int.from_bytes(port))


def _ask(protocol: int, kind: int, request: bytes, answer_kind: int) -> bytes | None:
    """Return the body of the kernel's answer, which it gives at once, or None if that is an error."""
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol) as kernel:
            kernel.send(_HEADER.pack(_HEADER.size + len(request), kind, _NLM_F_REQUEST, 0, 0) + request)
            answer = kernel.recv(_ANSWER_BYTES_MAX)
    except OSError:
        return None
    length, found_kind, *_ = _HEADER.unpack_from(answer)
    return answer[_HEADER.size : length] if found_kind == answer_kind else None


def _attribute(kind: int, value: bytes) -> bytes:
    padding = bytes(-len(value) % 4)
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + padding


def _attributes(data: bytes) -> dict[int, bytes]:
    found = {}
    position = 0
    while position + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, position)
        found[kind & ~_NESTED] = data[position + _ATTRIBUTE.size : position + length]
        position += max(length, _ATTRIBUTE.size) + -length % 4
    return found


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
