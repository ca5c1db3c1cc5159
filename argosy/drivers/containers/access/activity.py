"""Finds out what the processes of a container are doing. Everything here blocks, and none of it connects."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

from argosy_core.rules.workloads import Activity, Exchange

from ...machine.processes import descendants, stat_fields
from ...units import listeners
from . import backends
from .volume_writes import VolumeWrites

#: The fields of ``/proc/PID/stat`` with the ticks in user mode and in the kernel, counted after the command's name.
_TICKS = slice(11, 13)
#: The ports of caches, brokers and the web. A program keeps such connections open while it waits for something else.
_NO_DATABASES = frozenset({53, 80, 443, 4222, 4317, 5671, 5672, 6379, 9092, 11211})
#: The ports of MySQL and PostgreSQL.
_DATABASES = frozenset({3306, 5432})
#: The figures of a socket that are read from ``ss``, which leaves out those that are 0.
_FIGURE = re.compile(r"\b(ino|lastsnd|lastrcv|lastack|data_segs_out|data_segs_in):(\d+)")
#: A TCP connection's own address and port in a line of ``ss``.
_LOCAL = re.compile(r"\d+ +\d+ +\[?(?:::ffff:)?([^\s\]]+)\]?:(\d+) ")
#: A Unix socket's name, its inode and that of its peer in a line of ``ss``.
_UNIX = re.compile(r"u_str +\d+ +\d+ +(.+?) +(-?\d+) +\* +(-?\d+) *")
#: The server's end of a connection in ``/proc/net/unix``: a stream that is connected, and has a name.
_UNIX_SERVER = re.compile(rb" 0001 03 +\d+ \S")
_LISTING_S = 5.0
#: The longest delay of an acknowledgment. A later one answers a keepalive probe.
_DELAYED_ACK_MS = 500
_PATH = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


class _Pauses(NamedTuple):
    """The milliseconds since a connection has last sent data, received data, and received an acknowledgment."""

    sent: int
    received: int
    acknowledged: int

    @property
    def awaits_answer(self) -> bool:
        """A statement often follows an answer within one tick. Then only a later acknowledgment shows the order."""
        is_acknowledged_later = 0 < self.sent - self.acknowledged <= _DELAYED_ACK_MS
        return self.sent < self.received or (self.sent == self.received and is_acknowledged_later)


def measure(pid: int, writes: VolumeWrites | None = None) -> Activity:
    """Look at a container's first process and its descendants. A health check is not among those."""
    processes = [pid, *descendants(pid)]
    ticks = {process: sum(map(int, stat_fields(process)[_TICKS])) for process in processes}
    table = listeners.tcp_table(pid)
    sockets = listeners.open_sockets(table)
    foreign = listeners.foreign(frozenset(socket.inode for socket in sockets), processes)
    own = [socket for socket in sockets if socket.inode not in foreign]
    served = {socket.port for socket in sockets if socket.is_listening}
    outgoing = (socket for socket in own if not socket.is_listening and socket.port not in served)
    connections = frozenset(socket.inode for socket in outgoing if socket.peer_port not in _NO_DATABASES)
    rows = {row["ino"]: row for row in _read_sockets(pid) if row.get("ino") in connections} if connections else {}
    peers = _unix_peers(pid, processes)
    serving = backends.serving({row["local"]: inode for inode, row in rows.items()}, peers)
    awaiting = {inode for inode, row in rows.items() if _pauses(row).awaits_answer}
    awaiting.update(inode for inode, backend in serving.items() if backend.is_busy)
    exchanges = {inode: Exchange(backend.wakeups, backend.wakeups) for inode, backend in serving.items()}
    exchanges.update((inode, _exchange(row)) for inode, row in rows.items())
    databases = frozenset(socket.inode for socket in own if socket.peer_port in _DATABASES).union(serving)
    return Activity(
        cpu_s={process: count / os.sysconf("SC_CLK_TCK") for process, count in ticks.items()},
        connections=connections.union(peers.values()),
        accepting=tuple(sorted({socket.port for socket in own if socket.is_listening and not socket.backlog})),
        awaiting=frozenset(awaiting),
        exchanges=exchanges,
        databases=databases,
        client_ports={socket.inode: socket.port for socket in own if socket.inode in databases},
        peer_ports=frozenset(socket.peer_port for socket in own if socket.inode in connections),
        closed=listeners.lately_closed(table, _DATABASES),
        writes=writes.take(processes) if writes is not None else {},
    )


def is_busy(pid: int) -> bool:
    """Return whether the main thread of a container's process is running, or waits for a processor or a disk."""
    return any(stat_fields(process)[:1] in ([b"R"], [b"D"]) for process in (pid, *descendants(pid)))


def _pauses(row: dict[str, str]) -> _Pauses:
    return _Pauses(*(int(row.get(name, 0)) for name in ("lastsnd", "lastrcv", "lastack")))


def _exchange(row: dict[str, str]) -> Exchange:
    return Exchange(int(row.get("data_segs_out", 0)), int(row.get("data_segs_in", 0)))


def _read_sockets(pid: int) -> list[dict[str, str]]:
    """Return the figures of each connection in a process's network. ``/proc`` does not have those."""
    lines = ((line, _LOCAL.match(line)) for line in _list_sockets(pid, "-tieO"))
    return [dict(_FIGURE.findall(line), local=f"{local[1]}:{local[2]}") for line, local in lines if local]


def _unix_peers(pid: int, processes: list[int]) -> dict[str, str]:
    """Return the inodes of the Unix sockets that these processes have connected, by those of the servers' ends.

    Both ends belong to the client's network, and only the server's has a name.
    """
    try:
        if not _UNIX_SERVER.search(Path(f"/proc/{pid}/net/unix").read_bytes()):
            return {}
    except OSError:
        return {}
    rows = filter(None, map(_UNIX.fullmatch, _list_sockets(pid, "-x")))
    clients = {_inode(row[2]): _inode(row[3]) for row in rows if row[1] != "*"}
    foreign = listeners.foreign(frozenset(clients.values()), processes)
    return {server: client for server, client in clients.items() if client not in foreign}


def _inode(text: str) -> str:
    """``ss`` prints the 32 bits of a Unix socket's inode with a sign."""
    return str(int(text) % 2**32)


def _list_sockets(pid: int, options: str) -> list[str]:
    argv = ["nsenter", f"--net=/proc/{pid}/ns/net", "ss", "-Hn", options, "state", "established"]
    try:
        listing = subprocess.run(argv, capture_output=True, env=_PATH, timeout=_LISTING_S, check=False).stdout
    except OSError, subprocess.TimeoutExpired:
        return []
    return listing.decode(errors="replace").splitlines()
