"""The polls of a resting dispatcher share wake-ups, and none of them runs later for that."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from kernel.actor import Actor
from kernel.dispatch import BEAT_S, EARLY_S_MAX, LoopDispatcher
from kernel.sim import Faults, World
from kernel.system import System

PERIODS_S = (0.5, 0.5, 1.0, 2.0, 5.0)
SECONDS = 20


class Poller(Actor):
    """Polls with a timer and in a loop, and notes the times of each."""

    def __init__(self, period: float, polls: list[list[float]]) -> None:
        super().__init__()
        self._period = period
        self._timed: list[float] = []
        self._looped: list[float] = []
        polls += [self._timed, self._looped]

    def on_start(self) -> None:
        self.every(self._period, lambda: self._timed.append(self.now()))
        self.start_task(self._poll())

    async def _poll(self) -> None:
        while True:
            await self.until_next_poll(self._period)
            self._looped.append(self.now())


def polls_of(is_resting: bool) -> list[list[float]]:
    """Start the pollers at odd times, on the production dispatcher in simulated time."""
    polls: list[list[float]] = []
    with World(1, Faults()) as world:
        loop = Mock(call_later=world.call_later, call_soon=lambda action: world.call_later(0.0, action))
        dispatcher = LoopDispatcher(loop)
        dispatcher.clock = lambda: world.now
        dispatcher.is_resting = is_resting
        system = System("m1", {"loop": dispatcher})
        for number, period in enumerate(PERIODS_S):
            world.run(0.07)
            system.spawn(Poller, period, polls, name=f"poller-{number}")
        world.run(SECONDS)
        system.crash()
    return polls


def wake_ups(polls: list[list[float]]) -> int:
    """Count the moments of all polls but each one's first."""
    return len({round(time, 2) for times in polls for time in times[1:]})


def test_resting_polls_share_one_wake_up_for_each_beat() -> None:
    assert wake_ups(polls_of(is_resting=True)) <= SECONDS / BEAT_S
    assert wake_ups(polls_of(is_resting=False)) > 2 * SECONDS / BEAT_S


def test_resting_polls_keep_their_rates() -> None:
    for resting, busy in zip(polls_of(is_resting=True), polls_of(is_resting=False), strict=True):
        assert len(resting) - len(busy) in (0, 1)


@pytest.mark.parametrize("now", [100.0, 100.001, 100.2, 100.494, 100.499])
def test_no_period_grows_and_only_whole_beats_shrink(now: float) -> None:
    dispatcher = LoopDispatcher(Mock())
    dispatcher.clock = lambda: now
    dispatcher.is_resting = True
    assert 0 < dispatcher.align(BEAT_S) <= BEAT_S + EARLY_S_MAX
    assert [dispatcher.align(period) for period in (0.0, 0.05, 0.7)] == [0.0, 0.05, 0.7]
