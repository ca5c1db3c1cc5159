"""Work that is batched or split because a large fleet has much of it."""

from __future__ import annotations

from typing import Any

import pytest

from actors import store_client
from actors.leader.scheduling import scheduler
from actors.local.states import CLAIM_PAUSE_S_MAX, UnitStates
from actors.local.store import StoreAccess
from actors.machine import Machine
from actors.replica.expiry import REVOKE_KEYS
from actors.replica.messages import Propose, TransferLeadership
from actors.store_client import StoreClient
from argosy.control.handlers.unit import listings
from argosy_core.rules.records import PLACES
from argosy_core.store.locks import SEMAPHORES
from argosy_core.store.store import Item, prefix_end
from kernel.sim import Faults, World

from ..stage import Stage


@pytest.mark.parametrize(("is_refused", "expected"), [(False, [5]), (True, [5, 1, 1, 1, 1, 1])])
def test_units_are_claimed_together_and_alone_after_a_refusal(
    monkeypatch: pytest.MonkeyPatch, is_refused: bool, expected: list[int]
) -> None:
    write, claims = StoreAccess.write, []

    async def counted(store: StoreAccess, steps: list[Any], conditions: Any = None) -> int:
        if any(condition[1] == "create" for condition in conditions or ()):
            claims.append(len(steps))
            if is_refused and len(steps) > 1:
                return 0
        return await write(store, steps, conditions)

    monkeypatch.setattr(StoreAccess, "write", counted)
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web_="[X-Fleet]\nMachineID=m2")
        stage.do("unit.start", "web@{1..5}")
    assert claims == expected


@pytest.mark.parametrize("host", [1, 3], ids=["voter", "agent"])
def test_a_mirror_that_is_read_in_pages_shows_one_revision(monkeypatch: pytest.MonkeyPatch, host: int) -> None:
    keys = [SEMAPHORES + b"test/%02d" % n for n in range(20)]
    copies: list[dict[bytes, Item]] = []

    class Reader(StoreClient):
        def on_start(self) -> None:
            self.mirror(keys[0][:-2], lambda items: copies.append(dict(items)))

    class Writer(StoreClient):
        def on_start(self) -> None:
            self.start_task(self.write())

        async def write(self) -> None:
            while not copies:
                await self.change(["txn", [], [["put", key, b""] for key in keys], []])

    with World(1, Faults()) as world:
        hosts = [machine.host for machine in Stage(world, 1, agents=1).fleet.machines]
        monkeypatch.setattr(store_client, "PAGE_KEYS", 2)
        hosts[0].system.spawn(Writer, hosts[0].raft, name="writer")
        world.run(0.2)
        hosts[host].system.spawn(Reader, hosts[host].raft, name="reader")
        assert world.run_until(lambda: bool(copies), 10)
    assert list(copies[0]) == keys and len({item.mod for item in copies[0].values()}) == 1


def test_a_new_leader_places_new_units_before_it_checks_old_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web_="")
        stage.do("unit.start", "web@{1..100}")
        monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 1)
        monkeypatch.setattr(scheduler, "DEBOUNCE_S", 0.5)
        follower = next(machine for machine in stage.fleet.machines if not machine.host.raft.view.leads)
        leader = next(machine for machine in stage.fleet.machines if machine.host.raft.view.leads)
        leader.host.raft.ask(TransferLeadership(follower.host.raft.view.machine), block=False)
        assert world.run_until(lambda: follower.host.raft.view.leads, 5)
        world.run(2)
        stage.do("unit.start", "web@new", no_block=True)
        assert world.run_until(lambda: bool(stage.where("web@new")), 5)


def test_leases_with_many_keys_end_in_several_entries() -> None:
    with World(1, Faults()) as world:
        raft = Stage(world, 1).fleet.machines[0].host.raft
        leases = range(1, 51)
        for lease in leases:
            raft.ask(Propose(["lease_grant", lease, 2_000]), block=False)
        for lease in leases:
            puts = [["put", b"/%d/%d" % (lease, n), b"", lease] for n in range(100)]
            raft.ask(Propose(["txn", [], puts, []]), block=False)
        world.run(4)
        store = raft.view.store
        assert store.leases.keys().isdisjoint(leases)
        assert max(len(event.changes) for event in store.events) == REVOKE_KEYS


def test_a_claim_that_waits_for_the_store_polls_with_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    may_claim, polls = UnitStates._may_claim, []

    def counted(states: UnitStates, *claim: Any) -> bool:
        states._revisions_known = len(polls) > 10
        polls.append(world.now)
        return may_claim(states, *claim)

    monkeypatch.setattr(UnitStates, "_may_claim", counted)
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web="")
        stage.do("unit.start", "web")
    assert polls[10] - polls[9] == pytest.approx(CLAIM_PAUSE_S_MAX, abs=0.05)


def test_claims_that_wait_for_a_slow_read_share_one_write(monkeypatch: pytest.MonkeyPatch) -> None:
    read, write, claims = StoreAccess.list, StoreAccess.write, []

    async def slow(store, prefix):
        await store._turns.sleep(2)
        return await read(store, prefix)

    async def counted(store, steps, conditions=None):
        if any(condition[1] == "create" for condition in conditions or ()):
            claims.append(len(steps))
        return await write(store, steps, conditions)

    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web_="[X-Fleet]\nMachineID=m2")
        monkeypatch.setattr(StoreAccess, "list", slow)
        monkeypatch.setattr(StoreAccess, "write", counted)
        machine = stage.fleet.machines[1].host.machine.actor_inbox.actor
        machine.in_turn(machine._states._read_revisions)()
        for number in range(5):
            stage.do("unit.start", f"web@{number}", no_block=True)
            world.run(0.1)
        assert world.run_until(lambda: all(stage.where(f"web@{number}") for number in range(5)), 5)
    assert claims == [5]


