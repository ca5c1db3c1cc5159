"""The verdict on an update stays right when something else happens at the same time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.update.health import Health
from kernel.sim import Faults, World

from .estate import WEB, Estate
from .shop import Shop

pytestmark = pytest.mark.thorough


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


def test_packages_are_probed_although_their_drain_is_called_off(world: World) -> None:
    estate = Estate(world)
    estate.offer("docker.io", trial_limit=5.0)
    estate.wait(estate.updated, 90)
    [canary] = estate.updated()
    estate.machine(canary).place.runtime_failure = "runc create failed"
    estate.ask("release.policy", policy={"block_commands": ["/bin/bad"]})
    estate.wait(lambda: not estate.holders())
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
