"""Machines without a vote in the simulator: chaos, one silent voter, thousands of keys, rights."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from actors.agent import agent, range_logs, server
from actors.agent import rights as agent_rights
from actors.agent.errors import NotAllowed
from actors.agent.messages import AgentRange, AgentStatus, AgentStream
from actors.agent.rights import check_command, check_range, permitted
from actors.operator.command import Command
from actors.replica.messages import KeepAlive, Propose, Query, Range, TimeToLive
from actors.store_client import to_json
from argosy_core.rules.deploy.rollout import Phase
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    ORDERS,
    PLACES,
    ROLLOUTS,
    SECRETS,
    STATES,
    UNITS,
    VERSIONS,
    key_of,
)
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import Store, prefix_end
from kernel.mailbox import Promise
from kernel.sim import Faults, World
from transport.router import FromAgent

from ..fleet import UNIT, Fleet, FleetFailure, play
from ..seeds import few_of
from ..slots import Publisher


#: Seed 14: the claim of an earlier incarnation was applied after the states of the next one.
@pytest.mark.parametrize("seed", few_of([14, *range(12)], 2))
def test_the_invariants_hold_with_agents(seed: int) -> None:
    """Three voters and three agents under crashes, pauses, partitions and operators; see ``fleet.play``."""
    play(seed, agents=3)


def _fleet(world: World, agents: int = 1) -> Fleet:
    fleet = Fleet(1, 3, world, agents=agents)
    fleet.start()
    return fleet


def _unit_on_agent(fleet: Fleet) -> None:
    fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT + "[X-Fleet]\nMachineID=a1\n"}])
    fleet.do("unit.start", units=["u.service"])


def _asked(fleet: Fleet, name: str = "a1") -> Any:
    [machine] = [m for m in fleet.machines if m.name == name]
    return machine.host.raft.view


@pytest.mark.parametrize("how", ["pause", "crash", "cut"])
def test_a_voter_falls_silent_and_no_unit_of_its_agents_is_touched(how: str) -> None:
    """Another voter answers before the lease can expire, however the first one failed."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        _unit_on_agent(fleet)
        for _ in range(3):
            starts = fleet.books.starts
            [silent] = [m for m in fleet.machines if m.name == _asked(fleet).asked]
            if how == "pause":
                silent.pause(15)
            elif how == "crash":
                silent.crash()
            else:
                world.cut = set({("a1", silent.name), (silent.name, "a1")})
            world.run(12)
            assert _asked(fleet).asked != silent.name
            assert fleet.books.starts == starts and fleet.books.running["u.service"], "its unit was stopped"
            world.heal()
            if not silent.alive:
                silent.start()
            world.run(8)
        assert _asked(fleet).failovers >= 3


