"""A fixed set of seeds of the store, and proof that a seed determines its run."""

from __future__ import annotations

import pytest

from ..cluster import run_seed
from ..seeds import few_of

thorough = pytest.mark.thorough("The first seed runs before each merge.")


@pytest.mark.parametrize("seed", few_of(range(40), 1))
def test_three_peers(seed: int) -> None:
    """Under crashes, partitions, and slow and torn disks, every invariant holds and the cluster heals."""
    run_seed(seed, 3)


@pytest.mark.parametrize("seed", few_of(range(20), 1))
def test_five_peers(seed: int) -> None:
    """The same with five."""
    run_seed(seed, 5)


@pytest.mark.parametrize("seed", few_of(range(30), 1))
def test_an_external_store_has_the_only_vote(seed: int) -> None:
    """The same, with the log in etcd: requests to it are late, and get lost."""
    run_seed(seed, 3, external=True)


@thorough
@pytest.mark.parametrize("seed", [310, 348, 445])
def test_members_are_added_while_a_peer_is_down(seed: int) -> None:
    """Their addresses are in no configuration that it has: it could hear a leader and not answer."""
    run_seed(seed, 5)


@pytest.mark.parametrize("seed", [192, 324])
@thorough
def test_a_snapshot_is_made_and_another_received_at_the_same_index(seed: int) -> None:
    """Neither writes into the other's file, nor removes it."""
    run_seed(seed, 3)


@pytest.mark.parametrize(("seed", "size"), [(2, 3), pytest.param(3, 5, marks=thorough)])
def test_a_seed_determines_its_run(seed: int, size: int) -> None:
    """Twice the same trace, step for step, and the same outcome."""
    assert run_seed(seed, size) == run_seed(seed, size)
