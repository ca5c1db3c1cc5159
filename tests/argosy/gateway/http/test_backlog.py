"""How the backlog shares the event loop with other work."""

from __future__ import annotations

import asyncio
import time
from functools import partial

from argosy.gateway.http.backlog import SLICE_S_MAX, SLICE_S_MIN, Backlog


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
        until = time.thread_time() + SLICE_S_MAX
        while time.thread_time() < until:
            pass
        before = time.monotonic()
        await asyncio.sleep(0)
        assert deadlines[0] - before > 0.99 * SLICE_S_MAX

    asyncio.run(run())


def test_the_backlog_gets_nothing_for_time_in_which_the_host_did_not_run() -> None:
    async def run() -> None:
        backlog, left = Backlog(), []
        began = time.thread_time()
        backlog.add(lambda: left.append(backlog.deadline() - time.monotonic()))
        time.sleep(5 * SLICE_S_MAX)
        await asyncio.sleep(0)
        assert left[0] <= max(SLICE_S_MIN, time.thread_time() - began)

    asyncio.run(run())


def test_a_step_that_fails_does_not_stop_the_others() -> None:
    async def run() -> None:
        backlog, done = Backlog(), asyncio.Event()
        backlog.add(lambda: 1 / 0)
        backlog.add(done.set)
        await asyncio.wait_for(done.wait(), 10)

    asyncio.run(run())
