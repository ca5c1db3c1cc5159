"""Whatever fails in the life of a clone, its source's data does not change, and nothing outlives its expiry.

``python -m tests.sim.clones.test_faults FIRST COUNT`` runs more seeds.
"""

from __future__ import annotations

import logging
import sys
from collections import Counter

import pytest

from kernel.sim import World

from ..fleet import faults_of
from ..seeds import few_of
from .site import CloneSite, container, release, with_volume

KINDS = ("local", "block", "shared")
#: Virtual seconds after the expiry and the last fault within which everything must be gone.
RECOVERY_S = 90.0


def disturb(site: CloneSite) -> None:
    world, draw = site.world, site.world.random
    machine, away = draw.choice(site.fleet.machines), draw.random() ** 2 * 12
    kind = draw.choice(("power", "process", "pause", "cut", "actor", "actor", "storage"))
    if kind in ("power", "process") and machine.alive:
        machine.crash(power=kind == "power")
        world.call_later(away, lambda: machine.alive or machine.start())
    elif kind == "pause":
        machine.pause(away)
    elif kind == "cut":
        world.partition({machine.name})
        world.call_later(away, world.heal)
    elif kind == "actor" and machine.alive:
        if actor := machine.host.system.find(draw.choice(("control", "clones", "volumes", "releases"))):
            actor.kill()
    elif kind == "storage":
        site.storage.cut_off.add(machine.name)
        world.call_later(away, site.storage.cut_off.clear)


def play(seed: int) -> str:
    """One clone, with faults during its copy and its removal; returns how it has ended."""
    kind = KINDS[seed % 3]
    with World(seed, faults_of(seed)) as world:
        site, draw = CloneSite(world, seed, 3 if seed % 4 == 0 else 1, kind != "local"), world.random
        fleet = site.fleet
        fleet.do("app.deploy", **release({"db": with_volume(kind)}))
        site.settle("shop")
        site.write("shop-db", "shop.data", b"rows")

        def check() -> None:
            data = site.data()
            assert data.get("shop.data") == b"rows", fleet.report("the source's volume has changed")
            for machine in fleet.books.running.get("trial-db.service", ()) if "trial.data" in data else ():
                assert data["trial.data"] in (b"rows", b"changed"), fleet.report("the clone runs without its data")
                if kind == "local":
                    fleet.data[machine]["trial.data"] = b"changed"
                for stored in site.storage.clients[machine]:
                    if stored.name.startswith("trial."):
                        site.storage.write(machine, stored, b"changed")

        def record_ended() -> bool:
            check()
            record = site.clone_record()
            return record is not None and not record.is_live

        def run(seconds: float) -> None:
            for _ in range(4):
                world.run(seconds / 4)
                check()

        while site.clone_record() is None:
            fleet.command("app.clone", name="shop", clone="trial", ttl=4)
            deadline = world.now + 5
            while site.clone_record() is None and world.now < deadline:
                world.run(0.02)
            assert world.now < 200, fleet.report("no clone was recorded")
        run(draw.random() ** 2 * 2)
        disturb(site)
        if draw.random() < 0.3:  # a preview that names the source's own volume
            run(1)
            fleet.command("app.deploy", **release({"db": container("Volume=shop.data:/data", "2", "trial")}, "trial"))
        site.wait(record_ended, RECOVERY_S)
        run(draw.random() * 0.8)
        disturb(site)
        site.wait(lambda: record_ended() and site.clone_record().phase == "ended" and not site.traces(), RECOVERY_S)
        site.wait(lambda: site.running() == {"shop-db"}, RECOVERY_S)
        assert site.data() == {"shop.data": b"rows"}
        assert not any(volume.snapshots for volume in site.storage.volumes.values())
        return site.clone_record().reason.partition(":")[0]


@pytest.mark.parametrize("seed", few_of(range(1, 97), 0, found=[880]))
def test_a_clone_never_harms_its_source_and_always_ends(seed: int) -> None:
    assert play(seed) in ("it has expired", "it could not be made")


if __name__ == "__main__":
    logging.disable()
    first, count = map(int, sys.argv[1:])
    print(Counter(map(play, range(first, first + count))))
