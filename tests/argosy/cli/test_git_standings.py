"""What real repositories say about the paths in a mount."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from argosy.cli.files.git_standings import Repositories
from argosy_core.rules.files.local_changes import Standing

from ...sim.apps.data.test_local_files import commit
from ..drivers.containers.test_volume_sync import write


@pytest.fixture(autouse=True)
def without_the_users_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)


def standings(project: Path, mount: str, *paths: bytes) -> list[Standing]:
    return list(Repositories(project).standings(project / mount, paths).values())


@pytest.mark.parametrize("name", [b"[a].log", b":(glob)a.log", b"new\nline.log", b"\xff.log", b"cache/", b"cache/a/b"])
def test_any_absent_path_can_be_ignored(tmp_path: Path, name: bytes) -> None:
    write(tmp_path, {"a.log": ""})
    commit(tmp_path)
    write(tmp_path, {".gitignore": "*.log\ncache/"})
    assert standings(tmp_path, ".", name, b"a.log", b"new") == [Standing.IGNORED, Standing.TRACKED, Standing.UNTRACKED]


def test_a_repository_that_has_nothing_of_the_project_is_none(tmp_path: Path) -> None:
    write(tmp_path, {"shared/main": "", "site/compose.yaml": ""})
    commit(tmp_path)
    write(tmp_path, {"shop/data/users": ""})
    assert standings(tmp_path / "shop", "data", b"users") == [Standing.WITHOUT_GIT]
    assert standings(tmp_path / "site", "../shared", b"main", b"gone") == [Standing.TRACKED, Standing.UNTRACKED]


def test_a_repository_inside_a_mount_decides_unless_it_is_ignored(tmp_path: Path) -> None:
    write(tmp_path, {".gitignore": "wiki/"})
    commit(tmp_path)
    for name in ("wiki", "plugin"):
        write(tmp_path / "data" / name, {"page": ""})
        commit(tmp_path / "data" / name)
    assert standings(tmp_path, "data", b"wiki/page", b"plugin/page") == [Standing.IGNORED, Standing.TRACKED]


def test_a_mount_may_be_a_link(tmp_path: Path) -> None:
    project = tmp_path / "shop"
    write(project, {".gitignore": "/data\n*.local", "src/main": "", "src/a.ini": "", "a.local": ""})
    write(tmp_path, {"elsewhere/users": ""})
    for name, goal in {"data": "../elsewhere", "code": "src", "a.ini": "src/a.ini", "b.ini": "a.local"}.items():
        (project / name).symlink_to(goal)
    commit(project)
    assert standings(project, "data", b"users") + standings(project, "b.ini", b"") == [Standing.IGNORED] * 2
    assert standings(project, "code", b"main") + standings(project, "a.ini", b"") == [Standing.TRACKED] * 2


def test_a_damaged_repository_vouches_for_nothing(tmp_path: Path) -> None:
    write(tmp_path, {"data/main": ""})
    commit(tmp_path)
    (tmp_path / ".git/index").write_text("damaged")
    repositories = Repositories(tmp_path)
    assert repositories.standings(tmp_path / "data", [b"main"]) == {b"main": Standing.UNKNOWN}
    assert repositories.failure.startswith("git says: ")
