"""A site that is down raises one alarm, and planned work raises none."""

from __future__ import annotations

import pytest

from actors.update import updater
from argosy_core.rules.notify.damping import Damper
from kernel.sim import Faults, World

from .. import half_dead
from ..apps.shop import arguments
from ..settings.estate import open_estate
from ..steering.cloud import Rented
from .pager import TOLD_S, Pager
from .senders import add_senders
from .watched import OUTPUT, SITE, watched

ON_AGENT = "[X-Fleet]\nMachineID=a1\n"
SICK = f"outage of {SITE}; unhealthy unit shop-web@.service"


def test_a_failing_health_check_and_its_site_share_a_message_without_the_output(monkeypatch):
    with watched(monkeypatch) as site:
        site.expect_outage()
        site.is_sick = True
        site.world.run(150)
        assert site.titles == [SICK]
        assert "Reason: shop-web@1.service fails its health check" in site.text
        assert site.text[site.text.index("argosy ") :].startswith("argosy app status shop\n")
        assert OUTPUT not in site.text and "argosy unit why shop-web@1.service" in site.text
        assert OUTPUT in site.why("shop-web@1")
        site.ask("app.maintenance", name="shop", is_on=True)
        site.world.run(45)
        assert site.titles == [SICK], "a window resolves nothing"
        site.is_sick = False
        site.wait(lambda: len(site.titles) == 2, 90)
        assert site.titles[1].count("resolved") == 2


def test_a_lost_machine_shares_a_message_with_its_effects(monkeypatch):
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        site.expect_outage()
        site.machine("a1").crash(power=True)
        site.world.run(140)
        assert site.titles == [f"outage of {SITE}; lost machine a1; no machine for shop-web@.service"]


def test_a_site_whose_instances_only_seem_healthy_is_reported(monkeypatch):
    with watched(monkeypatch) as site:
        site.expect_outage()
        site.proxies["m1"].can_connect = False
        site.world.run(125)
        assert site.titles == [f"outage of {SITE}"] and "m1 cannot connect" in site.text


def test_a_window_that_a_failed_migration_leaves_open_is_an_outage(monkeypatch):
    with watched(monkeypatch) as site:
        site.expect_outage()
        site.ask("app.deploy", **arguments(site.texts(migrate="bad"), 1), maintenance=True)
        site.world.run(130)
        assert site.titles == ["failed release of shop"] and f"Sites: {SITE}" in site.text
        assert site.text[site.text.index("argosy ") :].startswith("argosy app releases shop\n")


def test_a_failed_release_does_not_quote_its_health_check(monkeypatch):
    with watched(monkeypatch) as site:
        site.pager.note_problem()
        site.shop.release(site.texts() | {"api": site.texts()["db"] + "Port=http\nHealthCheck=http://:PORT/\n"}, 1)
        site.is_sick = True
        site.wait(lambda: "release 2 of shop has failed" in site.text, 150)
        assert OUTPUT in site.shop.releases()[-1]["reason"] and OUTPUT not in site.text


@pytest.mark.parametrize("work", ["deployment", "window", "stop", "drain"])
def test_planned_work_raises_no_alarm(monkeypatch, work):
    with watched(monkeypatch, agents=int(work == "drain")) as site:
        site.is_sick = True  # Whatever starts now takes long.
        if work == "deployment":
            site.shop.release(site.texts(web="2"), 1)
        elif work == "window":
            site.ask("app.maintenance", name="shop", is_on=True)
        elif work == "stop":
            site.ask("app.stop", name="shop")
        else:
            site.ask("machine.drain", machine=site.where("shop-web@1"), no_block=True)
        site.world.run(100)
        assert not site.serves() and not any(site.gauge().values())
        site.is_sick = False
        site.world.run(30)
        assert site.titles == []


