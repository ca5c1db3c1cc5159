"""Listings for people."""

from __future__ import annotations

import pytest

from argosy.cli.commands import overview
from argosy.cli.output import screen, show

ROW = {"machine": "m1", "desired": "launched", "active": "active", "sub": "running", "health": "none", "restarts": 0}
CONTAINER = "4f1c9a7be0d2" + "0" * 52


def test_top_shows_a_unit_of_a_lost_machine_first_and_containers_in_short(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(screen.console, "_width", overview.WIDE_COLUMNS)
    units = [
        {**ROW, "unit": "a", "pid_or_container": CONTAINER, "since_s": 1},
        {**ROW, "unit": "stopped", "desired": "loaded", "active": "inactive", "pid_or_container": None, "since_s": 1},
        {**ROW, "unit": "z", "active": "inactive", "waits": True, "pid_or_container": None, "since_s": None},
    ]
    cluster = {"leader": "m1", "revision": 1, "quorum_margin": 1}
    seen = overview.Overview(cluster, [], units, [], [])
    screen.console.print(overview._render(seen))
    lines = [line.split() for line in capsys.readouterr().out.splitlines() if " m1 " in line]
    assert [line[0] for line in lines[1:]] == ["z", "stopped", "a"], "below the head"
    assert lines[1][2] == "waiting" and CONTAINER[:12] in lines[3]


def test_top_names_problems_and_does_not_count_a_completed_job_as_down(capsys: pytest.CaptureFixture[str]) -> None:
    units = [{**ROW, "unit": "web"}, {**ROW, "unit": "job", "active": "inactive", "completed": True}]
    machines = [{"name": "m2", "problems": ["disk full: /data"]}]
    cluster = {"leader": "m1", "revision": 1, "quorum_margin": 0}
    screen.console.print(overview._render(overview.Overview(cluster, machines, units, [], [])))
    printed = capsys.readouterr().out
    assert "units 1 of 1 up, 1 completed" in printed and "machine m2: disk full: /data" in printed


def test_the_machine_table_summarizes_problems_and_the_full_texts_have_a_limit() -> None:
    rows = [{"name": f"m{n}", "problems": ["disk full: /data", "engine down: start it"]} for n in range(6)]
    table = show.lines(rows, show.MACHINE_COLUMNS)
    assert [line[-1] for line in table[:2]] == ["PROBLEMS", "disk full,engine down"]
    assert show.machine_problems(rows)[show.PROBLEMS_SHOWN :] == [
        "2 more problems; `argosy machine list --json` has all"
    ]
