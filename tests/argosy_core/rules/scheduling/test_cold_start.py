"""How long units wait for their machines after an outage of most machines."""

from __future__ import annotations

import pytest

from argosy_core.rules.scheduling.cold_start import WAIT_S_MAX, ColdStart, Returns, RollCall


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


def test_an_ordinary_election_needs_no_roll_call():
    assert not RollCall(Returns(), now=0, has_own_lease=True).is_due(0)


def test_a_roll_call_ends_when_half_of_the_machines_have_renewed_or_after_three_minutes():
    call = RollCall(Returns(), now=0, has_own_lease=False)
    call.count(lost={"m1"}, unheard={"m2", "m3"}, alive=3)
    assert call.missing == {"m1", "m2", "m3"}
    assert call.is_due(1)
    assert not call.is_due(WAIT_S_MAX)

    call.count(lost={"m1"}, unheard={"m2"}, alive=3)
    assert not call.missing
    assert not call.is_due(1)
