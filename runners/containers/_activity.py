"""Reads from ``/proc`` what the processes of a container are doing. Everything here blocks, and none of it connects."""

from __future__ import annotations

import os

from fleet.workloads import Activity

from ..machine.processes import descendants, stat_fields
from ..units import listeners

#: The fields of ``/proc/PID/stat`` with the ticks in user mode and in the kernel, counted after the command's name.
_TICKS = slice(11, 13)
#: The ports of caches, brokers and the web. A program keeps such connections open while it waits for something else.
_NO_DATABASES = frozenset({53, 80, 443, 4222, 4317, 5671, 5672, 6379, 11211})


def measure(pid: int) -> Activity:
    """Look at a container's first process and its descendants. A health check is not among those."""
    processes = [pid, *descendants(pid)]
    ticks = {process: sum(map(int, stat_fields(process)[_TICKS])) for process in processes}
    sockets = listeners.sockets_inside(pid)
    foreign = listeners.foreign(frozenset(socket.inode for socket in sockets), processes)
    own = [socket for socket in sockets if socket.inode not in foreign]
    served = {socket.port for socket in sockets if socket.is_listening}
    outgoing = (socket for socket in own if not socket.is_listening and socket.port not in served)
    return Activity(
        cpu_s={process: count / os.sysconf("SC_CLK_TCK") for process, count in ticks.items()},
        connections=frozenset(socket.inode for socket in outgoing if socket.peer_port not in _NO_DATABASES),
        accepting=tuple(sorted({socket.port for socket in own if socket.is_listening and not socket.backlog})),
    )
