"""A host never collects old reference cycles, so a link that ends must leave none."""

from __future__ import annotations

import asyncio
import gc
import socket
import weakref

import pytest

from transport.stream import connect

from .nets import LOOPBACK, Loopback, scenario, until


@pytest.fixture(autouse=True)
def _no_collections():
    gc.disable()
    yield
    gc.enable()


@scenario
async def test_closed_links_are_freed_at_both_ends(loopback: Loopback) -> None:
    one, two = await loopback.pair()
    streams = weakref.WeakSet([link.stream for link in two.net._inbound])
    streams.update([peer.link.stream for peer in one.net._peers.values()])
    assert streams
    for stream in [*streams]:
        stream.abort()
    del stream
    await until(lambda: not streams, "the streams to be freed")


@scenario
async def test_a_refused_connection_leaves_no_cycle(loopback: Loopback) -> None:
    async def dial(port: int, owned: set) -> None:
        try:
            await connect(asyncio.get_running_loop(), LOOPBACK, port)
        except ConnectionRefusedError:
            owned.add("refused")

    with socket.socket() as deaf:
        deaf.bind((LOOPBACK, 0))
        owned = set()
        await dial(deaf.getsockname()[1], owned)
    assert owned == {"refused"}
    left = weakref.ref(owned)
    del owned
    await until(lambda: left() is None, "the caller's frame to be freed")
