"""Scheduled jobs of an application, when a service is stopped or a run hangs."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ...files.site import until
from ...notify.test_notifier import scene
from .. import shop as shops
from ..shop import Shop

JOB = "[Service]\nType=oneshot\nExecStart=/bin/migrate {}\n[X-Argosy]\nApplication=shop\n"
TIMER = "[Timer]\nOnCalendar=*:*:0/20\nPersistent=yes\n"


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    with scene(1, 0) as stage:
        yield Shop(stage, monkeypatch)


@pytest.mark.parametrize("relation", ["StartRequires=", "[Unit]\nRequires="])
def test_a_turn_does_not_start_a_stopped_service_and_is_made_up(shop: Shop, relation: str) -> None:
    job = JOB.format(1) + f"{relation}shop-db.service\n"
    assert not shop.outcome({"db": shops.service(), "job": job, "job.timer": TIMER})
    shop.fleet.do("app.stop", name="shop", services=["db"])
    shop.started.clear()
    shop.world.run(65)
    assert shop.started == []
    assert shop.status()["schedules"][0]["result"] == "skipped while shop-db.service is stopped"
    shop.fleet.do("app.start", name="shop", services=["db"])
    until(shop.stage, lambda: shop.started == ["db 1", "job 1"], 5)


def test_a_hung_run_is_notified_and_the_release_that_ends_it_says_so(shop: Shop, monkeypatch) -> None:
    monkeypatch.setattr(shops, "MIGRATION_S", 1e6)
    server, job = shop.stage.add("hook"), JOB + "Update=deadline 5s\n"
    assert not shop.outcome({"job": job.format(1), "job.timer": TIMER})
    shop.world.run(55)
    assert server.titles == []
    until(shop.stage, lambda: server.titles, 150)
    assert "shop-job.service" in server.titles[0]
    assert not shop.outcome({"job": job.format(2), "job.timer": TIMER})
    assert [list(row["interrupted"]) for row in shop.releases()] == [[], ["shop-job.service"]]
    until(shop.stage, lambda: len(server.titles) == 2, 50)
