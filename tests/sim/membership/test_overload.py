"""Voters that are behind take on only what they can finish, and put off neither leases nor stops."""

from __future__ import annotations

import pytest

from actors.agent import read_window, server, writes
from actors.agent.messages import AgentPropose, AgentRange, AgentStatus
from actors.replica.messages import NO_SPACE, Propose, Range, ReplicaError
from argosy_core.rules.ingress.records import SERVING, confirmation_key, confirmations_prefix
from argosy_core.rules.network.records import MEMBERS
from argosy_core.rules.records import ALIVE, ENDPOINTS, PLACES, STATES, key_of
from argosy_core.store import commands
from kernel.sim import Faults, World
from kernel.task import Wait

from ..stalls import large_fleet
from .test_streams import ON_A1, PLAIN, Site


@pytest.fixture
def site():
    with large_fleet(0), World(1, Faults()) as world:
        site = Site(world)
        site.put(web_=ON_A1)
        site.do("unit.start", "web@0")
        site.wait(lambda: site.machine("a1").host.raft.view.is_large)
        yield site


def _ask(site, message):
    return site.machine("a1").host.raft.ask(message, block=False)


def test_a_refused_write_causes_no_reads(site, monkeypatch):
    before = site.requests()
    with monkeypatch.context() as patch:
        patch.setattr(writes, "_WAIT_S_MAX", -1)
        site.do("unit.start", "web@{1..5}", no_block=True)
        site.end("web@0")
        site.world.run(3)
        assert not site.running()
    site.wait(lambda: len(site.running()) == 5)
    site.wait(lambda: b'"failed"' in site.store.live[key_of(STATES, "a1", "web@0.service")].value)
    assert (site.requests() - before)["AgentRange"] == 0


def test_a_voter_that_is_behind_puts_off_starts_but_neither_leases_nor_stops(site, monkeypatch):
    lease = site.machine("a1").host.machine.view.id
    with monkeypatch.context() as patch:
        patch.setattr(server, "_QUEUED_S_MAX", -1)
        site.do("unit.start", "web@1", no_block=True)
        site.do("unit.destroy", "web@0", no_block=True)
        placements = _ask(site, Range(key_of(PLACES, "a1", "web@1.service")))
        grant = _ask(site, Propose(commands.lease_grant(7, 4_000)))
        site.world.run(1)
        assert not site.running() and key_of(STATES, "a1", "web@0.service") not in site.store.live
        assert placements.get(timeout=0) and grant.get(timeout=0)
        site.world.run(10)
    site.until("web@1")
    assert site.store.live[key_of(ALIVE, "a1")].lease == lease


def test_the_writes_of_a_stop_overtake_the_queue(site, monkeypatch):
    monkeypatch.setattr(writes, "TXN_OPERATIONS_MAX", 1)
    change = server.AgentServer.change

    def slowly(desk, *arguments):
        return Wait(lambda resume: desk.after(0.1, lambda: change(desk, *arguments).begin(resume)))

    def delete(key):
        return _ask(site, Propose(commands.txn([], [commands.delete(key)])))

    monkeypatch.setattr(server.AgentServer, "change", slowly)
    others = [delete(confirmation_key("m1", "old.service", "a1"))]
    others += [delete(key_of(MEMBERS, "net", "a1", f"{number}.service")) for number in range(20)]
    stop = delete(key_of(STATES, "a1", "gone.service"))
    assert site.world.run_until(lambda: stop.done, 2)
    assert stop.get(timeout=0)["succeeded"] and sum(other.done for other in others) <= 4
    site.wait(lambda: all(other.done and other.error is None for other in others), 3)


def test_an_agent_sends_its_reads_as_fast_as_the_voter_answers_them(site, monkeypatch):
    read, in_flight, most = server._SERVES[AgentRange], set(), []

    async def slowly(desk, machine, message):
        in_flight.add(message.key)
        most.append(len(in_flight))
        await desk.sleep(0.1)
        in_flight.remove(message.key)
        return await read(desk, machine, message)

    monkeypatch.setitem(server._SERVES, AgentRange, slowly)
    reads = [_ask(site, Range(key_of(ALIVE, str(number)))) for number in range(100)]
    placements = _ask(site, Range(key_of(PLACES, "a1", "web@0.service")))
    site.world.run(0.15)
    assert placements.get(timeout=0)[1]
    site.wait(lambda: all(answer.done and answer.error is None for answer in reads), 3)
    assert max(most) == read_window._READS_MAX + 1


def test_the_reads_of_a_lease_or_a_withdrawal_are_neither_queued_nor_refused(site, monkeypatch):
    read = server._SERVES[AgentRange]

    async def slowly(desk, machine, message):
        await desk.sleep(0.5)
        return await read(desk, machine, message)

    monkeypatch.setitem(server._SERVES, AgentRange, slowly)
    backlog = [_ask(site, Range(key_of(ALIVE, str(number)))) for number in range(50)]
    site.world.run(0.1)
    monkeypatch.setattr(server, "_QUEUED_S_MAX", -1)
    endpoint = key_of(ENDPOINTS, "web", "a1", "web@0.service")
    keys = [key_of(ALIVE, "a1"), SERVING, confirmations_prefix("a1", "web@0.service"), endpoint]
    urgent = [_ask(site, Range(key)) for key in keys]
    assert site.world.run_until(lambda: all(answer.done for answer in urgent), 0.6)
    assert [answer.error for answer in urgent] == [None] * len(keys)
    site.wait(lambda: backlog[-1].done)
    assert backlog[-1].error is not None


