"""Voters that are behind take on only what they can finish, and put off neither leases nor stops."""

from __future__ import annotations

import pytest

from actors.agent import read_window, server, writes
from actors.agent.messages import AgentRange
from actors.replica.messages import Propose, Range
from brain import commands
from fleet.ingress.records import SERVING, confirmation_key, confirmations_prefix
from fleet.network.records import MEMBERS
from fleet.records import ALIVE, ENDPOINTS, PLACES, STATES, key_of
from kernel.sim import Faults, World
from kernel.task import Wait

from ..stalls import large_fleet
from .test_streams import ON_A1, Site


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
