"""Releases of containers, timers, global units, canaries and routes, and how soon they fail."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.apps.records import PARTS_MAX, UNITS_MAX
from argosy_core.rules.deploy.replacement import CALM_S, LOOP_RESTARTS
from argosy_core.rules.ingress.table import instance_id
from argosy_core.rules.records import ENDPOINTS, key_of
from kernel.sim import Faults, World

from ..ingress.edge import SimProxy, add_proxies
from ..ports.processes import IMAGE_S
from ..stage import Stage
from .shop import MIGRATE, Shop, arguments, container, service

#: A service that is restarted for ever, as those of Compose files are.
LOOPS = "[Unit]\nStartLimitIntervalSec=0\n"
GLOBAL = "[X-Fleet]\nGlobal=yes\n"
JOB = "[Service]\nType=oneshot\n"
TIMER = "[Timer]\nOnActiveSec=20s\nOnUnitActiveSec=20s\n"


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=1, before=lambda fleet: setattr(fleet, "has_engines", True))
        stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * 2)
        yield Shop(stage, monkeypatch)


def backup(version: str, more: str = JOB) -> str:
    return f"[Service]\nExecStart=/bin/migrate {version}\n[X-Argosy]\nApplication=shop\n{more}"


@pytest.mark.parametrize("broken", ["web@", "cache", "backup", "report"])
def test_a_missing_image_fails_a_release_before_anything_changes(shop: Shop, broken: str) -> None:
    """Also that of a new service, of a job that a timer starts, and of one that has completed and has no machine."""
    old = {
        "db": service(),
        "web@": container("1"),
        "backup": container("1", JOB),
        "backup.timer": "[Timer]\nOnActiveSec=1d\n",
    }
    old["report"] = container("1", JOB + "[Unit]\nAfter=shop-db.service\n")
    shop.release(old)
    shop.complete("shop-report.service")
    assert shop.ended()["state"] == "current"
    shop.world.run(2)
    before, log, began = shop.stored(), shop.stage.log(), shop.world.now
    new = old | {"db": service("2"), broken: old.get(broken, container("1")).replace("app:1", "app:missing")}
    assert "app:missing could not be pulled" in shop.outcome(new)
    assert shop.world.now - began < IMAGE_S + 2
    assert shop.stored() == before and shop.stage.log() == log


def test_a_job_runs_before_its_database_is_updated_but_after_a_new_one_has_started(shop: Shop) -> None:
    web = service("1", "[Unit]\nRequires=shop-migrate.service\nAfter=shop-migrate.service\n")
    assert not shop.release({"db": service(), "migrate": MIGRATE.format(1), "web": web})["warnings"]
    shop.ended()
    [warning] = shop.release({"db": service("2"), "migrate": MIGRATE.format(2), "web": web})["warnings"]
    assert warning.startswith("shop-migrate.service runs before shop-db.service is updated")
    shop.ended()
    moved = {"new": service("3"), "migrate": MIGRATE.format("bad").replace("shop-db", "shop-new"), "web": web}
    assert "shop-migrate.service" in shop.outcome(moved) and shop.started == ["new 3", "migrate bad"]
    shop.stage.wait(lambda: shop.running() == {"db": "2", "web": "1"})


@pytest.mark.parametrize("kind", [JOB, ""], ids=["oneshot", "simple"])
def test_only_its_timer_starts_a_unit(shop: Shop, kind: str) -> None:
    assert not shop.outcome({"backup": backup("1", kind), "backup.timer": TIMER}) and not shop.started
    shop.stage.wait(lambda: shop.started == ["backup 1"])
    shop.world.run(3)
    assert shop.states()["backup"] == "idle"
    assert not shop.outcome({"backup": backup("bad", kind), "backup.timer": TIMER}) and not shop.started
    shop.stage.wait(lambda: shop.started == ["backup bad"])
    shop.world.run(3)
    assert "its last run has failed" in shop.status()["services"][0]["detail"]
    shop.fleet.do("app.rollback", name="shop")
    assert shop.ended()["state"] == "current" and shop.started == ["backup bad"]
    shop.stage.wait(lambda: shop.started == ["backup bad", "backup 1"])
    shop.fleet.do("app.remove", name="shop")
    assert not shop.stored()


def test_a_release_lets_a_running_job_finish(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.apps.shop.MIGRATION_S", 8.0)
    shop.outcome({"backup": backup("1"), "backup.timer": TIMER})
    shop.stage.wait(lambda: shop.started == ["backup 1"])
    shop.world.run(1)
    shop.release({"backup": backup("2"), "backup.timer": TIMER})
    shop.world.run(5)
    assert shop.status()["services"][0]["detail"] == "for the end of its present run"
    assert shop.ended()["state"] == "current" and not shop.started


def test_a_job_that_a_service_requires_runs_although_it_has_a_timer(shop: Shop) -> None:
    web = service("1", "[Unit]\nRequires=shop-backup.service\nAfter=shop-backup.service\n")
    assert not shop.outcome({"backup": backup("1"), "backup.timer": TIMER, "web": web})
    assert shop.started == ["backup 1", "web 1"]


def test_a_global_unit_is_rolled_and_returns(shop: Shop) -> None:
    shop.fleet.books.everywhere.add("shop-agent.service")
    assert not shop.outcome({"agent": service("1", GLOBAL)}) and not shop.outcome({"agent": service("2", GLOBAL)})
    assert shop.running() == {"agent": "2+2"}
    assert "(5 restarts)" in shop.outcome({"agent": service("bad", GLOBAL + LOOPS)})
    shop.stage.wait(lambda: shop.running() == {"agent": "2+2"})
    assert shop.states() == {"agent": "running"}
    lonely = service("1", GLOBAL + "Conflicts=shop-agent.service\n")
    assert "no machine can take it" in shop.outcome({"agent": service("2", GLOBAL), "other": lonely})


def test_canaries_wait_for_their_promotion_but_not_in_a_rollback(shop: Shop) -> None:
    def canary(version: str) -> None:
        shop.release({"web@": service(version, update="canary 1")})
        shop.stage.wait(lambda: shop.states() == {"web@": "canary"})

    shop.outcome({"web@": service("1", update="canary 1")})
    canary("2")
    shop.world.run(40)
    assert shop.running() == {"web@1": "2", "web@2": "1"}
    shop.fleet.do("app.rollback", name="shop")
    assert shop.ended()["state"] == "failed" and set(shop.running().values()) == {"1"}
    canary("3")
    shop.fleet.do("unit.rollout", unit="shop-web@", action="promote")
    assert shop.ended()["state"] == "current" and set(shop.running().values()) == {"3"}
    shop.fleet.do("app.rollback", name="shop")
    assert shop.ended()["state"] == "current" and set(shop.running().values()) == {"1"}


@pytest.mark.parametrize("how", ["stopped", "running", "start-first"])
def test_a_crash_loop_fails_a_release_before_its_deadline(shop: Shop, how: str) -> None:
    update = "order start-first" * (how == "start-first")
    shop.outcome({"web@": service("1", LOOPS, update)})
    if how == "stopped":
        shop.fleet.do("unit.stop", units=["shop-web@1", "shop-web@2"])
    began = shop.world.now
    assert "(5 restarts)" in shop.outcome({"web@": service("bad", LOOPS, update)})
    assert shop.world.now - began < 10 and shop.releases()[-1]["culprit"].startswith("shop-web@")
    shop.stage.wait(lambda: shop.running() == {"web@1": "1", "web@2": "1"})


@pytest.mark.parametrize("restart", ["always", "no"])
def test_a_unit_that_restarts_does_not_wait_for_the_health_of_one_that_serves_early(shop: Shop, restart: str) -> None:
    db = service("1", "Reachable=running\nHealthCheck=exec:/bin/check bad\nHealthStartPeriod=20s\n")
    web = service("bad", f"{LOOPS}After=shop-db.service\n[Service]\nRestart={restart}\n")
    assert shop.outcome({"db": db, "web": web}).startswith("shop-db.service"), "the crashes of web are not the cause"
    assert shop.started[0] == "db 1"
    assert shop.started.count("web bad") > LOOP_RESTARTS if restart == "always" else shop.started == ["db 1"]


def test_a_unit_that_still_crashes_when_the_other_is_healthy_fails_the_release(shop: Shop) -> None:
    db = service("1", "Reachable=running\nHealthCheck=exec:/bin/check\n")
    web = service("bad", f"{LOOPS}After=shop-db.service\n[Service]\nRestartSec=5s\n").replace("30s", "5min")
    began = shop.world.now
    shop.release({"db": db, "web": web})
    assert shop.ended(120)["reason"] == "shop-web.service: it keeps exiting with status 1 (12 restarts)"
    assert CALM_S < shop.world.now - began < CALM_S + 15


def test_a_rule_that_no_machine_meets_stops_no_service(shop: Shop) -> None:
    shop.outcome({"db": service()})
    far = arguments({"db": service("2", "[X-Fleet]\nMachineMetadata=zone=none\n")})
    assert "shop-db.service: no machine can take it: MachineMetadata=zone=none" in shop.refusal("app.deploy", **far)
    assert len(shop.releases()) == 1 and shop.stage.log() == ["+shop-db"]
    crowded = service("1", "[X-Fleet]\nConflicts=shop-web@*.service\n")
    assert "shop-web@3.service: no machine can take it: Conflicts" in shop.outcome(
        {"db": service(), "web@": crowded}, 3
    )
    assert not shop.started


def test_a_failed_release_takes_back_what_it_has_added_and_removed(shop: Shop) -> None:
    """The old service has to make room for the new one, which then fails."""
    port = "Port=http:80\n[X-Fleet]\nMachineID=m1\n"
    shop.outcome({"old": service("1", port), "mail": service(), "db": service()})
    before = {unit: record.content for unit, record in shop.stored().items()}
    assert "shop-new.service" in shop.outcome({"new": service("bad", port), "db": service("2")})
    assert "new bad" in shop.started
    shop.stage.wait(lambda: shop.running() == {"old": "1", "mail": "1", "db": "1"})
    assert {unit: record.content for unit, record in shop.stored().items()} == before
    assert not shop.outcome({"new": service("2", port), "db": service("2")})
    shop.stage.wait(lambda: shop.running() == {"new": "2", "db": "2"})


def test_a_route_moves_between_services_and_always_has_an_instance(monkeypatch: pytest.MonkeyPatch) -> None:
    port, proxies = "Port=http\n", dict[str, SimProxy]()
    route = port + "Route=shop.test\n"

    def serves(name: str) -> None:
        keys = [key_of(ENDPOINTS, f"{name}.shop", "m1", f"shop-{name}@{n}.service") for n in (1, 2)]
        shop.stage.wait(lambda: proxies["m1"].instances("shop.test") == set(map(instance_id, keys)))

    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, before=lambda fleet: proxies.update(add_proxies(fleet, monkeypatch)))
        shop = Shop(stage, monkeypatch)
        shop.fleet.do("ingress.enable")
        assert not shop.outcome({"one@": service("1", route), "two@": service("1", port)})
        serves("one")
        proxies["m1"].history.clear()
        both = arguments({"one@": service("1", route), "two@": service("1", route)})
        assert "belongs to the service" in shop.refusal("app.deploy", **both)
        assert not shop.outcome({"one@": service("2", port), "two@": service("2", route)})
        serves("two")
        assert shop.outcome({"three@": service("bad", route)})
        serves("two")
        assert not shop.outcome({"three@": service("3", route)})
        serves("three")
        assert all(counts.get("shop.test") for counts in proxies["m1"].history)


def test_limits(shop: Shop) -> None:
    def refusal(texts: dict[str, str], replicas: int = 1) -> str:
        return shop.refusal("app.deploy", **arguments(texts, replicas))

    def padded(version: str, lines: int) -> str:
        return service(version, f"# {'x' * 1000}\n" * lines, "parallel 100")

    assert "app_files_max" in refusal({f"s{n}": service() for n in range(PARTS_MAX + 1)})
    assert "release_bytes_max" in refusal({f"s{n}": padded("1", 220) for n in range(10)})
    assert "app_units_max" in refusal({"web@": service()}, UNITS_MAX)
    assert "instance_bytes_max" in refusal({"web@": padded("1", 220)}, 1000)
    many = "[Unit]\nAfter=" + " ".join(f"shop-db@{n}.service" for n in range(900)) + "\n"
    assert "dependencies_max" in refusal({"db@": service(), "web@": service("1", many)}, 900)
    assert not shop.outcome({f"s{n}": service() for n in range(40)}) and len(shop.running()) == 40
