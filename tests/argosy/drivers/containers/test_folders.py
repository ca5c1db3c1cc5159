"""A replicated volume gets an image's files once, and completely."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.containers import folders


def _go_on() -> None:
    """The start is not cancelled."""


def test_only_a_new_or_half_filled_folder_is_filled(tmp_path: Path) -> None:
    data, image = tmp_path / "data", tmp_path / "image"
    for folder, text in ((data, "ha"), (image, "whole")):
        folder.mkdir()
        (folder / "file").write_text(text)
    folders.fill(str(data), str(image), (-1, -1), _go_on)
    assert (data / "file").read_text() == "ha"
    (tmp_path / "filling").touch()
    assert folders.is_new(str(data), _go_on)
    folders.fill(str(data), str(image), (-1, -1), _go_on)
    assert (data / "file").read_text() == "whole" and not folders.is_new(str(data), _go_on)


def test_the_guard_below_a_mount_fails_the_start(tmp_path: Path) -> None:
    (tmp_path / "data").symlink_to("data")
    with pytest.raises(OSError, match="its volume cannot be prepared"):
        folders.is_new(str(tmp_path / "data"), _go_on)
