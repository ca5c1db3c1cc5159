"""Reads round trips from the kernel, whose timing does not depend on how busy either host process is."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable, Mapping
from contextlib import suppress

from kernel.util.host_port import split_host_port

from .stream import connect

#: The smoothed and the shortest recent round trip (microseconds) in ``struct tcp_info``.
_TCP_ROUND_TRIPS = struct.Struct("@68xI76xI")
#: The handshakes of one measurement, and the seconds that they may take together.
_HANDSHAKES = 3
_HANDSHAKES_S = 1.5


def round_trips_s(connection: socket.socket) -> list[float]:
    """Return the smoothed and the shortest round trip of a connection."""
    answer = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_ROUND_TRIPS.size)
    return [microseconds / 1e6 for microseconds in _TCP_ROUND_TRIPS.unpack(answer)]


class Meter:
    """Times handshakes with the machines to which no link leads, as between two agents. It runs on the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._tasks: set[asyncio.Task[None]] = set()

    def measure(
        self, addresses: Mapping[str, str], known: dict[str, float], done: Callable[[dict[str, float], None], None]
    ) -> None:
        """Complete the ``known`` round trips, and leave out the machines that do not answer."""

        async def complete() -> None:
            unlinked = [machine for machine in addresses if not known.get(machine)]
            timed = await asyncio.gather(*(_time_handshakes(addresses[machine]) for machine in unlinked))
            measured = known | dict(zip(unlinked, timed, strict=True))
            done({machine: seconds for machine, seconds in measured.items() if seconds}, None)

        task = self._loop.create_task(complete())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        """End all measurements."""
        for task in self._tasks:
            task.cancel()


async def _time_handshakes(address: str) -> float:
    """Return the shortest round trip of a few TCP handshakes, or 0 if the address accepts no connection."""
    samples: list[float] = []
    with suppress(OSError, ValueError, struct.error):
        async with asyncio.timeout(_HANDSHAKES_S):
            for _ in range(_HANDSHAKES):
                with await connect(asyncio.get_running_loop(), *split_host_port(address)) as connection:
                    samples += round_trips_s(connection)
    return min(samples, default=0.0)
