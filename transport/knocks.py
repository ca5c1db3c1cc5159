"""Asks the kernels of other machines whether their host processes still listen.

A kernel accepts a connection while the process is stopped, starved or waiting for a disk.  The outcomes are read from
the sockets when they are asked for, so a busy event loop on this side cannot make an answer look late.
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import select
import socket
import struct
import time
from contextlib import suppress
from typing import NamedTuple

from kernel.ports.protocols import KNOCK_S
from kernel.util.host_port import split_host_port

#: Seconds for which the addresses of a host name are used without another look-up.
_NAME_S = 60.0
#: Closes with a reset, which leaves no socket in TIME_WAIT.
_RESET = struct.pack("ii", 1, 0)


class _Knock(NamedTuple):
    address: str
    connection: socket.socket
    at: float


class Knocker:
    """Opens connections, and closes them as soon as their outcome is known.  It runs on the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._open: dict[int, _Knock] = {}  # by descriptor
        self._outcomes: dict[str, bool] = {}
        self._names: dict[str, tuple[float, list[str]]] = {}  # when each was looked up, and its addresses
        self._lookups: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None

    def knock(self, address: str) -> None:
        """Begin a connection; one that cannot even begin has no outcome."""
        with suppress(ValueError):
            host, port = split_host_port(address)
            for ip in self._addresses(host):
                with suppress(OSError):
                    self._connect(address, ip, port)
        if self._open and self._timer is None:
            self._timer = self._loop.call_later(KNOCK_S, self._tidy)

    def outcomes(self) -> dict[str, bool]:
        """By address, whether a knock was accepted or refused since the last call."""
        self._collect()
        outcomes = self._outcomes
        self._outcomes = {}
        return outcomes

    def close(self) -> None:
        """End all knocks."""
        for lookup in self._lookups:
            lookup.cancel()
        while self._open:
            self._open.popitem()[1].connection.close()

    def _connect(self, address: str, ip: str, port: int) -> None:
        connection = socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET)
        try:
            connection.setblocking(False)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            error = connection.connect_ex((ip, port))
        except OSError:
            connection.close()
            raise
        if error == errno.EINPROGRESS:
            self._open[connection.fileno()] = _Knock(address, connection, time.monotonic())
        else:
            self._end(address, connection, error)

    def _end(self, address: str, connection: socket.socket, error: int) -> None:
        with suppress(OSError):  # on loopback, a closed port may be connected to itself
            error = errno.ECONNREFUSED if connection.getsockname() == connection.getpeername() else error
        connection.close()
        if error in (0, errno.ECONNRESET):  # a host that runs again has accepted and closed it
            self._outcomes[address] = True
        elif error == errno.ECONNREFUSED and len(self._addresses(split_host_port(address)[0])) == 1:
            self._outcomes[address] = False  # of several addresses, a host listens only on one

    def _collect(self) -> None:
        poll = select.poll()
        oldest = time.monotonic() - KNOCK_S
        for descriptor in self._open:
            poll.register(descriptor, select.POLLOUT)
        ended = {descriptor for descriptor, _ in poll.poll(0)}
        for descriptor, (address, connection, at) in list(self._open.items()):
            if descriptor in ended or at <= oldest:
                del self._open[descriptor]
                error = connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                self._end(address, connection, error if descriptor in ended else errno.ETIMEDOUT)

    def _tidy(self) -> None:
        """Close the sockets even if nobody asks any more."""
        self._collect()
        self._timer = self._loop.call_later(KNOCK_S, self._tidy) if self._open else None

    def _addresses(self, host: str) -> list[str]:
        """Without waiting: a name has none until its first look-up has ended."""
        with suppress(ValueError):
            return [str(ipaddress.ip_address(host))]
        at, found = self._names.get(host, (-_NAME_S, []))
        if time.monotonic() - at >= _NAME_S:
            self._names[host] = time.monotonic(), found
            lookup = self._loop.create_task(self._look_up(host))
            self._lookups.add(lookup)
            lookup.add_done_callback(self._lookups.discard)
        return found

    async def _look_up(self, host: str) -> None:
        with suppress(OSError, UnicodeError):
            found = await self._loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
            self._names[host] = time.monotonic(), list(dict.fromkeys(str(one[4][0]) for one in found))
