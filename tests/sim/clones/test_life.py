"""A clone gets its source's data, gives way to production, and leaves nothing behind."""

from __future__ import annotations

import pytest

from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.values import Disk, MachineFigures, UnitFigures
from argosy_core.rules.records import SECRETS, key_of
from kernel.errors import ArgosyError
from kernel.ports.protocols import Space, VolumeError
from kernel.sim import Faults, World

from ..ports.volumes import SimVolumes
from .site import CloneSite, container, release, with_volume

GB = 1 << 30


def with_rows(site: CloneSite, kind: str = "local") -> None:
    if kind != "local":
        site.enable()
    site.deploy({"db": with_volume(kind)})
    site.write("shop-db", "shop.data", b"rows")


@pytest.mark.parametrize("kind", ["local", "block", "shared"])
def test_a_clone_has_its_own_copy_of_the_data_until_it_expires(site: CloneSite, kind: str) -> None:
    with_rows(site, kind)
    site.ask("secret.set", name="shop.password", value=b"sesame")
    notes = str(site.clone(ttl=10)["notes"])
    assert ("are paused briefly" in notes) == (kind == "local") and "there is no measurement" in notes
    assert site.data() == {"shop.data": b"rows", "trial.data": b"rows"}
    assert key_of(SECRETS, "trial.password") in site.live
    rows = [(row["app"], row["state"], row["clone_of"]) for row in site.ask("app.list")]
    assert rows == [("shop", "running", None), ("trial", "running", "shop")]
    site.write("trial-db", "trial.data", b"changed")

    assert site.ended() == "it has expired"
    assert (site.data(), site.traces(), site.running()) == ({"shop.data": b"rows"}, [], {"shop-db"})
    assert key_of(SECRETS, "shop.password") in site.live
    assert not any(volume.snapshots for volume in site.storage.volumes.values())
    assert site.ask("app.status", name="trial")["detail"] == "clone of shop; it has expired"
    with pytest.raises(ArgosyError, match="the clone trial is gone"):  # it would not be sealed
        site.deploy({"db": container(app="trial")}, "trial")
    with pytest.raises(ArgosyError, match="the clone trial is gone"):  # nothing would delete it
        site.ask("secret.set", name="trial.late", value=b"x")
    site.clone()
    assert site.ask("app.remove", name="trial")["deleted_volumes"] == ["trial.data"]
    assert (site.clone_record(), site.traces()) == (None, [])


def test_what_is_added_to_a_clone_is_deleted_with_it(site: CloneSite) -> None:
    site.deploy({"db": with_volume("local", "outside")})
    site.write("shop-db", "outside", b"rows")
    site.clone()
    site.ask("secret.set", name="trial.new", value=b"x")
    site.deploy({"db": container("Volume=outside:/data\nVolume=trial.new:/new", app="trial")}, "trial")
    site.write("trial-db", "trial.new", b"new")
    assert site.clone_record().volumes == {"trial._external.outside": "outside", "trial.new": ""}
    site.ask("app.remove", name="trial")
    assert (site.data(), site.traces()) == ({"outside": b"rows"}, [])


