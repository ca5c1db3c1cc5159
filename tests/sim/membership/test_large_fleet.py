"""Agents of a large fleet ask little of the voters, ask no more when those are slow, and still fail over quickly."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator
from typing import Any

import pytest

from actors.agent import agent, server, streams, writes
from actors.agent.messages import AgentRange, AgentStatus, AgentStream
from actors.replica import presence
from actors.replica.messages import NO_LEADER, KeepAlive, Propose, Range, ReplicaError, ReplicaUp, TransferLeadership
from argosy_core.rules.cluster.grace import PAST_STALLS, PastStalls
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.records import ALIVE, key_of
from argosy_core.store import commands
from argosy_core.store.store import StoreError
from kernel.actor import AskTimeout
from kernel.mailbox import Promise
from kernel.sim import Faults, World

from ..scheduling.test_stalls import ON_AGENTS, STRICT, WEB, on, ready, run, stored
from ..stage import Stage
from ..stalls import large_fleet

LONG_LEASES = pytest.mark.parametrize("stage", [server.LEASE_MS_LONGEST], indirect=True, ids=["long"])


@pytest.fixture
def stage(request: pytest.FixtureRequest) -> Iterator[Stage]:
    about = {"metadata": {"role": "agent"}}
    with large_fleet(getattr(request, "param", 0)), World(3, Faults()) as world:
        stage = ready(world, agents=2, a1=about, a2=about)
        world.run(6)
        yield stage


def _desks(stage: Stage) -> list[Any]:
    return [voter.host.desk.actor_inbox.actor for voter in stage.fleet.machines[:3]]


def _requests(stage: Stage, kind: str, seconds: float) -> int:
    before = sum(desk.asked.get(kind, 0) for desk in _desks(stage))
    stage.world.run(seconds)
    return sum(desk.asked.get(kind, 0) for desk in _desks(stage)) - before


def test_quiet_watches_are_not_repeated_and_still_deliver(stage: Stage) -> None:
    assert _requests(stage, "AgentStream", agent.VOTERS_S + 5) == 0
    run(stage, web=WEB + on("a1"))
    assert stage.where("web") == "a1"


def test_a_lost_request_for_events_is_repeated(stage, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, AgentStream, lambda *_: Promise())
        run(stage, first=WEB + on("a1"))
    stage.put(second=WEB + on("a1"))
    stage.do("unit.start", "second", no_block=True)
    stage.wait(lambda: stage.where("second"), agent.VOTERS_S + 1)


def test_only_agents_with_exclusive_units_renew_twice_a_second(stage: Stage) -> None:
    assert _requests(stage, "KeepAlive", 6) == 2 * 4
    assert not stage.fleet.leader().host.raft.actor_inbox.actor.expiry.misses_machine()
    run(stage, solo=STRICT + on("a1"))
    assert _requests(stage, "KeepAlive", 6) == 4 + 12
    assert stage.log() == ["+solo"]


def test_late_renewals_cause_no_other_work(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(presence, "_LATE_MAX", 0)
    run(stage, web=WEB + ON_AGENTS)
    stage.world.run(1)
    store, lease = stage.fleet.leader().host.raft.view.store, stage.machine("a1").host.machine.view
    revision = store.revision
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, KeepAlive, lambda *_: Promise())
        assert _requests(stage, "KeepAlive", 13) <= 2 * 2 * 9  # each may be tried at a second voter
        assert not lease.held
    assert _requests(stage, "AgentRange", 8) == 0
    assert lease.held and store.revision == revision and stage.log() == ["+web"]


def test_agents_stay_with_a_voter_that_is_slow_at_times(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    delays, renew = itertools.cycle([0.0, 1.8, 0.0, 2.3]), server._SERVES[KeepAlive]

    async def renew_late(desk: server.AgentServer, machine: str, message: KeepAlive) -> Any:
        await desk.sleep(next(delays) if machine == "a1" else 0)
        return await renew(desk, machine, message)

    monkeypatch.setitem(server._SERVES, KeepAlive, renew_late)
    assert _requests(stage, "AgentStream", 12) == 0
    assert _requests(stage, "KeepAlive", 12) == 2 * 8


def test_all_units_start_although_claims_arrive_faster_than_they_are_committed(stage, monkeypatch) -> None:
    commit = writes.SharedWrites._commit

    async def slowly(shared, batch):
        await shared._owner.sleep(2)
        return await commit(shared, batch)

    monkeypatch.setattr(writes.SharedWrites, "_commit", slowly)
    monkeypatch.setattr(writes, "TXN_OPERATIONS_MAX", 1)
    monkeypatch.setattr(stage.machine("a1").host.machine.actor_inbox.actor._states._claims, "_writes_max", 1)
    stage.put(web_=WEB + on("a1"))
    stage.do("unit.start", "web@{1..40}", no_block=True)
    stage.wait(lambda: len(stage.log()) == 40, 90)
    assert stage.machine("a1").host.raft.view.failovers == 0


def test_voters_catch_up_with_a_backlog_of_reads(stage, monkeypatch) -> None:
    read, busy_until = server._SERVES[AgentRange], stage.world.now + 10

    async def read_in_turn(desk, machine, message):
        nonlocal busy_until
        busy_until = max(busy_until, stage.world.now) + 1.5
        await desk.sleep(busy_until - stage.world.now)
        return await read(desk, machine, message)

    monkeypatch.setitem(server._SERVES, AgentRange, read_in_turn)
    for name in ("a1", "a2"):
        stage.machine(name).host.system.publish(ReplicaUp())  # as when their watches have fallen behind a compaction
    stage.put(one=WEB + on("a1"), two=WEB + on("a2"))
    stage.do("unit.start", "one", "two", no_block=True)
    stage.wait(lambda: sorted(stage.log()) == ["+one", "+two"] and busy_until < stage.world.now - 5, 240)


def _failing(error):
    async def fail(*_):
        raise error

    return fail


def test_a_voter_that_is_behind_refuses_reads_but_keeps_leases_and_watches(stage, monkeypatch) -> None:
    stage.machine("a1").host.raft.actor_inbox.actor._choose()  # a follower: it would leave a leader that is behind
    stage.world.run(2 * agent.POLL_S)
    with monkeypatch.context() as patch:
        patch.setattr(server, "_QUEUED_S_MAX", -1, raising=False)
        with pytest.raises(ReplicaError, match="too many requests"):
            _read(stage, 0.2).get(timeout=0)
        assert _requests(stage, "AgentStatus", 2 * agent.VOTERS_S) <= 2 * 2
        stage.machine("a2").crash()
        assert _requests(stage, "AgentStream", 1.5 * streams.UNUSED_S) == 0
        assert sum(desk._streams.watches for desk in _desks(stage)) == len(
            stage.machine("a1").host.raft.actor_inbox.actor._follows
        )
    run(stage, web=WEB + on("a1"))
    assert stage.machine("a1").host.raft.view.failovers == 0


def test_refused_renewals_are_retried_with_backoff(stage, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, KeepAlive, _failing(ReplicaError(NO_LEADER, "no leader")))
        assert _requests(stage, "KeepAlive", 8) < 80
    run(stage, web=WEB + on("a1"))


def test_a_watch_that_times_out_at_the_voter_causes_no_reads(stage, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, AgentStream, _failing(AskTimeout("the Raft peer is busy")))
        run(stage, first=WEB + on("a1"))
        assert _requests(stage, "AgentRange", 3) == 0
    run(stage, second=WEB + on("a1"))


def test_the_units_of_a_late_crowd_are_read_once(stage, monkeypatch) -> None:
    run(stage, web=WEB + on("a1"), solo=STRICT + on("a2"))
    places, read = presence.Presence._places, []
    monkeypatch.setattr(presence, "_LATE_MAX", 0)
    monkeypatch.setattr(presence.Presence, "_places", lambda one, late: read.append(late.id) or places(one, late))
    monkeypatch.setitem(server._SERVES, KeepAlive, lambda *_: Promise())
    stage.machine("a2").pause(30)
    stage.world.run(20)
    assert sorted(read) == ["a1", "a2"]
    assert stored(stage, ALIVE + b"a") == [key_of(ALIVE, "a1")]


def test_the_leader_knocks_at_a_machine_that_has_just_joined(stage, monkeypatch) -> None:
    leader = stage.fleet.leader().host.raft.actor_inbox.actor.expiry.presence
    monkeypatch.setattr(leader._net, "silent_s", lambda _: math.inf)  # there is no link yet
    stage.wait(lambda: not leader._suspects)
    leader._addresses, leader._records_read_at = {}, leader._now - 1
    stage.machine("a1").pause(15)
    stage.world.run(10)
    assert key_of(ALIVE, "a1") in stored(stage, ALIVE)


def _read(stage, seconds):
    """Read the lease of another machine; that of its own would be urgent."""
    answer = stage.machine("a1").host.raft.ask(Range(key_of(ALIVE, "a2")), block=False)
    stage.world.run(seconds)
    return answer


def test_a_read_that_is_refused_delays_no_other(stage, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, AgentRange, _failing(StoreError("damaged_secret", "it cannot be decrypted")))
        with pytest.raises(StoreError):
            _read(stage, 0.2).get(timeout=0)
    assert _read(stage, 0.2).get(timeout=0)[1]


@pytest.mark.parametrize("sign", ["read", "write"])
def test_waiting_reads_succeed_once_the_voters_have_recovered(stage, monkeypatch, sign) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(server._SERVES, AgentRange, lambda *_: Promise())
        with pytest.raises(ReplicaError):
            _read(stage, 6.1).get(timeout=0)
    waiting = [_read(stage, 0.01) for _ in range(3)]
    if sign == "write":
        run(stage, web=WEB + on("a1"))
    stage.world.run(1 if sign == "write" else 5)
    assert all(answer.get(timeout=0)[1] for answer in waiting)


def test_an_agent_leaves_a_paused_voter_within_its_lease(stage: Stage) -> None:
    host = stage.machine("a1").host
    for _ in range(3):
        stage.machine(host.raft.view.asked).pause(8)
        assert not stage.world.run_until(lambda: stage.world.now > host.machine.view._end(), 20.4)


@pytest.mark.parametrize(("late_max", "delay_s"), [(1, 10), (0, 60)], ids=["alone", "in a crowd"])
def test_the_stall_of_an_agent_is_recorded_if_it_lasts(
    stage: Stage, late_max: int, delay_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(presence, "_LATE_MAX", late_max)
    stage.machine("a1").pause(100)
    stage.world.run(delay_s)
    assert not stored(stage, STALLS) and len(stored(stage, ALIVE)) == 5
    stage.wait(lambda: stored(stage, STALLS), LEASE_S)


@pytest.mark.parametrize("pause_s", [70.0, 70.3, 70.6, 70.9])
def test_a_stall_in_a_crowd_is_charged_once(stage: Stage, pause_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(presence, "_LATE_MAX", 0)
    stage.machine("a1").pause(pause_s)
    stage.wait(lambda: stored(stage, STALLS), pause_s)
    stage.wait(lambda: not stored(stage, STALLS), 15)
    assert not stage.world.run_until(lambda: bool(stored(stage, STALLS)), 5)
    past = stage.fleet.leader().host.raft.view.store.live[key_of(PAST_STALLS, "a1")]
    assert PastStalls.load(past.value).used_ms / 1000 == pytest.approx(pause_s, abs=LEASE_S)


def test_a_machine_that_registers_at_the_end_of_its_new_lease_keeps_it(stage: Stage) -> None:
    raft, key = stage.fleet.leader().host.raft, key_of(ALIVE, "a1")
    stage.machine("a1").pause(20)
    steps = [
        (commands.lease_grant(7, 4000), 3.6),
        (commands.put(b"/other", b""), 0.3),  # the leader reads the machines' leases after it
        (commands.put_leased(key, raft.view.store.live[key].value, 7), 3.0),
    ]
    for command, seconds in steps:
        raft.ask(Propose(command), block=False)
        stage.world.run(seconds)
    assert raft.view.store.live[key].lease == 7


def test_only_units_that_need_no_fence_start_while_renewals_are_late(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(server._SERVES, KeepAlive, lambda *_: Promise())
    stage.put(web=WEB + on("a1"), solo=STRICT + on("a2"))
    stage.world.run(5)
    stage.do("unit.start", "web", "solo", no_block=True)
    stage.world.run(0.5)
    assert stage.log() == ["+web"]


@pytest.mark.parametrize("how", ["power", "process"])
def test_rare_renewals_do_not_delay_a_failover(stage: Stage, how: str) -> None:
    run(stage, web=WEB + ON_AGENTS)
    stage.machine(stage.where("web")).crash(power=how == "power")
    stage.wait(lambda: stage.log().count("+web") == 2, LEASE_S + 0.5)


@LONG_LEASES
def test_an_agent_leaves_a_dead_voter_before_the_units_of_that_voter_move(stage: Stage) -> None:
    voters = stage.machine("a1").host.raft.view
    dead = voters.asked
    stage.world.partition({dead})
    stage.wait(lambda: voters.asked != dead, LEASE_S - 0.5)


@LONG_LEASES
def test_an_agent_that_is_lost_with_the_leader_does_not_keep_its_long_lease(stage: Stage) -> None:
    run(stage, web=WEB + ON_AGENTS)
    machine = stage.machine(stage.where("web"))
    for voter in machine.host.raft.view.addresses:  # a simulated link has no handshake
        machine.host.router.ref(voter, "desk").ask(AgentStatus())
    stage.fleet.leader().host.raft.tell(TransferLeadership(machine.host.raft.view.asked))
    stage.world.run(6)  # its links to the other voters are idle
    machine.crash()
    stage.fleet.leader().crash()
    stage.wait(lambda: stage.log().count("+web") == 2, LEASE_S + 2)
