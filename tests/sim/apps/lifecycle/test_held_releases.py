"""A service that works keeps running while its next run has to wait for a dependency."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from argosy_core.rules.workloads import HealthChanged
from kernel.sim import Faults, World

from ...stage import Stage
from ..test_depends_on import CHECKED, HEALTHY, Composed

WEB = "shop-web.service"
in_both_orders = pytest.mark.parametrize("order", ["stop-first", "start-first"])
on_three_machines = pytest.mark.parametrize("shop", [3], indirect=True)


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Composed]:
    size = getattr(request, "param", 1)
    with World(1, Faults()) as world:
        yield Composed(
            Stage(world, 1, size=size, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch
        )


def services(version: int, order: str) -> dict[str, Any]:
    web = {
        "environment": {"VERSION": str(version)},
        "depends_on": {"db": HEALTHY},
        "deploy": {"update_config": {"order": order}},
    }
    return {"db": CHECKED, "web": CHECKED | web}


def shims(shop: Composed) -> dict[str, Any]:
    return shop.stage.machine("m1").place.shims


def set_health(shop: Composed, health: str) -> None:
    shims(shop)["shop-db.service"].emit(HealthChanged(health))


def spoil_database(shop: Composed, order: str) -> Any:
    """Deploy the first version, let its database turn unhealthy, and return the web server's process."""
    assert not shop.up(services(1, order))
    shop.stage.machine("m1").place.passes_check = lambda unit: unit == WEB
    set_health(shop, "unhealthy")
    shop.world.run(2)
    return shims(shop)[WEB].main


@in_both_orders
def test_a_release_that_waits_in_vain_leaves_the_old_container_running(shop: Composed, order: str) -> None:
    process = spoil_database(shop, order)
    reason = shop.up(services(2, order))
    shop.world.run(10)
    assert shims(shop)[WEB].main is process
    assert "shop-db.service, which is not healthy" in reason
    set_health(shop, "healthy")
    shop.world.run(10)
    assert not shop.started
    assert not shop.up(services(2, order))


@in_both_orders
def test_a_release_goes_on_when_the_dependency_recovers(shop: Composed, order: str) -> None:
    process = spoil_database(shop, order)
    seen = []

    def recover() -> None:
        seen.append(WEB in shims(shop) and shims(shop)[WEB].main is process)
        set_health(shop, "healthy")

    shop.world.call_later(30, recover)
    assert not shop.up(services(2, order))
    assert seen == [True]
    assert len(shop.started) == 2, "the new container has started, and has become healthy"


def test_a_restart_waits_with_the_old_container_running(shop: Composed) -> None:
    process = spoil_database(shop, "stop-first")
    assert not shop.after("restart", "web")
    assert shims(shop)[WEB].main is process
    assert "which is not healthy" in str(shop.fleet.do("unit.why", unit=WEB))
    set_health(shop, "healthy")
    shop.world.run(5)
    assert shop.started == ["web", "web healthy"]


def test_a_waiting_service_does_not_hold_up_the_restart_of_its_dependency(shop: Composed) -> None:
    spoil_database(shop, "stop-first")
    shop.after("restart", "web")
    assert shop.after("restart", "db") == ["db", "db healthy", "web", "web healthy"]


def test_a_waiting_service_outlasts_a_restart_that_does_not_heal_its_dependency(shop: Composed) -> None:
    process = spoil_database(shop, "stop-first")
    shop.after("restart", "web")
    shop.check_s = 1000
    assert shop.after("restart", "db") == ["db"]
    assert "web" in shop.running()
    assert shims(shop)[WEB].main is process


def test_a_service_keeps_running_if_its_dependency_has_begun_to_stop_before_its_restart(shop: Composed) -> None:
    process = spoil_database(shop, "stop-first")
    database = shims(shop)["shop-db.service"]
    database.end = lambda number: None
    shop.check_s = 1000
    shop.after("restart", "db")
    shop.after("restart", "web")
    del database.end
    database.end(0, status=0)
    shop.world.run(30)
    assert "web" in shop.running()
    assert shims(shop)[WEB].main is process


@pytest.mark.parametrize("mishap", ["crash", "failed-check"])
def test_a_waiting_service_gets_over_a_mishap(shop: Composed, mishap: str) -> None:
    spoil_database(shop, "stop-first")
    shop.after("restart", "web")
    if mishap == "crash":
        shims(shop)[WEB].end(0)
    else:
        shims(shop)[WEB].emit(HealthChanged("unhealthy"))
    shop.world.run(10)
    assert "web" in shop.running()


def hold_restart(shop: Composed) -> str:
    """Restart the web server while its database is unhealthy wherever it runs, and return its machine."""
    assert not shop.up({"db": CHECKED, "web": {"restart": "always", "depends_on": {"db": HEALTHY}}})
    shop.check_s = 1000
    shop.stage.machine(shop.stage.where("shop-db")).place.shims["shop-db.service"].emit(HealthChanged("unhealthy"))
    shop.world.run(2)
    assert not shop.after("restart", "web")
    return shop.stage.where("shop-web")


@on_three_machines
def test_a_drain_leaves_a_waiting_service_until_its_deadline_and_then_moves_it(shop: Composed) -> None:
    home = hold_restart(shop)
    shop.fleet.do("machine.drain", machine=home, deadline_s=30, no_block=True)
    shop.world.run(25)
    assert "web" in shop.running() and "web" not in shop.started
    assert "it could not start again without shop-db.service" in shop.stage.why("shop-web")
    shop.stage.wait(lambda: "web" in shop.started, 20)


@on_three_machines
def test_a_waiting_service_fails_over_like_any_other(shop: Composed) -> None:
    hold_restart(shop)
    shop.cut_power("web")
    shop.stage.wait(lambda: "web" in shop.started, 45)
