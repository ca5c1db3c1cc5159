"""When the housekeeping runs, and what it reports.  ``tests/real/storage`` checks its commands with real Ceph."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.ceph.servers import housekeeping, manager
from argosy.drivers.ceph.servers.connection import Ceph
from argosy.drivers.ceph.servers.machine import Servers
from argosy.drivers.ceph.servers.survey import Surveyor
from argosy_core.rules.storage.cluster import Member, Phase, StorageCluster
from argosy_core.rules.storage.server_port import Group, Setup, Survey
from kernel.errors import Failed

from ...waiting import wait_until

MEMBER = Member("m1", "m1", "127.0.0.1", 0, 1 << 31, "", True)
SURVEY = Survey(groups=(Group(True, True),), ceph=18)


class Monitors(Ceph):
    """They keep ``maps`` maps, until a manager trims them if ``is_trimmed``."""

    def __init__(self, folder: Path) -> None:
        self.weights, self.maps, self.refused, self.is_trimmed = [100, 100, 2000], 0, "", True
        self.strategy = 1
        self._servers = Servers(folder)

    def run(self, prefix: str, /, **arguments: Any) -> bytes:
        if prefix == self.refused:
            raise Failed(f"ceph {prefix}: refused")
        if prefix == "osd crush reweight":
            self.weights[int(arguments["name"].removeprefix("osd."))] = int(arguments["weight"] * 0x10000)
        if prefix == "mon set election_strategy":
            self.strategy = {"connectivity": 3}[arguments["strategy"]]
        report = {
            "monmap": {"election_strategy": self.strategy},
            "osdmap": {"require_osd_release": "pacific", "removed_snaps_queue": []},
            "osdmap_first_committed": 0,
            "osdmap_last_committed": self.maps,
            "osd_metadata": [{"ceph_release": "reef"}],
            "crushmap": {"buckets": [{"items": [{"id": n, "weight": one} for n, one in enumerate(self.weights)]}]},
        }
        answers = {
            "report": report,
            "osd dump": {"fsid": "0" * 32, "epoch": 1, "osds": [], "pools": []},
            "osd crush dump": {"buckets": [], "rules": [], "tunables": {"choose_total_tries": 50}},
        }
        return json.dumps(answers.get(prefix, [])).encode()

    @contextmanager
    def manager(self, *_: object) -> Iterator[None]:
        self.maps = 0 if self.is_trimmed else self.maps
        yield

    def tend(self, phase: Phase = Phase.READY) -> str:
        """Returns the reported failure."""
        cluster = StorageCluster("0" * 32, members=(MEMBER,), phase=phase)
        return self._servers.tend(Setup(cluster, MEMBER, "seed", True)).failure


@pytest.fixture
def monitors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Monitors:
    made = Monitors(tmp_path)
    monkeypatch.setattr(Servers, "_own", lambda *_: made)
    monkeypatch.setattr(Surveyor, "survey", lambda *_: SURVEY)
    monkeypatch.setattr(manager, "running", made.manager)
    monkeypatch.setattr(housekeeping, "find_program", str)
    for name in ("CHECK_S", "RUN_S", "STEP_S"):
        monkeypatch.setattr(housekeeping, name, 0.0)
    return made


def test_unequal_disks_get_equal_weights_while_the_storage_is_created(monitors: Monitors) -> None:
    """It becomes ready only with three copies of everything."""
    monitors.tend(Phase.CREATING)
    assert monitors.weights == [100, 100, 100]


def test_the_monitors_of_an_existing_storage_get_elections_by_connectivity_once(
    monitors: Monitors, monkeypatch
) -> None:
    """Each change of the strategy causes an election."""
    monitors.tend()
    assert monitors.strategy == 3
    monitors.refused = "mon set election_strategy"
    monkeypatch.setattr(housekeeping, "REST_S", 0.0)
    assert not monitors.tend()


@pytest.mark.parametrize("command", ["config set", "osd crush reweight", "osd require-osd-release"])
def test_a_refused_step_stops_no_other_and_is_reported_if_it_lasts(monitors: Monitors, command, monkeypatch) -> None:
    monitors.refused, monitors.maps = command, 2000
    assert not monitors.tend()
    wait_until("the trimming", lambda: not monitors.maps, 10)
    monkeypatch.setattr(housekeeping, "REST_S", 0.0)
    assert command in monitors.tend()
    monitors.refused = ""
    assert not monitors.tend()


def test_maps_that_no_manager_trims_are_reported_until_they_are_gone(monitors: Monitors, monkeypatch) -> None:
    monkeypatch.setattr(housekeeping, "REST_S", 0.0)
    monitors.maps, monitors.is_trimmed = 20_000, False
    assert "20,000 old maps" in wait_until("the report", monitors.tend, 10)
    monitors.maps = 0
    wait_until("its end", lambda: not monitors.tend(), 10)
