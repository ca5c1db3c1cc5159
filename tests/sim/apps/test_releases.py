"""Releases of applications, and the gate of ``unit apply``, with every actor of a host."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.apps.records import RELEASES, RELEASES_KEPT
from kernel.sim import Faults, World

from ..stage import Stage
from .shop import Shop, files


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with World(1, Faults()) as world:
        yield Shop(Stage(world, 1, size=1), monkeypatch)


def test_a_release_runs_its_job_first_and_then_rolls_services_in_order(shop: Shop) -> None:
    assert shop.deploy()["state"] == "current"
    assert shop.started[:2] == ["db 1", "migrate 1"] and len(shop.started) == 5
    [row] = shop.fleet.do("app.list")
    expected = {"app": "shop", "release": 1, "state": "running", "units": 5, "healthy": 5, "detail": ""}
    assert row == expected | {"clone_of": None, "expires": None, "last_seen_s": 0.0}
    assert shop.deploy()["release"] == 1 and shop.started == []
    release = shop.deploy(db="2", migrate="2", web="2")
    assert shop.started == ["migrate 2", "db 2", "web@1 2", "web@2 2", "web@3 2"]
    assert release["state"] == "current" and set(release["changes"].values()) == {"update"}
    assert shop.deploy(4, db="2", migrate="2", web="2")["changes"] == {"shop-web@.service": "scale"}
    assert shop.started == ["web@4 2"]

    shop.started.clear()
    shop.fleet.do("app.rollback", name="shop", to=1)
    assert shop.ended()["restores"] == 1
    shop.settles_on()
    shop.fleet.do("app.restart", name="shop")
    assert not [start for start in shop.started if "migrate" in start] and shop.status()["state"] == "running"
    assert "no earlier release" in shop.refusal("app.rollback", name="shop")

    shop.fleet.do("app.remove", name="shop")
    assert shop.running() == {} and shop.fleet.do("app.list") == [] == shop.fleet.do("unit.files")
    assert not [key for key in shop.fleet.machines[0].host.raft.view.store.live if key.startswith(RELEASES)]


def test_a_failed_job_changes_no_service_and_a_failed_service_takes_the_others_back(shop: Shop) -> None:
    shop.deploy()
    release = shop.deploy(db="2", migrate="bad", web="2", cache="2")
    assert (release["state"], release["culprit"]) == ("failed", "shop-migrate.service")
    shop.world.run(2)
    assert shop.started == ["migrate bad"]
    shop.fleet.do("unit.restart", units=["shop-web@1"])  # it requires the job
    shop.fleet.do("unit.start", units=["shop-web@2"])
    assert shop.started == ["migrate bad", "web@1 1"]

    release = shop.deploy(db="2", migrate="2", web="bad", cache="2")
    assert (release["state"], release["culprit"]) == ("failed", "shop-web@1.service")
    shop.settles_on()
    assert "migrate 1" not in shop.started and "db 2" in shop.started
    assert (shop.status()["release"], shop.status()["state"]) == (1, "running")
    assert shop.begin()["changes"] == 0


def test_a_first_release_that_fails_leaves_nothing_running(shop: Shop) -> None:
    assert shop.deploy(web="bad")["state"] == "failed"
    assert shop.status()["state"] == "failed" and shop.fleet.do("unit.files") == []
    assert shop.fleet.do("unit.logs", units=["shop-web@", "shop-db"])["streams"]
    assert "unknown unit" in shop.refusal("unit.logs", units=["shop-cache"])
    assert shop.deploy(cache="1")["state"] == "current"
    assert shop.deploy()["changes"] == {"shop-cache.service": "destroy"}
    shop.settles_on()


def test_a_release_excludes_others_and_a_rollback_cancels_it(shop: Shop) -> None:
    shop.deploy()
    assert shop.begin(web="2")["release"] == shop.begin(web="2")["release"] == 2
    assert "release 2 of shop is being deployed" in shop.refusal("app.deploy", name="shop", files=files(web="3"))
    shop.world.run_until(lambda: "web@2 2" in shop.started, 20)
    shop.fleet.do("app.rollback", name="shop")
    assert shop.ended()["reason"] == "an operator asked for it"
    shop.settles_on()
    shop.stage.put(**{"shop-cache": ""})
    assert "does not belong to shop" in shop.refusal("app.deploy", name="shop", files=files(cache="1"))
    other = shop.refusal("app.deploy", name="shop", files=files(blog="1")[-1:], is_named=False)
    assert "seems to be another project" in other


def test_the_last_ten_releases_are_kept_whatever_has_failed(shop: Shop) -> None:
    for version in range(1, RELEASES_KEPT + 2):
        shop.deploy(1, db=str(version))
    shop.deploy(1, db="11", migrate="bad")
    assert [row["release"] for row in shop.releases()] == list(range(2, RELEASES_KEPT + 3))
    assert "no release 1 " in shop.refusal("app.rollback", name="shop", to=1)
    shop.fleet.do("app.rollback", name="shop", to=2)
    shop.settles_on(db="2", replicas=1)


def test_unit_apply_changes_and_starts_no_service_before_its_job_has_completed(shop: Shop) -> None:
    def apply(replicas: int = 2, **versions: str) -> dict[str, str]:
        given = files(**versions)
        given[-1]["content"] += f"Replicas={replicas}\n"
        shop.started.clear()
        rollouts = shop.fleet.do("unit.apply", files=given, set="shop")["rollouts"]
        shop.stage.wait(lambda: all(shop.fleet.do("unit.rollout", unit=unit)["ended"] for unit in rollouts))
        return {unit: shop.fleet.do("unit.rollout", unit=unit)["phase"] for unit in rollouts}

    apply()
    shop.settles_on(replicas=2)
    assert set(apply(3, migrate="bad", web="2").values()) == {"rolled-back"}
    shop.world.run(2)
    assert shop.started == ["migrate bad"]
    shop.fleet.do("unit.restart", units=["shop-web@1"])
    assert shop.started == ["migrate bad", "web@1 1"]
    assert set(apply(3, migrate="2", web="2").values()) == {"done"}
    assert shop.started[0] == "migrate 2"
    shop.settles_on(web="2")
