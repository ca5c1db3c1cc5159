"""The standby of an only voter keeps a copy of each of that server's volumes, and says how old it is."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.replica.messages import Propose
from actors.standby import copy_keeper
from actors.standby.messages import COPY_KEEPER, Survey
from argosy_core.rules.records import MACHINES, key_of
from argosy_core.rules.standby.readiness import COPY_REPORTS
from argosy_core.rules.standby.records import Lack, Source
from argosy_core.store import commands

from ..journeys import project
from ..journeys.backups import ADDRESS
from ..journeys.site import Setting, Site, open_site
from ..ports.volumes import SimVolumes
from ..ports.warm_copies import SimWarmCopies

ROWS = "blog.rows"
NOT_RUNNING = "the standby is not running"


class Pair:
    """Two servers. The first has the database of a blog, and the other becomes its standby."""

    def __init__(self, site: Site, folder: Path) -> None:
        self.site = site
        site.publish(project.DATABASE)
        site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
        database = {**project.SERVER, "image": project.DATABASE, "volumes": [f"rows:{project.ROWS}"]}
        (folder / "blog").mkdir()
        (folder / "blog/compose.yaml").write_text(json.dumps({"services": {"db": database}, "volumes": {"rows": {}}}))
        site.ok("app", "deploy", "blog", cwd=folder)
        (self.first,) = (row["machine"] for row in site.ask("volume.list", {}))
        (self.standby,) = site.machines.keys() - {self.first}
        self.port = site.fleet.warm_copies[self.standby]
        self.back_up(b"first rows")

    def demote(self) -> None:
        self.site.ok("cluster", "voters", "--demote", self.standby)
        self.site.world.run(12)

    def back_up(self, data: bytes) -> None:
        self.site.fleet.data[self.first][ROWS] = data
        self.site.ok("app", "backup", "blog", ADDRESS)
        self.site.world.run(12)

    @property
    def copies(self) -> dict[str, bytes]:
        return {volume: data for volume, (_, data) in self.port.copies.items()}

    @property
    def status(self) -> dict:
        (copy,) = json.loads(self.site.run("app", "status", "blog", "--json").stdout)["standby_copies"]
        return copy

    def findings(self) -> list[dict]:
        problems = json.loads(self.site.run("doctor", "--json").stdout)["problems"]
        return [problem for problem in problems if problem["id"].startswith("standby-behind")]

    def store(self):
        return self.site.machines[self.first].host.raft.view.store

    def survey(self, seconds: float = 5.0) -> Source:
        answer = self.site.machines[self.standby].host.system.find(COPY_KEEPER).ask(Survey(seconds), block=False)
        self.site.world.run(seconds + 0.2)
        (source,) = answer.value
        return source


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with open_site(tmp_path, Setting(8, machines=2)) as site:
        yield Pair(site, tmp_path)


def test_a_survey_needs_no_leader_and_answers_in_time(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    pair.demote()
    site = pair.site
    site.machines[pair.first].crash(is_silent=True)
    site.machines[pair.standby].crash()
    site.machines[pair.standby].start()
    site.world.run(10)
    source = pair.survey()
    assert (source.volume, source.machine, source.application, source.lack) == (ROWS, pair.first, "blog", None)
    assert source.newest == source.copy
    assert source.newest.backup[:8] == site.backups.ids("blog")[-1]

    call = SimVolumes.call

    def hang_in_listings(port: SimVolumes, work, done) -> None:
        if getattr(work, "func", None) != port.snapshots:
            call(port, work, done)

    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "call", hang_in_listings)
        source = pair.survey(2.0)
    assert source.lack is Lack.UNREADABLE and "has not answered in time" in source.reason
    assert source.copy is not None

    pair.port.copies.clear()
    pair.port.room = 4
    source = pair.survey()
    assert source.lack is Lack.NO_ROOM and "needs 10B more, and 4B are left" in source.reason


def counting(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[object]:
    """Return a list that grows with each call of a method."""
    calls, method = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *arguments: (calls.append(name), method(*arguments))[1])
    return calls


def test_only_a_standby_keeps_a_copy_and_it_follows_each_backup(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    site = pair.site
    assert not any(port.copies for port in site.fleet.warm_copies.values())
    pair.demote()
    assert pair.copies == {ROWS: b"first rows"}
    pair.back_up(b"more rows")
    assert pair.copies == {ROWS: b"more rows"} and not site.fleet.warm_copies[pair.first].copies

    listings = counting(monkeypatch, SimVolumes, "snapshots")
    revision = pair.store().revision
    site.world.run(120)
    assert (listings, pair.store().revision) == ([], revision)
    assert f"Copy on the standby {pair.standby}: 2m old\n" in site.ok("app", "status", "blog")
    assert pair.status["is_up_to_date"] and 120 < pair.status["age"] < 150
    (gauge,) = (one for one in site.ask("host.gauges", {}) if "standby_copy" in one["name"])
    assert gauge["value"] == pytest.approx(pair.port.finished()[0].data_time, abs=0.01)

    report = pair.store().live[key_of(COPY_REPORTS, pair.standby)]
    site.machines[pair.standby].crash()
    site.world.run(30)
    assert pair.status == {"machine": pair.standby, "age": None, "is_up_to_date": False, "reason": NOT_RUNNING}
    site.machines[pair.standby].start()
    site.world.run(30)
    assert pair.store().live[key_of(COPY_REPORTS, pair.standby)] == report

    site.ok("cluster", "voters", "--promote", pair.standby)
    site.world.run(12)
    assert not pair.copies and key_of(COPY_REPORTS, pair.standby) not in pair.store().live


def test_a_lost_repository_deletes_no_copy_and_is_reported(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    pair.demote()
    site = pair.site
    saved = site.fleet.repositories[ADDRESS]
    older = list(saved)
    pair.back_up(b"more rows")
    monkeypatch.setattr(copy_keeper, "REFRESH_S", 10.0)
    monkeypatch.setattr(copy_keeper, "RETRY_S_MAX", 10.0)
    for contents, reason in ((older, "does not find"), ([], "does not find"), (None, "cannot read")):
        site.fleet.repositories[ADDRESS] = contents
        if contents is None:
            del site.fleet.repositories[ADDRESS]
        site.world.run(25)
        assert pair.copies == {ROWS: b"more rows"}
        assert reason in pair.status["reason"] and not pair.status["is_up_to_date"]
        assert pair.survey(1.0).lack is Lack.UNREADABLE
    assert not pair.findings()
    site.skip(3700)
    (finding,) = pair.findings()
    assert finding["app"] == "blog" and "a share that both servers mount" in finding["reason"]
    site.fleet.repositories[ADDRESS] = saved
    site.world.run(25)
    assert pair.status["is_up_to_date"] and not pair.findings()

    site.ok("unit", "destroy", "backup.blog.service")
    site.world.run(12)
    site.skip(3700)
    assert not pair.copies and not pair.findings()
    assert pair.status["reason"] == f"{ROWS}: no backups of it are set up"


def test_a_copy_gives_way_and_does_not_return_at_once(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_keeper, "CROWDED_S", 60.0)
    pair.demote()
    site = pair.site
    updates = counting(monkeypatch, SimWarmCopies, "update")
    pair.port.room = 4
    site.world.run(11)
    assert not pair.copies and "disk was nearly full" in pair.status["reason"]
    pair.back_up(b"more rows")
    assert not updates
    monkeypatch.setattr(copy_keeper, "RETRY_S_MAX", 60.0)
    site.world.run(60)
    assert len(updates) == 1
    assert f"{pair.standby}: none (the copies need 9 B, and 4 B are free" in site.ok("app", "status", "blog")
    revision = pair.store().revision
    pair.port.room = 5
    site.world.run(65)
    assert (len(updates), pair.store().revision) == (2, revision)
    pair.port.room = 100
    site.world.run(65)
    assert pair.copies == {ROWS: b"more rows"}


def test_a_copy_goes_when_its_volume_moves_to_the_standby(pair: Pair) -> None:
    pair.demote()
    pair.site.ok("volume", "move", ROWS, pair.standby)
    pair.site.world.run(12)
    assert not pair.copies
    assert "Copy on" not in pair.site.ok("app", "status", "blog")


def test_the_copy_of_a_lost_volume_stays_on_an_only_voter_until_that_is_forgotten(pair: Pair) -> None:
    pair.demote()
    site = pair.site
    site.ok("cluster", "voters", "--promote", pair.standby)
    site.ok("cluster", "voters", "--demote", pair.first)
    site.machines[pair.first].crash()
    raft = site.machines[pair.standby].host.raft
    raft.ask(Propose(commands.delete(key_of(MACHINES, pair.first)), 5.0), block=False)  # as a recovery does
    pair.port.room = 0
    site.world.run(60)
    assert pair.copies == {ROWS: b"first rows"}
    site.ok("volume", "forget", ROWS)
    site.world.run(12)
    assert not pair.copies
