"""A link that delays IP packets, between two machines.  Unlike netem it needs only TUN, which every kernel has."""

from __future__ import annotations

import fcntl
import os
import select
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from argosy.cli.demo.lab.machine import Machine
from argosy.cli.demo.lab.network import in_network

#: Large packets keep the thread that carries them from limiting the rate.
MTU = 9000
_ENDS = "10.78.0.1", "10.78.0.2"
_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
_IPV4 = 4
_SYN = 0x02


class RoundTrips:
    """Counts the round trips in sequence on a link: the longest chain of a client's TCP packets and their answers.

    Requests that are under way at the same time count once. Mere acknowledgements do not count.
    """

    def __init__(self) -> None:
        #: The longest chain that has reached the client, and the same for the server.
        self.count = 0
        self._at_server = 0

    def sent(self, packet: bytes, is_from_client: bool) -> int:
        """Return the length of the chain that a packet belongs to."""
        if not _needs_answer(packet):
            return 0
        return self.count + 1 if is_from_client else self._at_server

    def delivered(self, length: int, is_from_client: bool) -> None:
        """Note the arrival of a packet, with what :meth:`sent` has returned for it."""
        if is_from_client:
            self._at_server = max(self._at_server, length)
        else:
            self.count = max(self.count, length)


def _needs_answer(packet: bytes) -> bool:
    """Return whether an IP packet opens a TCP connection, or carries its data."""
    if packet[0] >> 4 != _IPV4 or packet[9] != socket.IPPROTO_TCP:
        return False
    segment = packet[(packet[0] & 0xF) * 4 :]
    return bool(segment[13] & _SYN) or len(segment) > (segment[12] >> 4) * 4


@contextmanager
def routed_over_long_link(
    client: Machine, server: Machine, round_trip_s: float, counter: RoundTrips | None = None
) -> Iterator[None]:
    """Meanwhile, the client reaches the server's usual address over the link."""
    with long_link(client, server, round_trip_s, counter):
        client.ok("ip", "route", "add", server.address, "dev", "far")
        yield


@contextmanager
def long_link(
    client: Machine, server: Machine, round_trip_s: float, counter: RoundTrips | None = None
) -> Iterator[str]:
    """Yields the server's address on the link."""
    with ExitStack() as stack:
        ends, stop = [], threading.Event()
        for machine, address in zip((client, server), _ENDS, strict=True):
            with in_network(machine.process):
                ends.append(end := os.open("/dev/net/tun", os.O_RDWR))
                stack.callback(os.close, end)
                fcntl.ioctl(end, _TUNSETIFF, struct.pack("16sH22x", b"far", _TUN_WITHOUT_HEADER))
            machine.ok("ip", "address", "add", f"{address}/30", "dev", "far")
            machine.ok("ip", "link", "set", "far", "mtu", str(MTU), "txqueuelen", "10000", "up")
        thread = threading.Thread(target=_carry, args=(*ends, round_trip_s / 2, stop, counter or RoundTrips()))
        thread.start()
        stack.callback(thread.join)
        stack.callback(stop.set)
        yield _ENDS[1]


def _carry(client: int, server: int, delay_s: float, stop: threading.Event, counter: RoundTrips) -> None:
    under_way: deque[tuple[float, bool, bytes, int]] = deque()
    while not stop.is_set():
        pause = max(0.0, under_way[0][0] - time.monotonic()) if under_way else delay_s
        for end in select.select([client, server], [], [], pause)[0]:
            packet = os.read(end, MTU)
            is_from_client = end == client
            under_way.append((time.monotonic() + delay_s, is_from_client, packet, counter.sent(packet, is_from_client)))
        while under_way and under_way[0][0] <= time.monotonic():
            _, is_from_client, packet, length = under_way.popleft()
            counter.delivered(length, is_from_client)
            os.write(server if is_from_client else client, packet)
