"""A good release goes live whatever happens to machines, and no rollback is in the way of a repair."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from argosy_core.rules.workloads import Probe
from kernel.sim import Faults, World

from ..ports.processes import SimProcesses
from ..stage import Stage
from .shop import MIGRATE, Shop, arguments, service

CHECKED = "Port=http\nHealthCheck=http://:PORT/\nHealthStartPeriod=3s\n"
ON_A1 = "[X-Fleet]\nMachineID=a1\n"
GLOBAL = "[X-Fleet]\nGlobal=yes\n"


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, size=1, agents=2)
        stage.wait(lambda: [row["state"] for row in stage.fleet.do("machine.list")] == ["ready"] * 3)
        yield Shop(stage, monkeypatch)


@pytest.fixture
def failing(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The versions that fail their health checks."""
    versions, probe = set[str](), SimProcesses.probe

    def by_version(runner: SimProcesses, asked: Probe, done: Callable[[bool, str], None]) -> None:
        fails = shop._last.get((asked.instance.unit, runner.machine.name)) in versions
        probe(runner, asked, lambda passed, detail: done(passed and not fails, detail))

    monkeypatch.setattr(SimProcesses, "probe", by_version)
    return versions


def test_a_comment_is_no_health_check(shop: Shop) -> None:
    for version in "12":
        assert not shop.outcome({"db": service(version, "# HealthCheck=tcp://:5432\n")})


@pytest.mark.parametrize("fault", ["drain", "loss"])
@pytest.mark.parametrize(("order", "moved"), [("stop-first", "web@10"), ("start-first", "web@surge-1")])
def test_a_move_late_in_a_rollout_does_not_undo_it(shop: Shop, fault: str, order: str, moved: str) -> None:
    def web(version: str) -> dict[str, str]:
        return {"web@": service(version, update=f"order {order}").replace("monitor 1s", "monitor 5s")}

    shop.fleet.do("machine.drain", machine="m1")
    shop.outcome(web("1"), 12)
    shop.release(web("2"), 12)
    shop.world.run(45)  # A drain waits for the rest of the rollout, which ends after 63 s.
    home = shop.stage.where(f"shop-{moved}")
    assert shop.running()[moved] == "2"
    shop.fleet.do("machine.drain", machine=home) if fault == "drain" else shop.stage.machine(home).crash(power=True)
    assert shop.ended()["state"] == "current"
    shop.stage.wait(lambda: list(shop.running().values()) == ["2"] * 12)


def test_a_service_that_was_healthy_may_lose_its_only_machine(shop: Shop) -> None:
    def texts(version: str) -> dict[str, str]:
        return {"db": service(version, ON_A1), "web@": service(version)}

    shop.outcome(texts("1"), 12)
    shop.release(texts("2"), 12)
    shop.world.run(4)
    shop.fleet.do("machine.drain", machine="a1", deadline_s=0.1, no_block=True)
    assert shop.ended()["state"] == "current"
    assert shop.states() == {"db": "degraded", "web@": "running"}


def test_a_release_that_starts_stopped_units_is_live_only_when_they_run(shop: Shop) -> None:
    texts = {"db": service("1", CHECKED + ON_A1)}
    shop.outcome(texts)
    shop.stage.do("unit.stop", "shop-db")
    shop.world.run(5)
    shop.stage.machine("a1").pause(1.5)
    assert not shop.outcome(texts) and shop.running() == {"db": "1"}


@pytest.mark.parametrize("before", [{"web": service()}, {"db": service("1", ON_A1)}], ids=["new", "updated"])
def test_the_last_report_of_a_dead_machine_makes_no_release_live(shop: Shop, before: dict[str, str]) -> None:
    shop.outcome(before)
    shop.release(before | {"db": service("bad", ON_A1)})
    shop.stage.wait(lambda: "db bad" in shop.started)
    shop.world.run(0.15)
    shop.stage.machine("a1").crash(power=True)
    shop.world.call_later(10, shop.stage.machine("a1").start)
    assert shop.ended()["state"] == "failed"


def test_a_release_waits_for_the_drained_machine_that_a_unit_needs(shop: Shop) -> None:
    shop.outcome({"db": service("1", ON_A1)})
    shop.fleet.do("machine.drain", machine="a1", deadline_s=0.1, no_block=True)
    shop.stage.until()
    shop.release({"db": service("2", ON_A1)})
    shop.world.run(15)
    shop.fleet.do("machine.undrain", machine="a1")
    assert shop.ended()["state"] == "current" and shop.running() == {"db": "2"}


def test_a_kill_by_the_fence_fails_no_release(shop: Shop) -> None:
    shop.release({"db": service("1", "OnPartition=stop\n" + ON_A1)})
    shop.stage.until("shop-db")
    shim = shop.stage.machine("a1").place.shims["shop-db.service"]
    shim.was_fenced = True  # the renewal of the lease came just too late
    shim.end(9)
    assert shop.ended()["state"] == "current" and shop.started == ["db 1", "db 1"]


