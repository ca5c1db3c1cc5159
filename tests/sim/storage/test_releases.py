"""The volumes of applications in a cluster with replicated storage, and the snapshots before jobs."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.storage import snapshots
from kernel.ports.replicated import Usage
from kernel.sim import Faults, World

from ..apps.shop import MIGRATE, Shop, arguments, service
from ..ports.replicated import SimReplicated
from .volume_site import DATA, VolumeSite


def keeping(name: str, storage: str = "") -> str:
    return service(
        more=f"VolumeStorage=/var/lib/{name} {storage}\n" * bool(storage) + f"[Service]\nStateDirectory={name}\n"
    )


def migrating(version: str, storage: str = "") -> dict[str, str]:
    return {"db": keeping("data", storage), "migrate": MIGRATE.format(version)}


@pytest.fixture
def site() -> Iterator[VolumeSite]:
    with World(1, Faults()) as world:
        yield VolumeSite(world, is_enabled=False)


@pytest.fixture
def shop(site: VolumeSite, monkeypatch: pytest.MonkeyPatch) -> Shop:
    return Shop(site, monkeypatch)


def test_new_volumes_are_replicated_unless_they_opt_out_and_old_ones_stay(site: VolumeSite, shop: Shop) -> None:
    files = {"old": keeping("old")}
    assert "is not enabled" in shop.refusal("app.deploy", **arguments({"db": keeping("data", "block")}))
    assert shop.release(files)["notes"] == [] and not shop.ended()["reason"]
    site.enable()
    assert "9G of replicated" in shop.refusal("app.deploy", **arguments({"db": keeping("data", "block size=9G")}))
    files |= {"db": keeping("postgresql"), "web": keeping("data"), "cache": keeping("cache", "local")}
    notes = "\n".join(shop.release(files)["notes"])
    assert not shop.ended()["reason"]
    for text in ("old exists, and stays", "cache is not replicated", "data becomes a replicated block", "slower"):
        assert text in notes
    assert len(site.storage.volumes) == 2 and site.record().sync and not site.record("/var/lib/postgresql").sync
    assert "stays a block volume" in str(shop.release(files | {"web": keeping("data", "local")})["notes"])
    assert not shop.ended()["reason"] and site.writers() == [site.where("shop-web")]


def test_a_migration_can_be_undone_after_many_attempts(
    site: VolumeSite, shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.enable()
    assert not shop.outcome(migrating("1"))
    stored = site.storage.volumes[site.record().name]
    stored.data = b"intact"
    for attempt in range(5):
        shop.release(migrating(f"bad{attempt}"))
        assert site.world.run_until(lambda: bool(shop.started), 30)
        stored.data = b"damaged"
        assert shop.ended()["reason"]
    site.world.run(15)
    labels = [row["snapshot"] for row in site.fleet.do("volume.snapshots", volume=DATA)]
    assert labels == [f"before-release-{number}" for number in (2, 4, 5, 6)]
    site.fleet.do("volume.restore", volume=DATA, snapshot="before-release-2")
    site.wait(lambda: site.storage.volumes[site.record().name].data == b"intact" and site.where("shop-db"))
    monkeypatch.setattr(snapshots, "KEPT_S", 1.0)
    site.fleet.leader().crash()
    site.wait(lambda: not stored.snapshots, 90)


def test_no_job_runs_without_its_snapshot_unless_that_is_declined(
    site: VolumeSite, shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("argosy_core.rules.apps.releases.preparation.SNAPSHOT_S", 8.0)
    site.enable()
    assert not shop.outcome(migrating("1", "block size=3G"))
    site.storage.is_down = True
    assert "no snapshot of /var/lib/data" in shop.outcome(migrating("2", "block size=3G")) and not shop.started
    site.storage.is_down = False
    monkeypatch.setattr(SimReplicated, "usage", lambda *_: Usage(3 << 30, 2 << 30))
    site.world.run(20)
    release = arguments(migrating("2", "block size=3G"))
    assert "no room for the snapshots" in shop.refusal("app.deploy", **release)
    site.fleet.do("app.deploy", no_snapshot=True, **release)
    assert not shop.ended()["reason"] and shop.started == ["migrate 2"]
