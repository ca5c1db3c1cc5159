"""The thread that watches a real event loop, and the meter of its turns."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import closing
from typing import Any
from unittest.mock import Mock

import pytest
import uvloop

from argosy.drivers.machine import turn_meter
from argosy.drivers.machine.turn_meter import LONG_S, TurnMeter
from argosy.host import watchdog
from kernel.actor import Actor
from kernel.dispatch import LoopDispatcher
from kernel.system import System
from tests.transport.nets import PATIENCE_S, Cluster, Loopback, until
from transport.tcp import TcpNet


class Echo:
    """A stand-in that is always active, and sends each frame back."""

    def __init__(self, net: TcpNet) -> None:
        self._net = net
        self.is_hung = False
        self.is_alone = False

    def tick(self) -> bool:
        return True

    def see(self, sender: str, frame: bytes) -> None:
        self._net.send_now(sender, frame)


class Runner(Actor):
    """Calls what it is sent."""

    def on_receive(self, message: Callable[[], None]) -> None:
        message()


def compute_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline


def _watched(tmp_path: Any, test: Callable[..., Coroutine[Any, Any, None]]) -> None:
    async def run() -> None:
        loop, loopback = asyncio.get_running_loop(), Loopback(Cluster(tmp_path))
        one, two = await loopback.pair()
        dispatcher, echo = LoopDispatcher(loop), Echo(two.net)
        meter = TurnMeter(loop, dispatcher)
        dog = watchdog.Watchdog(echo, two.net, meter)
        try:
            await test(one=one, two=two, echo=echo, meter=meter, dispatcher=dispatcher)
        finally:
            dog.close()
            await loopback.close()

    uvloop.run(run())


def test_frames_are_answered_while_the_loop_computes(tmp_path: Any) -> None:
    async def test(one: Any, two: Any, **_: Any) -> None:
        answers: list[bytes] = []
        one.net.tap = lambda sender, frame: answers.append(frame)
        one.net.send_now("m2", b"ping")
        compute_until(lambda: one.net.attend(0.001) or answers)
        assert (answers, two.frames) == ([b"ping"], [])
        await until(lambda: two.frames == [("m1", b"ping")], "the loop's copy")

    _watched(tmp_path, test)


def test_a_blocked_loop_gets_no_stand_in(tmp_path: Any) -> None:
    async def test(two: Any, **_: Any) -> None:
        await until(lambda: two.net.tap, "the stand-in")

        def observe() -> None:
            deadline = time.monotonic() + PATIENCE_S
            while two.net.tap is not None and time.monotonic() < deadline:
                time.sleep(0.01)
            stopped.append(two.net.tap is None)

        stopped: list[bool] = []
        observer = threading.Thread(target=observe)
        observer.start()
        observer.join()
        assert stopped == [True]
        await until(lambda: two.net.tap, "its return")

    _watched(tmp_path, test)


def test_a_long_turn_is_measured_and_named(
    tmp_path: Any, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logging.getLogger("argosy"), "propagate", True)  # the fuzzed gateway turns it off

    async def test(meter: TurnMeter, dispatcher: LoopDispatcher, **_: Any) -> None:
        def parse_a_large_file() -> None:
            meter._quiet_until, began = 0.0, time.monotonic()
            compute_until(lambda: "parse_a_large_file" in meter.calls and time.monotonic() - began > 2 * LONG_S)

        # The log names the last place that was seen.  On a busy machine, that could be one after the function's return.
        look = meter.look
        monkeypatch.setattr(meter, "look", lambda: "parse_a_large_file" in meter.calls or look())
        system = System("m2", {"loop": dispatcher})
        system.spawn(Runner, name="control").tell(parse_a_large_file)
        await until(lambda: "parse_a_large_file" in caplog.text, "the line in the log")
        system.crash()
        longest, long_turns = meter.metrics()
        assert longest.value > 2 * LONG_S
        assert long_turns.value.count >= 1

    with caplog.at_level(logging.INFO, "argosy.loop"):
        _watched(tmp_path, test)
    assert "a turn of the event loop took" in caplog.text


@pytest.mark.parametrize(
    ("call_s", "is_busy", "rings_each_s"), [(5e-6, True, turn_meter.BUSY_S), (5e-4, False, turn_meter.IDLE_S)]
)
def test_the_meter_does_not_keep_a_slow_processor_busy(monkeypatch, call_s, is_busy, rings_each_s) -> None:
    """Each reading of a clock takes ``call_s``.  The loop has work at first, or all the time."""
    clocks, loop = {"wall": 0.0, "cpu": 0.0}, Mock()

    def spend(wall_s: float, cpu_s: float) -> dict[str, float]:
        clocks.update(wall=clocks["wall"] + wall_s, cpu=clocks["cpu"] + cpu_s)
        return clocks

    slow = Mock(monotonic=lambda: spend(call_s, call_s)["wall"], clock_gettime=lambda _: spend(call_s, call_s)["cpu"])
    monkeypatch.setattr(turn_meter, "time", slow)
    with closing(TurnMeter(loop, Mock(take_longest_run=lambda: (0.0, ""), is_resting=False))):
        for number in range(10):
            delay, ring = loop.call_later.call_args.args
            spend(delay, delay if is_busy or number < 3 else 0.0)
            ring()
    assert delay == rings_each_s
