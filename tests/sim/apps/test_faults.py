"""Whatever fails during a release, the application ends wholly on the old release or wholly on the new one."""

from __future__ import annotations

import pytest

from fleet.records import UNITS, UnitRecord, name_in
from fleet.unitfile.dialect import unmarked
from kernel.sim import World

from ..fleet import _disturb, _heal, faults_of
from ..stage import Stage
from .shop import Shop, files

OLD = {"db": "1", "migrate": "1", "web": "1", "mail": "1"}
NEW = {"db": "2", "migrate": "2", "web": "2", "cache": "2"}


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(1, 40))])
def test_a_release_is_all_or_nothing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """It updates, scales, creates and destroys units; in half of the seeds one of its own versions fails."""
    with World(seed, faults_of(seed)) as world:
        shop = Shop(Stage(world, seed), monkeypatch)
        fleet, draw = shop.fleet, world.random
        fleet.books.kept = {f"shop-{name}.service" for name in (*OLD, *NEW, "web@1", "web@2", "web@3")}
        shop.begin(2, **OLD)
        assert shop.ended(120)["state"] == "current"
        new = NEW | ({draw.choice(sorted(NEW)): "bad"} if seed % 2 else {})
        fleet.wanted = {"shop-web@1.service"}  # operators stop and restart it meanwhile
        shop.begin(3, **new)
        for _ in range(8):
            world.run(draw.random() * 2)
            _disturb(fleet)
        _heal(fleet)
        release = shop.ended(400)

        is_live = release["state"] == "current"
        versions, replicas = (new, 3) if is_live else (OLD, 2)
        wanted = {file["name"]: file["content"] for file in files(**versions)}
        wanted |= {f"shop-web@{n}.service": wanted["shop-web@.service"] for n in range(1, replicas + 1)}
        world.run(5)
        for machine in fleet.machines:
            live = machine.host.raft.view.store.live
            stored = {name_in(UNITS, k): UnitRecord.load(i.value) for k, i in live.items() if k.startswith(UNITS)}
            assert {unit: unmarked(record.content) for unit, record in stored.items()} == wanted, release
        assert shop.status()["release"] == (2 if is_live else 1)
        assert not is_live or new["migrate"] != "bad"
        if new["migrate"] == "bad":
            assert not [start for start in shop.started if start.endswith(" 2")]
        if "migrate " + new["migrate"] in shop.started and not is_live:
            assert "migrate 1" not in shop.started[shop.started.index("migrate " + new["migrate"]) :]
        stale = {version for name, version in (OLD if is_live else new).items() if name != "migrate"}
        assert world.run_until(lambda: stale.isdisjoint(shop.running().values()), 60), shop.running()
