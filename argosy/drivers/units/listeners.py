"""Finds the process that listens on a port of this machine, so that another unit does not pass a health check.

In case of doubt the answer counts as the unit's: if no listener is visible (the kernel may redirect the port to a
container), or if the processes of the unit cannot be inspected.
"""

from __future__ import annotations

import os
import re
import socket
import struct
from collections.abc import Collection, Iterable
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import NamedTuple

#: Processes that listen for the published ports of containers, also for ``docker run`` in a unit.
ENGINES = frozenset({"dockerd", "docker-proxy", "rootlesskit", "rootlessport"})
#: The description of a process that only root may inspect.
HIDDEN = "a process of another user"
_LISTENING = "0A"
_ESTABLISHED = "01"
_TIME_WAIT = "06"
#: The address of Docker's resolver in a container's network namespace.
_RESOLVER = ip_address("127.0.0.11")
#: The state of a UDP socket that is bound, and has no single peer.
_UNCONNECTED = "07"
#: A line of ``/proc/net/unix`` with the flag of a listening socket, its type, state and inode, and its path.
_UNIX_LISTENER = re.compile(rb" 00010000 \w+ \w+ +\d+ (/.*)")
#: The most ports of a container that are reported.
_PORTS_MAX = 256

#: The fields of each line of ``/proc/net/tcp`` and ``tcp6``.
type TcpTable = list[list[str]]


def listening(address: str, port: int) -> frozenset[str]:
    """Inodes of the sockets that accept connections to an address of this machine."""
    if ":" in address:
        wanted = [("tcp6", _hex(socket.AF_INET6, address)), ("tcp6", _hex(socket.AF_INET6, "::"))]
    else:
        wanted = [
            ("tcp", _hex(socket.AF_INET, address)),
            ("tcp", _hex(socket.AF_INET, "0.0.0.0")),  # noqa: S104
            ("tcp6", _hex(socket.AF_INET6, f"::ffff:{address}")),
            ("tcp6", _hex(socket.AF_INET6, "::")),
        ]
    tables = {table: _listeners(table) for table in dict.fromkeys(table for table, _ in wanted)}
    for table, local in wanted:  # the most specific one is given the connection
        found = frozenset(inode for where, inode in tables[table] if where == f"{local}:{port:04X}")
        if found:
            return found
    return frozenset()


def is_reachable_inside(pid: int, port: int) -> bool:
    """Whether a socket listens on a port in the network namespace of a process, and not only on loopback."""
    return port in ports_inside(pid)


def ports_inside(pid: int) -> set[int]:
    """Return the TCP ports that are open beyond loopback in the network namespace of a process.

    Every user may read the tables of a namespace (proc_pid_net(5)).
    """
    endpoints = (where.split(":") for table in ("tcp", "tcp6") for where, _ in _listeners(table, str(pid)))
    return {int(number, 16) for address, number in endpoints if not _is_loopback(address)}


def socket_paths_inside(pid: int) -> tuple[str, ...]:
    """Return the absolute paths of the Unix sockets that listen in the network namespace of a process."""
    try:
        table = Path(f"/proc/{pid}/net/unix").read_bytes()
    except OSError:
        return ()
    return tuple(map(os.fsdecode, _UNIX_LISTENER.findall(table)[:_PORTS_MAX]))


class Socket(NamedTuple):
    """A TCP socket that listens, or that has a connection."""

    inode: str
    port: int
    peer_port: int
    #: Of a listening socket: the connections that its program has not accepted yet.
    backlog: int

    @property
    def is_listening(self) -> bool:
        """Whether it has no peer."""
        return not self.peer_port


def tcp_table(pid: int) -> TcpTable:
    """Read the TCP sockets in the network namespace of a process.

    That takes milliseconds even if there are none, because the kernel searches the table of the whole machine.
    """
    return [*_rows("tcp", pid), *_rows("tcp6", pid)]


def open_sockets(table: TcpTable) -> list[Socket]:
    """Return the sockets that listen or are connected, except for that of Docker's resolver."""
    found = []
    for fields in table:
        address, _, port = fields[1].partition(":")
        if fields[3] in (_LISTENING, _ESTABLISHED) and _address(address) != _RESOLVER:
            peer_port, backlog = (int(field.partition(":")[2], 16) for field in (fields[2], fields[4]))
            found.append(Socket(fields[9], int(port, 16), peer_port, backlog))
    return found


