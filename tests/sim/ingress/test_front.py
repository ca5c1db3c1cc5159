"""The notice before a stop, the settings for proxies and the floating address, and the merged log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from actors.ingress.inheritance import reclaim
from actors.ingress.messages import INGRESS, AnnounceStop
from actors.replica.messages import Propose
from argosy.cli.doctor.examination import Examination
from argosy.control.handlers.traffic import ingress
from argosy_core.rules.cluster.firewall_commands import FirewallKind
from argosy_core.rules.ingress.floating import FLOATING, Holding
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.records import PLACES, key_of
from argosy_core.rules.troubles.report import Check, Report
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed
from kernel.sim import Faults, World

from ...mock_session import mock_session
from .edge import Edge, file


@pytest.fixture
def edge(monkeypatch: pytest.MonkeyPatch) -> Iterator[Edge]:
    with World(1, Faults()) as world:
        made = Edge(world, monkeypatch, agents=1)
        made.ask("ingress.enable")
        yield made


def wanted(edge: Edge) -> Any:
    return edge.proxies["a1"].wanted


@pytest.mark.parametrize(("health_checks", "seconds"), [(1, 30), (0, 0)])
def test_a_drain_waits_only_for_a_balancer(edge: Edge, health_checks: int, seconds: int) -> None:
    edge.proxies["a1"].health_checks, began = health_checks, edge.world.now
    drained = edge.send("machine.drain", machine="a1")
    if seconds:
        edge.wait(lambda: wanted(edge).is_leaving, 2)
        edge.ask("actor.kill", path="a1/ingress")
        edge.world.run(25)
        assert wanted(edge).is_leaving and "a1" in edge.where("argosy-ingress")
    edge.wait(lambda: drained.done and edge.where("argosy-ingress") == "m1")
    assert seconds <= edge.world.now - began < seconds + 4


def test_neither_a_restart_nor_disabling_waits_and_a_notice_without_a_stop_ends(edge: Edge) -> None:
    edge.proxies["a1"].health_checks = 1
    edge.machine("a1").host.system.find(INGRESS).ask(AnnounceStop(), block=False)
    edge.wait(lambda: wanted(edge).is_leaving)
    edge.wait(lambda: not wanted(edge).is_leaving)
    began = edge.world.now
    edge.do("unit.restart", "argosy-ingress")
    edge.ask("ingress.disable")
    assert edge.world.now - began < 5


def test_settings_are_checked_kept_and_cleared(edge: Edge) -> None:
    wrong: dict[str, Any]
    for wrong in (
        *({"trusted_proxies": [text]} for text in ("0.0.0.0/0", "10.0.0.1/8", "fe80::1%a\nb", "proxy")),
        *({"floating_addresses": [text]} for text in ("127.0.0.1", "10.0.0.1/24", "fd00::1%}")),
        {"stop_notice_s": 121},
        {"floating_secret": "cloud"},
        {"floating_secret": "absent", "floating_command": "true"},
    ):
        with pytest.raises(BadRequest, match=r"^--"):
            edge.ask("ingress.enable", **wrong)
    edge.ask("ingress.enable", trusted_proxies=["192.0.2.1"])
    edge.ask("ingress.enable", proxy_protocol=["10.0.0.0/8"])
    edge.wait(lambda: wanted(edge).layout.front == Front(("192.0.2.1/32",), ("10.0.0.0/8",)))
    edge.ask("ingress.enable", trusted_proxies=[""], proxy_protocol=[""])
    edge.wait(lambda: wanted(edge).layout.front == Front())


def test_a_floating_address_is_checked_first_and_needs_exactly_one_holder(edge: Edge) -> None:
    voter, agent = (edge.proxies[name].announcer for name in ("m1", "a1"))
    agent.error = "keepalived is not installed"
    with pytest.raises(Failed, match="nothing was changed: a1: keepalived is not installed"):
        edge.ask("ingress.enable", floating_addresses=["192.0.2.1"])
    assert not edge.stored(FLOATING)
    agent.error = ""
    assert "no machine is known to hold" in edge.ask("ingress.enable", floating_addresses=["192.0.2.1"])[0]["problem"]
    voter.holding = Holding("holding")
    assert [(row["floating"], row["problem"]) for row in edge.ask("ingress.enable")] == [
        ("standby", ""),
        ("holding", ""),
    ]
    agent.holding = Holding("holding")
    assert "IP protocol 112" in edge.ask("ingress.list")["machines"][0]["problem"]
    edge.ask("ingress.enable", floating_addresses=[""])
    edge.until("argosy-ingress")
    edge.wait(lambda: not (voter.share or agent.share))


def test_the_doctor_reports_no_holder_and_two(edge: Edge) -> None:
    def report(**states: str) -> str:
        for name, state in states.items():
            edge.proxies[name].announcer.holding = Holding(state)
        edge.world.run(3)
        return str(edge.ask("doctor")["problems"])

    edge.ask("ingress.enable", floating_addresses=["192.0.2.1"])
    assert "no machine is known to hold" in report()
    assert "a1 and m1 each hold" in report(m1="holding", a1="holding")
    assert "floating" not in report(m1="standby")
    edge.machine("a1").crash()
    edge.world.run(40)
    assert "outdated routes" in report()


def test_a_lost_machine_stays_a_peer_until_it_is_removed(edge: Edge) -> None:
    voter: Any = edge.proxies["m1"].announcer
    edge.ask("ingress.enable", floating_command="true")
    edge.world.run(60)
    voter.repeats = 0
    edge.machine("a1").crash(power=True)
    edge.wait(lambda: voter.repeats)
    assert voter.share.floating.peers.keys() == {"m1", "a1"}
    edge.ask("machine.remove", machine="a1")
    edge.wait(lambda: voter.share.floating.peers.keys() == {"m1"})


def lose_agent(edge: Edge) -> None:
    """Its host is away for longer than its lease, while HAProxy and keepalived serve."""
    edge.ask("ingress.enable", floating_command="true")
    edge.machine("a1").crash(power=False)
    edge.wait(lambda: edge.state("a1") == "lost")
    edge.world.run(60)


def test_a_lost_machine_returns_without_a_restart_of_its_ingress(edge: Edge) -> None:
    lose_agent(edge)
    before = edge.log()
    assert [row["machine"] for row in edge.ask("ingress.enable")] == ["m1"]
    edge.machine("a1").start()
    edge.world.run(60)
    assert [row["state"] for row in edge.ask("ingress.enable")] == ["serving", "serving"]
    assert edge.log() == before


def test_the_command_is_repeated_when_a_lost_machine_returns(edge: Edge) -> None:
    lose_agent(edge)
    voter = edge.proxies["m1"].announcer
    voter.repeats = 0
    edge.machine("a1").start()
    edge.wait(lambda: voter.repeats == 2, 60)


def test_the_command_is_repeated_when_a_machine_from_before_a_recovery_is_heard(edge: Edge) -> None:
    voter: Any = edge.proxies["m1"].announcer
    edge.ask("ingress.enable", floating_command="true")
    edge.world.run(60)
    voter.repeats = 0
    raft = edge.machine("m1").host.raft
    raft.ask(Propose(commands.txn(*reclaim(raft.view.store, ["lost"], "recovered"))), block=False)
    edge.world.run(300)
    assert voter.repeats == 2


def test_the_ingress_of_a_lost_machine_is_not_listed_and_holds_up_no_rollout(edge: Edge) -> None:
    lose_agent(edge)
    changed = ingress.unit_file([]).replace("RestartSec=100ms", "RestartSec=200ms")
    edge.ask("unit.update", files=[{"name": ingress.UNIT, "content": changed}])
    edge.wait(lambda: edge.ask("unit.rollout", unit=ingress.UNIT)["phase"] == "done", 120)
    assert [(row["machine"], row["active"]) for row in edge.ask("unit.list")] == [("m1", "active")] * 2


def test_ingresses_that_were_lost_long_ago_do_not_brake_the_next_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        edge = Edge(world, monkeypatch, size=3, agents=3)
        edge.ask("ingress.enable")
        for name in ("a1", "a2", "a3"):
            edge.machine(name).crash(power=True)
            world.run(60)
        units, leader = ("web@1", "web@2", "web@3"), edge.fleet.leader()
        edge.ask("unit.submit", files=[file("web@", "")])
        edge.do("unit.start", *units)
        (unit,) = (unit for unit in units if edge.where(unit) == leader.name)
        leader.crash(power=True)
        edge.wait(lambda: edge.where(unit) not in ("", leader.name))


@pytest.mark.parametrize(
    ("verb", "arguments"),
    [
        ("machine.drain", {"machine": "a1"}),
        ("machine.remove", {"machine": "a1"}),
        ("machine.metadata", {"machine": "a1", "metadata": {"edge": ""}}),
        ("ingress.enable", {"machine_metadata": []}),
        ("ingress.disable", {}),
        ("unit.stop", {"units": ["argosy-ingress", "argosy-floating-address"]}),
    ],
)
def test_a_lost_machine_keeps_no_ingress_that_it_would_have_to_stop(edge: Edge, verb: str, arguments: dict) -> None:
    """The placement gives an agent the right to read the certificates' keys."""
    for name in edge.proxies:
        edge.ask("machine.metadata", machine=name, metadata={"edge": "yes"})
    edge.ask("ingress.enable", machine_metadata=["edge=yes"])
    lose_agent(edge)
    assert len(edge.stored(key_of(PLACES, "a1"))) == 2
    edge.ask(verb, **arguments)
    edge.wait(lambda: not edge.stored(key_of(PLACES, "a1")))