def test_a_copy_that_fails_is_removed(site: CloneSite, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise VolumeError("Input/output error")

    with_rows(site)
    monkeypatch.setattr(SimVolumes, "switch", fail)
    site.ask("app.clone", name="shop", clone="trial")
    assert site.ended() == "it could not be made: trial.data on m1: Input/output error"
    assert site.clone_record().copy_failed
    monkeypatch.setattr(SimVolumes, "space", lambda *_: Space(100 * GB, 3 * GB))
    site.ask("app.clone", name="shop", clone="trial")
    assert "must stay free" in site.ended() and not site.clone_record().copy_failed
    assert (site.data(), site.traces()) == ({"shop.data": b"rows"}, [])


@pytest.mark.parametrize(
    ("figures", "what"),
    [
        (MachineFigures(memory_bytes=4 * GB - 1000, memory_total_bytes=4 * GB), "memory"),
        (MachineFigures(disks=(Disk("/var", ("volumes",), 100 * GB, GB, 0.99),)), "space on /var"),
    ],
)
def test_a_clone_is_evicted_from_a_machine_under_pressure(
    site: CloneSite, monkeypatch: pytest.MonkeyPatch, figures: MachineFigures, what: str
) -> None:
    with_rows(site)
    site.clone()
    monkeypatch.setattr(Board, "machine", lambda *_: figures)
    assert site.ended() == f"it was evicted, because m1 was running out of {what}"
    assert site.running() == {"shop-db"}


def test_a_clone_needs_as_much_memory_as_its_source_uses(site: CloneSite, monkeypatch: pytest.MonkeyPatch) -> None:
    with_rows(site)
    monkeypatch.setattr(Board, "machine", lambda *_: MachineFigures(memory_bytes=2 * GB, memory_total_bytes=4 * GB))
    monkeypatch.setattr(Board, "unit", lambda *_: UnitFigures(memory_bytes=2 * GB))
    with pytest.raises(ArgosyError, match=r"not enough memory for the clone: trial-db\.service needs 2"):
        site.clone()
    assert (site.clone_record(), site.traces()) == (None, [])
    monkeypatch.setattr(Board, "unit", lambda *_: UnitFigures(memory_bytes=GB))
    site.clone()


def test_production_takes_the_reserved_memory_of_a_clone() -> None:
    with World(1, Faults()) as world:
        site = CloneSite(world, memory=4 * GB)
        large = container("[X-Argosy]\nMemory=1500M\nPriority=5")
        site.deploy({"db": large})
        site.clone()
        with pytest.raises(ArgosyError, match=r"no machine has room for second-db\.service: m1: Memory="):
            site.clone("second")
        site.deploy({"db": large, "cache": large})
        assert site.running() == {"shop-db", "shop-cache"}


def test_production_takes_the_replicated_storage_of_a_clone(site: CloneSite) -> None:
    with_rows(site, "block")
    site.clone()
    site.ask("volume.resize", volume="shop.data", size=4 * GB)
    assert site.ended() == "it was evicted, because the replicated storage was running out of space"
    with pytest.raises(ArgosyError, match=r"the clone may need .* of replicated storage"):
        site.clone()


def test_a_clone_does_not_keep_the_volume_of_its_source_from_being_deleted(site: CloneSite) -> None:
    with_rows(site, "block")
    site.clone()
    site.ask("app.remove", name="shop", volumes=True)
    assert "shop.data, which is being deleted" in site.ended()
    assert site.data() == {}


def test_a_failure_in_a_clone_is_no_trouble(site: CloneSite) -> None:
    site.deploy({"db": container()})
    site.clone()
    for app in ("shop", "trial"):
        site.ask("app.deploy", **release({"db": container(tag="missing", app=app)}, app))
    site.wait(lambda: all(site.app(app).releases[-1].ended for app in ("shop", "trial")))
    assert {one["app"] for one in site.ask("troubles")["troubles"]} == {"shop"}


def test_a_removal_follows_a_moved_volume_and_waits_for_its_machine() -> None:
    with World(1, Faults()) as world:
        site = CloneSite(world, size=3)
        with_rows(site)
        site.clone()
        other = next(one for one in site.fleet.machines if one.name != site.where("shop-db"))
        site.ask("volume.start-move", volume="trial.data", machine=other.name)
        site.wait(lambda: site.where("trial-db") == other.name)
        world.run(2)
        other.crash(power=True)
        with pytest.raises(ArgosyError, match=f"the volume trial.data is on {other.name}, which is lost"):
            site.ask("app.remove", name="trial")
        other.start()
        site.wait(lambda: site.clone_record() is None)
        assert (site.data(), site.traces()) == ({"shop.data": b"rows"}, [])
