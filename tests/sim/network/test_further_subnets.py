"""A machine takes further subnets when it needs them, and only while every host understands them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from actors.machine import Identity
from actors.replica.messages import Propose
from brain import commands
from cli.provision import upgrade
from fleet.network import attachments
from fleet.network.records import FURTHER_ALLOWED
from fleet.records import MACHINES, MachineRecord, key_of
from fleet.version import VERSION
from kernel.sim import Faults, World

from . import connected
from .connected import Connected


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Iterator[Connected]:
    with World(1, Faults()) as world:
        yield Connected(world, monkeypatch, agents=1)


@pytest.fixture
def small_subnets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave three addresses of each kind in a subnet."""
    usable = attachments._usable

    def first_three(subnets: tuple[str, ...], confined: bool) -> tuple[str, ...]:
        return tuple(address for address in usable(subnets, confined) if int(address.rpartition(".")[2]) < 8)

    monkeypatch.setattr(attachments, "_usable", first_three)


def further(site: Connected) -> list[str]:
    return [subnet for row in site.fleet.do("network.status") for subnet in row["further_subnets"]]


def add_lost_machine(site: Connected, version: str, role: str = "agent") -> None:
    record = MachineRecord("old", "old", "", {}, "", role=role, argosy=version)
    site.fleet.leader().host.raft.ask(Propose(commands.put(key_of(MACHINES, "old"), record.dump()), 5.0), block=False)
    site.require("the leader has decided", lambda: bool(site.stored(FURTHER_ALLOWED)) == (version == VERSION))
    site.world.run(2)


def test_the_scheduler_fills_more_than_one_subnet(site: Connected) -> None:
    site.deploy("shop", 124)
    assert further(site) == []
    before = site.containers("a1")
    site.deploy("blog", 2)
    assert len(site.running()) == 130
    assert len(further(site)) == 1
    assert site.containers("a1")[: len(before)] == before
    site.require("rules and names equal the store", lambda: not site.differences())
    assert site.resolve("blog-web@1", "cache").addresses
    before = site.containers("a1")
    add_lost_machine(site, "0.10.0")
    site.world.run(10)
    assert site.containers("a1") == before, "an older host must not displace what runs"


@pytest.mark.usefixtures("small_subnets")
def test_an_older_host_delays_them(site: Connected) -> None:
    add_lost_machine(site, "0.10.0")
    site.fleet.do("app.deploy", **site.arguments("shop", 2))
    site.world.run(10)
    assert (len(site.running()), further(site)) == (3, [])
    assert site.fleet.networks["a1"].state.subnets_max == 1
    add_lost_machine(site, VERSION)
    site.require("all run", lambda: len(site.running()) == 4)
    assert len(further(site)) == 1


@pytest.mark.usefixtures("small_subnets")
@pytest.mark.parametrize("is_resumed", [False, True])
def test_a_downgrade_names_the_containers_in_them(site: Connected, is_resumed: bool) -> None:
    site.deploy("shop", 3)
    if is_resumed:
        add_lost_machine(site, "0.10.0", role="voter")
        site.world.run(1)
    stem = further(site)[0].removesuffix("0/24")
    affected = sorted(one.unit for one in site.containers("a1") if one.address.startswith(stem))
    session = Mock()
    session.try_fetch = lambda query, _: msgspec.convert(
        site.fleet.do(query.command.verb, **query.command.args), query.answer
    )
    installed = Mock(machine="a1", version=VERSION, load_s=0, is_compiled=False)
    member = upgrade.Member(Mock(), installed, Path("p"), "0.10.0", is_current=False)
    (risk,) = (risk for risk in upgrade.Upgrade(session, print).risks([member]) if "further subnets" in risk)
    assert len(affected) == 2
    assert risk.endswith(f"restart these: {', '.join(affected)}")


@pytest.mark.usefixtures("small_subnets")
def test_the_check_fails_on_an_older_host_while_containers_are_in_them(
    site: Connected, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failures() -> list[tuple[str, str]]:
        return [(row["machine"], row["detail"]) for row in site.fleet.do("network.check") if row["result"] == "failed"]

    site.deploy("shop", 3)
    assert failures() == []
    record = Identity.record

    def with_older_voter(identity: Identity, *given: Any) -> MachineRecord:
        return msgspec.structs.replace(record(identity, *given), argosy="0.10.0" if identity.id == "m1" else VERSION)

    monkeypatch.setattr(Identity, "record", with_older_voter)
    site.machine("m1").crash()
    site.machine("m1").start()
    site.world.run(10)
    assert failures() == [("m1", "it reaches no container in a further subnet; upgrade it to Argosy 0.11.0")]
    site.fleet.do("app.stop", name="shop")
    site.require("the check passes", lambda: not failures())


@pytest.mark.usefixtures("small_subnets")
def test_a_machine_with_a_lesser_problem_gets_one(site: Connected, monkeypatch: pytest.MonkeyPatch) -> None:
    overlay = site.fleet.networks["a1"].overlay
    apply = overlay.apply
    monkeypatch.setattr(
        overlay, "apply", lambda plan: msgspec.structs.replace(apply(plan), problem="a route overlaps the range")
    )
    site.fleet.do("app.deploy", **site.arguments("shop", 2))
    site.require("all run", lambda: len(site.running()) == 4)


@pytest.mark.usefixtures("small_subnets")
@pytest.mark.parametrize("seed", [1, 2])
def test_isolation_and_names_hold_amid_faults(seed: int) -> None:
    connected.play(seed)
