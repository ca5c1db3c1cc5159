"""Secrets in the simulator: encrypted in the store, and readable wherever a unit that names them is placed."""

from __future__ import annotations

from typing import Any

import pytest

from actors.agent.messages import AgentStream, WantedWatch
from actors.operator.command import Command
from actors.replica.messages import Propose, Query
from actors.unit.messages import ReadSecrets
from argosy_core.rules.records import SECRETS, EncryptedSecret, name_in
from argosy_core.store.store import Store, prefix_end
from kernel.sim import Faults, SimMachine, World
from transport.router import FromAgent

from ..fleet import UNIT, Fleet

VALUE = b"hunter2"
SET = Command("secret.set", {"name": "db", "value": VALUE})
UNIT_OF_AGENT = UNIT + "Secret=db\n[X-Fleet]\nMachineID=a1\n"


def _fleet(world: World, size: int = 3, agents: int = 0, standbys: int = 0) -> Fleet:
    fleet = Fleet(1, size, world, agents=agents, standbys=standbys)
    fleet.start()
    return fleet


def _answer(world: World, ref: Any, message: Any) -> Any:
    """The answer, or the refusal, of one actor."""
    futures: list[Any] = []
    ref.ask(message, block=False).on_done(futures.append)
    assert world.run_until(lambda: bool(futures), 30)
    return futures[0].error or futures[0].value


def _stored(world: World, machine: SimMachine) -> dict[str, bytes]:
    def read(store: Store) -> dict[str, bytes]:
        return {name_in(SECRETS, k): item.value for k, item in store.range(SECRETS, prefix_end(SECRETS))}

    found: dict[str, bytes] = _answer(world, machine.host.raft, Query(read, True))
    return found


def _read(world: World, machine: SimMachine, name: str = "db") -> Any:
    """What a unit on this machine would get."""
    return _answer(world, machine.host.machine, ReadSecrets((name,)))


def test_secrets_are_limited_in_size() -> None:
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, size=1)
        host, largest = fleet.machines[0].host, bytes(512_000)
        fleet.do("secret.set", name="db", value=largest)
        assert _read(world, fleet.machines[0]) == {"db": largest}

        def put(name: str, value: bytes) -> Any:
            return _answer(world, host.control, Command("secret.set", {"name": name, "value": value}))

        assert "secret_bytes_max" in str(put("db", largest + b"a"))
        assert put("db", VALUE) is True


def test_every_voter_reads_what_the_store_holds_encrypted() -> None:
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.set", name="db", value=VALUE)
        for machine in fleet.machines:
            assert VALUE not in _stored(world, machine)["db"]
            assert _read(world, machine) == {"db": VALUE}


def test_first_secrets_set_at_two_voters_at_once_are_read_by_all() -> None:
    """Each creates a key; the second one then uses the key of the first."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.list")
        answers: list[Any] = []
        for machine in fleet.machines:
            command = Command("secret.set", {"name": machine.name, "value": VALUE})
            machine.host.control.ask(command, block=False).on_done(lambda f: answers.append(f.error))
        assert world.run_until(lambda: len(answers) == 3, 30)
        assert answers == [None] * 3
        stored = _stored(world, fleet.machines[0])
        assert len({EncryptedSecret.load(value).key for value in stored.values()}) == 1  # type: ignore[union-attr]
        for machine in fleet.machines:
            assert [_read(world, machine, name) for name in stored] == [{name: VALUE} for name in stored]


def test_a_voter_that_joins_gets_the_keys() -> None:
    """By itself, before any of its units needs a secret; it outlives all who had the keys before."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, 4, standbys=1)
        fleet.do("secret.set", name="db", value=VALUE)
        fleet.join("m4")
        joined = fleet.machines[3]
        assert world.run_until(lambda: bool(joined.keyring.data), 30)
        assert _read(world, joined) == {"db": VALUE}


def test_a_voter_that_was_away_during_a_rotation_gets_the_new_key() -> None:
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.set", name="db", value=VALUE)
        away = fleet.machines[2]
        away.crash()
        before = _stored(world, fleet.machines[0])["db"]
        rotated = fleet.do("secret.rotate")
        assert (rotated["secrets"], rotated["unreadable"]) == (1, [])
        assert _stored(world, fleet.machines[0])["db"] != before
        away.start()
        assert world.run_until(lambda: rotated["key"].encode() in away.keyring.data, 30)
        assert _read(world, away) == {"db": VALUE}