def test_logs_are_merged_by_time_and_name_a_machine_that_is_missing(edge: Edge) -> None:
    edge.proxies["a1"].logged[0].time = 2.0
    assert [row["machine"] for row in edge.ask("ingress.logs")["requests"]] == ["m1", "a1"]
    assert [row["machine"] for row in edge.ask("ingress.logs", lines=1)["requests"]] == ["a1"]
    edge.proxies["a1"].error = "HAProxy does not answer"
    assert edge.ask("ingress.logs")["problems"] == ["the requests of a1 are missing: HAProxy does not answer"]
    with pytest.raises(BadRequest, match="--status"):
        edge.ask("ingress.logs", status="5.*")


def test_the_doctor_tries_the_ingress_from_the_client(edge: Edge, monkeypatch: pytest.MonkeyPatch) -> None:
    def examine(*ports: int) -> Report:
        monkeypatch.setattr(
            "argosy.cli.reach.is_reachable", lambda address: address in [f"public:{port}" for port in ports]
        )
        return Examination(session, [Check.NETWORK]).run()

    monkeypatch.setattr(edge.proxies["a1"], "open_ports", lambda: [80, 443])
    (entrance,) = edge.ask("ingress.entrances")
    session = mock_session(identity=lambda: None, ssh=dict, reached_at=lambda: {entrance["transport"]: "public:7001"})
    session.try_call = lambda command, seconds=0: edge.ask(command.verb, **command.args)
    assert examine(80, 443).checks == {Check.NETWORK: "ok"}
    assert examine().checks == {Check.NETWORK: "unchecked"}
    assert [(one.fix_on, one.fix) for one in examine(7001).problems] == [
        ("a1", "ufw allow 80/tcp && ufw allow 443/tcp")
    ]
    session.ssh = session.reached_at
    assert [one.fix for one in examine(22).problems] == ["ufw allow 80/tcp && ufw allow 443/tcp"]
    assert [one.fix for one in examine(80).problems] == ["ufw allow 443/tcp"]
    monkeypatch.setattr(edge.proxies["a1"], "firewall", lambda: FirewallKind.IPTABLES)
    assert [one.fix for one in examine(80).problems] == ["iptables -I INPUT -p tcp --dport 443 -j ACCEPT"]
    edge.ask("ingress.enable", trusted_proxies=["192.0.2.1"])
    assert examine(7001).checks == {Check.NETWORK: "ok"}
