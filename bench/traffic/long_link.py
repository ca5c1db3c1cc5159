"""A link that delays IP packets, between two machines.  Unlike netem it needs only TUN, which every kernel has."""

from __future__ import annotations

import fcntl
import os
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from cli.demo.lab.machine import Machine
from cli.demo.lab.network import in_network

#: Large packets keep the thread that carries them from limiting the rate.
MTU = 9000
_ENDS = "10.78.0.1", "10.78.0.2"
_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


@contextmanager
def long_link(client: Machine, server: Machine, round_trip_s: float) -> Iterator[str]:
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
        thread = threading.Thread(target=_carry, args=(*ends, round_trip_s / 2, stop))
        thread.start()
        stack.callback(thread.join)
        stack.callback(stop.set)
        yield _ENDS[1]


def _carry(one: int, other: int, delay_s: float, stop: threading.Event) -> None:
    under_way: deque[tuple[float, int, bytes]] = deque()
    while not stop.is_set():
        pause = max(0.0, under_way[0][0] - time.monotonic()) if under_way else delay_s
        for end in select.select([one, other], [], [], pause)[0]:
            under_way.append((time.monotonic() + delay_s, other if end == one else one, os.read(end, MTU)))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(*under_way.popleft()[1:])