def test_a_new_key_is_used_only_when_most_voters_hold_it() -> None:
    """Otherwise the loss of one machine could lose all secrets."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)

        def refuse(_: bytes) -> None:
            raise OSError(28, "No space left on device")

        for machine in fleet.machines[1:]:
            machine.keyring.write = refuse
        refused = _answer(world, fleet.machines[0].host.control, SET)
        assert "only 1 of 3 voters could take the new key" in str(refused)
        assert _stored(world, fleet.machines[0]) == {}


def test_a_unit_that_waits_for_a_secret_can_be_stopped() -> None:
    """It says what it waits for, and starts by itself once the key is back."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.set", name="db", value=VALUE)
        recovery_key = fleet.do("secret.recovery-key")
        for machine in fleet.machines:
            machine.crash()
            machine.keyring.data = b""
        for machine in fleet.machines:
            machine.start()
        fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT + "Secret=db\n"}])
        fleet.do("unit.start", units=["u.service"], no_block=True)
        world.run(8)
        [row] = fleet.do("unit.list")
        assert (row["active"], fleet.books.starts) == ("activating", 0)
        assert "the secret db is encrypted with the key" in fleet.do("unit.why", unit="u.service")["reason"]
        fleet.do("unit.stop", units=["u.service"])
        fleet.do("unit.start", units=["u.service"], no_block=True)
        world.run(4)
        fleet.do("secret.recover", keys=recovery_key)
        world.run(8)
        assert fleet.books.running["u.service"] and fleet.books.starts == 1


def test_secrets_of_an_earlier_version_are_read_and_encrypted_by_a_rotation() -> None:
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.list")
        _answer(world, fleet.machines[0].host.raft, Propose(["put", SECRETS + b"db", VALUE]))
        assert _read(world, fleet.machines[1]) == {"db": VALUE}
        assert fleet.do("secret.rotate")["secrets"] == 1
        assert VALUE not in _stored(world, fleet.machines[0])["db"]
        assert _read(world, fleet.machines[1]) == {"db": VALUE}


def test_an_agent_gets_the_secrets_of_its_units_decrypted_and_no_others() -> None:
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, agents=1)
        agent = fleet.machines[3]
        fleet.do("secret.set", name="db", value=VALUE)
        fleet.do("secret.set", name="other", value=b"other")
        assert "no unit on machine a1 uses the secret db" in str(_read(world, agent))
        fleet.do("unit.submit", files=[{"name": "u.service", "content": UNIT_OF_AGENT}])
        fleet.do("unit.load", units=["u.service"], no_block=True)
        world.run(5)
        assert _read(world, agent) == {"db": VALUE}
        assert "no unit on machine a1 uses the secret other" in str(_read(world, agent, "other"))


def test_an_agent_follows_no_secrets() -> None:
    """A watch would tell it of secrets that none of its units names."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world, agents=1)
        fleet.do("secret.set", name="db", value=VALUE)
        follow = FromAgent("a1", AgentStream(0, 1, 0, [WantedWatch(1, SECRETS + b"db", None, 1)]))
        assert "but not watch them" in str(_answer(world, fleet.machines[0].host.desk, follow))


@pytest.mark.parametrize("kept", [True, False])
def test_a_recovery_key_brings_secrets_back(kept: bool) -> None:
    """Without it the machine says which secret it lacks, and what to do."""
    world = World(1, Faults())
    with world:
        fleet = _fleet(world)
        fleet.do("secret.set", name="db", value=VALUE)
        recovery_key = fleet.do("secret.recovery-key")
        for machine in fleet.machines:
            machine.crash()
            machine.keyring.data = b""
        for machine in fleet.machines:
            machine.start()
        fleet.do("secret.list")
        assert "the secret db is encrypted with the key" in str(_read(world, fleet.machines[0]))
        if kept:
            fleet.do("secret.recover", keys=recovery_key)
        else:
            assert fleet.do("secret.rotate")["unreadable"] == ["db"]
            fleet.do("secret.set", name="db", value=VALUE)
        for machine in fleet.machines:
            assert _read(world, machine) == {"db": VALUE}
