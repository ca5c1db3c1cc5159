"""What stays of a failed release, and of a removed application."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.releases.failure_logs import FAILURE_LOGS
from argosy_core.rules.workloads import LogLine, LogPage

from ...ports.processes import SimProcesses
from .desk import open_desk


@pytest.fixture
def desk(tmp_path):
    with open_desk(tmp_path) as made:
        yield made


def secrets_of(desk) -> list[str]:
    return [row["name"] for row in desk.site.ask("secret.list", {}) if row["name"].startswith("shop.")]


def test_the_log_of_a_failed_release_outlasts_that_of_its_machine(desk, monkeypatch):
    def read_log(processes, unit, lines, after, since, done):
        processes.machine.later(0.001, lambda: done(LogPage("", [LogLine(since, "no module flask", "run")])))

    site = desk.site
    desk.run("app deploy .")
    desk.edit("app:1", "app:3-crashes")
    with monkeypatch.context() as patch:
        patch.setattr(SimProcesses, "read_log", read_log)
        desk.run("app deploy .", status=1)
        site.world.run(2)
    [stream] = site.ask("app.failure-log", {"name": "shop"})
    assert [line[1] for line in stream["lines"]] == ["no module flask"]
    assert "flask" not in str(desk.json("app status shop"))
    assert "web, worker: image r.test/app:1 -> r.test/app:3-crashes" in desk.run("app releases shop")
    assert "kept secrets: shop." in desk.run("app remove shop --volumes")
    assert FAILURE_LOGS + b"shop" not in site.fleet.leader().host.raft.view.store.live


def test_an_operators_removal_deletes_only_the_secrets_that_the_project_has_brought(desk):
    desk.edit('    volumes: ["rows:/rows"]\n', "")
    desk.edit("THEME: light", "API_TOKEN: a-long-token, APP_SECRET: another-secret")
    desk.run("app deploy .")
    replaced, shared, derived = secrets_of(desk)
    desk.site.ask("secret.set", {"name": replaced, "value": b"by hand"})
    other = {"name": "other.service", "content": f"[Container]\nImage=r.test/app:1\nSecret={shared}\n"}
    desk.site.ask("unit.submit", {"files": [other]})
    with desk.site.as_operator():
        assert f"deleted secrets: {derived}\n" in desk.run("app remove shop --secrets")
    assert secrets_of(desk) == [replaced, shared]


def test_secrets_stay_with_a_kept_volume(desk):
    desk.run("app deploy .")
    [password] = secrets_of(desk)
    with desk.site.as_operator():
        assert f"kept secrets: {password};" in desk.run("app remove shop --secrets")
    assert secrets_of(desk) == [password]
