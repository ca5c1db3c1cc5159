"""The silent loss of the leader stops nothing on other machines. ``bench/outages/leader_losses.py`` repeats it 500 times."""

from __future__ import annotations

import pytest

from ..leader_losses import lose_leaders


@pytest.mark.parametrize(("seed", "round_trip_s"), [(0, 0.0), (1, 0.02)])
def test_no_agent_returns_to_a_silent_leader_and_no_exclusive_unit_stops(seed: int, round_trip_s: float) -> None:
    """The losses follow each other so quickly that the agents' last status often names an earlier leader."""
    for loss in lose_leaders(seed, 4, round_trip_s):
        assert not loss.stopped
        assert not loss.returned
