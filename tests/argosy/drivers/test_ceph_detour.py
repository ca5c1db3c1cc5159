"""The cases in which a detour must hold back.  ``tests/real/sites`` checks its commands with real Ceph."""

from __future__ import annotations

import json
from typing import Any

import pytest

from argosy.drivers.ceph.servers import detour
from argosy.drivers.ceph.servers.connection import Ceph
from argosy_core.rules.storage.cluster import Member

OWN, OTHER, THIRD = (Member(f"m{n}", f"m{n}", f"127.0.0.{n + 1}", n, 1 << 31, "", True) for n in range(3))
LINK = {OWN: OTHER, OTHER: OWN}


class Monitors(Ceph):
    """They note the commands that would change something."""

    def __init__(self) -> None:
        self.changes: list[str] = []
        self.ratio = ""
        self.osd = {"osd": 0, "state": ["exists", "up"], "primary_affinity": 1}
        self.pg_temp: list[dict[str, list[int]]] = []
        self.active = {"name": "s0"}
        self.standbys = [{"name": "s1"}, {"name": "s2"}]

    def run(self, prefix: str, /, **arguments: Any) -> bytes:
        answers = {
            "osd dump": {"osds": [self.osd], "pg_temp": self.pg_temp},
            "fs dump": {"standbys": self.standbys, "filesystems": [{"mdsmap": {"info": {"gid": self.active}}}]},
        }
        if prefix not in answers:
            self.changes.append(f"{prefix} {arguments.get('role_or_gid', '')}".strip())
        return json.dumps(answers.get(prefix)).encode()


@pytest.fixture
def monitors(monkeypatch: pytest.MonkeyPatch) -> Monitors:
    made = Monitors()
    monkeypatch.setattr(detour, "_set_healthy_ratio", lambda _, ratio: setattr(made, "ratio", ratio))
    return made


def test_any_member_ends_a_detour_and_touches_nothing_else(monitors: Monitors) -> None:
    detour.follow(monitors, THIRD, {})
    monitors.osd["state"].append("nodown")
    detour.follow(monitors, THIRD, LINK)
    assert not monitors.changes
    detour.follow(monitors, THIRD, {})
    assert monitors.changes == ["osd down", "osd primary-affinity", "osd unset-group"]


@pytest.mark.parametrize(("osds", "goes_down"), [([0, 1], True), ([0, 2], False), ([2, 0, 1], False)])
def test_a_temporary_primary_goes_down_if_it_needs_the_other_end(monitors: Monitors, osds, goes_down) -> None:
    monitors.pg_temp = [{"osds": osds}]
    detour.follow(monitors, OWN, LINK)
    assert ("osd down" in monitors.changes) == goes_down
    assert monitors.ratio == "1"


def test_the_metadata_server_hands_over_only_to_a_third_one_that_would_stay(monitors: Monitors) -> None:
    def failed() -> list[str]:
        monitors.changes.clear()
        detour.follow(monitors, OWN, LINK)
        return [change for change in monitors.changes if change.startswith("mds")]

    assert failed() == ["mds fail s1", "mds fail s0"]
    monitors.active["join_fscid"] = 1
    assert not failed()
    del monitors.active["join_fscid"]
    monitors.standbys.pop()
    assert not failed()
