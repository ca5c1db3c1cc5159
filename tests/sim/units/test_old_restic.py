"""A new repository of backups can be read by every machine of the cluster."""

from __future__ import annotations

import pytest

from argosy_core.rules.backups.volume_backups import FIRST_FORMAT
from argosy_core.rules.records import DistributionState
from kernel.ports.backups import Repository, Snapshot
from kernel.sim import World

from ..ports.volumes import SimVolumes
from ..updates.test_reboots import SimDistribution, Site


@pytest.mark.parametrize(("version", "is_first_format"), [("0.12.1", True), ("0.14.0", False)])
def test_the_oldest_restic_decides_the_format(version: str, is_first_format: bool, monkeypatch) -> None:
    def state(system: SimDistribution) -> DistributionState:
        return DistributionState(programs={"restic": version if system.machine.name == "m3" else "0.18.0"})

    created = []

    def snapshots(_: SimVolumes, repository: Repository, create: bool) -> list[Snapshot]:
        if create:
            created.append(repository)
        return []

    monkeypatch.setattr(SimDistribution, "state", state)
    monkeypatch.setattr(SimVolumes, "snapshots", snapshots)
    with World(1) as world:
        site = Site(world)
        site.ask("secret.set", name="restic-password", value=b"x")
        site.put(db="StateDirectory=db")
        site.ask("unit.start", units=["db"])
        site.ask("volume.init-repository", volume="/var/lib/db", repository="/backups")
    assert [FIRST_FORMAT in one.variables for one in created] == [is_first_format]
