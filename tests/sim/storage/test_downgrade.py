"""The markers that earlier releases have stored for a leader of 0.3.0."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.records import VOLUMES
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


@pytest.mark.parametrize("site", ["shared"], indirect=True)
def test_a_marker_is_no_volume_and_goes_with_its_own(site: VolumeSite) -> None:
    assert len(site.fleet.do("volume.list")) == 1
    assert [one.id for one in report(site).problems if DATA in one.summary + one.reason] == [f"no-backup/{DATA}"]
    site.do("unit.destroy", "worker")
    site.fleet.do("volume.delete", volume=DATA)
    site.wait(lambda: not any(key.startswith(VOLUMES) for key in site.live))