def test_refused_writes_are_repeated_with_backoff(site, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(writes, "_WAIT_S_MAX", -1)
        site.do("unit.start", "web@{1..5}", no_block=True)
        site.world.run(10)
        before = site.requests()
        site.world.run(16)
        assert 1 <= (site.requests() - before)["AgentPropose"] <= 4
    site.wait(lambda: len(site.running()) == 6, 10)


def test_states_that_change_during_that_backoff_add_no_retries(site, monkeypatch):
    site.do("unit.start", "web@{1..12}")
    with monkeypatch.context() as patch:
        patch.setattr(writes, "_WAIT_S_MAX", -1)
        for number in range(1, 13):
            site.end(f"web@{number}")
            site.world.run(0.7)
        before = site.requests()
        site.world.run(16)
        assert 1 <= (site.requests() - before)["AgentPropose"] <= 4
    site.wait(lambda: b'"failed"' in site.store.live[key_of(STATES, "a1", "web@12.service")].value, 10)


def test_the_end_of_a_unit_does_not_wait_for_that_backoff(site, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(writes, "_WAIT_S_MAX", -1)
        site.do("unit.start", "web@1", no_block=True)
        site.world.run(20)
        site.do("unit.destroy", "web@0", no_block=True)
        site.world.run(1)
    site.wait(lambda: key_of(STATES, "a1", "web@0.service") not in site.store.live, 1)


def test_the_machines_of_a_small_cluster_do_not_back_off(monkeypatch):
    with World(1, Faults()) as world:
        site = Site(world)
        site.put(web_=ON_A1)
        with monkeypatch.context() as patch:
            patch.setattr(writes, "_WAIT_S_MAX", -1)
            site.do("unit.start", "web@0", no_block=True)
            world.run(20)
        site.wait(site.running, 1)


@pytest.fixture
def three_voters():
    """The agent's lease rests, and it asks a follower."""
    with large_fleet(0), World(1, Faults()) as world:
        site = Site(world, voters=3)
        agent = site.machine("a1").host.raft.actor_inbox.actor
        site.wait(lambda: agent._is_resting)
        agent._choose()
        world.run(1)
        yield site


def _voters(site):
    return site.machine("a1").host.raft.view


def _delay(monkeypatch, kind, seconds):
    serve = server._SERVES[kind]

    async def slowly(desk, machine, message):
        await desk.sleep(seconds)
        return await serve(desk, machine, message)

    monkeypatch.setitem(server._SERVES, kind, slowly)


def test_an_agent_whose_lease_rests_waits_for_a_slow_follower(three_voters, monkeypatch):
    site = three_voters
    site.put(web_=ON_A1)
    for kind in (AgentRange, AgentPropose, AgentStatus):
        _delay(monkeypatch, kind, 9)
    before, failovers = site.requests(), _voters(site).failovers
    [mirror] = site.mirrors([PLAIN])
    site.do("unit.start", "web@0", no_block=True)
    site.wait(lambda: mirror.ready, 10)
    assert (site.requests() - before)["AgentRange"] == 1
    site.wait(site.running, 30)
    assert _voters(site).failovers == failovers


def test_it_stops_waiting_when_that_follower_loses_power(three_voters, monkeypatch):
    site = three_voters
    with monkeypatch.context() as patch:
        _delay(patch, AgentRange, 9)
        read = _ask(site, Range(PLAIN))
        site.world.run(0.1)
    site.machine(_voters(site).asked).crash()
    assert site.world.run_until(lambda: read.done, 5)
    assert read.error is None


def test_it_leaves_a_busy_leader_and_does_not_return(three_voters, monkeypatch):
    site, leader = three_voters, three_voters.fleet.leader().name
    _voters(site).asked = leader
    monkeypatch.setattr(server, "_QUEUED_S_MAX", -1)
    refused = _ask(site, Range(PLAIN))
    site.wait(lambda: refused.done)
    for _ in range(10):
        assert _voters(site).asked != leader
        site.machine("a1").host.raft.actor_inbox.actor._fail_over()
        site.world.run(4)


def test_it_leaves_a_follower_whose_disk_is_full(three_voters, monkeypatch):
    site, full = three_voters, _voters(three_voters).asked

    async def refuse(*_):
        raise ReplicaError(NO_SPACE, "the disk is full")

    monkeypatch.setitem(server._SERVES, AgentRange, refuse)
    refused = _ask(site, Range(PLAIN))
    site.wait(lambda: refused.done)
    assert _voters(site).asked != full


def test_it_turns_to_the_leader_if_it_reaches_no_follower(three_voters):
    site, leader = three_voters, three_voters.fleet.leader().name
    followers = [voter.name for voter in site.voters if voter.name != leader]
    site.world.cut = {pair for name in followers for pair in (("a1", name), (name, "a1"))}
    site.put(web_=ON_A1)
    site.wait(lambda: _voters(site).asked == leader, 15)
    site.do("unit.start", "web@0", no_block=True)
    site.wait(site.running, 30)
