"""Installed updates take effect, new versions go to a canary, and whatever stays unpatched is notified."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.rules.updates import rounds
from kernel.sim import Faults, World

from ..images.test_spares import Shop
from ..notify.senders import add_senders
from ..ports.images import RATE_LIMITED
from ..shell import in_front_of
from ..slots import Publisher
from .test_reboots import HOOK, Site
from .test_updates import FAST

HOUR_S = 3600.0


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(rounds, "REST_S", 5.0)
    for kind in (Kind.UPDATES_FAILING, Kind.UPDATES_OVERDUE):
        monkeypatch.setitem(KINDS, kind, KINDS[kind]._replace(delay_s=5.0))
    with World(3, Faults()) as world:
        yield world


def steps(site: Site, machine: str) -> list[str]:
    return [step for name, step, _ in site.events if name == machine]


def await_notice(site: Site, *texts: str) -> None:
    if not site.ask("notify.list"):
        site.ask("notify.add", url=HOOK, name="hook")
    site.wait(lambda: all(any(text in message.body for message in site.notified) for text in texts), 90)


def skip_hours(site: Site, hours: float) -> None:
    for machine in site.fleet.machines:
        machine.offset += hours * HOUR_S


def test_each_machine_takes_the_mildest_step_that_replaces_its_old_programs(world: World) -> None:
    site = Site(world)
    site.systems["m1"].replaces = {"ssh.service"}
    site.systems["m2"].replaces = {"argosy.service"}
    site.systems["m3"].replaces = {"docker.service"}
    site.offer("libc6")
    site.round("done")
    assert [steps(site, name) for name in site.systems] == [["install"], ["install", "restart"], ["install", "reboot"]]
    assert ("m3", "reboot", 0) in site.events and not site.holders()


def test_a_service_that_cannot_move_is_stopped_only_in_a_window(world: World) -> None:
    site = Site(world)
    site.put(db="[X-Fleet]\nMachineID=m2")
    site.do("unit.start", "db")
    site.systems["m2"].replaces = {"docker.service"}
    site.offer("libc6")
    site.round("done")
    await_notice(site, "m2 still runs the old files of docker.service", "would stop db.service")
    world.run(20)
    assert site.round("done")["number"] == 1 and steps(site, "m2") == ["install"]
    site.ask("release.policy", policy={"windows": ["daily for 24h"]})
    site.round("running")
    site.round("done")
    assert steps(site, "m2") == ["install", "reboot"]
    assert "updates-overdue/restart/m2" not in site.problems()


def test_a_reboot_that_does_not_help_is_not_repeated(world: World) -> None:
    site = Site(world)
    site.systems["m2"].replaces = {"kernel"}
    site.systems["m2"].survives_reboot = {"kernel"}
    site.offer("firmware")
    site.round("done")
    world.run(25)
    assert site.round("done")["number"] == 1 and steps(site, "m2") == ["install", "reboot"]
    assert "already rebooted" in site.problems()["updates-overdue/restart/m2"]


def test_a_newer_version_waits_for_the_canary_and_does_not_hold_back_the_soaked_one(world: World, monkeypatch) -> None:
    monkeypatch.setattr(rounds, "REST_S", HOUR_S * 100)
    site = Site(world)
    site.offer("libssl3 1", soak=HOUR_S)
    site.round("the canary m1 must run")
    site.offer("libssl3 2")
    skip_hours(site, 1)
    site.wait(lambda: len(site.events) == 4, 90)
    site.round("the canary")
    assert sorted(system.installed["libssl3"] for system in site.systems.values()) == ["1", "1", "2"]
    skip_hours(site, 1)
    site.round("done")
    assert not any(system.available for system in site.systems.values())


def test_an_ordered_reboot_does_not_begin_the_soak_again(world: World) -> None:
    site = Site(world)
    site.offer("libssl3", soak=24 * HOUR_S)
    site.round("the canary m1 must run")
    skip_hours(site, 23)
    site.ask("machine.reboot", machines=["m1"])
    site.wait(lambda: steps(site, "m1") == ["install", "reboot"] and site.machine("m1").alive, 60)
    site.round("the canary m1 must run")
    skip_hours(site, 1)
    site.wait(lambda: all(system.installed for system in site.systems.values()), 60)


def test_the_next_round_is_announced_and_can_be_begun_at_once(world: World, monkeypatch) -> None:
    monkeypatch.setattr(rounds, "REST_S", HOUR_S)
    site = Site(world)
    site.offer("libssl3", windows=["2040-01-01 00:00 UTC for 1h"])
    site.round("the next window opens")
    site.ask("machine.cancel-reboots")
    assert site.ask("machine.updates")["next_round_at"] == pytest.approx(site.ask("host.clock") + HOUR_S, abs=5)
    with in_front_of(site.fleet) as shell:
        monkeypatch.setattr("argosy.cli.commands.updates.reboots.time.time", lambda: site.machine("m1").wall())
        assert "the next round begins at " in shell.ok("machine", "updates")
        shell.ok("machine", "updates", "--now")
    site.wait(lambda: len(site.events) == 3, 60)
    site.round("done")
    site.systems["m2"].available = ["nginx"]
    site.systems["m2"].search()
    site.round("the next window opens")


@pytest.mark.parametrize("difference", ["distribution", "package"])
def test_a_machine_is_its_own_canary_for_what_the_first_one_cannot_run(world: World, difference: str) -> None:
    site = Site(world)
    site.offer("libssl3", soak=HOUR_S)
    if difference == "distribution":
        site.systems["m3"].name = "ubuntu 24.04"
    else:
        site.systems["m3"].available.append("nginx")
    site.round("the canary m3 must run")
    own = "libssl3" if difference == "distribution" else "nginx"
    assert [list(system.installed) for system in site.systems.values()] == [["libssl3"], [], [own]]
    skip_hours(site, 1)
    site.round("done")
    assert not any(system.available for system in site.systems.values())


def test_a_failing_search_a_skipped_package_and_a_stalled_round_are_notified(world: World) -> None:
    site = Site(world)
    site.systems["m2"].failing = "search"
    site.systems["m3"].skipped = {"ssh": "it is on hold"}
    site.offer("libssl3", block_units=["agent.service"])
    site.round("agent.service runs here")
    assert "updates-overdue/round" not in site.problems()
    skip_hours(site, 7)
    await_notice(site, "the check fails on m2", "the update of ssh is skipped", "agent.service runs here")
    await_notice(site, "m3 has lacked an update of libssl3 for 0.3 days")
    site.systems["m2"].failing = ""
    site.systems["m3"].skipped = {}
    site.ask("release.policy", policy={"block_units": []})
    site.round("done")
    assert not [problem for problem in site.problems() if problem.startswith("updates-")]


def test_a_blocked_and_a_halted_system_release_are_notified(world: World, tmp_path: Path) -> None:
    site = Site(world, slots=tmp_path)
    site.ask("release.policy", policy={"block_units": ["agent.service"], "trial_limit": 5.0})
    site.publisher.publish("sick", 1)
    site.ask("release.rollout", version="sick", plan={**FAST, "failures_max": 1})
    world.run(5)
    assert "updates-overdue/release/stable" not in site.problems()
    skip_hours(site, 7)
    await_notice(site, "system release sick is blocked", "agent.service runs here")
    skip_hours(site, -7)
    site.ask("release.policy", policy={"block_units": []})
    await_notice(site, "system release sick has halted")


def test_an_old_system_image_is_reported(world: World, tmp_path: Path) -> None:
    site = Site(world, slots=tmp_path)
    site.systems["m2"].is_image = True
    site.publisher.publish("2.0", 1)
    site.ask("release.rollout", version="2.0", plan=FAST)
    site.wait(lambda: set(site.publisher.versions().values()) == {"2.0"} and not site.holders(), 120)
    assert "updates-overdue/image/stable" not in site.problems()
    skip_hours(site, 61 * 24)
    assert "updates-overdue/image/stable" in site.problems()


def test_old_packages_are_notified_without_any_rollout(world: World) -> None:
    site = Site(world)
    now = int(site.ask("host.clock"))
    site.systems["m1"].packages_date = now - 59 * 86400
    site.systems["m2"].packages_date = now - 61 * 86400
    await_notice(site, "the packages in the system image of m2 are more than 60 days old")
    site.systems["m2"].packages_date = now
    await_notice(site, "Resolved: the packages")


def test_doctor_advises_the_weekly_job_on_the_image(world: World, tmp_path: Path) -> None:
    site = Site(world)
    site.systems["m2"].is_image = True
    (tmp_path / "shop.service").write_text("[Service]\nExecStart=/bin/serve\n")
    with in_front_of(site.fleet) as shell:
        shell.ok("app", "deploy", "--name=shop", tmp_path)
    world.run(65)
    advice = {finding["id"]: finding for finding in site.ask("doctor")["missing"]}
    assert advice["no-security-updates"]["summary"].endswith("on m1, m3")
    assert advice["no-security-updates/image"]["summary"].endswith("to m2")
    assert "examples/os/update-image.py" in advice["no-security-updates/image"]["remedy"]


class ShopWithSlots(Shop):
    def prepare(self) -> None:
        super().prepare()
        self.publisher = Publisher(self.fleet, self.folder / "slots")
        self.notified = add_senders(self.fleet)[HOOK].messages


def test_a_system_release_that_a_failed_pull_blocks_is_notified_without_waiting_for_hours(
    world: World, tmp_path: Path
) -> None:
    shop = ShopWithSlots(world, tmp_path, 1, 2)
    with in_front_of(shop.fleet) as shell:
        shell.relay = shop.ask
        home, _ = shop.deploy_without_a_spare()
        shop.ok("machine", "metadata", home, "update-channel=beta")
    shop.registry.refusal = RATE_LIMITED
    shop.fleet.do("notify.add", url=HOOK, name="hook")
    shop.publisher.publish("2.0", 1, channel="beta")
    shop.fleet.do("release.rollout", version="2.0", channel="beta", plan=FAST)
    shop.wait(lambda: shop.notified, seconds=90)
    assert "system release 2.0 is blocked" in shop.notified[0].body and "shop-web" in shop.notified[0].body
    assert shop.home() == home


def test_machine_updates_sets_the_windows(world):
    with in_front_of(Site(world).fleet) as shell:
        output = shell.ok("machine", "updates", "enable", "--window", "Sat 03:00 for 4h")
        assert "at any time" not in output
        assert "windows: Sat 03:00 for 4h" in output
        assert "Sat 03:00 for 4h" in shell.ok("release", "policy")
