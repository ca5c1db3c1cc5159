"""Conformance of TCP on loopback and of the simulated network to ``kernel/ports/protocols.py``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from kernel.sim import SimMachine, World

from ..transport.nets import Net, until


class Host:
    """No actors run in it."""


def _simulated() -> tuple[Any, Any, Callable[[Callable[[], Any]], None]]:
    world = World(1)
    machines = [SimMachine(world, name, lambda _: Host()) for name in ("m1", "m2")]
    for machine in machines:
        machine.start()

    def wait(condition: Callable[[], Any]) -> None:
        while not condition():
            assert world.step()

    return machines[0].net, machines[1].net, wait


@pytest.fixture(params=["real", "simulated"])
def nets(request: pytest.FixtureRequest) -> Iterator[tuple[Any, Any, Callable[[Callable[[], Any]], None]]]:
    """Two machines that keep links to each other, and a function that waits for a condition."""
    if request.param == "simulated":
        one, two, wait = _simulated()
        for net in (one, two):
            net.set_peers({"m1": "", "m2": ""})
        yield one, two, wait
        return
    with asyncio.Runner() as runner:

        async def begin() -> list[Net]:
            made = [Net("m1"), Net("m2")]
            addresses = {net.net.machine: await net.serve() for net in made}
            for net in made:
                net.net.set_peers(addresses)
            for net in made:
                await net.linked()
            return made

        async def end() -> None:
            for net in made:
                await net.close()

        made = runner.run(begin())
        yield made[0].net, made[1].net, lambda condition: runner.run(until(condition, "frames"))
        runner.run(end())


def test_frames_arrive_in_order_with_their_sender(nets: tuple[Any, Any, Any]) -> None:
    one, two, wait = nets
    got: list[Any] = []
    two.listen(lambda sender, frame: got.append((sender, bytes(frame))))
    assert all(one.send("m2", 0, b"%d" % number) for number in range(100))
    wait(lambda: len(got) == 100)
    assert got == [("m1", b"%d" % number) for number in range(100)]


def test_a_frame_to_a_machine_without_a_link_is_dropped(nets: tuple[Any, Any, Any]) -> None:
    one, _, _ = nets
    assert one.send("m3", 0, b"x") is False
