"""Work in the background keeps its share of a busy event loop."""

from __future__ import annotations

import asyncio

import pytest

from kernel.time_share import TimeShare


class LateLoop:
    """Every pause ends late."""

    def __init__(self, late_s: float) -> None:
        self.late_s, self.time, self.pauses = late_s, 100.0, 0

    def now(self) -> float:
        return self.time

    async def sleep(self, seconds: float) -> None:
        self.time += seconds + self.late_s
        self.pauses += 1


@pytest.mark.parametrize(
    ("late_s", "step_s", "steps_in_a_row"),
    [(0.0, 0.003, 1), (0.016, 0.003, 3), (5.0, 0.003, 7), (5.0, 0.0, 1)],
    ids=["idle", "busy", "stalled", "simulated"],
)
def test_steps_between_two_pauses(late_s: float, step_s: float, steps_in_a_row: int) -> None:
    loop = LateLoop(late_s)

    async def work() -> None:
        share = TimeShare(loop, 0.004)
        for _ in range(210):
            loop.time += step_s
            await share.after_step()

    asyncio.run(work())
    assert loop.pauses == 210 // steps_in_a_row
