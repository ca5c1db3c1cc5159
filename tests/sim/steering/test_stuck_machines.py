"""Visitors leave a machine that answers nothing, and stay on one whose host process merely stalls."""

from __future__ import annotations

import pytest

from argosy_core.rules.machine_verdict import MachineVerdict
from argosy_core.rules.records import MachineRecord
from argosy_core.rules.steering.election import Candidate, choose
from argosy_core.rules.steering.ports import RateLimited
from argosy_core.rules.steering.probes import PROBE_S, probe_address
from argosy_core.rules.steering.records import PROBES, Holder
from kernel.sim import Faults, World

from ..half_dead import VISITORS_S
from .cloud import Rented
from .test_records import A1, M1, NAME, hand_over

BY_COMMAND = {"floating_provider": "command", "floating_token": None, "floating_command": "move"}
WELL = MachineVerdict()
STALLED = MachineVerdict(is_stalled=True, needs_probe=True)
ANSWERING = STALLED._replace(ingress_answers=True)
SILENT = STALLED._replace(ingress_answers=False)


@pytest.fixture
def rent(monkeypatch):
    with World(1, Faults()) as world:
        yield lambda voters, agents: Rented(world, monkeypatch, voters, agents)


@pytest.fixture
def pair(rent):
    """The agent a1 holds the address, and both machines are in the DNS."""
    site = rent(1, 1)
    site.enable()
    hand_over(site)
    site.cloud.moves.clear()
    return site


def get_stuck(site, name, seconds=1000):
    site.machine(name).pause(seconds)
    site.cloud.hung.add(name)
    site.world.call_later(seconds, site.cloud.hung.clear)


def has_left(pair):
    return pair.cloud.holder == "m1" and pair.cloud.records[NAME] == (M1,)


def test_the_address_the_records_and_status_agree_on_a_stuck_machine(pair):
    assert not pair.cloud.probes
    get_stuck(pair, "a1", 40)
    pair.wait(lambda: has_left(pair), VISITORS_S)
    assert pair.ask("machine.show", machine="a1")["cannot"] == ["take-units", "supervise", "serve-visitors"]
    pair.world.run(2)
    rows = pair.ask("ingress.list")["machines"]
    assert [(row["state"], row["floating"]) for row in rows] == [("failing", "unready"), ("serving", "holding")]
    assert "a1: ingress silent" in [problem["summary"] for problem in pair.ask("doctor")["problems"]]
    pair.wait(lambda: pair.cloud.records[NAME] == (M1, A1) and not pair.stored(PROBES), 40)
    assert pair.ask("machine.show", machine="a1")["cannot"] == []
    assert len(pair.cloud.moves) == 1


def test_a_stalled_holder_keeps_its_visitors_while_it_answers_and_has_its_lease(pair):
    pair.machine("a1").pause(1000)
    for _ in range(3):
        pair.world.run(2 * PROBE_S)
        pair.cloud.hung.add("a1")
        pair.world.run(1.9 * PROBE_S)
        pair.cloud.hung.clear()
    assert not pair.cloud.moves and pair.cloud.records[NAME] == (M1, A1)
    pair.ask("machine.end-grace", machine="a1")
    pair.wait(lambda: has_left(pair), 10)


def test_visitors_leave_a_hung_haproxy_whose_host_works(pair):
    pair.proxies["a1"].error = "HAProxy does not answer"
    pair.cloud.hung.add("a1")
    pair.wait(lambda: has_left(pair), VISITORS_S)


def test_without_a_better_machine_nothing_moves(rent):
    site = rent(1, 2)
    site.ask("machine.drain", machine="m1")
    site.enable()
    hand_over(site)
    before = list(site.cloud.moves), dict(site.cloud.records)
    get_stuck(site, "a1")
    site.world.run(4)
    get_stuck(site, "a2")
    site.world.run(VISITORS_S)
    assert len(site.stored(PROBES)) == 2
    assert (site.cloud.moves, site.cloud.records) == before


@pytest.mark.parametrize("options", [{}, BY_COMMAND], ids=["hetzner", "command"])
def test_the_address_leaves_a_stuck_leader(rent, options):
    site = rent(3, 0)
    leader = site.fleet.leader().name
    site.enable(**options)
    while site.cloud.holder != leader:
        former = site.cloud.holder
        site.proxies[former].has_exited = True
        site.wait(lambda former=former: site.cloud.holder != former)
    for proxy in site.proxies.values():
        proxy.has_exited = False
    site.world.run(3)
    get_stuck(site, leader)
    site.wait(lambda: site.cloud.holder != leader, VISITORS_S)


@pytest.mark.parametrize(
    ("holder", "second", "third", "chosen"),
    [
        (STALLED, WELL, WELL, "a"),
        (ANSWERING, WELL, WELL, "a"),
        (SILENT, ANSWERING, WELL, "c"),
        (SILENT, STALLED, ANSWERING, "c"),
        (SILENT, SILENT, STALLED, "a"),
    ],
)
def test_the_best_machine_is_chosen(holder, second, third, chosen):
    verdicts = {"a": holder, "b": second, "c": third}
    able = {name: Candidate(name, False, {}, verdict) for name, verdict in verdicts.items()}
    assert choose(Holder("a", "a"), able) == chosen


@pytest.mark.parametrize(
    ("listener", "ports", "probed"),
    [
        (":80", (80, 443), ("10.0.0.2", 80)),
        ("0.0.0.0:81", (), ("10.0.0.2", 81)),
        ("[2001:db8::2]:80", (443,), ("2001:db8::2", 80)),
        ("", (8080, 8443), ("10.0.0.2", 8080)),
        ("127.0.0.1:80", (), None),
        ("nonsense", (), None),
        ("", (), None),
    ],
)
def test_a_probe_goes_to_that_machines_listener(listener, ports, probed):
    record = MachineRecord("m2", "10.0.0.2:7001", "", {}, "", ingress_ports=ports, ingress_http=listener)
    assert probe_address(record) == probed


def test_a_locked_successor_is_passed_over(rent):
    site = rent(1, 2)
    site.enable()
    site.cloud.moves.clear()
    site.cloud.locked = {"a2"}
    get_stuck(site, "a1")
    site.wait(lambda: site.cloud.holder == "m1", VISITORS_S)
    assert [server for _, server in site.cloud.moves] == ["a2", "a2", "a2", "m1"]


def test_a_successor_is_tried_again_when_all_are_locked(rent):
    site = rent(1, 2)
    site.enable()
    site.cloud.locked = {"a2", "m1"}
    site.machine("a1").crash()
    site.wait(lambda: ("m1", "m1") in site.cloud.moves)
    site.cloud.locked = {"m1"}
    site.wait(lambda: site.cloud.holder == "a2", 45)


def test_a_rate_limit_is_not_blamed_on_the_successor(rent):
    def refuse(server):
        raise RateLimited("too many requests")

    site = rent(1, 2)
    site.enable()
    site.cloud.moves.clear()
    site.cloud.begin_move = refuse
    site.machine("a1").crash()
    site.wait(lambda: len(site.cloud.moves) == 4)
    assert {server for _, server in site.cloud.moves} == {"a2"}