def test_a_drained_machine_may_be_off_but_hides_no_outage(monkeypatch):
    with watched(monkeypatch, agents=1) as site:
        site.ask("machine.drain", machine="a1")
        site.machine("a1").crash(power=True)
        site.world.run(60)
        site.expect_outage()
        site.is_sick = True
        site.wait(lambda: site.titles == [SICK], 120)


@pytest.mark.parametrize("returns", [True, False])
def test_a_planned_reboot_is_an_outage_only_if_the_machine_stays_away(monkeypatch, returns):
    monkeypatch.setattr(updater, "RETURN_S", 120.0)
    with watched(monkeypatch, agents=1, more=ON_AGENT) as site:
        site.systems["a1"].returns = False
        site.ask("release.policy", policy={"commit_after": 1.0, "drain_limit": 5.0})
        site.ask("machine.reboot", machines=["a1"])
        site.world.run(90)
        assert not site.machine("a1").alive and not site.serves()
        if returns:
            site.machine("a1").start()
            site.world.run(60)
            assert site.serves() and site.titles == []
        else:
            site.pager.note_problem()
            site.wait(lambda: site.titles, 240)
            assert site.titles[0].startswith(f"outage of {SITE}")


def test_a_token_that_the_provider_rejects_is_reported(monkeypatch):
    class Subscribed(Rented):
        def prepare(self, fleet, monkeypatch):
            super().prepare(fleet, monkeypatch)
            self.servers = add_senders(fleet)

    with World(1, Faults()) as world:
        site = Subscribed(world, monkeypatch, 1, 1)
        site.enable()
        messages = Pager(site.fleet, site.servers).target.messages
        site.cloud.tokens = set()
        site.wait(lambda: messages, 600)
        assert "Reason: the provider rejects the token" in messages[0].body


@pytest.mark.parametrize("fault", half_dead.STATED_S)
def test_somebody_is_told_when_all_machines_are_half_dead(fault):
    with half_dead.running(1) as site:
        site.world.run(65)
        site.endure_everywhere(fault)
        assert any(outage.last_seen - outage.began > TOLD_S for outage in site.pager.outages)


def test_the_gauge_needs_no_target(monkeypatch):
    with watched(monkeypatch) as site:
        site.ask("notify.remove", name="pager")
        down = ("route-down", "critical", "shop")
        assert site.gauge()["route-down", "critical", ""] == 0
        site.is_sick = True
        site.world.run(90)
        assert {labels for labels, count in site.gauge().items() if count} == {down, ("unit-unhealthy", *down[1:])}
        site.is_sick = False
        site.world.run(20)
        assert site.gauge()[down] == 0


def test_a_backup_is_overdue_while_its_timer_is_stopped(tmp_path):
    with open_estate(tmp_path, 1) as estate:
        estate.set_secrets(restic_password="x")
        estate.deploy("")
        pager = Pager(estate.fleet, estate.hooks)
        estate.argosy("app", "backup", "shop", "/backups", "--every", "minutely", "--no-block")
        estate.world.run(150)
        estate.argosy("unit", "stop", "backup.shop.timer")
        estate.world.run(55)
        pager.check()
        estate.wait(lambda: pager.target.titles == ["Argosy: overdue backup of shop"], 100)
        assert "its timer is stopped; the last one succeeded on" in pager.target.messages[0].body
        estate.argosy("unit", "start", "backup.shop.timer")
        estate.wait(lambda: pager.target.titles[1:] == ["Argosy: resolved: overdue backup of shop"], 120)


@pytest.mark.parametrize("complaint", ["nobody was told", "a false alarm"])
def test_the_rules_notice_a_missing_and_a_false_alarm(monkeypatch, complaint):
    def run() -> None:
        with watched(monkeypatch) as site:
            if complaint == "nobody was told":
                monkeypatch.setattr(Damper, "observe", lambda *_: None)
                site.expect_outage()
            site.proxies["m1"].can_connect = False
            site.world.run(125)

    with pytest.raises(AssertionError, match=complaint):
        run()
