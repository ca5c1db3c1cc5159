"""Drills, and backups as the way back of an update.  ``bench/operations/rehearsals.py`` has them with a real repository."""

from __future__ import annotations

import dataclasses
import json

import pytest
from msgspec.structs import replace

from actors.operator.verbs.backups.app_backup import Task
from argosy.control.table import COMMANDS
from argosy_core.rules.apps.rehearsals.updates import FRESH_S
from argosy_core.rules.backups.catalog import AppBackup
from argosy_core.rules.images.manifest import digest_of
from kernel.ports.backups import Snapshot

from ..shell import SERVICE
from .theatre import TEST, URL, WEB, container, theatre

__all__ = ["theatre"]
VERIFY = ("backup", "--verify", "now", *TEST)


@pytest.fixture
def backups(theatre, monkeypatch) -> list[AppBackup]:
    """A list stands for the repository, and the present data for that of each backup."""
    made, clone = [], COMMANDS["app.clone"].run

    def back_up(call, args):
        part = Snapshot("0" * 64, "shop.data", call.wall(), unsafe="")
        made.append(AppBackup(str(len(made) + 1) * 64, call.wall(), 2, [part], True, False, is_own=True))
        return Task("backup.shop.service", "waiting")

    for verb, run in {
        "app.backup": back_up,
        "app.backups": lambda call, args: made,
        "app.backup-task": lambda call, args: Task(args.unit, "done"),
        "app.clone": lambda call, args: clone(call, replace(args, backup="")),
    }.items():
        monkeypatch.setitem(COMMANDS, verb, dataclasses.replace(COMMANDS[verb], run=run))
    theatre.write(web=container(more="Volume=data:/data\n"))
    theatre.app("deploy")
    theatre.fleet.data["m1"]["shop.data"] = b"rows"
    theatre.ask("unit.submit", {"files": [{"name": "backup.shop.service", "content": SERVICE}]})
    theatre.ask("app.backup", {"name": "shop"})
    theatre.engines["m1"].registry[f"{WEB}@{digest_of(b'1')}"] = digest_of(b"1")
    return made


def test_scheduled_drills_are_shown_and_a_failure_is_notified_until_one_passes(theatre, backups):
    theatre.ask("notify.add", {"url": URL, "name": "hook"})
    assert "no backup of shop has been verified" in theatre.run("doctor").output
    backups[0] = replace(backups[0], is_complete=False, missing=("shop.data",))
    theatre.app("backup", "--verify", "*:*:0/20", *TEST)
    theatre.world.run(70)
    assert len(backups) == 1 and "snapshot of shop.data" in theatre.hook.messages[0].body
    assert "critical: the backup of shop has failed verification" in theatre.run("doctor").output
    theatre.ask("app.backup", {"name": "shop"})
    theatre.wait(lambda: len(theatre.hook.titles) == 2, 150)
    assert theatre.hook.titles == ["Argosy: failed backup of shop", "Argosy: resolved: failed backup of shop"]
    assert "backup 22222222 of shop was verified" in theatre.run("doctor").output
    rows = json.loads(theatre.app("backups", "--json"))
    assert [(bool(row["verified"]), row["failed_verification"]) for row in rows] == [(False, True), (True, False)]


def test_a_backup_is_blamed_only_if_the_live_application_works_in_a_clone(theatre, backups):
    theatre.crashes = lambda unit, version: unit == next(one for one, _ in theatre.started if "rehearsal" in one)
    theatre.app(*VERIFY, status=1)
    theatre.crashes = lambda unit, version: True
    theatre.app(*VERIFY, status=1)
    assert theatre.outcomes() == ["failed", "inconclusive"] and "could not be verified" in theatre.run("doctor").output
    theatre.app("backup", "--verify", "never")
    assert "could not be verified" not in theatre.run("doctor").output
    theatre.await_tidy()


def test_a_backup_is_not_verified_without_any_check(theatre, backups):
    assert "no service has a health check" in theatre.app("backup", "--verify", "now", status=1)
    assert "no backup of shop has been verified" in theatre.run("doctor").output


def test_an_image_that_only_the_machine_has_proves_nothing(theatre, backups):
    assert "backup 11111111 of shop is verified" in theatre.app(*VERIFY)
    theatre.engines["m1"].registry.clear()
    assert "on a new machine" in theatre.app(*VERIFY, status=1)


@pytest.mark.parametrize("command", [("update",), ("deploy", "--pull", "--rehearse", "--backup")])
def test_the_backup_is_made_only_after_a_rehearsal_has_passed(theatre, backups, command):
    theatre.publish("wrong")
    theatre.app(*command, *TEST, status=1)
    theatre.publish("2")
    theatre.app(*command, *TEST)
    stored = theatre.machines["m1"].host.raft.view.store.live[b"/_argosy/apps/shop"].value
    assert json.loads(stored)["releases"][-1]["backed_up"] == backups[-1].id == "2" * 64


def test_the_update_of_an_operator_makes_no_backup_and_needs_a_fresh_safe_one(theatre, backups):
    good = backups[0]
    theatre.act_as(role="operator", applications=["shop"])
    theatre.publish("2")
    for said, change in (
        ("no fresh backup", {"time": good.time - FRESH_S}),
        ("no fresh backup", {"release": 1}),
        ("is unsafe", {"is_damaged": True}),
        ("lacks shop.data", {"parts": []}),
    ):
        backups[0] = replace(good, **change)
        assert said in theatre.app("update", *TEST, status=1)
    backups[0] = good
    assert "is live" in theatre.app("update", *TEST) and backups == [good]


def test_a_scheduled_drill_waits_for_the_backup_that_is_running(theatre, backups, monkeypatch):
    def task(call, args):
        return Task(args.unit, "running" if len(backups) == 1 else "done")

    monkeypatch.setitem(COMMANDS, "app.backup-task", dataclasses.replace(COMMANDS["app.backup-task"], run=task))
    theatre.app("backup", "--verify", "*:*:0/5", *TEST)
    theatre.world.run(25)
    theatre.ask("app.backup", {"name": "shop"})
    theatre.wait(lambda: theatre.outcomes()[0] == "verified")
    assert theatre.runs()[0]["backup"] == backups[1].id


def test_a_schedule_of_drills_that_can_never_work_says_so(theatre, backups):
    theatre.write(web=container(more="Volume=data:/data\nVolume=/srv/library:/media:ro\n"))
    theatre.app("deploy")
    said = theatre.app("backup", "--verify", "weekly")
    assert "shop cannot be rehearsed: the service web cannot be sealed" in said
