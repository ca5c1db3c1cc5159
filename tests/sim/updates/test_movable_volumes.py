"""An update reboots a machine only after its movable volumes have left."""

from __future__ import annotations

from pathlib import Path

from kernel.sim import Faults, World

from ..fleet import Fleet
from ..slots import Publisher
from ..stage import Stage
from .test_updates import FAST

CACHE = (
    "[Container]\nImage=r.example/a:1\nVolume=data:/data\n[X-Argosy]\nMovableVolumes=data\nOnVolumeLoss=start-empty\n"
)
#: Copying it takes longer than a machine needs to begin its reboot.
ROWS = b"rows" * 100


def test_the_data_survives_the_update_of_all_machines(tmp_path: Path) -> None:
    publishers: list[Publisher] = []

    def equip(fleet: Fleet) -> None:
        fleet.has_engines = True
        publishers.append(Publisher(fleet, tmp_path))

    with World(3, Faults()) as world:
        stage = Stage(world, 1, before=equip)
        [publisher], fleet = publishers, stage.fleet
        fleet.do("unit.submit", files=[{"name": "cache.container", "content": CACHE}])
        stage.do("unit.start", "cache")
        fleet.data[stage.where("cache")]["data"] = ROWS
        fleet.do("release.policy", policy={"commit_after": 2.0})
        publisher.publish("2.0", 1)
        fleet.do("release.rollout", version="2.0", plan=FAST)
        on_rebooting: list[str] = []

        def note() -> None:
            holders = [machine for machine in fleet.machines if fleet.data[machine.name].get("data")]
            if not any(machine.alive for machine in holders):
                on_rebooting.extend(machine.name for machine in holders)

        stage.wait(lambda: set(publisher.versions().values()) == {"2.0"} and stage.where("cache"), 600, note)
        assert not on_rebooting
        assert fleet.data[stage.where("cache")]["data"] == ROWS
