"""A new cluster restores what a real host of another release has backed up."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ... import previous
from ..units import test_volumes
from ..units.test_volumes import UNIT, VOLUME, Shop, running_shop, wait_for_rows

pytestmark = [*test_volumes.pytestmark, pytest.mark.timeout(500)]
THIS = ""
#: Backups exist since 0.3.0.
EARLIER = {f"0.{minor}.0": getattr(previous, f"FORMAT_0_{minor}") for minor in range(3, 11)}
DIRECTIONS = [pytest.param(commit, THIS, id=f"made by {version}") for version, commit in EARLIER.items()]
DIRECTIONS.append(pytest.param(THIS, previous.PREVIOUS, id="restored by the previous release"))


@contextmanager
def server(folder: Path, commit: str) -> Iterator[Shop]:
    """Run a cluster of one server, whose host and client are of that commit, with the unit on an empty volume."""
    folder.mkdir()
    with pytest.MonkeyPatch.context() as patch, running_shop(folder) as shop:
        if commit:
            patch.setenv("PYTHONPATH", str(previous.install_previous(folder / "source", commit)))
        shop.found()
        assert previous.version_of(folder / "source" if commit else previous.ROOT) in shop.ok("--version")
        (folder / "shop.service").write_text(UNIT)
        (folder / "password").write_text("hunter2")
        shop.ok("secret", "set", "restic-password", "--file", str(folder / "password"))
        shop.ok("unit", "submit", str(folder / "shop.service"))
        shop.ok("unit", "start", "shop")
        wait_for_rows(shop.data("h1"), 1)
        yield shop


def uploads_of(volume: Path) -> dict[str, tuple]:
    return {
        path.name: (path.read_bytes(), path.is_symlink(), path.stat().st_mode, path.stat().st_uid)
        for path in (volume / "uploads").iterdir()
    }


@pytest.mark.parametrize(("maker", "restorer"), DIRECTIONS)
def test_the_latest_backup_comes_back_whole(tmp_path: Path, maker: str, restorer: str) -> None:
    repository = str(tmp_path / "repository")
    with server(tmp_path / "lost", maker) as lost:
        uploads = lost.data("h1") / "uploads"
        uploads.mkdir()
        (uploads / "logo.png").write_bytes(os.urandom(300_000))
        os.chown(uploads / "logo.png", 33, 33)
        (uploads / "link").symlink_to("logo.png")
        lost.back_up(VOLUME, repository)
        (uploads / "später.txt").write_text("This is only in the second backup.")
        (uploads / "später.txt").chmod(0o640)
        lost.back_up(VOLUME, repository)
        expected = uploads_of(lost.data("h1"))
    with server(tmp_path / "new", restorer) as new:
        new.ok("volume", "restore", VOLUME, repository)
        wait_for_rows(new.data("h1"), 2)
        assert uploads_of(new.data("h1")) == expected