def test_the_scheduler_waits_a_limited_time_for_lagging_machines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 2)
    monkeypatch.setattr(scheduler, "UNCONFIRMED_MAX", 4)
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(web_="")
        store = stage.fleet.machines[0].host.raft.view.store
        began = world.now
        stage.do("unit.start", "web@{1..12}")
        assert world.now - began < scheduler.UNCONFIRMED_S

        monkeypatch.setattr(Machine, "_assign", lambda machine, name, placement: None)
        stage.do("unit.start", "web@{13..24}", no_block=True)
        world.run(scheduler.UNCONFIRMED_S / 2)
        assert len(store.range(PLACES, prefix_end(PLACES))) == 12 + 4
        world.run(3 * scheduler.UNCONFIRMED_S)
        assert len(store.range(PLACES, prefix_end(PLACES))) == 24


@pytest.mark.parametrize("lost", ["a1", "a2"])
def test_a_large_fleet_waits_longer_for_claims_until_a_machine_is_lost(monkeypatch, lost) -> None:
    monkeypatch.setattr("argosy_core.rules.cluster.leases.LARGE_FLEET", 1)
    monkeypatch.setattr(scheduler, "UNCONFIRMED_MAX", 1)
    with World(1, Faults()) as world:
        stage = Stage(world, 1, agents=2)
        stage.put(slow="[X-Fleet]\nMachineID=a1", web="[X-Fleet]\nMachineID=m1")
        agent = stage.fleet.machines[3]
        monkeypatch.setattr(agent.host.machine.actor_inbox.actor, "_assign", lambda name, placement: None)
        stage.do("unit.start", "slow", no_block=True)
        world.run(0.5)
        stage.do("unit.start", "web", no_block=True)
        world.run(2 * scheduler.UNCONFIRMED_S)
        assert not stage.where("web")
        stage.machine(lost).crash()
        assert world.run_until(lambda: bool(stage.where("web")), 6)


def test_lost_units_overtake_a_large_deployment(monkeypatch) -> None:
    monkeypatch.setattr(scheduler, "PASS_UNITS_MAX", 1)
    monkeypatch.setattr(scheduler, "UNCONFIRMED_MAX", 1)
    with World(1, Faults()) as world:
        about = {"metadata": {"role": "web"}}
        stage = Stage(world, 1, agents=2, a1=about, a2=about)
        stage.put(slow_="[X-Fleet]\nMachineID=m1", web="[X-Fleet]\nMachineMetadata=role=web")
        stage.do("unit.start", "web")
        monkeypatch.setattr(stage.machine("m1").host.machine.actor_inbox.actor, "_assign", lambda name, placement: None)
        stage.do("unit.start", "slow@{1..20}", no_block=True)
        stage.machine(stage.where("web")).crash()
        stage.wait(lambda: stage.log().count("+web") == 2, 10)


def test_the_scheduler_does_not_wait_for_the_claim_of_a_destroyed_unit(monkeypatch) -> None:
    monkeypatch.setattr(scheduler, "UNCONFIRMED_MAX", 2)
    with World(1, Faults()) as world:
        stage = Stage(world, 1)
        stage.put(slow_="[X-Fleet]\nMachineID=m1", web="[X-Fleet]\nMachineID=m2")
        monkeypatch.setattr(stage.machine("m1").host.machine.actor_inbox.actor, "_assign", lambda name, placement: None)
        for verb, unit in (("start", "slow@1"), ("destroy", "slow@1"), ("start", "slow@2"), ("start", "web")):
            stage.do(f"unit.{verb}", unit, no_block=True)
            world.run(0.3)
        assert stage.where("web") == "m2"


def test_few_machines_get_placements_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each costs the voters as many requests for one unit as for a series."""
    monkeypatch.setattr(scheduler, "PASS_MACHINES", 1)
    monkeypatch.setattr(scheduler, "UNCONFIRMED_MACHINES_MAX", 1)
    with World(1, Faults()) as world:
        stage = Stage(world, 1, 3)
        stage.put(web_="")
        store = stage.fleet.machines[0].host.raft.view.store
        began = world.now
        stage.do("unit.start", "web@{1..6}")
        assert world.now - began < scheduler.UNCONFIRMED_S

        monkeypatch.setattr(Machine, "_assign", lambda machine, name, placement: None)
        stage.do("unit.start", "web@{7..12}", no_block=True)
        world.run(scheduler.UNCONFIRMED_S / 2)
        assert len(store.range(PLACES, prefix_end(PLACES))) == 6 + 2
        world.run(3 * scheduler.UNCONFIRMED_S)
        assert len(store.range(PLACES, prefix_end(PLACES))) == 12


def test_long_listings_take_many_turns_and_show_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(2, Faults()) as world:
        stage = Stage(world, 2, size=1)
        stage.put(web_="", idle="")
        stage.do("unit.start", *(f"web@{number}" for number in range(11)))
        verbs = ("unit.list", "unit.files", "unit.records")

        def listed() -> list[list[tuple[str, str]]]:
            return [[(row["unit"], row["desired"]) for row in stage.fleet.do(verb)] for verb in verbs]

        at_once, steps, rows_of = listed(), [], listings.rows_of
        monkeypatch.setattr("actors.pace.TURN_ROWS", 3)
        monkeypatch.setattr("actors.replica.window.PAGE_KEYS", 4)
        monkeypatch.setattr("argosy.control.control.TURN_ROWS", 5)
        monkeypatch.setattr(listings, "rows_of", lambda *given: steps.append(world.steps) or rows_of(*given))
        assert listed() == at_once
        assert list(map(len, at_once)) == [12, 13, 13]
        assert max(map(steps.count, steps)) == 3
