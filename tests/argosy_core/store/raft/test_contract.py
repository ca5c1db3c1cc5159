"""The contract between the Raft core and the actor that drives it."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from argosy_core.store.raft import Config, NotLeaderError, ProposalDroppedError, Settings
from argosy_core.store.raftlog import Entry

from .cores import ELECTION, Network, follower, leader, raft


def test_ready_hands_out_everything_once() -> None:
    """A second call gives nothing, and ``has_ready`` says so."""
    core = leader(raft())
    core.propose([b"a"])
    core.read(1)
    first = core.ready()
    assert first.entries
    assert first.after_sync
    assert not core.has_ready
    second = core.ready()
    assert (second.entries, second.messages, second.after_sync, second.hard_state) == ([], [], [], None)


def test_a_follower_rejects_proposals() -> None:
    """The error names the leader."""
    with pytest.raises(NotLeaderError) as caught:
        follower().propose([b"a"])
    assert caught.value.leader == "2"
    with pytest.raises(NotLeaderError):
        raft().propose([b"a"])


@pytest.mark.parametrize(
    ("values", "sentence"),
    [
        ({"heartbeat_ticks": 0}, "heartbeat_ticks must be at least 1"),
        ({"heartbeat_ticks": 3, "election_ticks": 14}, "election_ticks must be at least 5 times heartbeat_ticks"),
        ({"inflight_appends_max": 0}, "inflight_appends_max and append_bytes_max must be at least 1"),
        ({"append_bytes_max": 0}, "inflight_appends_max and append_bytes_max must be at least 1"),
    ],
)
def test_inconsistent_settings_are_refused(values: dict[str, int], sentence: str) -> None:
    """The error names the settings."""
    with pytest.raises(ValueError, match=sentence):
        raft(settings=Settings(**values))


def test_configurations_round_trip_through_their_plain_form() -> None:
    """As they are in entries and snapshots."""
    config = Config(frozenset("12"), frozenset("3"), frozenset("14"), (("1", ("one", "addr", "url")),))
    assert Config.load(list(config.dump())) == config
    assert config.everyone == frozenset("1234")


@pytest.mark.parametrize("seed", range(10))
def test_commands_are_applied_in_one_order_whatever_is_lost(seed: int) -> None:
    """State machine safety (5.4.3) on a lossy network with elections: equal prefixes everywhere."""
    rng = random.Random(seed)
    net = Network.of(5)
    number = 0
    for _ in range(150):
        net.lose = lambda _: rng.random() < 0.2
        net.tick(1, *[name for name in net.cores if rng.random() < 0.9])
        for name in net.leaders:
            number += 1
            try:
                net.cores[name].propose([b"%d" % number])
            except ProposalDroppedError:
                pass
        if rng.random() < 0.03:
            net.cut.clear()
            net.isolate(*rng.sample(sorted(net.cores), rng.randint(0, 2)))
    net.heal()
    net.tick(4 * ELECTION)
    histories = [net.applied[name] for name in sorted(net.cores)]
    assert all(history == histories[0] for history in histories)
    applied: list[Entry] = [item for _, item in histories[0]]
    assert [index for index, _ in histories[0]] == list(range(1, len(applied) + 1))
    assert max(Counter(net.commands("1")).values()) == 1, "no command twice"
    assert len(net.commands("1")) > 20
