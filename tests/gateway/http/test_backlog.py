"""How the backlog shares the event loop with other work."""

from __future__ import annotations

import asyncio
import time
from functools import partial

from gateway.http.backlog import SLICE_S_MAX, SLICE_S_MIN, Backlog


def test_one_slice_is_shared_by_all_steps_in_turn() -> None:
    """A hundred clients that each use all the time they get delay a turn no more than one."""

    async def run() -> None:
        backlog, ran = Backlog(), []

        def step(number: int) -> None:
            ran.append(number)
            until = backlog.deadline()
            assert until - time.monotonic() <= SLICE_S_MAX
            while time.monotonic() < until:
                pass
            if len(ran) < 100:
                backlog.add(partial(step, number))

        for number in range(100):
            backlog.add(partial(step, number))
        for turns in range(1, 6):
            await asyncio.sleep(0)
            assert ran == list(range(turns))

    asyncio.run(run())


def test_a_busy_loop_gives_the_backlog_more_time() -> None:
    """Or a connection with many calls would starve beside many connections with one each."""

    async def run() -> None:
        backlog, deadlines = Backlog(), []
        backlog.add(lambda: deadlines.append(backlog.deadline()))
        time.sleep(10 * SLICE_S_MIN)
        before = time.monotonic()
        await asyncio.sleep(0)
        assert deadlines[0] - before >= 10 * SLICE_S_MIN

    asyncio.run(run())


def test_a_step_that_fails_does_not_stop_the_others() -> None:
    async def run() -> None:
        backlog, done = Backlog(), asyncio.Event()
        backlog.add(lambda: 1 / 0)
        backlog.add(done.set)
        await asyncio.wait_for(done.wait(), 10)

    asyncio.run(run())


def test_a_crowd_is_counted_for_each_turn() -> None:
    async def run() -> None:
        backlog = Backlog()
        for _ in range(2):
            assert [backlog.is_crowded(32) for _ in range(40)] == [False] * 32 + [True] * 8
            await asyncio.sleep(0)

    asyncio.run(run())
