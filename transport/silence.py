"""Lets the kernel end a connection whose other machine has fallen silent; see tcp(7).

A machine without power or network sends no reset.  By default TCP then tries for 15 minutes, with pauses of up to two,
and never notices on an idle connection.  A busy process is not silent while its kernel has room for what arrives.
"""

from __future__ import annotations

import math
import socket
import struct

#: ``tcpi_last_ack_recv`` (milliseconds) in ``struct tcp_info``, after the state.
_LAST_ACK = struct.Struct("@B55xI")
_ESTABLISHED = 1
#: ``tcpi_unacked``, which for a listening socket is the length of its queue.
_QUEUED = struct.Struct("@24xI")


def limit_unacknowledged(connection: socket.socket, seconds: int) -> None:
    """End the connection when sent data has waited so long; 0 restores the default."""
    _set(connection, "TCP_USER_TIMEOUT", seconds * 1000)


def probe_when_idle(connection: socket.socket, idle_s: int, interval_s: int, probes: int) -> None:
    """Send probes after ``idle_s`` without traffic; the connection ends if they are not answered."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    _set(connection, "TCP_KEEPIDLE", idle_s)
    _set(connection, "TCP_KEEPINTVL", interval_s)
    _set(connection, "TCP_KEEPCNT", probes)


def unacknowledged_s(connection: socket.socket) -> float:
    """Seconds since the other side's last acknowledgement; infinite if either side has closed the connection."""
    try:
        state, milliseconds = _LAST_ACK.unpack(
            connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_ACK.size)
        )
    except OSError, struct.error:
        return math.inf
    return float(milliseconds / 1000) if state == _ESTABLISHED else math.inf


def unaccepted(listener: socket.socket) -> int:
    """The number of connections that wait to be accepted."""
    return int(_QUEUED.unpack(listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _QUEUED.size))[0])


def _set(connection: socket.socket, option: str, value: int) -> None:
    if hasattr(socket, option):  # a client may run on another system than Linux
        connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
