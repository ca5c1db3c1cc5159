"""Planned work excuses only what it has displaced, and only for a stated time."""

from __future__ import annotations

import pytest

from argosy_core.rules.updates.rounds import VERDICT_S

from ..apps import shop
from ..apps.shop import arguments
from ..ports import volumes
from .pager import TOLD_S
from .test_outages import ON_AGENT
from .watched import SITE, Watched, watched

MINUTE_S = 60.0


def expect_alarm(site: Watched, after_s: float, text: str) -> None:
    """Check that nobody is told until shortly before a limit, and that somebody is soon after it."""
    site.skip(after_s - 2 * MINUTE_S)
    site.world.run(MINUTE_S)
    assert site.titles == [], site.text
    site.pager.note_problem()
    site.skip(MINUTE_S)
    site.wait(lambda: text in site.text, TOLD_S)


def begin_hung_migration(site: Watched, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shop, "MIGRATION_S", 1e9)
    site.ask("app.deploy", **arguments(site.texts(migrate="2"), 1), maintenance=True)
    site.wait(lambda: "migrate 2" in site.shop.started)


@pytest.mark.parametrize("state", ["in maintenance", "stopped"])
def test_a_hung_migration_is_reported_and_not_killed(monkeypatch, state):
    with watched(monkeypatch) as site:
        begin_hung_migration(site, monkeypatch)
        if state == "stopped":
            site.ask("app.maintenance", name="shop", is_on=False)
        assert site.ask("troubles")["troubles"] == []
        expect_alarm(site, 15 * MINUTE_S, f"release 2 keeps shop {state}")
        assert site.titles == ["outage of shop"]
        assert "the job migrate is still running" in site.text and f"Sites: {SITE}" in site.text
        assert site.gauge()["route-down", "critical", "shop"] == 1
        assert site.shop.releases()[-1]["state"] == "deploying"


def test_a_persons_window_has_no_limit(monkeypatch):
    with watched(monkeypatch) as site:
        site.ask("app.maintenance", name="shop", is_on=True)
        begin_hung_migration(site, monkeypatch)
        site.skip(72 * 3600)
        site.world.run(70)
        assert site.titles == []


def test_a_first_release_without_a_route_is_reported_when_its_job_hangs(monkeypatch):
    with watched(monkeypatch) as site:
        site.ask("app.remove", name="shop")
        monkeypatch.setattr(shop, "MIGRATION_S", 1e9)
        site.shop.begin(1, migrate="2")
        site.wait(lambda: "migrate 2" in site.shop.started)
        site.world.run(1)
        expect_alarm(site, 15 * MINUTE_S, "shop is waiting for its job migrate")


def test_a_waiting_canary_excuses_nothing(monkeypatch):
    with watched(monkeypatch) as site:
        assert not site.shop.outcome(site.texts(), replicas=2)
        texts = site.texts(web="2")
        site.shop.release(texts | {"web@": texts["web@"].replace("Update=", "Update=canary 1, ")})
        site.wait(lambda: site.shop.states()["web@"] == "canary")
        site.pager.note_problem()
        site.proxies["m1"].can_connect = False
        site.wait(lambda: site.titles == [f"outage of {SITE}"], TOLD_S)


@pytest.mark.parametrize("is_repeated", [False, True])
def test_a_drain_excuses_its_units_for_a_while(monkeypatch, is_repeated):
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        site.ask("machine.drain", machine="a1", deadline_s=1)
        site.world.run(5)
        if is_repeated:
            site.skip(9 * MINUTE_S)
            site.ask("machine.drain", machine="a1", deadline_s=1)
        expect_alarm(site, (6 if is_repeated else 10) * MINUTE_S, "shop-web@1.service cannot be scheduled")


def test_a_drain_excuses_no_unit_of_another_machine(monkeypatch):
    with watched(monkeypatch, agents=1) as site:
        site.ask("machine.metadata", machine="m1", metadata={"gpu": "yes"})
        worker = shop.service(more="[X-Fleet]\nMachineMetadata=gpu=yes\n")
        assert not site.shop.outcome(site.texts() | {"worker": worker}, replicas=1)
        site.ask("machine.drain", machine="a1")
        site.pager.note_problem()
        site.ask("machine.metadata", machine="m1", metadata={"gpu": ""})
        site.wait(lambda: site.titles == ["no machine for shop-worker.service"], TOLD_S)


@pytest.mark.parametrize("lock", ["overdue", "released"])
def test_a_machine_that_does_not_return_from_a_reboot_is_lost(monkeypatch, lock):
    with watched(monkeypatch, agents=1) as site:
        site.systems["a1"].returns = False
        site.ask("machine.reboot", machines=["a1"])
        site.world.run(40)
        assert site.ask("machine.show", machine="a1")["state"] == "rebooting"
        site.pager.note_problem()
        if lock == "overdue":
            site.skip(15 * MINUTE_S)
            site.age_locks()
            site.wait(lambda: "a1 has not returned" in site.text, TOLD_S)
            site.skip(VERDICT_S)  # The lock also covers the verdict on a machine that has returned.
            site.age_locks()
        else:
            site.ask("lock.release", machine="a1", force=True)
        site.wait(lambda: "a1 is lost" in site.text, TOLD_S)
        assert site.ask("machine.show", machine="a1")["state"] == "lost"
        assert "argosy machine remove a1" in site.text


def test_an_operation_on_a_volume_excuses_the_services_that_need_its_database(monkeypatch):
    with watched(monkeypatch, agents=1) as site:
        texts = site.texts()
        assert not site.shop.outcome(texts | {"db": texts["db"] + "[Service]\nStateDirectory=rows\n"}, replicas=1)
        home = site.where("shop-db")
        site.fleet.data[home]["/var/lib/rows"] = b"x" * 4000
        monkeypatch.setattr(volumes, "STEP_S", 1.0)
        site.ask("volume.start-move", volume="/var/lib/rows", machine="a1" if home == "m1" else "m1")
        site.wait(lambda: not site.where("shop-db"))
        site.is_sick = True
        site.world.run(5)
        expect_alarm(site, 15 * MINUTE_S, f"the route {SITE} answers 503")
