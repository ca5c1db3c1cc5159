"""What counts as data in a volume."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from argosy.drivers.volumes import contents
from argosy.drivers.volumes.contents import FolderCheck


@pytest.fixture
def image(tmp_path: Path) -> Path:
    folder = tmp_path / "image"
    (folder / "themes").mkdir(parents=True)
    (folder / "themes" / "plain.css").write_text("old")
    os.utime(folder / "themes" / "plain.css", (1_000, 1_000))
    return folder


@pytest.fixture
def volume(image: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(image, tmp_path / "volume"))


def test_folders_and_pipes_are_no_data(tmp_path: Path) -> None:
    (tmp_path / "uploads" / "new").mkdir(parents=True)
    os.mkfifo(tmp_path / "pipe")
    assert not FolderCheck().has_data(tmp_path, None)


def test_the_files_of_the_image_are_data_only_if_they_cannot_be_compared(volume: Path, image: Path) -> None:
    assert not FolderCheck().has_data(volume, image)
    assert FolderCheck().has_data(volume, None)


@pytest.mark.parametrize(
    "write",
    [
        lambda volume: (volume / "themes" / "plain.css").write_text("new"),
        lambda volume: (volume / "themes" / "marker").touch(),
        lambda volume: (volume / "link").symlink_to("/"),
    ],
    ids=["changed", "added", "link"],
)
def test_any_written_file_is_data(volume: Path, image: Path, write: Callable[[Path], object]) -> None:
    check = FolderCheck()
    assert not check.has_data(volume, image)
    write(volume)
    assert check.has_data(volume, image)
    assert check.has_data(volume, None)


def test_the_files_of_the_image_stay_unwritten_when_the_container_stops(volume: Path, image: Path) -> None:
    check = FolderCheck()
    assert not check.has_data(volume, image)
    assert not check.has_data(volume, None)


def test_a_volume_that_is_too_large_to_check_has_data(
    volume: Path, image: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(contents, "ENTRIES_MAX", 1)
    assert FolderCheck().has_data(volume, image)


def test_a_folder_that_the_host_cannot_see_is_not_taken_for_empty(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        FolderCheck().has_data(tmp_path / "elsewhere", None)
