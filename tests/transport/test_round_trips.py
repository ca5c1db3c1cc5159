"""The kernel times handshakes, so a process that never accepts its connections still counts as near."""

from __future__ import annotations

import asyncio
import socket

from transport.round_trips import Meter


def test_only_machines_that_listen_or_have_a_link_get_a_round_trip():
    async def measure(addresses):
        loop = asyncio.get_running_loop()
        result = loop.create_future()
        meter = Meter(loop)
        meter.measure(addresses, {"linked": 0.25, "busy": 0.0}, lambda measured, _: result.set_result(measured))
        return await result

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        sockets = {"busy": listener, "off": closed, "linked": closed}
        measured = asyncio.run(measure({name: f"127.0.0.1:{end.getsockname()[1]}" for name, end in sockets.items()}))
    assert measured.keys() == {"busy", "linked"}
    assert 0 < measured["busy"] < measured["linked"] == 0.25
