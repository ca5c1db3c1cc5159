"""Joining in the simulator: parallel uses of a token, lost answers, and machines that were removed."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from actors.replica.messages import Range, StillMember
from argosy_core.rules.records import AGENTS
from argosy_core.store.raft import Kind, Message
from argosy_core.store.store import prefix_end
from kernel.sim import Faults, World
from transport.router import ClientIdentity, FromClient
from transport.tls import IdentityError

from ..fleet import Fleet


class Signer:
    """A fake certificate authority that records the requests."""

    certificates = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    keys = b""
    can_sign = True

    def ends(self) -> dict[str, float]:
        return {"authority": 1e10}

    def sign(self, request: bytes, name: str, role: str) -> bytes:
        if request == b"garbage":
            raise IdentityError("not a signing request")
        return f"{role} {name}".encode()


class Admission:
    """A fleet whose voters admit machines."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.fleet = Fleet(1, 3, world)
        self.fleet.start()
        for machine in self.fleet.machines:
            machine.host.control._mailbox.actor.host.authority = Signer()

    def token(self, role: str) -> str:
        return str(self.fleet.do("cluster.token", role=role)["token"]).rpartition(".")[0]

    def join(self, token: str, *names: str, address: str = "a:1") -> list[Any]:
        """All join at the same time, each at another voter; returns their answers or errors."""
        told: dict[str, Any] = {}
        for number, name in enumerate(names):
            wanted = {"token": token, "name": name, "address": address, "url": "", "request": name.encode()}
            control = self.fleet.machines[number % 3].host.control
            future = control.ask(FromClient("guest-1", Command("join", wanted), ClientIdentity()), block=False)
            future.on_done(lambda f, name=name: told.setdefault(name, f.error or f.value))
        assert self.world.run_until(lambda: len(told) == len(names), 60.0)
        return [told[name] for name in names]


@pytest.fixture
def admission() -> Iterator[Admission]:
    world = World(1, Faults())
    with world:
        yield Admission(world)


@pytest.mark.parametrize("role", ["agent", "voter"])
def test_parallel_uses_of_a_token_admit_one_machine(admission: Admission, role: str) -> None:
    answers = admission.join(admission.token(role), "a", "b", "c", "d", "e", "f")
    [welcome] = [answer for answer in answers if isinstance(answer, dict)]
    expected = {"agent": "agent", "voter": "machine"}[role]
    assert welcome["certificate"] == f"{expected} {welcome['machine']}".encode()
    assert all("used" in str(answer) for answer in answers if answer is not welcome), answers
    members = {row["id"] for row in admission.fleet.do("cluster.status")["members"]}
    agents = admission.fleet._until(
        lambda m: m.host.raft.ask(Range(AGENTS, prefix_end(AGENTS), linearizable=True), block=False), 10.0, "agents"
    )[1]
    assert (len(members), len(agents)) == {"agent": (3, 1), "voter": (4, 0)}[role]


@pytest.mark.parametrize("role", ["agent", "voter"])
def test_a_machine_may_retry_with_its_used_token(admission: Admission, role: str) -> None:
    """Its answer was lost: it is the same machine, and no other gets in."""
    token = admission.token(role)
    [first] = admission.join(token, "a")
    again, other = admission.join(token, "a", "b")
    assert again == first
    assert "used up" in str(other)


@pytest.mark.parametrize("role", ["agent", "voter"])
def test_an_invalid_signing_request_changes_nothing(admission: Admission, role: str) -> None:
    """It must not use up the token, or add a member that never starts."""
    token = admission.token(role)
    [refused] = admission.join(token, "garbage")
    assert "not a signing request" in str(refused)
    assert len(admission.fleet.do("cluster.status")["members"]) == 3
    [welcome] = admission.join(token, "a")
    assert isinstance(welcome, dict), welcome


def test_the_name_and_address_of_a_member_are_refused_until_it_is_removed(admission: Admission) -> None:
    """The member has never registered, and the refusals do not use up the token."""
    [first] = admission.join(admission.token("voter"), "a")
    token = admission.token("voter")
    [same_name] = admission.join(token, "a", address="b:1")
    [same_address] = admission.join(token, "b")
    assert "--name a: another member has this name" in str(same_name)
    assert "--transport a:1: the member a has this address" in str(same_address)
    assert f"'argosy machine remove {first['machine']}'" in str(same_name)
    admission.fleet.do("machine.remove", machine="a")
    [welcome] = admission.join(token, "a")
    assert isinstance(welcome, dict), welcome


def test_a_token_is_stored_as_a_digest(admission: Admission) -> None:
    token = admission.token("voter")
    ident, _, secret = token.partition(".")
    key = b"/_argosy/tokens/" + ident.encode()
    [(_, item)] = admission.fleet._until(
        lambda m: m.host.raft.ask(Range(key, linearizable=True), block=False), 10.0, "the token"
    )[1]
    assert secret.encode() not in item.value
    assert hashlib.sha256(secret.encode()).hexdigest().encode() in item.value


def test_a_removed_machine_is_refused_by_every_peer(admission: Admission) -> None:
    """Despite its valid certificate even its Raft messages are refused; it may only ask whether it is a member."""
    fleet, world = admission.fleet, admission.world
    lost, *others = fleet.machines
    world.run(3)
    lost.crash()
    world.run(10)
    assert {row["name"]: row["state"] for row in fleet.do("machine.list")}[lost.name] == "lost"
    fleet.do("machine.remove", machine=lost.name)
    world.run(2)
    said = Message(kind=Kind.APPEND, frm=lost.name, to=others[0].name, term=99)
    for machine in others:
        assert not machine.host.router.may_say(lost.name, "raft", said)
        assert not machine.host.router.may_say(lost.name, "control", Command("version", {}))
        assert machine.host.router.may_say(lost.name, "raft", StillMember(lost.name))
