"""Commands that wait for the cluster's work outlast a stall of the voters, such as new daemons cause when they start."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.replica.messages import NO_LEADER
from argosy_core.rules.storage.cluster import CLUSTER
from kernel.sim import Faults, World

from ..storage.test_servers import Site

#: Seconds of a stall, which are more than one read may take.
STALL_S = 7.0


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def begin(site: Site, verb: str, **arguments: Any) -> Any:
    """Send a command to the leader, and return its pending answer once it has recorded its change."""
    store = site.fleet.leader().host.raft.view.store
    before = store.live.get(CLUSTER)
    answer = site.send(verb, **arguments)
    site.wait(lambda: store.live.get(CLUSTER) != before)
    assert not answer.done
    return answer


def stall_followers(site: Site, seconds: float) -> None:
    leader = site.fleet.leader()
    for machine in site.fleet.machines:
        if machine is not leader:
            machine.pause(seconds)


def test_the_storage_is_enabled_and_disabled_through_a_stall(world: World) -> None:
    site = Site(world)
    for verb, state in (("storage.enable", "healthy"), ("storage.disable", "disabled")):
        answer = begin(site, verb)
        stall_followers(site, STALL_S)
        site.wait(lambda answer=answer: answer.done, 90)
        assert answer.error is None
        site.reach(state)


def test_a_command_gives_up_at_its_deadline_if_the_quorum_stays_away(world: World) -> None:
    site = Site(world)
    began = world.now
    answer = begin(site, "storage.enable", within=20.0)
    stall_followers(site, 60)
    site.wait(lambda: answer.done, 30)
    assert answer.error.code == NO_LEADER
    assert world.now - began >= 20
