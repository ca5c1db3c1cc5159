"""A round moves a database once, and a drain whose services fail on the updated machine is taken back."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kernel.sim import Faults, World

from ..apps.test_depends_on import CHECKED, HEALTHY, Composed
from .estate import DATABASE, WEB, Estate


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture(params=["packages", "release"])
def estate(request: pytest.FixtureRequest, world: World, tmp_path: Path) -> Estate:
    return Estate(world, tmp_path if request.param == "release" else None)


def test_a_database_moves_once_and_to_the_canary(estate: Estate) -> None:
    estate.run_containers(db=DATABASE, web=WEB)
    home = estate.where("db")
    estate.update()
    estate.wait(estate.updated, 90)
    (canary,) = estate.updated()
    estate.wait(lambda: len(estate.updated()) == 2, 120)
    assert estate.updated() == {canary, home}
    estate.wait(lambda: len(estate.updated()) == 3, 120)
    assert estate.where("db") == canary
    assert estate.starts("db") == 2


def test_a_database_that_fails_on_the_canary_is_taken_back(estate: Estate, monkeypatch: pytest.MonkeyPatch) -> None:
    estate.run_containers(db=DATABASE, web=WEB)
    estate.break_on_updated_machines(monkeypatch, "db")
    home = estate.where("db")
    estate.update()
    estate.wait(lambda: not estate.where("db"), 120)
    estate.wait(lambda: estate.where("db") == home, 100)
    (canary,) = estate.updated()
    estate.await_alert(f"db.service does not work on {canary}")
    estate.world.run(15)
    assert estate.updated() == {canary}
    assert estate.running() >= {"db", "web"}
    assert estate.state(home) == "ready"
    assert not estate.holders()


def test_a_service_that_starts_first_is_never_stopped_for_a_bad_update(world: World, monkeypatch) -> None:
    estate = Estate(world, agents=1)
    text = f"{WEB}[X-Argosy]\nApplication=shop\nOnPartition=keep\nUpdate=order start-first\n"
    estate.ask("app.deploy", name="shop", files=[{"name": "shop-web.container", "content": text}])
    estate.wait(lambda: estate.ask("app.releases", name="shop")[-1]["ended"], 60)
    estate.break_on_updated_machines(monkeypatch, "shop-web")
    assert estate.where("shop-web") == "a1"
    estate.update()

    def is_notified() -> bool:
        assert estate.where("shop-web")
        return any("shop-web.service does not work on" in message.body for message in estate.notified)

    estate.wait(is_notified, 240)
    (canary,) = estate.updated()
    assert estate.state(canary) == "quarantined" and canary not in estate.where("shop-web")


@pytest.mark.parametrize("meanwhile", ["nothing", "election", "cancel", "blocker"])
def test_a_fault_that_no_probe_sees_stops_at_one_machine(
    world: World, monkeypatch: pytest.MonkeyPatch, meanwhile: str
) -> None:
    estate = Estate(world, agents=1)
    estate.run_containers(web=WEB)
    estate.break_on_updated_machines(monkeypatch, "web")
    assert estate.where("web") == "a1"
    estate.update()
    estate.round("waiting for web.service to become healthy")
    if meanwhile == "election":
        leader = estate.fleet.leader()
        leader.crash(power=False)
        leader.start()
    elif meanwhile == "cancel":
        estate.ask("machine.cancel-reboots")
    elif meanwhile == "blocker":
        estate.ask("release.policy", policy={"block_commands": ["/bin/bad"]})
    estate.wait(lambda: estate.where("web") == "a1", 35)
    if meanwhile != "cancel":
        assert "web.service does not work on m1" in estate.round("halted")["reason"]
    assert estate.updated() == {"m1"}


def test_a_slow_service_is_awaited_beyond_the_drain_limit(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    estate = Estate(world)
    shop = Composed(estate, monkeypatch)
    assert not shop.up({"db": CHECKED, "web": {"depends_on": {"db": HEALTHY}}})
    home = estate.where("shop-db")
    estate.put(pinned=f"[X-Fleet]\nMachineID={home}")
    estate.do("unit.start", "pinned")
    shop.check_s = 80.0
    estate.ask("machine.reboot", machines=[home])
    world.run(75)
    assert not estate.events
    assert estate.where("pinned") == home
    estate.round("done")
    assert estate.where("pinned") == home


def test_the_first_round_includes_a_machine_that_is_slow_to_enable_updates(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    estate = Estate(world)
    world.run(5)
    call = estate.systems["m2"].call
    monkeypatch.setattr(estate.systems["m2"], "call", lambda *args: world.call_later(4, lambda: call(*args)))
    estate.update()
    assert sorted(estate.round("running")["left"]) == ["m1", "m2", "m3"]