def lately_closed(table: TcpTable, peer_ports: Collection[int]) -> frozenset[str]:
    """Return the own ends of the connections to these ports that were closed within a minute."""
    rows = (fields for fields in table if fields[3] == _TIME_WAIT)
    return frozenset(fields[1] for fields in rows if int(fields[2].partition(":")[2], 16) in peer_ports)


def open_ports(pid: int, others: Iterable[int]) -> tuple[str, ...]:
    """The ports, such as ``80/tcp``, that these processes of one network namespace have opened beyond loopback."""
    found = [(where, inode, "tcp") for table in ("tcp", "tcp6") for where, inode in _listeners(table, str(pid))]
    found += [(where, inode, "udp") for table in ("udp", "udp6") for where, inode in _bound(table, pid)]
    of_neighbours = foreign(frozenset(inode for _, inode, _ in found), (pid, *others))
    ports = set()
    for where, inode, protocol in found:
        address, _, number = where.partition(":")
        if inode not in of_neighbours and not _is_loopback(address):
            ports.add((int(number, 16), protocol))
    return tuple(f"{number}/{protocol}" for number, protocol in sorted(ports)[:_PORTS_MAX])


def _bound(table: str, pid: int) -> list[tuple[str, str]]:
    """(address and port, inode) of each UDP socket that receives from anyone."""
    return [(fields[1], fields[9]) for fields in _rows(table, pid) if fields[3] == _UNCONNECTED]


def _rows(table: str, pid: int) -> list[list[str]]:
    try:
        return [line.split() for line in Path(f"/proc/{pid}/net/{table}").read_text().splitlines()[1:]]
    except OSError:
        return []  # a kernel without IPv6, or a process that has ended


def _is_loopback(text: str) -> bool:
    """Whether an address in the format of /proc/net is a loopback address."""
    return _address(text).is_loopback


def _address(text: str) -> IPv4Address | IPv6Address:
    words = [int(text[at : at + 8], 16) for at in range(0, len(text), 8)]
    address = ip_address(struct.pack(f"={len(words)}I", *words))
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return mapped or address


def _hex(family: int, address: str) -> str:
    """An address as in /proc/net: words of 32 bits in the byte order of the machine."""
    packed = socket.inet_pton(family, address)
    return "".join(f"{word:08X}" for word in struct.unpack(f"={len(packed) // 4}I", packed))


def _listeners(table: str, process: str = "self") -> list[tuple[str, str]]:
    """(address and port, inode) of each listening socket; the kernel shows these first."""
    found = []
    try:
        with open(f"/proc/{process}/net/{table}") as file:
            next(file)
            for line in file:
                fields = line.split()
                if fields[3] != _LISTENING:
                    break
                found.append((fields[1], fields[9]))
    except OSError, StopIteration:
        pass  # a kernel without IPv6, or a process that has ended
    return found


def foreign(sockets: frozenset[str], own: Iterable[int]) -> frozenset[str]:
    """Those of the sockets that are known to belong to none of the processes ``own``."""
    try:
        return sockets.difference(*map(_sockets, own))
    except PermissionError:
        return frozenset()


def foreign_owner(sockets: frozenset[str], own: Iterable[int]) -> str:
    """The process that has one of these sockets; empty if it is one of ``own`` or an engine, or is unknown."""
    left = foreign(sockets, own)
    if not left:
        return ""
    for name in os.listdir("/proc"):
        try:
            if name.isdigit() and left & _sockets(int(name)):
                return _describe(int(name))
        except PermissionError:
            continue
    return HIDDEN


def _sockets(pid: int) -> set[str]:
    """Inodes of the open sockets of a process; none if it has ended."""
    found = set()
    try:
        for number in os.listdir(f"/proc/{pid}/fd"):
            try:
                target = os.readlink(f"/proc/{pid}/fd/{number}")
            except FileNotFoundError:
                continue
            if target.startswith("socket:["):
                found.add(target[len("socket:[") : -1])
    except FileNotFoundError, ProcessLookupError:
        pass
    return found


def _describe(pid: int) -> str:
    """The description of a process for an operator; empty for a container engine."""
    folder = Path(f"/proc/{pid}")
    try:
        command = (folder / "comm").read_text().strip()
        variables = (folder / "environ").read_bytes().split(b"\0")
    except OSError:
        return f"process {pid}"
    if command in ENGINES:
        return ""
    unit = next((v.partition(b"=")[2].decode() for v in variables if v.startswith(b"ARGOSY_UNIT=")), "")
    return f"process {pid} ({command})" + (f" of {unit}" if unit else "")
