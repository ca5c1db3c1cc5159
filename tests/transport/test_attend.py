"""Links while their event loop is busy: another thread reads and writes them, and the loop misses nothing."""

from __future__ import annotations

import asyncio
import select
import socket
import struct
import threading
import time
from collections.abc import Callable, Coroutine
from types import SimpleNamespace
from typing import Any

import pytest
import uvloop

from transport import tcp
from transport.frames import frame
from transport.handshake import AGENT, MACHINE, Hello
from transport.stream import PIECES_PER_TURN, Stream

from .nets import LOOPBACK, PATIENCE_S, Loopback, Net, scenario, until


def _attend(condition: Callable[[], object], *nets: Net) -> None:
    """Block the loop, while a thread serves the links until the condition holds."""
    deadline = time.monotonic() + PATIENCE_S

    def serve() -> None:
        while not condition() and time.monotonic() < deadline:
            for net in nets:
                net.net.attend(0.001)

    thread = threading.Thread(target=serve)
    thread.start()
    thread.join()
    assert condition()


def _on_uvloop(loopback: Loopback, test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    async def run() -> None:
        try:
            await test()
        finally:
            await loopback.close()

    uvloop.run(run())


def test_a_thread_answers_and_the_loop_gets_every_frame_in_order(loopback: Loopback) -> None:
    """Also behind a frame of which the socket has taken only a part."""

    async def test() -> None:
        one, two = await loopback.pair()
        large, seen = bytes(range(256)) * 40_000, []
        one.net.tap = lambda sender, payload: seen.append((sender, payload))
        two.net.tap = lambda sender, payload: two.net.send_now(sender, b"pong") if payload == b"ping" else None
        one.net.send_now("m2", large)
        one.net.send_now("m2", b"ping")
        _attend(lambda: seen, one, two)
        assert (seen, one.frames, two.frames) == ([("m2", b"pong")], [], [])
        one.net.send("m2", tcp.CONTROL, b"later")
        await until(lambda: len(two.frames) == 3 and one.frames, "the frames")
        assert [payload for _, payload in two.frames] == [large, b"ping", b"later"]
        assert (one.frames, one.net.held_bytes, two.net.held_bytes) == (seen, 0, 0)

    _on_uvloop(loopback, test)


def test_a_reset_behind_unread_bytes_ends_the_link(loopback: Loopback) -> None:
    """Libuv reports such a socket once, and never again."""

    async def test() -> None:
        one = loopback.plain("m1")
        await one.serve()
        with socket.create_connection((LOOPBACK, one.port)) as peer:
            peer.sendall(frame(Hello("c1", "m2", "i1", MACHINE, tcp.CONTROL).encode()))
            await until(one.inbound, "the link")
            peer.sendall(frame(b"last"))
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        await until(lambda: not one.inbound(), "its end")

    _on_uvloop(loopback, test)


@scenario
async def test_frames_that_wait_for_the_loop_are_bounded(loopback: Loopback, monkeypatch: pytest.MonkeyPatch) -> None:
    """The tap still sees those that are dropped."""
    monkeypatch.setattr(tcp, "HELD_BYTES_MAX", 9_500)
    one, two = await loopback.pair()
    seen: list[bytes] = []
    two.net.tap = lambda sender, payload: seen.append(payload)
    for _ in range(30):
        one.net.send_now("m2", bytes(1000))
    _attend(lambda: len(seen) == 30, two)
    await until(lambda: not two.net.held_bytes, "the delivery")
    assert (len(two.frames), two.net.counters.dropped) == (10, {"queue_full": 20})


@scenario
async def test_the_tap_sees_no_guests_and_no_bulk_frames(loopback: Loopback) -> None:
    one, two = await loopback.pair()
    seen: list[bytes] = []
    two.net.tap = lambda sender, payload: seen.append(payload)
    (await loopback.guest(two)).send(b"guest")
    one.net.send("m2", tcp.BULK, b"bulk")
    one.net.send("m2", tcp.CONTROL, b"control")
    await until(lambda: len(two.frames) == 3, "the frames")
    assert seen == [b"control"]


@scenario
async def test_a_link_that_ends_meanwhile_is_reported_by_the_loop(loopback: Loopback) -> None:
    """A link whose socket is gone has no round trip: the Raft peer asks at any time."""
    one, two = await loopback.pair()
    link = one.peer("m2", tcp.CONTROL).link
    assert link is not None and link.stream is not None
    stream = link.stream
    for inbound in list(two.inbound()):
        inbound.close()
    _attend(lambda: stream.is_over, one)
    assert ("m2", False) not in one.links
    await until(lambda: ("m2", False) in one.links, "the loss")
    assert link.round_trips_s() == []


@scenario
async def test_many_agents_delay_no_heartbeat(loopback: Loopback) -> None:
    """The thread returns when its time is over.  It serves voters first, and agents in turn."""
    one, seen = loopback.plain("m1"), []
    await one.serve()
    peers = {name: await loopback.stranger(one) for name in ("a1", "a2", "m2")}
    for count, (name, peer) in enumerate(peers.items(), 1):
        peer.send(Hello("c1", name, "i1", MACHINE if name == "m2" else AGENT, tcp.CONTROL).encode())
        await until(lambda: len(one.inbound()) == count, "the link")
    one.net.tap = lambda sender, payload: seen.append(sender)

    def send(name: str) -> None:
        peers[name].send(b"frame")
        assert select.select([one.net._callers[name, tcp.CONTROL].stream.socket], [], [], PATIENCE_S)[0]

    for name in peers:
        send(name)
    one.net.attend(0)
    assert seen == ["m2"]
    one.net.attend(0)
    send(seen[-1].removeprefix("agent-"))
    one.net.attend(0)
    assert sorted(seen) == ["agent-a1", "agent-a2", "m2"]


@scenario
async def test_quiet_agents_cost_the_thread_nothing(loopback: Loopback, monkeypatch: pytest.MonkeyPatch) -> None:
    """A voter with thousands of them would never catch up."""
    one, seen, looked_at = loopback.plain("m1"), [], set()
    await one.serve()
    peers = [await loopback.stranger(one) for _ in range(20)]
    for number, peer in enumerate(peers):
        peer.send(Hello("c1", f"a{number}", "i1", AGENT, tcp.CONTROL).encode())
    await until(lambda: len(one.inbound()) == len(peers), "the links")
    one.net.tap = lambda sender, payload: seen.append(sender)
    monkeypatch.setattr(Stream, "unsent_bytes", property(lambda stream: looked_at.add(stream) or len(stream._unsent)))
    peers[7].send(b"frame")
    _attend(lambda: seen, one)
    assert seen == ["agent-a7"] and len(looked_at) == 1


@scenario
async def test_a_link_that_never_runs_dry_gets_its_share_of_each_turn(loopback: Loopback) -> None:
    pieces: list[bytes] = []
    one, other = socket.socketpair()
    with one, other:
        other.send(b"always readable")
        endless: Any = SimpleNamespace(
            fileno=one.fileno, close=one.close, setblocking=one.setblocking, setsockopt=lambda *_: None, recv=bytes
        )
        receiver: Any = SimpleNamespace(take=pieces.append, deliver=lambda: None, connection_lost=lambda: None)
        stream = Stream(asyncio.get_running_loop(), endless, threading.RLock())
        await stream.begin(receiver, None)
        stream.resume_reading()
        for _ in range(10):
            pieces.clear()
            await asyncio.sleep(0)
        stream.abort()
    assert 0 < len(pieces) <= 2 * PIECES_PER_TURN
