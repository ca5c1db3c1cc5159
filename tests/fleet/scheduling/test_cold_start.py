"""How long units wait for their machines after an outage of most machines."""

from __future__ import annotations

import pytest

from fleet.scheduling.cold_start import ColdStart, Returns


@pytest.mark.parametrize(
    ("returns_at", "end"), [([], 100), ([100], 130), ([100, 125], 155), (range(100, 400, 20), 280)]
)
def test_the_wait_ends_30_s_after_the_last_return_or_after_three_minutes(returns_at, end):
    returns = Returns()
    start = ColdStart(returns)
    start.hold({"late"}, 0)
    for now in range(100, 400):
        if now in returns_at:
            returns.note(f"m{now}", now, is_unnoticed=False)
        start.proceed(set(), set(), alive=50, now=now)
        assert bool(start.awaited) == (now < end)


def test_a_loss_after_a_round_of_reboots_is_not_awaited():
    returns = Returns()
    for machine in ("m1", "m2"):
        returns.note(machine, 0, is_unnoticed=False)
    start = ColdStart(returns)
    start.proceed({"m3"}, set(), alive=2, now=5)
    assert not start.awaited
