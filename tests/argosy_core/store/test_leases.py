"""The leader's bookkeeping of leases, and log time."""

from __future__ import annotations

import pytest

from argosy_core.store.leases import LeaseKeeper, LogClock


def test_a_lease_is_due_once_when_it_expires() -> None:
    """Handed out again only after the proposal to end it was settled."""
    keeper = LeaseKeeper()
    keeper.arm(7, 2000, 10.0)
    assert keeper.due(11.9) == []
    assert keeper.due(12.0) == [7]
    assert keeper.is_ending(7)
    assert keeper.due(13.0) == []
    keeper.settled([7], alive=[7])  # the proposal failed: it is still there
    assert keeper.is_ending(7)  # the entry may still be committed
    assert keeper.due(13.0) == [7]
    keeper.settled([7], alive=[])
    assert keeper.due(99.0) == []


def test_a_new_leader_gives_every_lease_its_full_ttl() -> None:
    keeper = LeaseKeeper()
    keeper.lead([(1, 4000), (2, 1000)], 10.0)
    assert keeper.due(10.9) == []
    assert keeper.due(11.0) == [2]


def test_a_lease_is_either_promised_or_revoked() -> None:
    keeper = LeaseKeeper()
    keeper.lead([(1, 4000), (2, 4000)], 0.0)
    assert keeper.promise(1, 4000, 3.0)
    assert keeper.left_ms(1, 4.0) == 3000
    assert keeper.due(6.9) == [2]
    assert not keeper.promise(2, 4000, 6.9)
    keeper.settled([2], alive=[1, 2])
    assert keeper.due(7.0) == [1, 2]


def test_an_id_that_is_granted_again_can_be_renewed() -> None:
    keeper = LeaseKeeper()
    keeper.arm(1, 1000, 0.0)
    assert keeper.due(1.0) == [1]
    keeper.arm(1, 1000, 1.5)
    keeper.settled([1], alive=[1])
    assert not keeper.is_ending(1)
    assert keeper.due(2.4) == []


def test_a_pause_of_the_process_extends_deadlines() -> None:
    """Keepalives that waited in the socket must not come too late for that."""
    keeper = LeaseKeeper()
    keeper.arm(1, 1000, 0.0)
    keeper.forgive(5.0)
    assert keeper.due(5.9) == []
    assert keeper.due(6.0) == [1]


def test_log_time_is_the_wall_clock_of_the_first_leader() -> None:
    """And never goes below what the store has seen."""
    clock = LogClock()
    assert clock.now_ms(500, 400, 0.0) == 500
    assert clock.now_ms(500, 600, 0.0) == 600


def test_a_wrong_wall_clock_pulls_slowly() -> None:
    """An hour ahead must not end every TTL at once, an hour behind must not stop time."""
    clock = LogClock()
    hour = 3_600_000
    for wall_ms, expected_ms in ((1_000_000 + hour, 1_002_002), (1_000_000 - hour, 1_001_998), (1_002_001, 1_002_001)):
        clock.learn(1_000_000, 10.0)
        assert clock.now_ms(1_000_000, wall_ms, 12.0) == expected_ms


def test_frequent_reads_do_not_slow_log_time() -> None:
    """Parts of a millisecond count."""
    clock = LogClock()
    clock.learn(0, 0.0)
    for step in range(1, 10_001):
        clock.now_ms(0, step // 10, step / 10_000)
    assert clock.now_ms(0, 1000, 1.0) == pytest.approx(1000, abs=2)
