"""The standby of an only voter keeps a copy of each of that server's volumes, and says how old it is."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.standby.messages import COPY_KEEPER, Survey
from fleet.standby.sources import Lack, Source
from runners.sim.volumes import SimVolumes

from ..journeys import project
from ..journeys.backups import ADDRESS
from ..journeys.site import Setting, Site, open_site

ROWS = "blog.rows"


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
