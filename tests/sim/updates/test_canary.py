"""What happens to a canary after its turn keeps its update from the other machines."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from argosy_core.rules.records import DistributionState, Fitness, MachineRecord, Turn
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.troubles.infrastructure.unpatched import way_back
from argosy_core.rules.updates import rounds
from argosy_core.rules.updates.policy import DAY_S, Policy
from kernel.sim import Faults, World

from .estate import Estate, SlowEstate
from .test_evidence import deploy_on_agent


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def soaking(world: World, patch: pytest.MonkeyPatch) -> Estate:
    """Return machines whose canary ``m1`` has been updated in a weekly window, and must run for a day."""
    patch.setattr("actors.update.distribution.LOOK_S", 4.0)
    estate = SlowEstate(world, patch)
    opening = datetime.fromtimestamp(estate.machine("m1").wall(), UTC)
    estate.offer("libssl3 2", soak=DAY_S, windows=[f"{opening:%a %H}:00 UTC for 3h"])
    estate.round("the canary m1 must run")
    return estate


def end_soak(estate: Estate) -> None:
    estate.skip(DAY_S)
    estate.world.run(20)
    estate.round("the next window opens")


def reboot_canary(estate: Estate) -> None:
    estate.ask("machine.reboot", machines=["m1"])
    estate.wait(lambda: not estate.machine("m1").alive, 60)
    estate.wait(lambda: estate.machine("m1").alive)


def machines_reached(estate: Estate, days: int) -> set[str]:
    estate.skip(days * DAY_S)
    estate.world.run(40)
    return estate.updated()


@pytest.mark.parametrize(
    "when", ["after the soak", pytest.param("before a reboot", marks=pytest.mark.thorough("a further case"))]
)
def test_a_downgrade_on_the_canary_halts_the_round(world: World, monkeypatch, when: str) -> None:
    estate = soaking(world, monkeypatch)
    if when == "after the soak":
        end_soak(estate)
    estate.systems["m1"].installed["libssl3"] = "1"
    if when == "before a reboot":
        reboot_canary(estate)
    world.run(20)
    assert machines_reached(estate, 6 if when == "after the soak" else 7) == {"m1"}
    assert "libssl3 2 was downgraded on the canary m1" in estate.round("halted")["reason"]
    assert estate.state("m1") == "ready"


def test_a_canary_that_fails_between_its_soak_and_the_window_halts_the_round(world: World, monkeypatch) -> None:
    estate = soaking(world, monkeypatch)
    end_soak(estate)
    estate.machine("m1").place.has_engine = False
    world.run(40)
    assert machines_reached(estate, 6) == {"m1"}
    assert "the canary m1 has failed" in estate.round("halted")["reason"]


def test_a_reboot_that_does_not_repair_the_canary_does_not_clear_its_update(world: World, monkeypatch) -> None:
    estate = soaking(world, monkeypatch)
    estate.machine("m1").place.has_engine = False
    world.run(40)
    reboot_canary(estate)
    estate.round("the canary m1 must run")
    assert machines_reached(estate, 7) == {"m1"}
    estate.await_alert("apt-mark hold libssl3")


def test_the_way_back_names_a_machine_that_has_yet_to_boot_the_update(world: World, monkeypatch) -> None:
    estate = SlowEstate(world, monkeypatch, agents=1)
    deploy_on_agent(estate, shop="Update=deadline 20s\n")
    estate.break_on_updated_machines(monkeypatch, "shop-web")
    estate.offer("linux")
    estate.wait(lambda: "a1" in estate.updated(), 200)
    estate.round("halted")
    (problem,) = (one for one in estate.ask("doctor")["problems"] if one["id"] == "reboots-halted")
    assert f"run this on {', '.join(sorted(estate.updated()))}, and" in problem["remedy"]


@pytest.mark.parametrize(
    ("package", "adds_kernel"),
    [("linux-image-amd64", True), ("linux-image-generic", True), ("linux-image-6.1.0-18-amd64", False)],
)
def test_the_way_back_says_that_a_metapackage_leaves_its_kernel(package: str, adds_kernel: bool) -> None:
    for previous in (WayBack(available={package: "1"}), WayBack(lost={package: "1"})):
        assert ("boot menu" in way_back("m1", previous)) == adds_kernel


def test_a_package_that_a_host_of_0_8_0_has_refused_has_not_soaked() -> None:
    """Such a host installs nothing unless it may install everything."""
    system = DistributionState(name="debian 13", is_managed=True, updates=2, packages=("curl 2", "libssl3 2"))
    machines = {name: MachineRecord(name, "", "", {}, "", distribution=system) for name in ("m1", "m2", "m3")}
    turns = {"m1": Turn(1, installs=True, before=Fitness((), False, ()), packages=("libssl3 2",), is_over=True)}
    cluster = rounds.Cluster(machines, set(machines), turns, Policy(security_updates=True), now=0.0)
    current, _ = rounds.advance(rounds.RebootRound(1, tuple(machines), installs=True), cluster)
    assert current.early == {"m2": ("curl 2",)}
    turns["m2"] = Turn(1, installs=True, allowed=("curl 2",), untested=("libssl3 2",), is_over=True)
    current, _ = rounds.advance(current, cluster)
    assert [canary.packages for canary in current.canaries.values()] == [("libssl3 2",)]
