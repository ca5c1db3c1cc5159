"""A service that heals is replaced when it hangs, but never while it may be recovering."""

from __future__ import annotations

import pytest

from argosy_core.rules.workloads import HealthChanged

from ..test_depends_on import CHECKED, HEALTHY, Composed
from .test_slowness import delay_stops, home, report_health, restart_host, single

__all__ = ["single"]

HEALS = CHECKED | {"x-argosy": {"heal": True}}


def seconds_to_heal(shop: Composed) -> float:
    """Let web hang, and return the seconds until its next container starts."""
    began = shop.world.now
    shop.started.clear()
    report_health(shop, "web", "unhealthy")
    shop.stage.wait(lambda: shop.started, 100)
    seconds = shop.world.now - began
    shop.world.run(2)
    return seconds


@pytest.mark.parametrize("restart", ["no", "on-failure:1"])
def test_it_always_starts_again_and_backs_off(single: Composed, restart: str) -> None:
    assert not single.up({"web": HEALS | {"restart": restart}})
    assert [seconds_to_heal(single) for _ in range(3)] == pytest.approx([0, 15, 30], abs=1)
    assert "restart-loop/shop-web.service" in [problem["id"] for problem in single.fleet.do("doctor")["problems"]]


def test_it_gets_its_grace_period(single: Composed) -> None:
    assert not single.up({"web": HEALS | {"stop_grace_period": "20s"}})
    delay_stops(single, 1000)
    assert seconds_to_heal(single) == pytest.approx(20, abs=1)


def test_a_container_that_has_not_passed_its_check_is_left_alone(single: Composed) -> None:
    assert not single.up({"web": HEALS})
    single.check_s = 60
    seconds_to_heal(single)
    report_health(single, "web", "unhealthy")
    single.world.run(70)
    assert single.started == ["web", "web healthy"]


def test_one_that_recovers_during_the_back_off_is_left_alone(single: Composed) -> None:
    assert not single.up({"web": HEALS})
    seconds_to_heal(single)
    for status in ("unhealthy", "healthy"):
        report_health(single, "web", status)
        single.world.run(10)
    assert single.started == ["web", "web healthy"]


def test_healing_outlasts_restarts_of_the_host(single: Composed) -> None:
    assert not single.up({"web": HEALS | {"restart": "no"}, "proxy": {"depends_on": {"web": HEALTHY}}})
    single.started.clear()
    delay_stops(single, 8)
    restart_host(single)
    report_health(single, "web", "unhealthy")
    single.world.run(1)
    restart_host(single)
    single.stage.wait(lambda: single.started == ["web", "web healthy"])


def test_it_is_not_stopped_while_a_full_disk_would_prevent_its_start(single: Composed) -> None:
    assert not single.up({"web": HEALS})
    single.started.clear()
    problems = single.fleet.machines[0].host.system.problems
    problems.report("test", "disk full: no space left", cannot_write=True)
    report_health(single, "web", "unhealthy")
    single.world.run(10)
    assert single.running() and not single.started
    problems.report("test", "")
    single.stage.wait(lambda: single.started)


def test_without_healing_the_doctor_names_the_option(single: Composed) -> None:
    assert not single.up({"web": CHECKED})
    single.started.clear()
    report_health(single, "web", "unhealthy")
    single.world.run(20)
    fixes = {problem["id"]: problem["fix"] for problem in single.fleet.do("doctor")["problems"]}
    assert fixes["no-healing/shop-web.service"] == "argosy app deploy PATH --name shop --heal web"
    assert not single.started


def test_rare_crashes_do_not_add_up_to_a_back_off(single: Composed) -> None:
    assert not single.up({"web": CHECKED})
    for _ in range(6):
        single.world.run(11)
        single.stage.end("shop-web")
        single.stage.wait(single.running, 0.5)


def test_a_paused_container_is_left_alone_until_its_checks_fail(single: Composed) -> None:
    assert not single.up({"web": HEALS})
    single.started.clear()
    home(single, "web").place.shims["shop-web.service"].emit(HealthChanged("unhealthy", is_from_pause=True))
    single.world.run(20)
    assert single.running() and not single.started
    assert seconds_to_heal(single) < 1


def test_it_is_not_stopped_while_its_secret_is_missing(single: Composed) -> None:
    single.fleet.do("secret.set", name="token", value=b"x")
    text = "[Container]\nImage=example.test/web\nNetwork=none\nHealthCmd=true\nHealthOnFailure=heal\nSecret=token\n"
    single.fleet.do("unit.submit", files=[{"name": "shop-web.service", "content": text}])
    assert single.after("start", "web") == ["web", "web healthy"]
    single.started.clear()
    single.fleet.do("secret.delete", name="token")
    report_health(single, "web", "unhealthy")
    single.world.run(20)
    assert single.running() and not single.started
    single.fleet.do("secret.set", name="token", value=b"x")
    single.stage.wait(lambda: single.started)
