"""Links and tunnels that break between machines which all stay up."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial

import msgspec
import pytest

from actors.operator.command import Command
from actors.replica.messages import TransferLeadership
from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.reach.records import REACH
from kernel.sim import Faults, World

from ..stage import Stage
from .connected import Connected


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def cut(world: World, one: str, other: str) -> None:
    world.cut |= {(one, other), (other, one)}


def roles(stage: Stage) -> list[str]:
    """Return the leader, and then the other voters."""
    stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * len(stage.fleet.members))
    leader = stage.fleet.leader().name
    return [leader, *sorted(set(stage.fleet.members) - {leader})]


def ask(stage: Stage, name: str, verb: str, **arguments: object):
    answer = stage.machine(name).host.control.ask(Command(verb, arguments), block=False)
    stage.wait(lambda: answer.done, 60)
    return answer.get()


def test_the_voter_that_reaches_all_leads_and_stays(world: World) -> None:
    stage = Stage(world, 1)
    leader, middle, far = roles(stage)
    cut(world, leader, far)
    world.run(25)
    assert stage.fleet.leader().name == middle
    assert stage.state(far) == "ready"
    term = stage.fleet.leader().host.raft.view.raft.term
    summaries = [problem["summary"] for problem in ask(stage, middle, "doctor")["problems"]]
    assert f"{far} does not answer {leader}" in summaries
    world.run(70)
    world.heal()
    world.run(10)
    assert stage.fleet.leader().host.raft.view.raft.term == term


def test_without_such_a_voter_the_link_is_named_and_no_restore_is_advised(world: World) -> None:
    stage = Stage(world, 1, 5)
    leader, second, third, fourth, far = roles(stage)
    stage.put(db=f"StateDirectory=data\n[X-Fleet]\nMachineID={far}\n")
    stage.fleet.books.kept.add("db.service")
    stage.do("unit.start", "db")
    for pair in ((leader, far), (second, third), (fourth, far)):
        cut(world, *pair)
    world.run(30)
    assert stage.fleet.leader().name == leader
    problems = ask(stage, second, "doctor")["problems"]
    sentence = f"answers {second}, {third}, but not {', '.join(sorted((leader, fourth)))}"
    assert sum(sentence in problem["reason"] for problem in problems) == 2, problems
    for words in ("is lost", "volume restore", "machine remove"):
        assert words not in json.dumps(problems)
    assert sentence in ask(stage, second, "unit.why", unit="db.service")["reason"]

    stage.machine(far).crash()
    world.run(15)
    assert f"{far} is lost" in [problem["summary"] for problem in ask(stage, second, "doctor")["problems"]]


class Tunneled(Connected):
    """Three agents run containers. The tunnels between the pairs in ``broken`` carry nothing."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch, voters: int = 1) -> None:
        super().__init__(world, patch, size=voters, agents=3)
        self.broken: list[set[str]] = []
        self._owners = {network.state.subnet: name for name, network in self.fleet.networks.items()}
        for name, network in self.fleet.networks.items():
            network.overlay.hears = partial(self._hears, name)

    def _hears(self, name: str, subnet: str) -> bool:
        peer = self._owners[subnet]
        return self.machine(peer).alive and {name, peer} not in self.broken

    def isolate(self, name: str) -> None:
        self.broken = [{name, other} for other in self.fleet.networks]

    def cannot(self, name: str) -> list[str]:
        return self.fleet.do("machine.show", machine=name)["cannot"]

    def deploy_shop(self) -> tuple[str, str]:
        """Deploy a web service and a database with a volume, and return their machines."""
        web = {"image": "registry.test/app:1", "restart": "always", "networks": {"default": None}}
        config = {
            "name": "shop",
            "services": {
                "web": web,
                "db": web | {"volumes": [{"type": "volume", "source": "data", "target": "/data"}]},
            },
            "networks": {"default": {"name": "shop_default"}},
            "volumes": {"data": {"name": "shop_data"}},
        }
        units = units_of(translate(Source("compose.yaml", "/srv/shop", json.dumps(config).encode(), None), "shop"))
        self.fleet.do("app.deploy", name="shop", files=msgspec.to_builtins(units.files), replicas=units.replicas)
        self.require("the release ends", partial(self.has_ended, "shop"))
        return self.web_and_db()

    def web_and_db(self) -> tuple[str, str]:
        homes = {unit.partition("@")[0]: machine for unit, machine in self.homes().items()}
        return homes.get("shop-web", ""), homes.get("shop-db", "")


def test_a_service_moves_to_where_it_reaches_its_database(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    site = Tunneled(world, monkeypatch)
    web, db = site.deploy_shop()
    (third,) = set(site.fleet.agents) - {web, db}
    site.broken = [{web, db}]
    site.wait(lambda: site.web_and_db() == (third, db), 35)
    reasons = {problem["summary"]: problem["reason"] for problem in site.fleet.do("doctor")["problems"]}
    assert f"between it and {db}" in reasons[f"{web}: tunnel broken"]
    assert {row["machine"] for row in site.fleet.do("network.status") if row["detail"]} == {web, db}
    site.broken = []
    site.wait(lambda: not site.stored(REACH), 10)
    assert site.web_and_db() == (third, db)


def test_an_unreachable_machine_gets_no_services_also_from_the_next_leader(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Tunneled(world, monkeypatch, voters=3)
    site.isolate("a1")
    world.run(35)
    assert [site.cannot(name) for name in ("a1", "a2")] == [["reach-machines"], []]
    revisions = [item.mod for item in site.stored(REACH).values()]
    site.fleet.leader().host.raft.tell(TransferLeadership())
    world.run(20)
    assert "a1" not in site.deploy_shop()
    assert [item.mod for item in site.stored(REACH).values()] == revisions


def test_a_service_stays_beside_a_database_that_nobody_else_reaches(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Tunneled(world, monkeypatch)
    for name in ("a2", "a3"):
        site.fleet.do("machine.drain", machine=name)
    site.deploy_shop()
    for name in ("a2", "a3"):
        site.fleet.do("machine.undrain", machine=name)
    site.isolate("a1")
    world.run(45)
    assert site.cannot("a1") == ["reach-machines"]
    assert site.web_and_db() == ("a1", "a1")


def test_neither_a_short_fault_nor_a_dead_machine_is_a_broken_tunnel(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Tunneled(world, monkeypatch)
    world.run(10)
    site.machine("a3").crash()
    site.isolate("a1")
    world.call_later(14, site.broken.clear)
    assert not world.run_until(lambda: bool(site.stored(REACH)), 40)
