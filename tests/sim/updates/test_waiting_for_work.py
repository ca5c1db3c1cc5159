"""Automatic reboots wait for releases, restores, backups and jobs, and new jobs do not starve them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from actors.leader.scheduling.new_jobs import JOB_WAIT_S
from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.troubles.infrastructure.unpatched import POSTPONED_S
from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Kind
from kernel.sim import Faults, World

from ...argosy_core.rules.compose.projects import project
from ..apps.backups.test_restores import REPOSITORY, Case
from ..apps.shop import service
from ..apps.test_depends_on import CHECKED, SHOP, Composed
from ..ports.processes import _Shim
from ..shell import in_front_of
from .estate import Estate

JOB = "[Container]\nImage=job:1\n[Service]\nType=oneshot\n"
PINNED_JOB = f"{JOB}[X-Fleet]\nMachineID=m1\n"
NIGHTLY = {"x-argosy": {"schedule": "2040-01-01 03:30:00"}}


@pytest.fixture
def world() -> Iterator[World]:
    with World(1, Faults()) as world:
        yield world


@pytest.fixture
def estate(world: World) -> Estate:
    return Estate(world)


@pytest.fixture
def shop(estate: Estate, monkeypatch: pytest.MonkeyPatch) -> Composed:
    return Composed(estate, monkeypatch)


def begin_migration(shop: Composed) -> None:
    services = SHOP | {"migrate": SHOP["migrate"] | {"image": "app:2"}}
    units = units_of(project({name: {"network_mode": "none"} | keys for name, keys in services.items()}))
    shop.started.clear()
    shop.fleet.do("app.deploy", name="shop", files=msgspec.to_builtins(units.files), replicas=units.replicas)
    shop.stage.wait(lambda: shop.stage.where("shop-migrate"))


def update_only(estate: Estate, machine: str) -> None:
    """Offer an update to one machine, so that no other can take its turn."""
    estate.systems[machine].available = ["docker.io"]
    estate.ask("release.policy", policy={"security_updates": True})


def test_a_round_waits_for_a_migration_undrained_and_without_the_lock(estate: Estate, shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    begin_migration(shop)
    estate.offer("linux")
    estate.round("waiting for release 2 of shop")
    estate.world.run(5)
    assert shop.started == ["migrate"]
    assert not estate.holders()
    assert {row["state"] for row in estate.ask("machine.list")} == {"ready"}
    shop.complete("shop-migrate.service")
    assert not shop.ended()["reason"]
    estate.wait(lambda: any(event == "reboot" for _, event, _ in estate.events))
    assert shop.started.count("migrate") == 1


def test_an_ordered_reboot_names_the_work_and_does_not_wait(estate: Estate, shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    begin_migration(shop)
    home = estate.where("shop-migrate")
    warning = f"rebooting {home} interrupts release 2 of shop, the job shop-migrate.service"
    assert estate.ask("machine.outages", machines=[home]) == [warning]
    assert not estate.ask("machine.outages", all=True, is_automatic=True)
    estate.ask("machine.reboot", machines=[home])
    estate.round("done")


def test_a_drain_keeps_a_service_that_could_not_start_during_a_migration(estate: Estate, shop: Composed) -> None:
    shop.up(SHOP, "migrate")
    begin_migration(shop)
    home = estate.where("shop-web")
    estate.ask("machine.drain", machine=home, no_block=True)
    estate.world.run(10)
    assert estate.where("shop-web") == home
    shop.complete("shop-migrate.service")
    estate.wait(lambda: estate.where("shop-web") not in ("", home))


def test_new_jobs_go_elsewhere_or_wait_ten_minutes(estate: Estate, shop: Composed) -> None:
    estate.run_containers(free=JOB, pinned=PINNED_JOB, long=PINNED_JOB)
    assert estate.where("free") == "m1"
    shop.complete("free.service")
    shop.complete("pinned.service")
    update_only(estate, "m1")
    estate.round("waiting for the job long.service")
    estate.do("unit.start", "free", "pinned", no_block=True)
    estate.wait(lambda: estate.where("free") in ("m2", "m3"), 5)
    estate.skip(JOB_WAIT_S - 15)
    estate.world.run(5)
    assert "m1 is about to reboot" in estate.why("pinned")
    estate.wait(lambda: estate.where("pinned"), 15)
    shop.complete("pinned.service")
    estate.world.run(1)

    estate.do("unit.start", "pinned", no_block=True)
    estate.world.run(1)
    shop.complete("long.service")
    estate.wait(lambda: estate.where("pinned"), 90)
    assert ("m1", "reboot", 0) in estate.events
    assert estate.starts("long") == 1


def test_a_database_stays_for_a_job_on_another_machine(estate: Estate, shop: Composed) -> None:
    shop.up({"db": CHECKED, "report": NIGHTLY, "mail": NIGHTLY, "web": CHECKED})
    estate.do("unit.start", "shop-report", no_block=True)
    estate.wait(lambda: estate.where("shop-report"))
    assert estate.where("shop-db") == "m1" != estate.where("shop-report")
    estate.update()
    estate.round("waiting for the job shop-report.service")
    estate.do("unit.start", "shop-mail", no_block=True)
    estate.world.run(5)
    assert not estate.where("shop-mail")
    shop.started.clear()
    shop.complete("shop-report.service")
    estate.wait(lambda: "mail" in shop.started)
    assert shop.started.index("db healthy") < shop.started.index("mail")


def test_a_release_that_begins_during_a_drain_calls_it_off(estate: Estate, shop: Composed) -> None:
    estate.ask("machine.drain", machine="m2")
    estate.ask("machine.drain", machine="m3")
    shop.up(SHOP, "migrate")
    update_only(estate, "m1")
    estate.wait(lambda: estate.state("m1") == "draining", 60)
    begin_migration(shop)
    estate.world.run(25)
    estate.round("waiting for release 2 of shop")
    assert estate.running() == {"shop-db", "shop-migrate", "shop-web"}
    assert shop.started == ["migrate"]


@pytest.mark.parametrize("has_window", [False, True])
def test_a_postponed_reboot_is_reported(estate: Estate, shop: Composed, has_window: bool) -> None:
    estate.run_containers(long=PINNED_JOB)
    update_only(estate, "m1")
    estate.round("waiting for the job long.service")
    assert "updates-overdue/postponed/m1" not in estate.problems()
    if has_window:
        estate.ask("release.policy", policy={"windows": ["2040-01-01 00:00 UTC for 1h"]})
        estate.round("the next window opens")
        reason = "its window ended while it was waiting for the job long.service"
        estate.run_containers(other=PINNED_JOB)
    else:
        estate.skip(POSTPONED_S)
        reason = "it has been due for more than 6 hours, and is waiting for the job long.service"
    assert estate.problems()["updates-overdue/postponed/m1"] == reason
    if has_window:
        estate.world.run(KINDS[Kind.UPDATES_OVERDUE].delay_s)
        estate.await_alert(reason)
    estate.ask("machine.cancel-reboots")
    estate.world.run(5)
    assert "updates-overdue/postponed/m1" not in estate.problems()


def test_a_system_release_waits_for_a_job(world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    estate = Estate(world, tmp_path)
    shop = Composed(estate, monkeypatch)
    estate.run_containers(long=PINNED_JOB)
    estate.update()
    estate.wait(lambda: "waiting for the job long.service" in str(estate.ask("release.status")["machines"]), 120)
    shop.complete("long.service")
    estate.wait(lambda: "m1" in estate.updated(), 60)
    assert estate.starts("long") == 1


@pytest.mark.parametrize("task", ["backup", "restore"])
def test_a_round_waits_for_a_backup_or_a_restore(world: World, monkeypatch: pytest.MonkeyPatch, task: str) -> None:
    start = _Shim.start
    finishers = []

    def start_or_hold(shim: _Shim, step: str, main: bool, fence: int) -> None:
        if shim.unit == f"{task}.shop.service" and step == "start.0":
            finishers.append(lambda: start(shim, step, main, fence))
        else:
            start(shim, step, main, fence)

    monkeypatch.setattr(_Shim, "start", start_or_hold)
    estate = Estate(world, agents=1)
    with in_front_of(estate.fleet) as shell:
        database = service(more="Affinity=machine=a1\n[Service]\nStateDirectory=rows\n")
        Case(shell, monkeypatch).back_up({"db": database})
        shell.ok("app", task, "shop", REPOSITORY, "--no-block")
    estate.wait(lambda: finishers)
    update_only(estate, "a1")
    estate.round(f"waiting for the {task} of shop")
    world.run(25)
    assert not estate.events
    assert not estate.holders()
    assert estate.state("a1") == "ready"
    assert estate.where("shop-db") == "a1"
    [finish] = finishers
    finish()
    estate.wait(lambda: ("a1", "reboot", 0) in estate.events, 60)
