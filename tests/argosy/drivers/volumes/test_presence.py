"""A machine notices that a state directory has disappeared, also after a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
from argosy.drivers.volumes.presence import FILE, SeenVolumes
from argosy_core.rules.volumes import presence
from kernel.ports.protocols import VolumeError

VOLUME = "/var/lib/shop"


def restarted(folder: Path) -> SeenVolumes:
    return SeenVolumes(Engine(f"unix://{folder}/no-engine"), None, folder, str(folder))


def gone(folder: Path, revision: int | None = 1) -> bool:
    return restarted(folder).gone(revision and {VOLUME: revision}, {VOLUME}) == {VOLUME}


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The directory, which was seen and then deleted."""
    assert not gone(tmp_path), "a new volume does not exist yet"
    (tmp_path / "shop").mkdir()
    assert not gone(tmp_path)
    (tmp_path / "shop").rmdir()
    return tmp_path / "shop"


def test_it_stays_missing_until_it_has_data_again(tmp_path: Path, data: Path) -> None:
    assert gone(tmp_path, revision=None), "also without the store"
    data.mkdir()
    assert gone(tmp_path)
    (data / "rows").touch()
    assert not gone(tmp_path)


def test_a_new_record_stands_for_a_new_volume(tmp_path: Path, data: Path) -> None:
    assert gone(tmp_path) and not gone(tmp_path, revision=2)


def test_the_empty_volume_of_a_restore_counts_only_after_the_switch(tmp_path: Path, data: Path) -> None:
    restarted(tmp_path).before_creation(VOLUME)
    data.mkdir()
    assert gone(tmp_path)
    restarted(tmp_path).accept(VOLUME)
    assert not gone(tmp_path)


def test_a_mount_point_without_its_disk_is_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    for is_mounted in (True, False, False):
        monkeypatch.setattr("os.path.ismount", lambda _, answer=is_mounted: answer)
        assert gone(tmp_path) != is_mounted


def test_an_empty_replacement_is_not_copied_to_another_machine(tmp_path: Path, data: Path) -> None:
    assert gone(tmp_path)
    data.mkdir()
    volumes = MachineVolumes(Engine("unix:///nowhere"), None, str(tmp_path), base=tmp_path)
    for copy in (lambda: volumes.send(VOLUME, "session"), lambda: volumes.copy_to(VOLUME, "", str(tmp_path / "to"))):
        with pytest.raises(VolumeError, match="has disappeared"):
            copy()


def test_a_silent_engine_holds_a_start_back_but_reports_no_loss(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('{"rows": {"revision": 1, "path": "/nowhere/rows"}}')
    assert restarted(tmp_path).gone({"rows": 1}, set()) == set()
    with pytest.raises(VolumeError, match="does not answer"):
        restarted(tmp_path).gone({"rows": 1}, {"rows"})


def test_a_problem_names_only_whole_volumes() -> None:
    volumes = [f"shop.volume-{number:03}" for number in range(100)]
    named = presence.missing_in([text := presence.problem(volumes), "engine down: it does not answer"])
    assert len(text) < 500 and named == volumes[: len(named)] != []
