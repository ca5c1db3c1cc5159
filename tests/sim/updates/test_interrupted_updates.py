"""The verdict on an update stays right when something else happens at the same time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from actors.replica.messages import ReplicaError
from actors.update import judge, updater
from actors.update.health import Health
from actors.update.own_lock import OwnLock
from argosy.control.handlers.machine import probes
from argosy_core.rules.updates import rounds
from kernel.sim import Faults, World

from .estate import WEB, Estate
from .shop import PROBED_S, Shop


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(rounds, "RETURN_S", PROBED_S)
    with World(1, Faults()) as world:
        yield world


def test_packages_are_probed_although_their_drain_is_called_off(world: World) -> None:
    estate = Estate(world)
    estate.offer("docker.io", trial_limit=5.0)
    estate.wait(estate.updated, 90)
    [canary] = estate.updated()
    estate.machine(canary).place.runtime_failure = "runc create failed"
    estate.ask("release.policy", policy={"block_commands": ["/bin/bad"]})
    estate.wait(lambda: not estate.holders(), 60)
    assert estate.state(canary) == "quarantined"


def test_a_quarantine_does_not_run_a_migration_again(world: World) -> None:
    estate = Estate(world)
    estate.run_containers(migrate="[Container]\nImage=job:1\n[Service]\nType=oneshot\nRemainAfterExit=yes\n")
    home = estate.where("migrate")
    estate.end("migrate")
    estate.systems[home].available = ["runc"]
    estate.ask("release.policy", policy={"security_updates": True, "trial_limit": 5.0})
    estate.wait(estate.updated, 90)
    estate.machine(home).place.runtime_failure = "runc create failed"
    estate.round("halted")
    world.run(5)
    assert estate.state(home) == "quarantined"
    assert estate.starts("migrate") == 1


def test_an_election_after_slow_probes_rolls_nothing_back(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    async def lacks_leader(_: Health) -> str:
        return "the store has no leader"

    shop = Shop(world, monkeypatch, "containers", tmp_path)
    shop.fleet.do("release.policy", policy={"trial_limit": 20.0, "commit_after": 18.0})
    shop.update()
    shop.until(lambda: shop.updated)
    [canary] = shop.updated
    world.run(15)
    shop.machine(canary).place.runtime_failure = ""
    world.run(14)
    with monkeypatch.context() as patch:
        patch.setattr(Health, "_store_problem", lacks_leader)
        world.run(2)
    shop.until(lambda: canary not in shop.updated or shop.state(canary) == "ready")
    assert canary in shop.updated


def test_a_client_may_fail_while_its_database_is_still_stopping(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    estate = Estate(world, agents=1)
    estate.ask("release.policy", policy={"drain_limit": 120.0})
    voters = ("m1", "m2", "m3")
    for voter in voters:
        estate.ask("machine.drain", machine=voter)
    estate.run_containers(web=f"{WEB}TimeoutStopSec=1\n")
    estate.put(db="TimeoutStopSec=100")
    estate.do("unit.start", "db")
    for voter in voters:
        estate.ask("machine.undrain", machine=voter)
    estate.machine("a1").place.stop_s = 45.0
    with monkeypatch.context() as patch:
        estate.break_on_updated_machines(patch, "web")
        estate.update()
        estate.round("waiting for web.service to become healthy")
        world.run(30)
        assert estate.where("db") == "a1"
        assert estate.ask("machine.updates")["round"]["state"] == "running"
    estate.wait(lambda: "a1" in estate.updated(), 60)


def reboot_with_broken_containers(estate: Estate, trial_limit: float) -> None:
    estate.ask("release.policy", policy={"trial_limit": trial_limit, "drain_limit": 8.0})
    estate.ask("machine.reboot", machines=["m2"])
    estate.wait(lambda: estate.events, 60)
    estate.wait(lambda: not estate.machine("m2").alive)
    estate.wait(lambda: estate.machine("m2").alive)
    estate.machine("m2").place.runtime_failure = "runc create failed"


def test_a_unit_that_cannot_move_starts_while_the_probes_run(world: World) -> None:
    estate = Estate(world)
    estate.put(pinned="[X-Fleet]\nMachineID=m2", free_="")
    estate.do("unit.start", "pinned")
    reboot_with_broken_containers(estate, trial_limit=60.0)
    estate.wait(lambda: estate.where("pinned"), 10)
    estate.round("probing: container")
    assert estate.holders() == ["m2"]
    estate.do("unit.start", "free@{1..6}")
    assert "m2" not in {estate.where(f"free@{number}") for number in range(1, 7)}


def test_a_single_server_starts_its_units_while_the_probes_run(world: World) -> None:
    estate = Estate(world, size=1)
    estate.put(agent="[X-Fleet]\nGlobal=yes")
    estate.do("unit.start", "agent")
    estate.offer("linux")
    estate.wait(lambda: not estate.machine("m1").alive, 90)
    estate.wait(lambda: estate.machine("m1").alive)
    estate.machine("m1").place.runtime_failure = "runc create failed"
    estate.wait(lambda: estate.where("agent"), 10)
    assert estate.holders() == ["m1"]


def test_the_deadline_of_a_reboot_grows_with_the_trial_limit(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(updater, "RETURN_S", 10.0)
    estate = Estate(world)
    reboot_with_broken_containers(estate, trial_limit=1200.0)
    world.run(25)
    assert estate.ask("machine.updates")["round"]["state"] == "running"
    assert estate.state("m2") != "ready"


def test_a_quarantine_ends_despite_a_conflict(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    conflicts = [ReplicaError("failed", "the orders have changed")]
    change_orders = OwnLock.change_orders

    async def change_or_conflict(lock: OwnLock, changes, guards=()) -> None:
        if changes.get("quarantine") is msgspec.UNSET and conflicts:
            raise conflicts.pop()
        await change_orders(lock, changes, guards)

    monkeypatch.setattr(OwnLock, "change_orders", change_or_conflict)
    estate = Estate(world)
    reboot_with_broken_containers(estate, trial_limit=5.0)
    estate.round("halted")
    estate.machine("m2").place.runtime_failure = ""
    estate.ask("machine.cancel-reboots")
    estate.ask("machine.reboot", machines=["m2"])
    estate.round("done")
    assert not conflicts
    assert estate.state("m2") == "ready"


def test_a_hang_of_the_whole_storage_postpones_the_verdict(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    estate = Estate(world)
    is_hanging = True

    async def hang_after_update(prober, _) -> str:
        while is_hanging and estate.updated():
            await prober._call.actor.sleep(1)
        return ""

    monkeypatch.setattr(probes._Probes, "_volume", hang_after_update)
    monkeypatch.setattr(judge, "PROBE_S", 3.0)
    monkeypatch.setattr(rounds, "RETURN_S", 900.0)
    estate.offer("libssl3", trial_limit=5.0)
    estate.wait(estate.updated, 90)
    world.run(25)
    [canary] = estate.updated()
    assert estate.state(canary) == "ready"
    assert estate.holders() == [canary]
    is_hanging = False
    estate.wait(lambda: len(estate.updated()) == 2)
