"""What many agents write and renew at once costs the voters little, and one bad write harms no other."""

from __future__ import annotations

from typing import Any

import pytest

from actors.agent.errors import NotAllowed
from actors.agent.messages import AgentPropose
from actors.agent.rights import check_command
from actors.replica.messages import KeepAlive, Propose
from actors.replica.proposals import COMMAND_BYTES_MAX
from argosy_core.rules.records import ALIVE, STATES, StateRecord, key_of
from kernel.sim import Faults, World
from transport.router import FromAgent

from ..fleet import UNIT, Fleet

AGENTS, UNITS = 12, 60


def _fleet(world: World) -> Fleet:
    fleet = Fleet(1, 3, world, agents=AGENTS)
    fleet.start()
    fleet.do("unit.submit", files=[{"name": "u@.service", "content": UNIT}])
    world.run(8)
    return fleet


def test_units_of_many_agents_share_entries_of_the_log() -> None:
    """Each unit needs two writes of its machine, and yet there are fewer entries than units."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        raft = fleet.machines[0].host.raft.view.raft
        before = raft.log.last_index
        fleet.do("unit.start", units=[f"u@{{1..{UNITS}}}"])
        assert sum(len(where) == 1 for where in fleet.books.running.values()) == UNITS
        assert raft.log.last_index - before < UNITS


def _ask_all(world: World, fleet: Fleet, questions: dict[str, Any]) -> dict[str, Any]:
    """The answers of one agent server to simultaneous requests; an exception stands for a refusal."""
    desk = fleet.machines[0].host.desk
    futures = {agent: desk.ask(FromAgent(agent, message), block=False) for agent, message in questions.items()}
    world.run(3)
    answers = {}
    for agent, future in futures.items():
        try:
            answers[agent] = future.get(timeout=1)
        except Exception as error:
            answers[agent] = error
    return answers


def test_a_refused_write_harms_no_other_agent() -> None:
    """After an expired lease, a failed condition or an oversized value, the other agents' writes succeed."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        live = fleet.machines[0].host.raft.view.store.live
        agents = [f"a{n}" for n in range(1, 9)]
        record = (
            b'{"unit":"x.service","load":"loaded","active":"active","sub":"running","result":"success",'
            b'"health":"none","restarts":0,"hash":"h","asked":0,"fence":1,"pid":1,"ports":{},"since":1.0,"token_hash":""}'
        )

        def write(agent: str) -> AgentPropose:
            key = key_of(STATES, agent, "x.service")
            lease = 99 if agent == "a2" else live[key_of(ALIVE, agent)].lease
            guard = [key, "mod", "=", 7 if agent == "a3" else 0]
            value = record + b" " * (COMMAND_BYTES_MAX if agent == "a4" else 0)
            return AgentPropose(["txn", [guard], [["put", key, value, lease]], []], 2000)

        answers = _ask_all(world, fleet, {agent: write(agent) for agent in agents})
        assert getattr(answers["a2"], "code", "") == "lease_not_found", answers["a2"]
        assert not answers["a3"]["succeeded"]
        assert getattr(answers["a4"], "code", "") == "too_large", answers["a4"]
        assert all(answers[agent]["succeeded"] for agent in agents if agent not in ("a2", "a3", "a4")), answers


def test_an_agent_renews_its_own_lease_only() -> None:
    """Renewals travel together, and each agent gets the answer about its own."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        live = fleet.machines[0].host.raft.view.store.live
        leases = {f"a{n}": live[key_of(ALIVE, f"a{n}")].lease for n in range(1, 6)}
        asked = {**leases, "a1": leases["a2"], "a3": 12345}
        answers = _ask_all(world, fleet, {agent: KeepAlive([lease]) for agent, lease in asked.items()})
        assert getattr(answers["a1"], "code", "") == "not_allowed", answers["a1"]
        assert answers["a3"] == {"12345": 0}
        assert all(answers[agent][str(leases[agent])] > 0 for agent in ("a2", "a4", "a5")), answers


def test_a_leader_does_not_keep_the_commands_that_it_was_sent() -> None:
    """It recognises duplicates of thousands of commands, each of which may be as large as a command can be."""
    world = World(1, Faults())
    with world:
        fleet = Fleet(1, 3, world)
        fleet.start()
        world.run(5.0)
        [leader] = [machine.host.raft for machine in fleet.machines if machine.host.raft.view.leads]
        for machine in fleet.machines:
            machine.host.raft.ask(Propose(["put", machine.name.encode(), bytes(100_000)]), block=False)
        world.run(2.0)
        taken = leader._mailbox.actor.proposals._taken
        assert len(taken) >= 2
        assert sum(map(len, taken)) < 10_000


def test_text_that_looks_like_a_large_number_does_not_make_a_state_invalid() -> None:
    """Such a state is checked number by number, and its integers must stay integers."""
    state = StateRecord(
        "u.service", "loaded", "failed", "failed", "exit-code", "none", 0, "", 0, 1, 0, {}, 0.0, problem="pull: EOF"
    )
    check_command("a1", "a1", ["put", key_of(STATES, "a1", "u.service"), state.dump()])


def test_a_comparison_with_an_invalid_key_is_refused() -> None:
    with pytest.raises(NotAllowed):
        check_command("a1", "a1", ["txn", [["a", 1, 1, 1]], [], []])
