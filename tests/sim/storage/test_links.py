"""The two ends of a broken link avoid it, and no other fault makes a member do so."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.storage.link_watch import ANSWERED_ROUNDS, LINGER_S, SILENT_ROUNDS
from argosy_core.rules.storage.links import UNREACHED
from kernel.sim import Faults, World

from .test_servers import Site

#: Seconds within which the members act on a broken link, and on a repaired one.
BEGIN_S = SILENT_ROUNDS + 2
END_S = ANSWERED_ROUNDS + LINGER_S + 2


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def site(world: World) -> Site:
    site = Site(world)
    site.ask("storage.enable")
    return site


def cut(site: Site, one: str, other: str) -> dict[str, str]:
    """Return the detours that should follow."""
    site.ceph.cuts.add(frozenset((one, other)))
    return {one: other, other: one}


def test_both_ends_avoid_the_link_until_it_has_worked_for_a_while(site: Site) -> None:
    leader = site.fleet.leader().name
    other, third = (machine.name for machine in site.fleet.machines if machine.name != leader)
    detours = cut(site, leader, other)
    site.wait(lambda: site.ceph.detours == detours, BEGIN_S)
    assert f"{leader}: its link to {other} is broken" in site.reach("degraded")["reason"]
    site.wait(lambda: site.ceph.setup.member.machine == third, 3)  # Only its survey is true.

    site.ceph.cuts.clear()
    site.world.run(LINGER_S)
    assert site.ceph.detours == detours
    site.wait(lambda: not site.ceph.detours, END_S)
    site.reach("healthy")
    assert not [key for key in site.fleet.leader().host.raft.view.store.live if key.startswith(UNREACHED)]


@pytest.mark.parametrize("fault", ["crash", "all links", "short cut"])
def test_other_faults_cause_no_detour(site: Site, fault: str) -> None:
    if fault == "crash":
        site.machine("m2").crash()
    else:
        cut(site, "m2", "m1")
    if fault == "all links":
        cut(site, "m2", "m3")
    if fault == "short cut":
        site.world.run(SILENT_ROUNDS - 1.1)
        site.ceph.cuts.clear()
    for _ in range(40):
        site.world.run(0.25)
        assert not site.ceph.detours


@pytest.mark.parametrize("lag_s", [1.0, 2.0])
def test_a_member_whose_links_return_one_after_the_other_causes_no_detour(site: Site, lag_s: float) -> None:
    """Its end would mark two of the three OSDs down."""
    cut(site, "m2", "m1")
    cut(site, "m2", "m3")
    site.world.run(BEGIN_S)
    site.ceph.cuts.remove(frozenset(("m2", "m1")))
    site.world.run(lag_s)
    site.ceph.cuts.clear()
    assert not site.world.run_until(lambda: site.ceph.detours, END_S)


def test_a_member_whose_links_break_one_after_the_other_causes_no_detour(site: Site) -> None:
    """It would keep the isolated OSD from being marked down."""
    cut(site, "m2", "m1")
    site.world.run(1)
    cut(site, "m2", "m3")
    assert not site.world.run_until(lambda: site.ceph.detours, END_S)


@pytest.mark.parametrize("fault", ["second link", "loss of an end"])
def test_a_further_fault_leaves_the_choice_to_ceph(site: Site, fault: str) -> None:
    detours = cut(site, "m1", "m2")
    site.wait(lambda: site.ceph.detours == detours, BEGIN_S)
    if fault == "second link":
        cut(site, "m1", "m3")
    else:
        site.machine("m2").crash()
    site.wait(lambda: not site.ceph.detours, END_S + 5)


def test_a_restart_of_the_host_neither_interrupts_a_detour_nor_leaves_one_behind(site: Site) -> None:
    machine = site.machine("m2")
    detours = cut(site, "m1", "m2")
    site.wait(lambda: site.ceph.detours == detours, BEGIN_S)
    site.fleet.stop_host(machine)
    machine.start()
    for _ in range(40):
        site.world.run(0.25)
        assert site.ceph.detours == detours

    for machine in site.fleet.machines:
        machine.crash()
    site.ceph.cuts.clear()
    for machine in site.fleet.machines:
        machine.start()
    site.wait(lambda: not site.ceph.detours, 30)


def test_an_agent_avoids_a_link_while_another_member_is_lost(world: World) -> None:
    site = Site(world, agents=1)
    (agent,) = site.fleet.agents
    site.ask("storage.enable")
    site.ask("storage.enable", machines=[agent])
    site.machine("m3").crash()
    detours = cut(site, agent, "m1")
    site.wait(lambda: site.ceph.detours == detours, 15)
