"""Partitions, changes of the leader and a slow or failing API always end with the address on a healthy machine."""

from __future__ import annotations

import pytest

from actors.ingress import address_keeper

from ..seeds import first_of_soak, repeats
from .storm import play


@pytest.mark.parametrize("seed", range(3))
def test_the_address_ends_on_a_healthy_machine_within_the_rate_limit(seed):
    assert play(seed).cloud.moves


@pytest.mark.thorough
@pytest.mark.soak
@pytest.mark.parametrize("batch", range(10))
def test_many_storms(batch):
    """``make soak`` plays 1,000 in all."""
    count = repeats(5, 100)
    seeds = range(first_of_soak() + batch * count, first_of_soak() + (batch + 1) * count)
    moves = 0
    for seed in seeds:
        print("seed", seed)
        moves += len(play(seed).cloud.moves)
    assert moves > count


@pytest.mark.thorough
def test_the_storms_notice_a_leader_that_acts_without_a_quorum(monkeypatch):
    async def unconfirmed(self, plan):
        pass

    monkeypatch.setattr(address_keeper.AddressKeeper, "_confirm", unconfirmed)
    with pytest.raises(AssertionError, match="without a quorum"):
        for seed in range(200):
            play(seed)
