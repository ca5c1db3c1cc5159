"""The schedule of an application's backups lasts as long as its volumes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ..journeys.project import TEARS
from .owner import ADOPT, Owner

UNITS = ("backup.shop.service", "backup.shop.timer")


@pytest.fixture
def owner(tmp_path) -> Iterator[Owner]:
    with Owner(tmp_path, has_storage=False) as owner:
        owner.deploy(ADOPT)
        owner.write("whole")
        owner.back_up("--every daily --keep 5 --max-pause 3")
        yield owner


def files(owner: Owner) -> list[str]:
    results = (owner.site.run("unit", "cat", unit) for unit in UNITS)
    return [result.stdout for result in results if result.exit_code == 0]


def backups_in_a_day(owner: Owner) -> int:
    before = len(owner.site.backups.ids("shop"))
    owner.wait_days(1)
    return len(owner.site.backups.ids("shop")) - before


def test_a_new_deployment_brings_the_schedule_back_with_the_data(owner):
    before = files(owner)
    assert "the schedule of its backups" in owner.run("app remove shop")
    assert not files(owner) and not backups_in_a_day(owner)
    assert "resumes the backups" in owner.deploy()
    assert files(owner) == before and owner.rows() == "whole"
    assert backups_in_a_day(owner) == 1


def test_a_restore_brings_it_back_too(owner):
    before = files(owner)
    owner.run("app remove shop")
    said = owner.run("app restore shop /mnt/backups --trust --yes")
    assert files(owner) == before and "schedules are not restored" not in said


def test_it_outlasts_a_failed_deployment_and_a_second_removal(owner):
    before = files(owner)
    owner.run("app remove shop")
    owner.deploy("--route web=shop.test", flaw=TEARS)
    assert not files(owner)
    owner.run("app remove shop")
    owner.deploy()
    assert files(owner) == before


def test_an_operator_does_not_end_it_by_removing_the_application(owner):
    before = files(owner)
    with owner.site.as_operator():
        owner.run("app remove shop")
    owner.deploy()
    assert files(owner) == before


@pytest.mark.parametrize("lines", [["app remove shop --volumes"], ["app remove shop", "app remove shop --volumes"]])
def test_it_ends_with_the_volumes(owner, lines):
    for line in lines:
        said = owner.run(line)
    assert "schedule" not in said
    owner.deploy("--adopt-from m1")
    assert not files(owner)


def test_a_schedule_that_was_ended_stays_ended(owner):
    owner.run("app remove shop")
    owner.deploy()
    owner.run("app backup shop --every never")
    owner.run("app remove shop")
    owner.deploy()
    assert not backups_in_a_day(owner)
