"""The brake and a main site, which has three of five machines but only one of three votes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.local.lease import LEASE_S
from argosy_core.rules.scheduling.cold_start import RETURN_S
from argosy_core.rules.scheduling.site_brake import BRAKE_RELEASE
from kernel.sim import Faults, World

from ..shell import in_front_of
from ..stage import Stage

SITES = {"m1": "b", "m2": "c", "m3": "main", "a1": "main", "a2": "main"}
MAIN = ("m3", "a1", "a2")
UNITS = [f"u@{number}" for number in range(1, 6)]


@pytest.fixture
def stage() -> Iterator[Stage]:
    with World(1, Faults()) as world:
        about = {name: {"metadata": {"site": site}, "memory": 4 << 30} for name, site in SITES.items()}
        stage = Stage(world, 1, agents=2, **about)
        stage.wait(lambda: len(stage.fleet.do("machine.list")) == len(SITES))
        yield stage


def start_units(stage: Stage, memory: str) -> None:
    stage.put(u_=f"[X-Argosy]\nMemory={memory}\nSpread=machine\n")
    stage.do("unit.start", *UNITS)
    assert set(stage.homes().values()) == SITES.keys()


def cut_power(stage: Stage, *names: str) -> None:
    for name in names:
        stage.machine(name).crash(power=True)
    stage.world.run(3 * LEASE_S)


def test_a_whole_site_is_one_loss(stage: Stage) -> None:
    start_units(stage, "1G")
    cut_power(stage, *MAIN)
    assert stage.running() == set(UNITS)


def test_as_many_machines_of_several_sites_engage_the_brake(stage: Stage) -> None:
    start_units(stage, "1G")
    cut_power(stage, "m2", "a1", "a2")
    assert len(stage.running()) == 2


def test_without_room_the_brake_holds_until_it_is_released(stage: Stage) -> None:
    start_units(stage, "2G")
    with in_front_of(stage.fleet) as shell:
        assert "the brake is not engaged: 0 of 5" in shell.run("cluster", "release-brake").output
        cut_power(stage, *MAIN)
        assert len(stage.running()) == 2
        assert "argosy cluster release-brake" in stage.why(min(set(UNITS) - stage.running()))
        assert "argosy cluster release-brake" in [problem["fix"] for problem in stage.fleet.do("doctor")["problems"]]
        assert "could overload the remaining machines" in shell.run("cluster", "release-brake").output
        assert "the units of a1, a2, m3" in shell.ok("cluster", "release-brake", "--force")
    stage.wait(lambda: len(stage.running()) == 4)
    assert "no other machine takes it" in stage.why(min(set(UNITS) - stage.running()))
    for name in MAIN:
        stage.machine(name).start()
    stage.wait(lambda: BRAKE_RELEASE not in stage.fleet.leader().host.raft.view.store.live)


@pytest.mark.parametrize("returns", [True, False])
def test_after_a_cold_start_units_first_wait_for_their_site(stage: Stage, returns: bool) -> None:
    start_units(stage, "1G")
    homes = stage.homes()
    cut_power(stage, *SITES)
    stage.machine("m1").start()
    stage.machine("m2").start()
    stage.world.run(RETURN_S - 5)
    assert len(stage.running()) == 2
    for name in MAIN if returns else ():
        stage.machine(name).start()
    stage.until(*UNITS)
    assert (stage.homes() == homes) == returns
