"""Partitions, changes of the leader and a slow or failing API always end with the address on a healthy machine."""

from __future__ import annotations

import pytest

from actors.ingress import address_keeper
from kernel.sim import Faults, World

from ..seeds import first_of_soak, repeats
from .storm import Storm, play


@pytest.mark.parametrize("seed", range(3))
def test_the_address_ends_on_a_healthy_machine_within_the_rate_limit(seed):
    assert play(seed).cloud.moves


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


@pytest.mark.parametrize("confirms", [True, False], ids=["as it is", "without the confirmation"])
def test_a_leader_that_is_cut_off_after_its_choice_does_not_move_the_address(confirms, monkeypatch):
    """The second case shows that the storms' check would notice such a move."""

    async def unconfirmed(self, plan):
        pass

    if not confirms:
        monkeypatch.setattr(address_keeper.AddressKeeper, "_confirm", unconfirmed)
    with World(0, Faults()) as world:
        storm = Storm(world, 0)
        storm.cut_off_a_leader_that_has_chosen()
    assert ["without a quorum" in violation for violation in storm.violations] == ([] if confirms else [True])
