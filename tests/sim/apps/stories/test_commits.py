"""A release knows the commit that it came from."""

from __future__ import annotations

import pytest

from argosy.cli.units.origins import commit_of
from argosy_core.rules.apps.records import SUBJECT_CHARS_MAX

from ...journeys.backups import ADDRESS
from .desk import open_desk


@pytest.fixture
def desk(tmp_path):
    with open_desk(tmp_path) as made:
        yield made


def commits(desk):
    return [row["commit"] for row in desk.json("app releases shop")]


def test_each_release_has_the_commit_of_its_files(desk):
    first = {"hash": desk.commit("Open the \x1b[31mshop"), "subject": "Open the \x1b[31mshop", "is_dirty": False}
    desk.run("app deploy .")
    second = {"hash": desk.commit("Change nothing"), "subject": "Change nothing", "is_dirty": True}
    assert desk.run("app deploy .").endswith("nothing to change: shop has release 1\n")
    desk.edit("app:1", "app:2")
    desk.run("app deploy . --rehearse")
    desk.run("app rollback shop")
    assert commits(desk) == [first, second, first]
    table = desk.run("app releases shop")
    assert f"{first['hash'][:8]} Open the \\x1b[31mshop\n" in table and f"{second['hash'][:8]}-dirty Change" in table


def test_a_restored_release_keeps_its_commit(desk):
    commit = desk.commit("Open the shop")
    desk.run("app deploy .")
    desk.site.run("secret", "set", "restic-password", stdin=b"password")
    desk.run(f"app backup shop {ADDRESS}")
    desk.edit("app:1", "app:2")
    desk.commit("Update the shop")
    desk.run("app deploy .")
    desk.run("app restore shop --yes")
    assert commits(desk)[2]["hash"] == commit


def test_the_problem_of_a_failed_release_names_its_commit(desk):
    desk.edit("app:1", "app:3-crashes")
    commit = desk.commit("Break the shop")
    desk.run("app deploy .", status=1)
    summaries = [trouble["summary"] for trouble in desk.site.ask("troubles", {})["troubles"]]
    assert any(summary.endswith(f"commit {commit[:8]} Break the shop)") for summary in summaries)


def test_a_folder_that_git_does_not_track_has_no_commit(desk):
    desk.run("app deploy .")
    assert commits(desk) == [None] and "COMMIT" not in desk.run("app releases shop")
    desk.commit("ü" * 500)
    other = desk.folder / "other"
    other.mkdir()
    (other / "compose.yaml").touch()
    assert commit_of(other) is None
    commit = commit_of(desk.folder)
    assert commit.is_dirty and commit.subject == "ü" * SUBJECT_CHARS_MAX