def release_of(version: str, last: str, web: str = "web@") -> dict[str, str]:
    """``last`` is updated after the web servers, which need a cache from version 2 on."""
    after = "[Unit]\nAfter=shop-migrate.service shop-cache.service\n"
    return {
        "migrate": MIGRATE.format(version),
        web: service(version, CHECKED + after + GLOBAL * (web == "web")),
        "last": service(last, f"[Unit]\nAfter=shop-{web.replace('@', '@1')}.service\n"),
    } | ({"cache": service()} if version == "2" else {})


def web_versions(shop: Shop) -> str:
    return "".join(sorted("".join(v for unit, v in shop.running().items() if "web" in unit).replace("+", "")))


def fail_after_migration(shop: Shop, failing: set[str], web: str = "web@", is_ordered: bool = True) -> None:
    """Returns when the rollback has given one instance the old version, which the migration has broken.

    ``is_ordered``: a person has asked for that rollback too, so that it stands.
    """
    shop.fleet.books.everywhere.add("shop-web.service")
    assert not shop.outcome(release_of("1", "1", web), 3)
    shop.release(release_of("2", "bad", web), 3)
    shop.stage.wait(lambda: web_versions(shop) == "222")
    failing.add("1")
    shop.stage.wait(lambda: web_versions(shop) == "122")
    if is_ordered:
        shop.fleet.do("app.rollback", name="shop")


@pytest.mark.parametrize("web", ["web@", "web"])
def test_an_automatic_rollback_goes_forward_and_spares_the_healthy_instances(
    shop: Shop, failing: set[str], web: str
) -> None:
    fail_after_migration(shop, failing, web, is_ordered=False)
    shop.started.clear()
    release = shop.ended(60)
    assert release["state"] == "current" and "shop-last.service" in release["relapse"]
    assert web_versions(shop) == "222" and "cache" in shop.running()
    assert sum(start.startswith("web") and start.endswith(" 2") for start in shop.started) == 1
    assert "migrate 2" not in shop.started


@pytest.mark.parametrize("web", ["web@", "web"])
def test_a_rollback_stops_when_the_old_version_fails(shop: Shop, failing: set[str], web: str) -> None:
    fail_after_migration(shop, failing, web)
    assert f"the rollback of shop-{web}.service was stopped" in shop.ended(40)["reason"]
    shop.world.run(5)
    assert web_versions(shop) == "122" and "cache" in shop.running() and shop.status()["state"] == "degraded"
    assert not shop.outcome(release_of("3", "3", web), 3)
    shop.stage.wait(lambda: web_versions(shop) == "333" and "cache" not in shop.running())


@pytest.mark.parametrize("web", ["web@", "web"])
@pytest.mark.parametrize("version", "23")
def test_a_repair_replaces_a_rollback(shop: Shop, failing: set[str], web: str, version: str) -> None:
    fail_after_migration(shop, failing, web)
    assert shop.refusal("app.deploy", **arguments(release_of(version, "3", web), 3)) == "None"
    assert shop.ended(15)["state"] == "current" and web_versions(shop) == version * 3
    assert [row["state"] for row in shop.releases()] == ["superseded", "failed", "current"]
    assert ("shop-cache.service" in shop.stored()) == (version == "2")


def test_drains_during_a_failing_rollback_cost_no_working_instance(shop: Shop, failing: set[str]) -> None:
    fail_after_migration(shop, failing)
    for machine in shop.fleet.machines:
        shop.fleet.do("machine.drain", machine=machine.name, deadline_s=0.1, no_block=True)
    shop.world.run(10)
    for machine in shop.fleet.machines:
        shop.fleet.do("machine.undrain", machine=machine.name)
    assert "was stopped" in shop.ended()["reason"]
    shop.stage.wait(lambda: web_versions(shop) == "122")


def test_a_repair_that_fails_finishes_the_rollback(shop: Shop, failing: set[str]) -> None:
    fail_after_migration(shop, failing)
    shop.release(release_of("3", "3") | {"migrate": MIGRATE.format("bad")}, 3)
    failing.clear()
    assert shop.ended()["culprit"] == "shop-migrate.service"
    shop.stage.wait(lambda: shop.running() == dict.fromkeys(["web@1", "web@2", "web@3", "last"], "1"))


def test_a_repair_does_not_run_the_old_job_again(shop: Shop, failing: set[str]) -> None:
    fail_after_migration(shop, failing)
    assert not shop.outcome(release_of("3", "3") | {"migrate": MIGRATE.format(1)}, 3)
    assert "migrate 1" not in shop.started


def test_a_rollback_goes_on_if_the_old_version_only_lacked_its_old_database(shop: Shop, failing: set[str]) -> None:
    def texts(version: str, last: str) -> dict[str, str]:
        return release_of(version, last) | {"db": service(version)}

    shop.outcome(texts("1", "1"), 3)
    shop.release(texts("2", "bad"), 3)
    shop.stage.wait(lambda: web_versions(shop) == "222")
    failing.add("1")
    shop.stage.wait(lambda: shop.running().get("db") == "1", 60)
    failing.clear()
    assert "was stopped" not in shop.ended()["reason"] and web_versions(shop) == "111"
