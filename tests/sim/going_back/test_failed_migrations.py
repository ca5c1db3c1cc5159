"""A failed migration is a state that updates, backups, expiry and advice respect."""

from __future__ import annotations

import json

import pytest

from ..journeys.project import DATABASE, HOST_PATH, TEARS
from .owner import ADOPT, REPOSITORY, Owner


def _fail_migration(owner: Owner, options: str = "") -> None:
    owner.deploy(f"{ADOPT} --route web=shop.test")
    owner.write("whole")
    owner.back_up("--keep 1")
    owner.deploy(f"--maintenance {options}", flaw=TEARS)
    assert (owner.rows(), owner.visit()) == ("torn", 503)


@pytest.fixture
def torn(owner: Owner) -> Owner:
    """Release 2 has damaged the data, and has left its window open."""
    _fail_migration(owner)
    return owner


def test_after_a_retry_the_advice_returns_to_before_the_first_attempt(torn):
    said = torn.deploy("--maintenance", flaw=TEARS)
    assert "rollback shop --data --before 2" in torn.run("doctor", status=1)
    torn.follow(said, "app rollback")
    assert (torn.rows(), torn.visit()) == ("whole", 503)
    torn.follow(said, "app maintenance off")
    assert torn.visit() == 200


def test_the_way_back_outlasts_a_week_and_further_releases(torn):
    torn.run("app releases shop --keep 2")
    for _ in range(3):
        assert "only a deployment with --maintenance" in torn.deploy()
    torn.wait_days(8)
    assert "not during maintenance" in torn.run("volume snapshots shop.rows")
    assert "--data --before 2" in torn.run("app status shop")
    torn.run("app rollback shop --data")
    assert torn.rows() == "whole"
    torn.run("app maintenance off shop")
    torn.wait_days(1)
    assert "before-release-2" not in torn.run("volume snapshots shop.rows")


def test_updates_wait_until_the_window_is_closed(torn):
    torn.site.publish(DATABASE, "next")
    assert "updates wait" in torn.run("app update shop --maintenance", status=1)
    torn.run("app update shop --every daily --min-age 0s --maintenance")
    torn.wait_days(1)
    assert not torn.site.ask("app.rehearsals", {"name": "shop"}).get("runs")
    torn.run("app maintenance off shop")
    torn.site.world.run(10)
    assert torn.site.ask("app.rehearsals", {"name": "shop"})["runs"]


def test_backups_are_marked_and_restoring_one_opens_the_window(torn):
    (good,) = torn.site.backups.ids("shop")
    torn.back_up()
    marked = torn.back_up()
    rows = json.loads(torn.site.ok("app", "backups", "shop", "--json"))
    assert [(row["snapshot"], row["failed_migration"]) for row in rows] == [(good, None), (marked, 2)]
    torn.run("app maintenance off shop")
    said = torn.run("app restore shop")
    assert "failed migration of release 2" in said and f"--snapshot {good}" in said
    assert (torn.rows(), torn.visit()) == ("torn", 503)
    torn.follow(torn.run("app status shop"), "app restore")
    assert (torn.rows(), torn.visit()) == ("whole", 503)
    torn.run("app maintenance off shop")
    assert [torn.back_up()] == torn.site.backups.ids("shop")


def test_local_volumes_return_to_the_backup_of_the_first_attempt(tmp_path):
    with Owner(tmp_path, has_storage=False) as owner:
        _fail_migration(owner, "--backup")
        owner.follow(owner.deploy("--maintenance --backup", flaw=TEARS), "app rollback")
        assert owner.rows() == "whole"


@pytest.mark.parametrize("options", ["", "--data-only"])
def test_a_marked_backup_opens_the_window_of_an_application_that_does_not_exist(torn, options):
    torn.back_up()
    torn.run("app remove shop --volumes")
    torn.run(f"app restore shop {REPOSITORY} --trust {options}")
    torn.deploy("--route web=shop.test")
    assert torn.visit() == 503
    torn.deploy("--maintenance")
    assert torn.visit() == 200


def test_the_window_outlives_a_removal(torn):
    torn.run("app remove shop")
    assert "shop stays in maintenance" in torn.deploy()
    assert torn.visit() == 503
    torn.run("app remove shop")
    torn.deploy("--maintenance")
    assert torn.visit() == 200


@pytest.mark.parametrize("repair", ["app rollback shop --data", "app restore shop"])
def test_undoing_the_repair_opens_the_window_again(torn, repair):
    said = torn.run(repair)
    torn.run("app maintenance off shop")
    assert "may be half-migrated" in torn.follow(said, "app rollback")
    assert (torn.rows(), torn.visit()) == ("torn", 503)


def test_rolling_back_a_successful_retry_does_not_bring_the_damage_back(torn):
    torn.deploy("--maintenance")
    torn.run("app rollback shop --data")
    assert (torn.rows(), torn.visit()) == ("whole", 200)


def test_after_a_removal_the_advised_restore_needs_no_backups_to_be_set_up(owner):
    owner.deploy(ADOPT)
    owner.write("whole")
    owner.back_up()
    owner.deploy("--maintenance --backup", flaw=TEARS)
    owner.run("app remove shop")
    owner.deploy()
    owner.follow(owner.run("app status shop"), "app restore")
    assert owner.rows() == "whole"


def test_conversions_in_the_window_do_not_spoil_the_way_back(owner):
    owner.deploy()
    owner.write("whole")
    said = owner.deploy("--maintenance", flaw=TEARS)
    assert "from before the failed migration" in owner.run("volume localize shop.rows", status=1)
    owner.run(f"volume replicate {HOST_PATH}")
    owner.site.world.run(15)
    assert "it was a host path then" in owner.follow(said, "app rollback")
    assert owner.rows() == "whole"


def test_the_backup_before_a_second_migration_in_one_window_is_kept(tmp_path):
    with Owner(tmp_path, has_storage=False) as owner:
        _fail_migration(owner, "--backup")
        owner.run("app rollback shop --data")
        said = owner.deploy("--maintenance --backup", flaw=TEARS)
        owner.back_up()
        owner.follow(said, "app rollback")
        assert owner.rows() == "whole"


def test_the_snapshots_from_before_the_migration_outlive_a_removal(torn):
    torn.run("app remove shop")
    torn.wait_days(8)
    torn.deploy()
    torn.deploy("--maintenance", flaw=TEARS)  # This is release 2 again.
    torn.wait_days(1)
    assert "not during maintenance" in torn.run("volume snapshots shop.rows")
    torn.follow(torn.run("app status shop"), "volume restore")
    torn.site.world.run(15)
    assert (torn.rows(), torn.visit()) == ("whole", 503)


def test_the_backup_of_a_single_volume_learns_of_the_failed_migration(torn):
    def marks() -> list[int]:
        writers = torn.site.ask("host.volume-writers", {"volumes": ["shop.rows"]})["shop.rows"]
        return [writer["failed_migration"] for writer in writers]

    assert marks() == [2]
    torn.run("app stop shop")
    assert marks() == [2]
    torn.run("app maintenance off shop")
    assert marks() == [0]


def test_a_rollback_that_leaves_the_damaged_volume_is_no_repair(torn):
    torn.run("app rollback shop --data --leave shop.rows")
    torn.follow(torn.deploy("--maintenance", flaw=TEARS), "app rollback")
    assert torn.rows() == "whole"
