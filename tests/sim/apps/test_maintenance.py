"""Maintenance windows of applications, by hand and around a release."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.maintenance_page import PAGE_BYTES_MAX, MaintenancePage
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import key_of
from argosy_core.rules.troubles.applications import maintenance as troubles
from argosy_core.store import commands
from kernel.sim import Faults, World

from ..ingress.edge import Edge, file
from . import shop as units
from .shop import Shop

WORKER = units.DB.replace("[Service]", "[Unit]\nRequires=shop-migrate.service\nAfter=shop-migrate.service\n[Service]")


class Site(Shop):
    """The shop with a route and a worker."""

    def texts(self, migrate="1", web="1"):
        routed = units.WEB.replace("Restart=", "User=app\nRestart=") + "Service=web\nRoute=shop.test,tls=none\n"
        own = {"db": units.DB.format(1), "worker": WORKER.format(1)}
        return own | {"migrate": units.MIGRATE.format(migrate), "web@": routed.format(web)}

    def in_window(self, **versions):
        self.started.clear()
        return self.fleet.do("app.deploy", **units.arguments(self.texts(**versions)), maintenance=True)

    def pages(self):
        return dict(self.stage.proxies["m1"].wanted.layout.maintenance)

    def record(self):
        return AppRecord.load(self.stage.stored(APPS)[APPS + b"shop"].value)

    def switch(self, is_on, **more):
        return self.fleet.do("app.maintenance", name="shop", is_on=is_on, **more)

    def troubles(self):
        return [trouble for trouble in self.fleet.do("troubles")["troubles"] if trouble["app"] == "shop"]


@pytest.fixture
def site(monkeypatch):
    with World(1, Faults()) as world:
        made = Site(edge := Edge(world, monkeypatch), monkeypatch)
        edge.ask("ingress.enable")
        assert not made.outcome(made.texts())
        yield made


def test_a_window_closes_only_the_routes_of_its_application(site):
    site.stage.ask("unit.submit", files=[file("other", "Port=http\nRoute=other.test,tls=none")])
    assert not site.switch(True, html="<p>soon", retry_after_s=600)["warnings"]
    site.stage.wait(lambda: site.pages() == {"shop.test": MaintenancePage("<p>soon", 600)})
    assert "other.test" in site.stage.routes() and site.status()["state"] == "maintenance"
    assert [row["state"] for row in site.stage.ask("ingress.list")["routes"]] == ["no instance", "maintenance"]
    record = site.record()
    assert not troubles.reminders("shop", record, record.window.since + 60)
    assert troubles.reminders("shop", record, record.window.since + 7200)[0].fix == "argosy app maintenance off shop"
    site.switch(False)
    site.stage.wait(lambda: not site.pages())
    assert site.status()["state"] == "running" and site.switch(None)["has_own_page"]
    for bad in ({"html": "x" * (PAGE_BYTES_MAX + 1)}, {"html": "\0"}, {"retry_after_s": 0}):
        assert site.refusal("app.maintenance", name="shop", is_on=True, **bad) != "None" and not site.record().window


def test_a_migration_runs_behind_the_page_while_its_dependents_are_stopped(site):
    site.in_window(migrate="2", web="2")
    site.stage.wait(lambda: "worker" not in site.running() or "web@1" not in site.running())
    assert site.pages(), "the page comes before the first stop"
    site.stage.wait(lambda: "migrate 2" in site.started)
    assert site.running() == {"db": "1"} and site.pages()
    site.stage.wait(lambda: not site.pages())
    assert site.running() == {"db": "1", "worker": "1", "web@1": "2", "web@2": "2"}
    assert site.ended()["state"] == "current" and site.started[0] == "migrate 2"


def test_a_window_waits_for_a_long_grace_period(site, monkeypatch):
    monkeypatch.setattr("argosy_core.rules.apps.releases.preparation.STOP_WAIT_S", 5.0)
    monkeypatch.setitem(globals(), "WORKER", f"{WORKER}[Service]\nTimeoutStopSec=100\n")
    assert not site.outcome(site.texts())
    site.stage.machine(site.stage.where("shop-worker")).place.stop_s = 10
    site.in_window(migrate="2")
    assert not site.ended()["reason"]


def test_a_failed_migration_leaves_the_window_open_until_a_person_or_a_repair_closes_it(site):
    site.in_window(migrate="bad", web="2")
    assert site.ended()["state"] == "failed"
    site.settles_on(replicas=2, worker="1")
    [trouble] = site.troubles()
    assert site.pages() and trouble["severity"] == "critical" and "app maintenance off shop" in trouble["reason"]
    assert "workers run again, unless you run 'argosy app stop shop'" in trouble["reason"]
    site.in_window(migrate="2")
    site.stage.wait(lambda: site.record().deployment.maintenance.since)
    site.fleet.do("app.rollback", name="shop")
    assert site.ended()["state"] == "failed" and site.record().window, "an early failure repairs nothing"
    assert not site.outcome(site.texts(web="3")) and site.record().window, "nor does a deployment without the option"
    site.in_window(migrate="2", web="2")
    assert site.ended()["state"] == "current" and not site.record().window and not site.troubles()


def _stop_services_and_hold(site, **versions):
    site.in_window(**versions)
    site.stage.wait(lambda: site.record().deployment.maintenance.since)
    record = site.record()  # a snapshot that never comes holds the release between the stop and the job
    held = replace(record, deployment=replace(record.deployment, snapshots=("shop.x",)))
    site.fleet.leader().host.raft.ask(Propose(commands.put(APPS + b"shop", held.dump())), block=False)
    site.stage.wait(lambda: site.record().deployment.snapshots_due)


def test_a_release_that_ends_before_its_job_closes_the_window_after_the_rollback(site):
    _stop_services_and_hold(site, migrate="2", web="2")
    assert site.running() == {"db": "1"}, "snapshots are taken after the stop"
    site.fleet.do("app.rollback", name="shop")
    site.stage.wait(lambda: not site.pages())
    assert site.running() == {"db": "1", "worker": "1", "web@1": "1", "web@2": "1"}
    assert "migrate 2" not in site.started


def test_a_deployment_never_closes_the_window_of_a_person(site):
    site.in_window(migrate="2")
    site.stage.wait(lambda: bool(site.pages()))
    site.switch(True)
    assert site.ended()["state"] == "current"
    site.in_window(migrate="3")
    assert site.ended()["state"] == "current" and site.pages() and not site.troubles()


def test_timers_and_scaled_services_are_stopped_for_a_migration_too(site):
    report = WORKER.format(1).replace("Restart=always", "Type=oneshot")
    scheduled = {"report": report, "report.timer": "[Timer]\nOnCalendar=yearly\n"}
    assert not site.outcome(site.texts() | scheduled)
    site.fleet.do("app.scale", name="shop", replicas={"worker": 2}, no_block=True)
    site.stage.wait(lambda: len(site.running()) == 5)
    site.fleet.do("app.deploy", **units.arguments(site.texts(migrate="2") | scheduled), maintenance=True)
    site.stage.wait(lambda: "migrate 2" in site.started)
    assert site.running() == {"db": "1"} and site.stored()["shop-report.timer"].desired != "launched"
    assert site.ended()["state"] == "current" and site.stored()["shop-report.timer"].desired == "launched"


def test_the_command_returns_when_the_ingress_has_followed_or_names_it(site):
    assert not site.stage.ask("app.maintenance", name="shop", is_on=True)["warnings"] and site.pages()
    site.stage.proxies["m1"].error = "HAProxy is busy"
    (warning,) = site.stage.ask("app.maintenance", name="shop", is_on=False)["warnings"]
    assert "m1 may still answer with the maintenance page" in warning and not site.record().window


def test_the_warning_counts_the_ingresses_that_it_does_not_name(site):
    for number in range(40):
        site.fleet.leader().host.raft.ask(Propose(commands.put(key_of(SERVING, f"lost{number}"), b"")), block=False)
    site.stage.wait(lambda: len(site.stage.stored(SERVING)) > 40)
    (warning,) = site.stage.ask("app.maintenance", name="shop", is_on=True)["warnings"]
    assert " and 35 more may still pass requests on" in warning and "m1" not in warning


@pytest.mark.parametrize("recovers", [True, False])
def test_a_release_waits_for_a_slow_ingress_but_not_for_ever(site, recovers):
    site.stage.proxies["m1"].error = "HAProxy is busy"
    site.in_window(migrate="2", web="2")
    site.world.run(15)
    assert "worker" in site.running() and not site.started
    if recovers:
        site.stage.proxies["m1"].error = ""
    site.stage.wait(lambda: "worker" not in site.running(), 8 if recovers else 25)


def test_no_canary_keeps_the_site_closed(site):
    texts = site.texts(web="2")
    texts["web@"] = texts["web@"].replace("Update=", "Update=canary 1, ")
    site.fleet.do("app.deploy", **units.arguments(texts), maintenance=True)
    assert site.ended(30)["state"] == "current" and not site.record().window


@pytest.mark.parametrize(("moment", "migrate"), [("opened", "2"), ("migrating", "2"), ("migrating", "bad")])
def test_a_new_leader_continues_a_window(monkeypatch, moment, migrate):
    def record():
        return AppRecord.load(site.fleet.leader().host.raft.view.store.live[APPS + b"shop"].value)

    with World(1, Faults()) as world:
        site = Site(edge := Edge(world, monkeypatch, 3), monkeypatch)
        edge.ask("ingress.enable")
        assert not site.outcome(site.texts())
        site.in_window(migrate=migrate, web="2")
        edge.wait(lambda: record().window if moment == "opened" else site.started)
        first = site.fleet.leader()
        first.pause(3.0)
        world.run(3.5)
        assert site.fleet.leader() is not first
        edge.wait(lambda: site.started)
        assert all(proxy.wanted.layout.maintenance for proxy in edge.proxies.values())
        assert site.ended()["state"] == ("failed" if migrate == "bad" else "current")
        assert site.started.count(f"migrate {migrate}") == 1
        assert (record().window is not None) == (migrate == "bad")


def _deploy_without_check_or_listener(site):
    texts = site.texts(migrate="2", web="2")
    texts["web@"] = "".join(line for line in texts["web@"].splitlines(True) if not line.startswith("Health"))
    site.stage.proxies["m1"].can_connect = False
    site.fleet.do("app.deploy", **units.arguments(texts), maintenance=True)
    site.stage.wait(lambda: site.record().releases[-1].not_listening, 120)


def test_the_window_stays_until_a_service_without_a_check_accepts_connections(site):
    _deploy_without_check_or_listener(site)
    site.stage.world.run(10)
    assert site.pages() and site.record().current == 1
    [web] = [row for row in site.status()["services"] if "routed port" in row["detail"]]
    assert (web["unit"], web["state"], web["healthy"]) == ("shop-web@.service", "starting", 0)
    site.stage.proxies["m1"].can_connect = True
    site.stage.wait(lambda: not site.pages(), 2)
    assert site.ended()["state"] == "current" and not site.ended()["not_listening"]


def test_a_port_that_never_opens_is_a_warning_and_no_failure(site):
    _deploy_without_check_or_listener(site)
    site.stage.wait(lambda: not site.pages(), 310)
    assert site.ended()["state"] == "current" and list(site.ended()["not_listening"]) == ["shop-web@.service"]


@pytest.mark.parametrize("opens", [True, False])
def test_after_a_rollback_the_window_waits_for_the_old_port(site, opens):
    _deploy_without_check_or_listener(site)
    site.stage.proxies["m1"].can_connect = True
    assert site.ended()["state"] == "current"
    _stop_services_and_hold(site, migrate="3", web="3")
    site.stage.proxies["m1"].can_connect = False
    site.fleet.do("app.rollback", name="shop")
    site.stage.world.run(15)
    assert site.pages() and site.running()["web@1"] == "2"
    site.stage.proxies["m1"].can_connect = opens
    site.stage.wait(lambda: not site.pages(), 2 if opens else 300)


def test_a_service_with_a_check_is_judged_by_that_alone(site):
    site.stage.proxies["m1"].can_connect = False
    site.in_window(web="2")
    assert site.ended()["state"] == "current" and not site.ended()["not_listening"]
