"""An update leaves the canary only if that has worked with it, and no absent machine or hanging search ends patching."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from argosy_core.rules.updates.rounds import RETURN_S
from argosy_core.rules.updates.soak import AILING_S, RECOVERY_S, TRIAL_S

from ..journeys.backups import ADDRESS
from ..journeys.pool.model import SHOP, STAGING, Pool, Server
from .unattended import HOUR_S, unattended

_FURTHER = pytest.mark.thorough("a further case; the rules of the soak have tests of their own")


def servers(names="m1 m2 m3", **more):
    return Pool(1, tuple(Server(name, 8) for name in names.split()), (SHOP,), **more)


def soaking(site, package):
    """Return the canary of a round whose soak takes a day."""
    site.enable("24h", has_window=True)
    site.publish(package)
    site.go_to("Thu", 12)
    site.go_to("Sun", 3)
    site.await_round("must run")
    [canary] = site.having(package)
    return canary


def web_servers(site):
    return sorted(one.machine for one in site.site.containers.running() if one.service == "web")


def try_on_unchanged_machine(site):
    """Let the time of a recovery pass, and then that of the trial."""
    site.skip(RECOVERY_S, 45)
    site.skip(TRIAL_S, 20)


@pytest.mark.parametrize("after_s", [0, pytest.param(60, marks=_FURTHER)])
def test_an_update_that_crashes_services_stays_on_the_canary(tmp_path, after_s):
    with unattended(tmp_path, servers(replicas=3, has_storage=False)) as site:
        canary = soaking(site, "libc6 2")
        site.crash_services("web", lambda machine: machine in site.having("libc6 2"), after_s)
        site.world.run(40 + 6 * after_s)
        try_on_unchanged_machine(site)
        assert "works without the update" in site.await_round("halted", seconds=30)
        assert canary not in web_servers(site) and len(web_servers(site)) == 3
        site.go_to("Sun", 3.5, 60)
        assert site.having("libc6 2") == [canary]
        assert len([alarm for alarm in site.alarms() if "libc6 2" in alarm]) == 1


def test_a_restart_does_not_acquit_the_update(tmp_path):
    with unattended(tmp_path, servers(replicas=3, has_storage=False)) as site:
        canary = soaking(site, "libc6 2")
        site.user.insist("app", "restart", SHOP, "web")
        site.crash_services("web", lambda machine: machine == canary, 0)
        site.world.run(40)
        try_on_unchanged_machine(site)
        assert "works without the update" in site.await_round("halted", seconds=30)


@_FURTHER
def test_a_service_that_crashes_every_ten_minutes_is_evidence(tmp_path):
    with unattended(tmp_path, servers(replicas=3, has_storage=False)) as site:
        canary = soaking(site, "libc6 2")
        site.crash_services("web", lambda machine: machine == canary, 30)
        for _ in range(4):
            site.skip(600, 32)
        site.skip(RECOVERY_S, 45)
        site.skip(TRIAL_S, 20)
        assert site.progress().startswith("running"), "its trial must be longer than the time between two crashes"
        site.skip(HOUR_S, 20)
        assert "works without the update" in site.await_round("halted", seconds=30)


def test_a_service_on_trial_leaves_even_the_emptiest_machine_once(tmp_path):
    pool = Pool(1, (Server("m1", 8), Server("m2", 8)), (SHOP, STAGING), has_storage=False)
    with unattended(tmp_path, pool) as site:
        canary = soaking(site, "libc6 2")
        on_canary = web_servers(site).count(canary)
        site.crash_services("web", lambda machine: machine == canary, 0)
        site.world.run(40)
        site.skip(RECOVERY_S, 45)
        assert on_canary and len(web_servers(site)) == 2 and canary not in web_servers(site)


@_FURTHER
def test_a_service_that_fails_on_every_machine_is_no_evidence(tmp_path):
    with unattended(tmp_path, servers(replicas=3, has_storage=False)) as site:
        soaking(site, "libc6 2")
        site.crash_services("web", lambda machine: True, 0)
        site.world.run(40)
        site.skip(AILING_S, 45)
        site.go_to("Sun", 3)
        site.await_round("done:", seconds=200)
        assert len(site.having("libc6 2")) == 3


@pytest.mark.parametrize("losses", [1, pytest.param(2, marks=_FURTHER)])
def test_one_unplanned_restart_begins_the_soak_again_and_a_second_halts_the_round(tmp_path, losses):
    with unattended(tmp_path, servers()) as site:
        canary = soaking(site, "libssl3 2")
        site.go_to("Sat", 20)
        for _ in range(losses):
            site.cut_power(canary, 20)
            site.skip(3 * HOUR_S, 20)
        site.go_to("Sun", 3, 20)
        assert site.having("libssl3 2") == [canary]
        assert "restarted unexpectedly" in site.progress()
        site.go_to("Sun", 7, 20)
        assert not [problem for problem in site.user.problems() if problem.id.startswith("updates-")]
        site.go_to("Sun", 3)
        site.await_round("done:", "halted:")
        assert len(site.having("libssl3 2")) == (3 if losses == 1 else 1)


def test_a_replica_returns_to_a_canary_that_has_rebooted(tmp_path):
    with unattended(tmp_path, servers(replicas=2)) as site:
        database = site.user.machine_of("db")
        canary = soaking(site, "linux 2")
        site.world.run(40)
        assert web_servers(site).count(canary) == 1 and len(web_servers(site)) == 2
        assert site.user.machine_of("db") == database != canary


@pytest.mark.parametrize(
    ("absent", "patched"),
    [("a1", ["m1", "m2", "m3"]), ("m1", ["a1"])],
    ids=["an agent", "a voter, without which the others get no lock"],
)
def test_a_machine_that_is_off_holds_back_no_other(tmp_path, absent, patched):
    with unattended(tmp_path, servers("m1 m2 m3 a1")) as site:
        site.enable("10s", has_window=True)
        site.publish("libssl3 1")
        site.go_to("Fri", 12)
        site.await_round("running", seconds=30)
        site.site.machines[absent].crash(is_silent=True)
        for package in ("libssl3 1", "libssl3 2"):
            site.publish(package)
            site.go_to("Sat", 12, 20)
            site.go_to("Sun", 3)
            site.user.wait(lambda one=package: "" if site.having(one) == patched else site.progress(), seconds=200)
            site.world.run(30)
            site.skip(RETURN_S, 20)


def test_a_search_that_hangs_is_reported(tmp_path):
    with unattended(tmp_path, servers("m1", has_storage=False)) as site:
        site.enable("10m")
        site.world.run(10)
        site.systems["m1"].call = lambda work, done: None
        site.skip(6 * HOUR_S)
        assert not [problem for problem in site.user.problems() if problem.id.startswith("updates-")]
        site.skip(6 * HOUR_S)
        [problem] = [problem for problem in site.user.problems() if problem.id.startswith("updates-")]
        assert "has not answered for hours" in problem.reason


@pytest.mark.parametrize("schedule", ["during the reboot", pytest.param("all the time", marks=_FURTHER)])
def test_a_scheduled_backup_waits_for_a_reboot(tmp_path, schedule):
    with unattended(tmp_path, servers(has_storage=False)) as site:
        site.slow_down_reboots(70)
        due = datetime.fromtimestamp(site.site.clock.time() + 60, UTC)
        when = f"{due:%H:%M:%S} UTC" if schedule == "during the reboot" else "*:*:0/5"
        site.user.insist("app", "backup", SHOP, ADDRESS, "--every", when)
        site.systems[site.user.machine_of("db")].available = ["linux 2"]
        site.enable("10s")
        site.world.run(20)
        site.await_round("done:")
        made = len(site.site.backups.ids(SHOP))
        site.world.run(40)
        assert site.having("linux 2") and not site.systems[site.user.machine_of("db")].needs_reboot
        assert len(site.site.backups.ids(SHOP)) >= max(made, 2)
        assert not [alarm for alarm in site.alarms() if "backup" in alarm]


def test_a_manual_backup_says_that_it_replaces_a_running_one(tmp_path):
    with unattended(tmp_path, servers("m1", has_storage=False)) as site:
        assert "replaces" not in site.user.insist("app", "backup", SHOP, ADDRESS).output
        site.user.insist("app", "backup", SHOP, "--no-block")
        site.world.run(0.3)
        output = site.user.insist("app", "backup", SHOP).output
        assert "this one replaces it" in output and "interrupted" not in output
