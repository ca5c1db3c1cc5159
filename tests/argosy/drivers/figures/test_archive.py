"""A machine's series: their values, their size on disk, and what they survive."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from argosy.drivers.figures import rings
from argosy.drivers.figures.archive import Archive
from argosy.drivers.figures.rings import FILE_BYTES, SLOTS, Rings
from argosy_core.rules.figures.series import KEPT_S, POINTS_MAX, Grid, Subject, grid_of
from argosy_core.rules.figures.values import Disk, MachineFigures, UnitFigures

from ....real.disks import filled, small_disk

NOON = 1_800_000_000
WEB = Subject(("web.service",))


def _add(archive: Archive, second: int, restarts: int = 0, **memory: int) -> None:
    units = {f"{name.replace('_', '@')}.service": UnitFigures(0.5, size) for name, size in memory.items()}
    disk = Disk("/", ("root",), 10_000, 5000 - second % 60, 0.5)
    archive.add(MachineFigures(NOON + second, 1.0, 2, disks=(disk,)), units, dict.fromkeys(units, restarts))


def test_a_minute_has_the_average_the_peak_and_the_restarts(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    _add(archive, 0, web=100)
    _add(archive, 30, restarts=2, web=300)
    _add(archive, 60, web=100)
    _add(archive, 90)  # it has left
    found = archive.read(WEB, Grid(NOON - 60, 60, 3)).series
    assert found["memory_bytes"] == [None, 200, 50]
    assert found["memory_peak_bytes"] == [None, 300, 100]
    assert found["cpu"] == [None, 0.5, 0.25]
    assert found["restarts"] == [None, 2, 0]
    assert found["network_in_bytes_per_s"] == [None] * 3
    machine = archive.read(Subject(), Grid(NOON, 120, 1))
    assert (machine.series["cpu"], machine.disks["/"]["free_bytes"]) == ([1.0], [4970])


def test_a_template_is_the_sum_of_its_instances(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    _add(archive, 0, api_1=100, api_2=200, api=1000, apis_1=1000)
    assert archive.read(Subject(("api@.service",)), Grid(NOON, 10, 1)).series["memory_bytes"] == [300]
    assert archive.read(WEB, Grid(NOON, 10, 1)).series == {}


def test_the_next_host_process_continues_within_the_minute(tmp_path: Path) -> None:
    before = Archive(tmp_path)
    _add(before, 0, restarts=1, web=100)
    _add(before, 60, restarts=3, web=900)
    before.flush()
    for path in tmp_path.iterdir():
        os.utime(path, (NOON + 65, NOON + 65))
    after = Archive(tmp_path)
    _add(after, 80, web=100)
    _add(after, 120, web=100)
    found = after.read(WEB, Grid(NOON, 60, 3)).series
    assert (found["restarts"], found["memory_peak_bytes"]) == ([1, 3, 0], [100, 900, 100])
    fine = after.read(WEB, Grid(NOON, 10, 6)).series
    assert (fine["memory_bytes"], fine["restarts"]) == ([100] * 6, [1, 0, 0, 0, 0, 0])


def test_two_days_take_the_space_of_one(tmp_path: Path) -> None:
    store = Rings(tmp_path)
    store.write(1, {"gone.service": [1.0]})
    for minute in range(1, 2 * SLOTS, 7):
        store.write(minute, {"web.service": [minute]})
    assert [(path.name, path.stat().st_size) for path in tmp_path.iterdir()] == [("web.service", FILE_BYTES)]
    day = range(minute, minute - POINTS_MAX, -7)
    assert {at: row[0] for at, row in store.read("web.service", day[-1], minute + 1).items()} == {at: at for at in day}


def test_a_series_that_is_in_use_does_not_give_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rings, "SERIES_MAX", 2)
    store = Rings(tmp_path)
    store.write(10, {"old": [1.0], "kept": [1.0]})
    store.write(20, {"kept": [1.0], "new": [1.0], "more": [2.0]})
    assert sorted(path.name for path in tmp_path.iterdir()) == ["kept", "new"]
    assert store.read("more", 0, 30)[20][0] == 2.0


@pytest.mark.parametrize("damage", [b"", b"short", b"\xff" * FILE_BYTES, bytes(range(251)) * 300], ids=len)
def test_a_damaged_file_costs_only_its_past(tmp_path: Path, damage: bytes) -> None:
    (tmp_path / "web.service").write_bytes(damage)
    archive = Archive(tmp_path)
    _add(archive, 0, web=100)
    _add(archive, 60, web=200)
    assert archive.read(WEB, Grid(NOON - 60, 60, 3)).series["memory_bytes"] == [None, 100, 200]


def test_a_full_disk_loses_nothing(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", "size=1m") as disk:
        store = Rings(disk / "figures")
        store.write(1, {"old": [1.0]})
        with filled(disk):
            store.write(2, {"old": [2.0], "new": [2.0]})
            assert list(Rings(disk / "figures").read("old", 0, 9)) == [1, 2]
            assert list(store.read("new", 0, 9)) == [2]
        store.write(3, {})
        assert list(Rings(disk / "figures").read("new", 0, 9)) == [2]


@pytest.mark.parametrize("points", [1, 7, 120, POINTS_MAX])
@pytest.mark.parametrize("seconds", [1, 900, 3600, KEPT_S, 7 * KEPT_S])
def test_steps_reach_the_end_of_the_period_within_their_limit(points: int, seconds: int) -> None:
    now = NOON + 12.5
    grid = grid_of(now - seconds, now + 500, points, now)
    assert 1 <= grid.points <= points
    assert grid.end - grid.step_s < now <= grid.end
    assert grid.start <= now - min(seconds, KEPT_S) + grid.step_s
