"""A service that works keeps running while its next run has to wait for a dependency."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from fleet.workloads import HealthChanged
from kernel.sim import Faults, World

from ..stage import Stage
from .test_depends_on import CHECKED, HEALTHY, Composed

WEB = "shop-web.service"
in_both_orders = pytest.mark.parametrize("order", ["stop-first", "start-first"])


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Composed]:
    with World(1, Faults()) as world:
        yield Composed(Stage(world, 1, size=1, before=lambda fleet: setattr(fleet, "has_engines", True)), monkeypatch)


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
