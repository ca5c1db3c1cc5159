"""Events outlive the store's history, hosts and disks; what is missing is named."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from actors.events import allowance, backlog
from actors.operator.command import Command
from actors.replica.messages import Propose
from argosy_core.rules.records import key_of
from argosy_core.rules.workloads import HealthChanged
from argosy_core.store import commands
from argosy_core.store.store import StoreError
from kernel.errors import BadRequest

from ..apps.shop import Shop
from .archives import Recorded, recorded

AGAIN = "Restart=always\nRestartSec=0\nStartLimitBurst=0\n"


def run_web(stage: Recorded, more: str = "") -> None:
    stage.put(web=AGAIN + more)
    stage.root("unit.start", units=["web.service"])


def crash_web(stage: Recorded, signal: int = 0) -> None:
    stage.end("web", signal)
    stage.world.run(0.3)


def reasons(answer: dict[str, Any], kind: str = "restarted") -> list[str]:
    return [row["reason"] for row in answer["rows"] if row["kind"] == kind]


def notices(answer: dict[str, Any]) -> str:
    return "; ".join(notice["text"] for notice in answer["notices"])


def test_restarts_are_found_by_their_time_with_their_cause_after_a_compaction(tmp_path: Path) -> None:
    with recorded(tmp_path, 1) as stage:
        run_web(stage)
        crash_web(stage)
        three = stage.machine("m1").wall()
        stage.world.run(0.1)
        crash_web(stage, 9)
        stage.root("unit.restart", units=["web.service"])
        stage.compact()
        assert reasons(stage.events()) == ["exit status 1", "killed by SIGKILL"] and not stage.events()["notices"]
        assert reasons(stage.events(since_time=three, unit="web")) == ["killed by SIGKILL"]
        assert reasons(stage.events(until_time=three, machine="m1")) == ["exit status 1"]
        assert stage.events(since=0)["rows"] == stage.events()["rows"]
        assert [row["by"] for row in stage.events()["rows"] if row["cause"] == "request"] == ["unit restart by root"]

        stage.root("secret.set", name="password", value=b"x")
        assert "secret set by root" in str(stage.events())
        public = str(stage.ask("m1", Command("events", {}))) + str(stage.ask("m1", Command("events", {"since": 0})))
        assert "root" not in public and "password" not in public

        pages, answer = [], stage.events(lines=2)
        while answer["older"]:
            pages = answer["rows"] + pages
            answer = stage.events(lines=2, before=answer["older"])
        assert answer["rows"] + pages == stage.events()["rows"]

        for wrong in ({"kinds": ["restart"]}, {"before": "x"}, {"until_time": float("nan")}, {"lines": -1}):
            with pytest.raises(BadRequest):
                stage.events(**wrong)
        with pytest.raises(BadRequest, match=f"a Unix time is written @{int(three)}"):
            stage.events(since=int(three))

        for mistyped in ({"app": "shpo"}, {"unit": "wbe"}, {"unit": "web@1"}, {"machine": "m9"}):
            assert notices(stage.events(**mistyped)).startswith("no event matches, and there is no ")
        assert not notices(stage.events(unit="web", machine="m1", kinds=["lost"]))


def test_the_runs_of_a_timer_are_routine(tmp_path: Path) -> None:
    with recorded(tmp_path, 1) as stage:
        texts = {
            "job.service": "[Service]\nType=oneshot\nExecStart=/bin/work\n",
            "job.timer": "[Timer]\nOnCalendar=*:*:*\n",
        }
        stage.root("unit.submit", files=[{"name": name, "content": text} for name, text in texts.items()])
        stage.root("unit.start", units=["job.timer"])
        stage.world.run(3.5)
        rows = stage.events(unit="job")["rows"]
        assert {row["level"] for row in rows} == {"routine"} and sum(row["cause"] == "timer" for row in rows) >= 3


def test_all_restarts_during_the_loss_of_the_quorum_are_counted(tmp_path: Path) -> None:
    with recorded(tmp_path) as stage:
        run_web(stage)
        stage.world.partition({"m1"}, {"m2"}, {"m3"})
        for _ in range(8):
            crash_web(stage)
        stage.world.run(1)
        for name in ("m1", "m2", "m3"):
            assert "has no leader" in notices(stage.events(name))
        stage.world.heal()
        stage.world.run(8)
        assert not notices(stage.events())
        texts = [row["text"] for row in stage.events(unit="web", trouble=True)["rows"]]
        counts = [1 if text == "restarts" else int(text.split()[2]) for text in texts]
        assert sum(counts) == 8 > len(counts)


def test_a_container_that_is_killed_for_its_health_says_so_once(tmp_path: Path) -> None:
    with recorded(tmp_path, 1, engines=True) as stage:
        text = "[Container]\nImage=r.example/web:1\nNetwork=none\nHealthCmd=check\nHealthOnFailure=kill\n[Service]\n"
        stage.root("unit.submit", files=[{"name": "web.container", "content": text + "Restart=always\n"}])
        stage.root("unit.start", units=["web.service"])
        stage.machine("m1").place.shims["web.service"].emit(HealthChanged("unhealthy", "no database"))
        stage.world.run(1)
        crash_web(stage)
        rows = stage.events(kinds=["restarted"])["rows"]
        assert [(row["cause"], row["reason"]) for row in rows] == [
            ("health", "its health check failed: no database"),
            ("exit-code", "exit status 1"),
        ]


def test_voters_have_the_same_events_after_an_outage_a_lost_disk_and_a_power_cut(tmp_path: Path) -> None:
    with recorded(tmp_path) as stage:
        run_web(stage)
        crash_web(stage)
        home = stage.where("web")
        other = next(name for name in ("m1", "m2") if name != home)
        stage.machine(home).crash()
        stage.wait(lambda: stage.where("web") not in ("", home))
        crash_web(stage, 11)
        stage.compact(other)
        stage.archives[home].close()
        shutil.rmtree(tmp_path / home)
        stage.machine(home).start()
        stage.world.run(8)
        stage.compact(other)
        stage.world.run(1.5)
        before = stage.events(other)["rows"]
        for machine in stage.fleet.machines:
            machine.crash()
        for machine in stage.fleet.machines:
            machine.start()
        stage.world.run(8)
        first, *others = answers = [stage.events(machine.name) for machine in stage.fleet.machines]
        assert others == [first, first] and not any(map(notices, answers))
        assert first["rows"][: len(before)] == before
        assert len({(row["revision"], row["number"]) for row in first["rows"]}) == len(first["rows"])
        assert reasons(first) == ["exit status 1", "killed by SIGSEGV"]
        assert reasons(first, "moved")[0] == "its machine was lost"


def test_an_archive_that_is_damaged_in_an_idle_cluster_is_copied_again(tmp_path: Path) -> None:
    with recorded(tmp_path, 2) as stage:
        run_web(stage)
        stage.world.run(12)
        whole = stage.events()
        stage.archives["m1"].close()
        (tmp_path / "m1" / "events.db").write_bytes(b"damage" * 1000)
        assert "not a database" in notices(stage.events()) and "may be missing" in notices(stage.events())
        stage.wait(lambda: stage.world.run(1) or stage.events() == whole)


def test_a_full_disk_keeps_the_newest_events_in_memory_and_names_the_gap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backlog, "ROWS_MAX", 8)
    monkeypatch.setattr(backlog, "WRITTEN_ROWS_MAX", 1)
    with recorded(tmp_path, 1) as stage:
        run_web(stage)
        stage.world.run(2)
        stage.archives["m1"].is_full = True
        for signal in (9, 0, 0, 0, 0, 0, 0, 11):
            crash_web(stage, signal)
            stage.world.run(1)
        stage.compact()
        answer = stage.events()
        assert reasons(answer)[-1] == "killed by SIGSEGV" and "killed by SIGKILL" not in reasons(answer)
        assert "only in its memory" in notices(answer) and "may be missing" in notices(answer)
        stage.archives["m1"].is_full = False
        stage.world.run(7)
        later = stage.events()
        assert later["rows"] == answer["rows"] and later["notices"] == answer["notices"][1:]
        assert not stage.events(since_time=answer["rows"][-1]["time"])["notices"]
        with pytest.raises(StoreError, match="some events .* are no longer available"):
            stage.events(since=0)
        writes = stage.archives["m1"].writes
        stage.world.run(25)
        assert stage.archives["m1"].writes == writes


def test_a_restart_loop_and_a_large_start_are_cut_but_hide_no_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(allowance, "UNIT_CHANGES_MAX", 5)
    monkeypatch.setattr(allowance, "CHANGES_MAX", 12)
    with recorded(tmp_path, 1) as stage:
        run_web(stage)
        for _ in range(8):
            crash_web(stage)
        assert 0 < len(reasons(stage.events())) < 8
        assert notices(stage.events()).startswith("some events of web.service from")
        assert "not recorded" not in notices(stage.events(unit="api@"))
        assert len(reasons(stage.events(since=0))) == 8  # the store still has them
        stage.put(api_=AGAIN)
        stage.do("unit.start", *(f"api@{number}" for number in range(15)))
        stage.end("api@14", 9)
        stage.world.run(0.3)
        answer = stage.events(unit="api@")
        assert reasons(answer) == ["killed by SIGKILL"] and notices(answer).startswith("some events from")


def test_events_have_the_time_of_a_clock_that_was_set(tmp_path: Path) -> None:
    """The log's time follows such a clock only slowly."""
    with recorded(tmp_path, 1) as stage:
        run_web(stage)
        revision = stage.events()["revision"]
        stage.machine("m1").offset += 7200
        crash_web(stage)
        for answer in (stage.events(since=revision), stage.events(since_time=stage.machine("m1").wall() - 1)):
            assert reasons(answer) == ["exit status 1"]
            assert answer["rows"][0]["time"] == pytest.approx(stage.machine("m1").wall(), abs=1)


