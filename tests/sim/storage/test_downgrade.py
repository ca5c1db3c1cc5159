"""Hosts of 0.3.0 know no replicated volumes, and must not start their units on empty local ones."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.leader import decisions
from fleet.records import PLACES, PlaceRecord
from kernel.sim import Faults, World

from ...previous import install_previous
from .volume_site import VolumeSite, unit

READ = """import sys
from fleet.records import PlaceRecord
from fleet.unitfile import parser
try:
    parser.load_shared("worker.service", PlaceRecord.load(sys.stdin.buffer.read()).content)
except ValueError as error:
    print(error)
"""


@pytest.fixture
def site() -> Iterator[VolumeSite]:
    """The only unit has a replicated volume, and no new key in its file."""
    with World(1, Faults()) as world:
        site = VolumeSite(world)
        site.run(db=unit(), worker="StateDirectory=data\n")
        site.do("unit.destroy", "db")
        world.run(1)
        yield site


def placement(site: VolumeSite) -> tuple[bytes, bytes]:
    return next((key, item.value) for key, item in site.live.items() if key.startswith(PLACES))


@pytest.mark.thorough
def test_an_earlier_host_refuses_the_placement(site: VolumeSite, tmp_path: Path) -> None:
    said = subprocess.check_output(
        [sys.executable, "-c", READ], input=placement(site)[1], cwd=install_previous(tmp_path)
    )
    assert b"ReplicatedVolumesNeedAnUpgrade" in said


def test_a_unit_keeps_its_mount_under_an_earlier_leader(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> None:
    (key, value), home = placement(site), site.where("worker")
    earlier = replace(PlaceRecord.load(value), mounts=(), writes=(), on_partition="keep", run=7).dump()
    monkeypatch.setattr(decisions, "place_value", lambda *_: earlier)
    site.store(key, earlier)
    site.world.run(3)
    assert site.log().count("+worker") == 2 and site.writers() == [home] == [site.where("worker")]
