"""A slow start, a slow stop and a slow engine are not failures."""

from __future__ import annotations

import math
from collections.abc import Iterator

import pytest

from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ...ports.processes import SimContainers
from ...stage import Stage
from ..shop import container, service
from ..test_depends_on import HEALTHY, Composed

CHECK = {"test": ["CMD", "true"], "interval": "10s", "timeout": "5s", "retries": 5}
SHOP = {"db": {"restart": "always", "healthcheck": CHECK}, "web": {"restart": "always", "depends_on": {"db": HEALTHY}}}


def composed(monkeypatch: pytest.MonkeyPatch, size: int, agents: int = 0) -> Iterator[Composed]:
    with World(1, Faults()) as world:
        yield Composed(Stage(world, 1, size, lambda fleet: setattr(fleet, "has_engines", True), agents), monkeypatch)


@pytest.fixture
def single(monkeypatch: pytest.MonkeyPatch) -> Iterator[Composed]:
    yield from composed(monkeypatch, 1)


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Composed]:
    yield from composed(monkeypatch, 3)


def home(shop: Composed, name: str):
    return shop.stage.machine(shop.stage.where(f"shop-{name}"))


def report_health(shop: Composed, name: str, status: str) -> None:
    home(shop, name).place.shims[f"shop-{name}.service"].emit(HealthChanged(status))


def restart_host(single: Composed) -> None:
    single.fleet.stop_host(single.fleet.machines[0])
    single.fleet.machines[0].start()
    single.world.run(5)


def problems(shop: Composed) -> list[str]:
    return [problem["summary"] for problem in shop.fleet.do("doctor")["problems"]]


@pytest.mark.parametrize("event", ["crash", "failover"])
def test_a_slow_recovery_is_reported_and_finishes(shop: Composed, event: str) -> None:
    assert not shop.up(SHOP)
    shop.started.clear()
    shop.check_s = 130
    shop.stage.end("shop-db") if event == "crash" else shop.cut_power("db")
    shop.world.run(60)
    report_health(shop, "db", "unhealthy")
    shop.world.run(50)
    assert "shop-db.service is still starting" in problems(shop)
    assert shop.status()["services"][0]["detail"].startswith("it is still starting")
    shop.world.run(40)
    assert shop.started == ["db", "db healthy"]
    assert "shop-db.service is still starting" not in problems(shop)


def test_after_a_reboot_a_dependent_outwaits_a_slow_recovery(single: Composed) -> None:
    assert not single.up(SHOP)
    single.check_s = 130
    single.cut_power("db").start()
    single.world.run(150)
    assert sorted(single.started) == ["db", "db healthy", "web"]
    assert single.status()["state"] == "running"


def test_a_release_still_fails_if_its_service_never_becomes_healthy(single: Composed) -> None:
    single.check_s = 1000
    single.stage.world.call_later(30, lambda: report_health(single, "db", "unhealthy"))
    assert "shop-db.service" in single.up(SHOP)


def test_a_timeout_that_a_person_wrote_ends_the_start(single: Composed) -> None:
    own = "[Container]\nHealthCmd=true\nNotify=healthy\n[Service]\nTimeoutStartSec=20s\n"
    single.check_s = 30
    assert "it took too long" in single.outcome({"db": container("1", own)})


def slow_to_stop(version: str, more: str = "") -> str:
    """Return a service that has 30 s to become healthy, and 100 s to stop."""
    return service(version, f"[Service]\nTimeoutStopSec=100\n{more}")


def delay_stops(shop: Composed, seconds: float) -> None:
    for machine in shop.fleet.machines:
        machine.place.stop_s = seconds


@pytest.mark.parametrize("machine", ["m1", "m2"])
def test_the_stop_of_the_old_instance_does_not_count_against_the_new_one(shop: Composed, machine: str) -> None:
    shop.world.run(3)
    ids = {row["name"]: row["id"] for row in shop.fleet.do("machine.list")}
    assert not shop.outcome({"worker": slow_to_stop("1", f"[X-Fleet]\nMachineID={ids['m1']}\n")})
    delay_stops(shop, 45)
    shop.release({"worker": service("2", f"[X-Fleet]\nMachineID={ids[machine]}\n")})
    shop.world.run(10)
    assert shop.status()["services"][0]["detail"] == "its old instance is stopping, which may take up to 100 s"
    assert not shop.ended()["reason"]
    assert shop.running() == {"worker": "2"}


def test_the_new_instance_gets_one_deadline_after_the_stop(single: Composed) -> None:
    assert not single.outcome({"worker": slow_to_stop("1")})
    delay_stops(single, 45)
    single.release({"worker": slow_to_stop("2", "Type=notify\n")})
    single.world.run(70)
    assert not single.releases()[-1]["reason"]
    single.world.run(10)
    assert "did not become healthy within 30 s" in single.releases()[-1]["reason"]


def test_a_renamed_service_waits_for_the_slow_writer_of_its_volume(single: Composed) -> None:
    own = "Update=monitor 1s, deadline 30s\n[Container]\nVolume=shop.data:/data\nStopTimeout=100\n"
    assert not single.outcome({"db": container("1", own)})
    delay_stops(single, 45)
    assert not single.outcome({"postgres": container("1", own)})


def test_a_rolling_restart_waits_for_slow_stops(single: Composed) -> None:
    assert not single.outcome({"worker@": slow_to_stop("1")})
    delay_stops(single, 45)
    single.started.clear()
    single.fleet.do("app.restart", name="shop", no_block=True)
    single.world.run(100)
    assert single.started == ["worker@1 1", "worker@2 1"]


def test_a_slow_engine_takes_a_failover_only_if_no_other_can(shop: Composed) -> None:
    for machine in shop.fleet.machines[:2]:
        machine.place.engine_delay_s = 12
    shop.world.run(20)
    assert not shop.up({"web": {}, "api": {}})
    assert set(shop.stage.homes().values()) == {"m3"}
    assert not shop.fleet.do("machine.show", machine="m1")["problems"]
    shop.cut_power("web")
    shop.stage.wait(lambda: len(shop.running()) == 2, 10)


@pytest.mark.parametrize("delay_s", [0.001, math.inf], ids=["dead", "hung"])
def test_an_engine_that_is_down_gives_up_its_containers_in_time(shop: Composed, delay_s: float) -> None:
    assert not shop.up({"web": {"restart": "always"}})
    machine = home(shop, "web").place
    machine.engine_delay_s = delay_s
    machine.stop_engine(ends_containers=True)
    shop.world.run(22)
    assert not shop.running()
    shop.stage.wait(shop.running, 13)


@pytest.mark.parametrize(("advances_s", "is_live"), [(50, True), (15, False)])
def test_a_pull_may_take_as_long_as_it_makes_progress(single: Composed, monkeypatch, advances_s, is_live) -> None:
    world = single.world
    began = world.now

    def fetch(port, unit, source, done) -> None:
        world.call_later(max(0.0, began + 50 - world.now), lambda: done(""))

    monkeypatch.setattr("argosy_core.rules.apps.releases.preparation.FETCH_S", 20.0)
    monkeypatch.setattr(SimContainers, "fetch", fetch)
    monkeypatch.setattr(SimContainers, "is_pulling", lambda _: world.now < began + advances_s)
    assert (not single.up({"web": {}})) == is_live