@pytest.mark.provokes("in load_moves")
def test_a_record_that_cannot_be_read_has_no_event(tmp_path: Path) -> None:
    with recorded(tmp_path, 1) as stage:
        before = stage.events()["rows"]
        stage.ask("m1", Propose(commands.put(key_of(b"/_argosy/moves/", "x.service"), b"[1")), "raft")
        assert [row for row in stage.events()["rows"] if row["unit"]] == [row for row in before if row["unit"]]
        assert stage.events()["revision"] == stage.machine("m1").host.raft.view.store.revision


def test_an_application_has_its_releases_and_the_units_that_were_undone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with recorded(tmp_path, 1) as stage:
        shop = Shop(stage, monkeypatch)
        run_web(stage)
        shop.deploy(1, migrate="bad")
        shop.deploy(1)
        stage.compact()
        rows = stage.events(app="shop")["rows"]
        releases = [row for row in rows if row["kind"] == "release"]
        assert [row["cause"] for row in releases] == ["begun", "failed", "undone", "begun", "live"]
        assert releases[1]["unit"] == "shop-migrate.service" and "exit status 1" in releases[1]["reason"]
        assert [row for row in rows if row["unit"]] == [
            row for row in stage.events()["rows"] if row["unit"].startswith("shop-")
        ]
        assert reasons(stage.events(app="shop", trouble=True), "failed") == ["exit status 1"]

        logs = {"app": "shop", "earlier": True}
        assert {stream["unit"] for stream in stage.root("unit.logs", **logs)["streams"]} == {
            f"shop-{name}.service" for name in ("db", "migrate", "web@1")
        }
        for foreign in ({"units": ["web"]}, {"after": {"web.service@m1": ""}}, {"after": {"shop-x.service@m1": ""}}):
            assert "not a unit of the application" in shop.refusal("unit.logs", **logs, **foreign)


def test_events_that_no_voter_has_are_named_as_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A machine that joins a recovered cluster asks for revisions that the recovery has skipped."""
    with recorded(tmp_path, 2) as stage:
        run_web(stage)
        stage.world.run(12)
        monkeypatch.setattr(stage.archives["m2"], "copy", lambda first, last: None)
        stage.archives["m1"].close()
        (tmp_path / "m1" / "events.db").write_bytes(b"damage" * 1000)
        assert "not a database" in notices(stage.events())
        stage.world.run(120)
        assert "may be missing" in notices(stage.events())
