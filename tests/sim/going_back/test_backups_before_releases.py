"""The cluster saves an application's local volumes before a release that may migrate them."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from argosy.drivers.backup import repository
from argosy_core.rules.apps.releases import release_backups
from argosy_core.rules.backups import catalog
from argosy_core.rules.version import BACKS_UP_RELEASES
from kernel.ports.protocols import VolumeError

from ..journeys import project
from .owner import ADOPT, Owner

UNIT = "backup.shop.release.service"
NO_WAY_BACK = "cannot be rolled back"


@pytest.fixture
def owner(tmp_path) -> Iterator[Owner]:
    """The shop runs on local volumes, and has one backup, which lacks the newest row."""
    with Owner(tmp_path, has_storage=False) as owner:
        owner.deploy(f"{ADOPT} --route web=shop.test")
        owner.write("old")
        owner.back_up("--keep 2 --max-pause 3")
        owner.write("whole")
        yield owner


def backups(owner: Owner) -> list[int]:
    """Return for each backup the release that has waited for it, or 0."""
    saved = [snapshot for snapshot, _ in owner.site.backups.saved]
    return [backup.before_release for backup in catalog.backups_of(saved, "shop")]


def alerts(owner: Owner) -> list[str]:
    troubles = owner.site.ask("troubles", {})["troubles"]
    return [trouble["summary"] for trouble in troubles if trouble["kind"] == "backup-failed"]


def status(owner: Owner) -> dict:
    return json.loads(owner.site.run("app", "status", "shop", "--json").stdout)


def prepare_next_image(owner: Owner) -> None:
    owner.site.publish(project.image_of(99))
    project.write_shop(owner.folder, project.image_of(99), "web", ())


def break_repository(patch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise VolumeError("connection refused")

    patch.setattr(repository, "save_dump", refuse)


def slow_down_repository(owner: Owner, patch: pytest.MonkeyPatch, seconds: float) -> None:
    save_dump = repository.save_dump

    def save_late(*arguments) -> None:
        owner.site.clock.sleep(seconds)
        save_dump(*arguments)

    patch.setattr(repository, "save_dump", save_late)


def test_the_data_returns_to_the_moment_before_the_release(owner):
    said = owner.deploy()
    assert "first backs up" in said and NO_WAY_BACK not in said
    assert backups(owner) == [0, 2] and not alerts(owner)
    assert "--max-pause=3\n" in owner.run(f"unit cat {UNIT}")
    owner.write("damaged")
    owner.follow(said, "app rollback")
    assert owner.rows() == "whole"
    assert backups(owner) == [0, 2], "a rollback makes no backup"


@pytest.mark.parametrize("options", ["", "--backup"])
def test_an_operator_gets_the_backup_without_the_right_to_make_one(owner, options):
    with owner.site.as_operator():
        owner.deploy(options)
        assert "administrator" in owner.run("app backup shop", status=1)
    owner.write("damaged")
    owner.run("app rollback shop --data")
    assert owner.rows() == "whole"


def test_the_old_version_serves_meanwhile_and_no_client_is_needed(owner, monkeypatch):
    slow_down_repository(owner, monkeypatch, 60)
    owner.deploy("--maintenance --no-block")
    owner.site.world.run(40)
    assert status(owner)["detail"] == "release 2 waits for its backup" and owner.visit() == 200
    owner.site.world.run(90)
    assert status(owner)["release"] == 2 and backups(owner) == [0, 2]


@pytest.mark.parametrize("options", ["", "--backup"])
def test_a_slow_backup_is_named_as_what_the_release_waits_for(owner, monkeypatch, options):
    slow_down_repository(owner, monkeypatch, 60)
    said = owner.deploy(options)
    assert f"waiting: for {UNIT}" in said
    assert (f"'argosy unit stop {UNIT}'" in said) == (not options)


def test_it_outlasts_a_power_cut(owner, monkeypatch):
    slow_down_repository(owner, monkeypatch, 30)
    owner.deploy("--no-block")
    owner.site.world.run(15)
    owner.site.cut_power(0, 10)
    owner.site.world.run(150)
    assert status(owner)["release"] == 2 and backups(owner) == [0, 2] and not alerts(owner)


def test_a_release_that_cannot_migrate_makes_none_unless_it_is_asked_to(owner):
    def change_route(options: str) -> None:
        owner.run(f"app deploy shop {options}")

    change_route("--route web=second.test")
    assert status(owner)["release"] == 2 and backups(owner) == [0]
    change_route("--route web=third.test --backup")
    assert backups(owner) == [0, 3]
    change_route("--backup")
    assert backups(owner) == [0, 3], "there was no release"


def test_the_user_may_decline(owner):
    said = owner.deploy("--no-backup")
    assert backups(owner) == [0] and NO_WAY_BACK not in said and not alerts(owner)
    assert "exclude each other" in owner.run("app deploy shop --backup --no-backup", status=2)


def test_without_a_repository_the_plan_says_how_to_get_one(tmp_path):
    with Owner(tmp_path, has_storage=False) as owner:
        owner.deploy(ADOPT)
        assert "'argosy app backup shop REPOSITORY'" in owner.deploy()
        prepare_next_image(owner)
        assert "--backup needs the repository" in owner.run("app deploy shop --backup", status=1)
        assert status(owner)["release"] == 2


def test_after_a_failure_the_release_goes_on_with_an_alert(owner):
    with pytest.MonkeyPatch.context() as patch:
        break_repository(patch)
        said = owner.deploy()
    assert "release 2 has gone on without a backup" in said and status(owner)["release"] == 2
    assert "connection refused" in owner.follow(said, "unit logs")
    assert alerts(owner) == ["release 2 of shop has gone on without a backup"]
    assert "nothing was stopped" in owner.run("app rollback shop --data", status=1)
    owner.deploy()
    assert backups(owner) == [0, 3] and not alerts(owner)


def test_the_alert_ends_after_a_day(owner, monkeypatch):
    break_repository(monkeypatch)
    owner.deploy()
    owner.wait_days(1)
    assert not alerts(owner)


def test_a_required_backup_that_fails_changes_nothing(owner):
    containers = owner.site.containers.running("shop")
    prepare_next_image(owner)
    with pytest.MonkeyPatch.context() as patch:
        break_repository(patch)
        assert "has made no backup" in owner.run("app deploy shop --backup --maintenance", status=1)
    assert owner.site.containers.running("shop") == containers and owner.visit() == 200
    owner.run("app deploy shop --backup")
    assert backups(owner) == [0, 3]


@pytest.mark.parametrize(("options", "live"), [("", 2), ("--backup", 1)])
def test_only_a_required_backup_may_take_any_time(owner, monkeypatch, options, live):
    slow_down_repository(owner, monkeypatch, 100_000)
    owner.deploy(f"--no-block {options}")
    owner.site.world.run(20)
    owner.site.skip(release_backups.WAIT_S)
    owner.site.world.run(60)
    assert status(owner)["release"] == live and owner.site.backups.are_running == bool(options)


@pytest.mark.parametrize(("command", "live"), [("app rollback shop", 1), (f"unit stop {UNIT}", 2)])
def test_a_person_may_end_the_wait(owner, monkeypatch, command, live):
    slow_down_repository(owner, monkeypatch, 600)
    owner.deploy("--no-block")
    owner.site.world.run(20)
    owner.run(command)
    owner.site.world.run(60)
    assert (status(owner)["release"], status(owner)["state"]) == (live, "running")
    assert backups(owner) == [0] and not owner.site.backups.are_running


def test_a_late_run_does_not_pass_newer_data_off_as_older(owner):
    owner.deploy()
    owner.write("migrated")
    owner.run(f"unit restart {UNIT}")
    owner.site.world.run(20)
    assert backups(owner) == [0, 2] and not alerts(owner)


def test_they_push_out_no_other_backups_and_expire_by_themselves(owner):
    owner.back_up()
    regular = owner.site.backups.ids("shop")
    for _ in range(catalog.RELEASE_BACKUPS_KEPT + 1):
        owner.deploy()
    assert owner.site.backups.ids("shop")[:2] == regular and backups(owner) == [0, 0, *range(3, 13)]
    for _ in range(3):
        owner.back_up()
    assert backups(owner) == [*range(3, 13), 0, 0]
    owner.wait_days(catalog.RELEASE_BACKUP_DAYS)
    owner.back_up()
    assert backups(owner) == [0, 0]


def test_they_do_not_expire_while_a_migration_has_left_the_data_damaged(owner):
    owner.deploy()
    owner.deploy("--maintenance", flaw=project.TEARS)
    owner.wait_days(catalog.RELEASE_BACKUP_DAYS + 1)
    owner.back_up()
    assert backups(owner) == [0, 2, 3, 0]


def test_a_release_that_adds_a_service_with_a_new_volume_gets_its_backup(owner):
    prepare_next_image(owner)
    file = owner.folder / "shop/compose.yaml"
    compose = json.loads(file.read_text())
    compose["services"]["search"] = {**project.SERVER, "image": project.DATABASE, "volumes": ["index:/index"]}
    compose["volumes"]["index"] = {}
    file.write_text(json.dumps(compose))
    owner.run("app deploy shop --backup")
    owner.write("damaged")
    owner.run("app rollback shop --data")
    assert owner.rows() == "whole"


def test_while_a_voter_is_older_only_the_client_makes_one(owner, monkeypatch):
    monkeypatch.setattr("argosy_core.rules.version.is_older", lambda _, than: than is BACKS_UP_RELEASES)
    monkeypatch.setattr("argosy.control.first_versions.is_older", lambda _, than: than is BACKS_UP_RELEASES)
    monkeypatch.setattr(
        "argosy.control.fleet_mirror.FleetMirror._older_than", lambda fleet, _: fleet.machines().values()
    )
    assert "--backup makes a backup first" in owner.deploy()
    said = owner.deploy("--backup")
    assert backups(owner) == [0, 0]
    owner.write("damaged")
    owner.follow(said, "app rollback")
    assert owner.rows() == "whole"