@pytest.mark.parametrize("what", ["the claim", "the end"])
def test_an_abandoned_write_changes_nothing(what: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A voter applies a write of a machine's earlier incarnation only after the next one has reported.

    Applied late, a claim would hide that the unit runs, and a stop would let another machine start it.
    """
    from actors.agent import server

    held: list[Any] = []
    serve = server.AgentServer._propose

    def hold(self: Any, machine: str, message: Any) -> Any:
        first = message.command[2][0] if message.command[0] == "txn" and message.command[2] else []
        wanted = ["put", "delete"][what == "the end"]
        if not held and first and first[0] == wanted and first[1] == STATES + b"a1/u.service":
            held.append(message.command)
            return Promise()  # which nobody answers
        return serve(self, machine, message)

    monkeypatch.setitem(server._SERVES, server.AgentPropose, hold)
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        [a1] = [m for m in fleet.machines if m.name == "a1"]
        fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT + "[X-Fleet]\nMachineID=a1\n"}])
        if what == "the end":
            fleet.do("unit.start", units=["u.service"])
            fleet.command("unit.unload", units=["u.service"], no_block=True)
        else:
            fleet.command("unit.start", units=["u.service"], no_block=True)
        assert world.run_until(lambda: bool(held), 20.0)
        a1.crash(power=False)
        world.run(0.5)
        a1.start()
        fleet.do("unit.start", units=["u.service"])
        before = fleet.do("unit.list")
        fleet._until(lambda m: m.host.raft.ask(Propose(held[0]), block=False), 10.0, "what was held")
        world.run(3.0)
        assert [(row["active"], row["machine"]) for row in fleet.do("unit.list")] == [("active", "a1")], before
        stored = fleet._until(
            lambda m: m.host.raft.ask(Range(STATES + b"a1/u.service", linearizable=True), block=False),
            10.0,
            "the state",
        )
        assert b'"active":"active"' in stored[1][0][1].value


def test_an_agent_that_never_asks_another_voter_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The scenario above fails if the agent never switches to another voter."""

    def _stay(actor: Any) -> None:
        actor._voters.asked = actor._voters.asked or min(actor._voters.addresses)

    monkeypatch.setattr(agent.Agent, "_choose", _stay)
    with pytest.raises((AssertionError, FleetFailure)):
        test_a_voter_falls_silent_and_no_unit_of_its_agents_is_touched("crash")


def test_an_agent_reads_more_than_one_answer_holds(monkeypatch: pytest.MonkeyPatch) -> None:
    """A range arrives in pages of one revision, and a watch continues over many answers."""
    from actors.agent import server

    monkeypatch.setattr(server, "ANSWER_KEYS_MAX", 7)
    monkeypatch.setattr(server, "ANSWER_BYTES_MAX", 400)
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        names = [f"u@{n}.service" for n in range(60)]
        fleet.do("unit.submit", files=[{"name": "u@.service", "content": UNIT + "[X-Fleet]\nMachineID=a1\n"}])
        fleet.do("unit.start", units=names, seconds=60.0)
        mine = PLACES + b"a1/"
        answers: list[Any] = []
        [machine] = [m for m in fleet.machines if m.name == "a1"]
        future = machine.host.raft.ask(Range(mine, prefix_end(mine)), block=False)
        future.on_done(lambda f: answers.append(f.value))
        world.run(2)
        assert [key[len(mine) :].decode() for key, _ in answers[0][1]] == sorted(names)


def test_requests_beyond_an_agents_rights_are_refused() -> None:
    """Over the wire, not only in the rules: the store stays as it was."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        _unit_on_agent(fleet)
        [machine] = [m for m in fleet.machines if m.name == "a1"]
        told: list[Any] = []
        for message in (
            Propose(["delete", UNITS + b"u.service"]),
            Range(SECRETS + b"password"),
            Range(UNITS, prefix_end(UNITS)),
        ):
            machine.host.raft.ask(message, block=False).on_done(lambda f: told.append(f.error))
        world.run(4)
        assert [getattr(error, "code", None) for error in told] == ["not_allowed"] * 3
        assert fleet.do("unit.cat", unit="u.service")


def test_an_agent_neither_sees_nor_ends_the_lease_of_another_machine() -> None:
    """It sees only its own lease; requests with another lease's id, learned elsewhere, are refused."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, agents=2)
        _unit_on_agent(fleet)
        world.run(2)
        by_name = {machine.name: machine for machine in fleet.machines}
        lease = by_name["a1"].host.machine.view.id
        own = by_name["a2"].host.machine.view.id
        told: list[Any] = []

        def ask(message: Any) -> Any:
            future = by_name["a2"].host.raft.ask(message, block=False)
            future.on_done(lambda f: told.append(f.error or f.value))
            assert world.run_until(lambda: bool(told), 10.0)
            return told.pop()

        _, items = ask(Range(ALIVE, prefix_end(ALIVE)))
        assert len(items) == 5 and {item.lease for _, item in items} == {0, own}
        for message in (
            Propose(["lease_revoke", [lease]]),
            KeepAlive([lease]),
            TimeToLive(lease),
            Propose(["put", ALIVE + b"a2", b"{}", lease]),
            Propose(["put", b"/config/password", b"mine"]),
        ):
            assert getattr(ask(message), "code", None) == "not_allowed", message
        assert ask(KeepAlive([own])) == {str(own): 4000}
        assert fleet.books.starts == 1 and fleet.books.running["u.service"]


def test_the_leases_of_a_large_fleet_last_longer_and_are_renewed_less_often(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each agent costs the voters less, keeps its lease, and is still noticed when it fails."""
    monkeypatch.setattr(server, "LEASE_MS_PER_AGENT", 16_000)
    monkeypatch.setattr("argosy_core.rules.cluster.leases.LARGE_FLEET", 1)
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, agents=2)
        _unit_on_agent(fleet)
        [machine] = [m for m in fleet.machines if m.name == "a1"]
        lease, renewals = machine.host.machine.view.id, _renewals(fleet)
        world.run(40.0)
        assert 20 + 7 <= _renewals(fleet) - renewals <= 22 + 9  # after 2 s of 16, or 5.5 s without exclusive units
        assert machine.host.machine.view.id == lease
        machine.crash()
        voter = fleet.machines[0].host.raft.view
        world.run(13.0)
        assert lease in voter.store.leases
        assert world.run_until(lambda: lease not in voter.store.leases, 4.0)


def test_voters_that_are_slow_get_more_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """An agent that always switched voters after a second would never get an answer."""
    took = 1.5
    serves = dict(server._SERVES)

    async def late(actor: server.AgentServer, who: str, message: Any) -> Any:
        await actor.sleep(took)
        return await serves[type(message)](actor, who, message)

    monkeypatch.setattr(server, "_SERVES", dict.fromkeys(serves, late) | {AgentStream: serves[AgentStream]})
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, agents=1)
        [machine] = [m for m in fleet.machines if m.name == "a1"]
        assert world.run_until(lambda: machine.host.machine.view.held, 30.0)
        world.run(10.0)
        before = machine.host.raft.view.failovers
        world.run(60.0)
        assert machine.host.raft.view.failovers == before
        assert machine.host.machine.view.held


def _renewals(fleet: Fleet) -> int:
    return sum(
        machine.host.desk._mailbox.actor.asked.get("KeepAlive", 0) for machine in fleet.machines if machine.host.desk
    )


ME, OTHER = "a" * 32, "b" * 32
ANNOUNCED = UNIT + "[X-Argosy]\nPort=web\nAnnounce=/services/%H\n"


def _store() -> Store:
    """Both machines with a lease, a unit on the first one, and an application's key."""
    store = Store()
    for machine, lease in ((ME, 1), (OTHER, 2)):
        store.apply(0, ["lease_grant", lease, 4000])
        store.apply(0, ["put", key_of(ALIVE, machine), b'{"name": "m", "boot_id": "b"}', lease])
    store.apply(0, ["put", PLACES + f"{ME}/web@7.service".encode(), to_json({"content": ANNOUNCED})])
    store.apply(0, ["put", b"/services/other/1", b"x", 2])
    store.apply(0, ["put", b"/config", b"x"])
    return store


def test_an_agent_keeps_the_metadata_it_joined_with() -> None:
    """Units with secrets may be placed by them; an operator changes them, and the machine cannot change that back."""
    world = World(1, Faults())
    with world:
        about = {"a1": {"metadata": {"zone": "web"}}}
        fleet = Fleet(1, 3, world, about, agents=1)
        fleet.start()
        [a1] = [machine for machine in fleet.machines if machine.name == "a1"]

        def metadata() -> Any:
            return next((row["metadata"] for row in fleet.do("machine.list") if row["name"] == "a1"), None)

        assert world.run_until(lambda: metadata() == {"zone": "web"}, 20)
        a1.crash()
        about["a1"]["metadata"] = {"zone": "database"}
        a1.start()
        world.run(10)
        assert [row["state"] for row in fleet.do("machine.list") if row["name"] == "a1"] == ["ready"]
        assert metadata() == {"zone": "web"}
        fleet.do("machine.metadata", machine="a1", metadata={"zone": "cache"})
        told: list[Any] = []
        order = to_json({"metadata": {"zone": "database"}, "drain": None})
        for command in (["txn", [], [["put", ORDERS + b"a1", order]], []], ["put", ORDERS + b"a1", order]):
            a1.host.raft.ask(Propose(command), block=False).on_done(lambda f: told.append(f.error))
        assert world.run_until(lambda: len(told) == 2, 10)
        assert metadata() == {"zone": "cache"}


def test_a_removed_agent_gets_no_pieces_of_releases(tmp_path: Path) -> None:
    """Not from other agents either, which have no copy of the store: it cannot renew its lease, and they see that."""
    world = World(1, Faults())
    with world:
        fleet = Fleet(1, 3, world, agents=2)
        Publisher(fleet, tmp_path)
        fleet.start()
        [a1] = [machine for machine in fleet.machines if machine.name == "a1"]

        def asked() -> str:
            told: list[Any] = []
            message = FromAgent("a2", Command("host.chunks", {"names": []}))
            a1.host.control.ask(message, block=False).on_done(lambda f: told.append(f.error or f.value))
            assert world.run_until(lambda: bool(told), 10)
            return str(told[0])

        assert world.run_until(lambda: asked() == "{'chunks': {}}", 20)
        fleet.do("machine.remove", machine="a2", force=True)
        assert world.run_until(lambda: asked() == "machine a2 is not an agent of this cluster", 10)


RECORD = {"name": "me", "address": "a:1", "endpoint": "", "metadata": {"zone": "database"}, "version": "1"}


def test_an_agent_chooses_neither_its_role_nor_its_orders() -> None:
    """One that claims to vote could not be removed, and a drained one could undrain itself."""
    store, key = _store(), ME.encode()
    registers = ["put", MACHINES + key, to_json({**RECORD, "role": "voter"})]
    _, guards, [written], _ = permitted(store, ME, ["txn", [], [registers], []], 0)
    assert json.loads(written[2]) == {**RECORD, "role": "agent"}
    assert guards == [[MACHINES + key, "create", "=", 0]], "a copy that lacks its record decides nothing"
    with pytest.raises(NotAllowed, match="in a transaction"):
        permitted(store, ME, registers, 0)
    drain = {"since": 1, "deadline": 2, "reason": "repair", "by": None, "images": None}
    store.apply(0, ["put", ORDERS + key, to_json({"metadata": {"zone": "web"}, "drain": drain})])
    claims = ["put", ORDERS + key, to_json({"metadata": {}, "drain": None, "rebooting": True})]
    _, guards, [written], _ = permitted(store, ME, ["txn", [], [claims], []], 0)
    assert json.loads(written[2]) == {"metadata": {"zone": "web"}, "drain": drain, "rebooting": True}
    assert guards == [[ORDERS + key, "mod", "=", store.revision]]
    with pytest.raises(NotAllowed, match="only if all comparisons hold"):
        permitted(store, ME, ["txn", [[ORDERS + key, "mod", "=", 0]], [], [claims]], 0)


def test_an_agent_cannot_recall_units_to_itself() -> None:
    clearance = {"request": {"since": 1}, "recalled": ["db.service"]}
    claims = ["put", key_of(ORDERS, ME), to_json({"clearance": clearance})]
    _, _, [written], _ = permitted(_store(), ME, ["txn", [], [claims], []], 0)
    assert "clearance" not in json.loads(written[2])


def test_an_agent_ends_a_drain_of_its_own_updater() -> None:
    store, key = _store(), key_of(ORDERS, ME)
    store.apply(
        0, ["put", key, to_json({"metadata": {}, "drain": {"since": 1, "deadline": 2, "reason": "", "by": "update"}})]
    )
    used_again = ["put", key, to_json({"metadata": {}, "drain": None})]
    assert permitted(store, ME, ["txn", [], [used_again], []], 0)[2] == [used_again]


def test_an_agent_announces_the_units_that_are_placed_on_it() -> None:
    """Announcements use its lease. Late ones for other keys are dropped, and its states are still written."""
    state = ["put", STATES + f"{ME}/web@7.service".encode(), b"{}", 1]
    mine = ["put", b"/services/m/7", b"host:1", 1]
    for step in (["put", b"/config", b"y", 1], ["delete", b"/services/other/1"], ["put", b"/services/m/8", b"", 1]):
        assert permitted(_store(), ME, ["txn", [], [state, mine, step], []], 0) == ["txn", [], [state, mine], []]
        with pytest.raises(NotAllowed):
            permitted(_store(), ME, ["txn", [], [step], []], 0)
        with pytest.raises(NotAllowed):
            permitted(_store(), ME, step, 0)


def test_the_file_of_a_placed_unit_is_read_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """And again when it has changed."""
    read: list[str] = []
    load = parser.load_shared
    monkeypatch.setattr(parser, "load_shared", lambda unit, *rest: read.append(unit) or load(unit, *rest))
    agent_rights._claims.cache_clear()
    store = _store()
    for _ in range(3):
        assert agent_rights.announces(store, ME, b"/services/m/7")
    assert read == ["web@7.service"]
    changed = to_json({"content": ANNOUNCED.replace("/services", "/apps") + "Secret=db\n"})
    store.apply(0, ["put", PLACES + f"{ME}/web@7.service".encode(), changed])
    for _ in range(3):
        assert not agent_rights.announces(store, ME, b"/services/m/7")
        assert agent_rights.uses_secret(store, ME, "db") and not agent_rights.uses_secret(store, ME, "other")
    assert read == ["web@7.service"] * 2


def test_only_the_file_that_names_a_secret_is_read_for_it() -> None:
    """After a cold start, far more units ask for their secrets than the cache holds."""
    store = _store()
    for number in range(10):
        placement = to_json({"content": f"{ANNOUNCED}Secret=key{number}\n"})
        store.apply(0, ["put", PLACES + f"{ME}/api@{number}.service".encode(), placement])
    agent_rights._claims.cache_clear()
    assert agent_rights.uses_secret(store, ME, "key9")
    assert agent_rights._claims.cache_info().misses == 1


def test_an_agent_reads_the_login_for_an_image_that_an_update_brings() -> None:
    """While the update goes on, and no other secret of the new version."""
    store = _store()
    new = {"hash": "n", "content": "[Container]\nImage=r.example/x:2\nSecret=key\n"}
    for phase, may_read in ((Phase.ROLLING, True), (Phase.DONE, False)):
        store.apply(0, ["put", ROLLOUTS + b"web@.service", to_json({"phase": phase, "to": "n"})])
        store.apply(0, ["put", VERSIONS + b"web@.service", to_json([new])])
        assert agent_rights.uses_secret(store, ME, "registry/r.example") is may_read
        assert not agent_rights.uses_secret(store, ME, "key")
        assert not agent_rights.uses_secret(store, ME, "registry/other.example")


def test_an_agent_binds_keys_to_its_own_lease() -> None:
    """The one of its alive key, or one without keys that it was granted just now."""
    store = _store()
    store.apply(0, ["lease_grant", 3, 4000])
    alive = ["put", key_of(ALIVE, ME), b"{}"]
    assert permitted(store, ME, ["txn", [], [[*alive, 3]], []], 3)
    for lease, granted in ((2, 0), (2, 2), (3, 0)):
        with pytest.raises(NotAllowed):
            permitted(store, ME, ["txn", [], [[*alive, lease]], []], granted)


ALIVE_RECORD = b'{"name":"me","boot_id":"b"}'
STATE = {
    "unit": "u.service",
    "load": "loaded",
    "active": "active",
    "sub": "running",
    "result": "success",
    "health": "none",
    "hash": "h",
    "fence": 1,
    "asked": 0,
    "since": 1.5,
    "restarts": 0,
    "pid": 7,
    "ports": {},
    "runs": [[1, 2.5, "success", ""]],
}
STATE_RECORD = json.dumps(STATE).encode()


@pytest.mark.parametrize(
    "command",
    [
        ["put", STATES + f"{ME}/u.service".encode(), STATE_RECORD, 7],
        ["delete", STATES + f"{ME}/u.service".encode()],
        ["put", b"/services/web/1", b"x", 7],
        ["lease_grant", 7, 4000],
        [
            "txn",
            [[PLACES + f"{ME}/u.service".encode(), "create", "=", 3]],
            [["put", key_of(ALIVE, ME), ALIVE_RECORD, 7]],
            [],
        ],
        ["lock", "default", "acquire", {"machine": "me", "reason": "r", "boot_id": "b", "wait": True}],
    ],
)
def test_an_agent_may_change_its_own_keys(command: list[Any]) -> None:
    check_command(ME, "me", command)


@pytest.mark.parametrize(
    "command",
    [
        ["put", key_of(STATES, ME) + b"/\xff", STATE_RECORD, 7],
        ["put", STATES + f"{ME}/u.service".encode(), b"{}", 7],
        ["put", key_of(ALIVE, ME), b"x", 7],
        ["put", key_of(ALIVE, ME), b'{"name":"other","boot_id":"b"}', 7],
        ["delete", key_of(MACHINES, ME)],
        ["lease_grant", [], 4000],
        ["txn", [[key_of(ALIVE, OTHER), "lease", ">", 5]], [], []],
        ["put", STATES + f"{OTHER}/u.service".encode(), STATE_RECORD, 7],
        ["put", UNITS + b"u.service", b"{}"],
        ["put", PLACES + f"{ME}/u.service".encode(), b"{}"],
        ["delete", STATES, b""],
        ["delete", b"/services/", b"/services0"],
        ["put", key_of(MACHINES, OTHER), b"{}"],
        ["put", b"/_argosy/anything", b""],
        ["compact", 5],
        ["auth", "enable", {}],
        ["txn", [[SECRETS + b"s", "value", "=", b"guess"]], [], []],
        ["txn", [], [["range", UNITS, b""]], []],
        ["txn", [], [["txn", [], [["put", UNITS + b"u", b""]], []]], []],
        ["txn", [], [["delete", b"/services/", b"0"]], []],
        ["lock", "default", "set_max", {"max_holders": 9}],
        ["lock", "default", "release", {"machine": "other", "token": 0, "force": False}],
        ["lock", "default", "release", {"machine": "me", "token": 0, "force": True}],
        ["v2_set", "/x", b"", None, False],
        [],
        "put",
        [[]],
        ["put", b"/coreos.com/updateengine/rebootlock/semaphore", b"{}"],
    ],
)
def test_an_agent_may_change_nothing_else(command: Any) -> None:
    with pytest.raises(NotAllowed):
        check_command(ME, "me", command)


@pytest.mark.parametrize(
    "record",
    [
        {key: value for key, value in STATE.items() if key != "result"},
        {key: value for key, value in STATE.items() if key != "load"},
        {**STATE, "since": 1e12},
        {**STATE, "since": -1},
        {**STATE, "restarts": 10**400},
        {**STATE, "runs": [[]]},
        {**STATE, "runs": [["x", 2, "success", ""]]},
        {**STATE, "last_exit": {}},
    ],
)
def test_no_state_that_an_agent_writes_crashes_its_readers(record: dict[str, Any]) -> None:
    """Without a result, the scheduler beside the leader failed again and again."""
    with pytest.raises(NotAllowed, match="not a record"):
        check_command(ME, "me", ["put", STATES + f"{ME}/u.service".encode(), json.dumps(record).encode(), 7])


@pytest.mark.parametrize("drain", ['{"by":"update"}', '{"deadline":"x","reason":""}', '{"deadline":1e999,"reason":""}'])
def test_no_order_that_an_agent_writes_crashes_its_readers(drain: str) -> None:
    step = ["put", key_of(ORDERS, ME), f'{{"metadata":{{}},"drain":{drain}}}'.encode()]
    with pytest.raises(NotAllowed, match="not a record"):
        check_command(ME, "me", ["txn", [], [step], []])


def test_an_agent_reads_only_its_own_and_public_keys() -> None:
    mine = PLACES + f"{ME}/".encode()
    check_range(ME, mine, prefix_end(mine))
    check_range(ME, ALIVE, prefix_end(ALIVE))
    check_range(ME, SECRETS + b"one", None)
    for key, end in (
        (PLACES, prefix_end(PLACES)),
        (SECRETS, prefix_end(SECRETS)),
        (mine, b""),
        (mine, prefix_end(PLACES)),
        (b"/app", None),
    ):
        with pytest.raises(NotAllowed):
            check_range(ME, key, end)


def test_agents_of_a_partitioned_voter_still_get_changes() -> None:
    """The agent can still reach that voter, but repeats its pending requests at another one at once."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT + "[X-Fleet]\nMachineID=a1\n"}])
        world.run(3)
        silent = _asked(fleet).asked
        voters = [name for name in fleet.members if name != silent]
        world.cut = {pair for other in voters for pair in ((silent, other), (other, silent))}
        world.run(5)
        fleet.machines.sort(key=lambda machine: machine.name == silent)
        fleet.do("unit.start", units=["u.service"], within=8.0, seconds=9.0)
        assert fleet.books.running["u.service"] == {"a1": fleet.books.highest_fence["u.service"]}


def test_watches_of_one_range_from_different_revisions_are_independent() -> None:
    """This happens when an actor of the agent restarts: each watch has its own requests, and keeps its voter."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        _unit_on_agent(fleet)
        [machine] = [m for m in fleet.machines if m.name == "a1"]
        before = _asked(fleet).failovers
        for box in machine.host.system.mailboxes():
            if box.path.endswith(("lock-manager", "updater", "control")):
                box.ref.kill()
        world.run(30)
        assert _asked(fleet).failovers == before
        fleet.do("unit.stop", units=["u.service"])
        assert not fleet.books.running["u.service"]


def _requests(fleet: Fleet, kind: str) -> int:
    return sum(m.host.system.find("desk").actor_inbox.actor.asked.get(kind, 0) for m in fleet.machines[:3])


def test_another_voter_continues_quiet_watches_without_a_new_read(monkeypatch) -> None:
    """Although the last event is compacted, and other keys have changed often since."""
    monkeypatch.setattr(range_logs, "_BEHIND_MAX", 5)
    with World(1, Faults()) as world:
        fleet = _fleet(world)
        raft = fleet.machines[0].host.raft
        for seconds in (2 * agent.VOTERS_S, 0.5):
            revision = raft.view.store.revision
            for _ in range(20):
                raft.ask(Propose(["put", b"/other/key", b""]), block=False)
            world.run(seconds)
        raft.ask(Propose(["compact", revision]), block=False)
        voter, reads = _asked(fleet).asked, _requests(fleet, "AgentRange")
        world.cut = {("a1", voter), (voter, "a1")}
        world.run(5)
        assert _asked(fleet).asked != voter and _requests(fleet, "AgentRange") == reads
        _unit_on_agent(fleet)


def test_voters_that_only_renew_leases_get_no_new_watches(monkeypatch: pytest.MonkeyPatch) -> None:
    """So do the stand-ins of overloaded voters."""
    with World(1, Faults()) as world:
        fleet = _fleet(world, agents=1)
        world.run(1)
        before = _requests(fleet, "AgentStream")
        monkeypatch.setitem(server._SERVES, AgentRange, lambda *_: Promise())
        monkeypatch.setitem(server._SERVES, AgentStatus, lambda *_: Promise())
        fleet.machines[-1].host.raft.ask(Range(ALIVE), block=False)
        world.run(8)
        assert _asked(fleet).failovers > 1 and _requests(fleet, "AgentStream") == before


def test_voters_that_cannot_answer_get_no_new_watches() -> None:
    with World(1, Faults()) as world:
        fleet = _fleet(world)
        world.run(1)
        before = _requests(fleet, "AgentStream")
        world.cut = {(voter.name, "a1") for voter in fleet.machines[:3]}
        world.run(8)
        assert _asked(fleet).failovers > 1 and _requests(fleet, "AgentStream") == before


def test_a_voter_that_lags_does_not_drop_an_announcement(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its replica lacks the placement that permits the write; the agent would consider it written."""
    real = server.AgentServer.ask

    def lagging(self: server.AgentServer, ref: Any, message: Any, timeout: float) -> Any:
        if not isinstance(message, Query) or message.linearizable:
            return real(self, ref, message, timeout)

        def without_placements(store: Store) -> Any:
            with monkeypatch.context() as patch:
                patch.setattr(agent_rights, "announces", lambda *args: False)
                return message.function(store)

        return real(self, ref, Query(without_placements), timeout)

    monkeypatch.setattr(server.AgentServer, "ask", lagging)
    with World(1, Faults()) as world:
        fleet = _fleet(world)
        _unit_on_agent(fleet)
        world.run(1)
        assert [key for key in fleet.machines[0].host.raft.view.store.live if key.startswith(b"/services/")]


@pytest.mark.parametrize("how", ["crash", "pause"])
def test_an_election_in_a_large_fleet_moves_no_agent_of_a_follower(how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "LEASE_MS_PER_AGENT", server.LEASE_MS_LONGEST)
    with World(1, Faults()) as world:
        fleet = _fleet(world, agents=4)
        world.run(3)
        [leader] = [voter for voter in fleet.machines[:3] if voter.host.raft.view.leads]
        agents = [one.host.raft for one in fleet.machines[3:] if one.host.raft.view.asked != leader.name]
        before = [one.view.failovers for one in agents]
        leader.crash() if how == "crash" else leader.pause(2)
        renewals = [one.ask(KeepAlive([1]), block=False) for one in agents]
        world.run(8)
        assert agents and [one.view.failovers for one in agents] == before
        assert all(renewal.value == {"1": 0} for renewal in renewals)


def test_an_agent_of_a_large_fleet_leaves_a_voter_without_a_quorum_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "LEASE_MS_PER_AGENT", server.LEASE_MS_LONGEST)
    with World(1, Faults()) as world:
        fleet = _fleet(world)
        _unit_on_agent(fleet)
        for _ in range(3):
            world.run(5)
            alone, starts = _asked(fleet).asked, fleet.books.starts
            world.cut = {pair for voter in fleet.machines[:3] for pair in ((alone, voter.name), (voter.name, alone))}
            world.run(20)
            assert _asked(fleet).asked != alone
            assert fleet.books.starts == starts and fleet.books.running["u.service"]
            world.heal()
