"""Crowds of connections are served in order, a limited number in each turn of the loop."""

from __future__ import annotations

import asyncio
from functools import partial

from argosy.gateway.http.gate import Gate


def test_nobody_overtakes_those_who_wait() -> None:
    """Otherwise the first clients of a crowd would be served again and again."""

    async def run() -> None:
        gate, handled = Gate(20), []

        def arrive(numbers: range) -> None:
            for number in numbers:
                if gate.admits():
                    handled.append(number)
                else:
                    gate.wait(partial(handled.append, number))

        arrive(range(50))
        assert handled == list(range(20))
        await asyncio.sleep(0)
        arrive(range(50, 55))
        assert handled == list(range(40))
        await asyncio.sleep(0)
        arrive(range(55, 62))
        assert handled == list(range(60))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        arrive(range(62, 90))
        assert handled == list(range(82))

    asyncio.run(run())


def test_an_event_that_fails_does_not_stop_the_others() -> None:
    async def run() -> None:
        gate, handled = Gate(2), []
        gate.wait(lambda: 1 / 0)
        gate.wait(partial(handled.append, "next"))
        await asyncio.sleep(0)
        assert handled == ["next"]

    asyncio.run(run())
