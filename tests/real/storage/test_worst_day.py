"""An application with a gigabyte of files moves in from Compose, and survives a bad release, wrong restores and the loss
of its cluster.  All settings are the defaults."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

from ..network.site import Site
from .album import PHOTOS, ROWS, Album, argosy, prepare
from .site import missing, storage_site

pytestmark = [
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(missing()), reason=missing()),
    pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic"),
]
SIZE, FILES = 1 << 30, 4096


def follow(site: Site, output: str, pattern: str) -> str:
    """Run the command that an output recommends."""
    found = re.search(rf"'argosy ({pattern}[^']*)'", output)
    assert found, output
    return argosy(site, *shlex.split(found[1]))


def failed_releases(site: Site) -> list[dict[str, str]]:
    problems = json.loads(site.argosy("doctor", "--json").stdout)["problems"]
    return [one for one in problems if one["id"].startswith("release-failed")]


def move_in(album: Album) -> None:
    album.write()
    plan = album.project.run(1, "plan", "--push")
    assert "stop it before you deploy" in plan and "pushed as" in plan and "is copied into album.photos" in plan
    assert "stop it first" in album.project.run(1, "deploy")
    album.write()
    album.compose("stop")
    assert "pushed as" not in album.project.deploy()
    assert {row["volume"]: row["kind"] for row in album.site.json("volume", "list")} == {ROWS: "block", PHOTOS: "block"}
    album.check()


def undo_a_bad_release(album: Album) -> None:
    album.write()
    output = album.project.run(1, "deploy", VERSION="2")
    assert "release 2 of album is live, but does not work" in output and "was rolled back" not in output
    assert [one["fix"] for one in failed_releases(album.site)] == ["argosy app rollback album --data --before 2"]
    assert "all writes since" in follow(album.site, output, "app rollback album --data --before 2")
    assert album.project.status()["state"] == "running" and not failed_releases(album.site)
    album.check()


def undo_wrong_restores(album: Album, repository: str) -> None:
    site = album.site
    argosy(site, "app", "backup", "album", repository)
    saved, (backup,) = len(album.acknowledged), site.json("app", "backups", "album")
    album.write()

    output = argosy(site, "volume", "restore", ROWS, "--snapshot", backup["snapshot"])
    album.check(saved)
    follow(site, output, f"volume restore {ROWS}")
    album.write()  # without a restart, it would use the numbers of these photos again
    album.check()

    output = argosy(site, "volume", "restore", PHOTOS, "--snapshot", backup["volumes"][ROWS])
    assert "another volume's data" in output and album.request("archive")["files"] == 0
    follow(site, output, f"volume restore {PHOTOS}")
    album.write()
    album.check()


def test_no_acknowledged_write_is_lost_on_the_worst_day(tmp_path: Path) -> None:
    repository = str(tmp_path / "repository")
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    with storage_site(tmp_path / "old", size="10G", network="routes") as site:
        prepare(site)
        album = Album(site, SIZE, FILES)
        move_in(album)
        undo_a_bad_release(album)
        undo_wrong_restores(album, repository)
        argosy(site, "app", "backup", "album")
    with storage_site(tmp_path / "new", size="6G", network="routes") as album.site:
        prepare(album.site)
        argosy(album.site, "app", "restore", "album", repository)
        album.host = album.site.container("album-web")[0].address
        assert {row["kind"] for row in album.site.json("volume", "list")} == {"block"}
        album.write()
        album.check()
    shutil.rmtree(repository)
