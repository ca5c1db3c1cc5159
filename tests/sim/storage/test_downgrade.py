"""Placements that a leader of 0.3.0 has written, and the markers that were stored for it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from actors.leader.scheduling import relations
from fleet.records import PLACES, VOLUMES, PlaceRecord
from kernel.sim import Faults, World

from ..troubles.test_doctor import report
from .volume_site import DATA, VolumeSite, unit


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[VolumeSite]:
    """The only unit has a replicated volume, and no new key in its file."""
    with World(1, Faults()) as world:
        site = VolumeSite(world)
        site.run(db=unit(getattr(request, "param", "block")), worker="StateDirectory=data\n")
        site.do("unit.destroy", "db")
        world.run(1)
        yield site


def placement(site: VolumeSite) -> tuple[bytes, bytes]:
    return next((key, item.value) for key, item in site.live.items() if key.startswith(PLACES))


def test_a_unit_keeps_its_mount_under_an_earlier_leader(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> None:
    (key, value), home = placement(site), site.where("worker")
    earlier = replace(PlaceRecord.load(value), mounts=(), writes=(), on_partition="keep", run=7).dump()
    monkeypatch.setattr(relations, "dumped", lambda _: earlier)  # compiled functions cannot be replaced
    site.store(key, earlier)
    site.world.run(3)
    assert site.log().count("+worker") == 2 and site.writers() == [home] == [site.where("worker")]


@pytest.mark.parametrize("site", ["shared"], indirect=True)
def test_a_marker_is_no_volume_and_goes_with_its_own(site: VolumeSite) -> None:
    assert len(site.fleet.do("volume.list")) == 1
    assert [one.id for one in report(site).problems if DATA in one.summary + one.reason] == [f"no-backup/{DATA}"]
    site.do("unit.destroy", "worker")
    site.fleet.do("volume.delete", volume=DATA)
    site.wait(lambda: not any(key.startswith(VOLUMES) for key in site.live))
