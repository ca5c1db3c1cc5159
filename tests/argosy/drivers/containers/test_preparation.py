"""The parts of a container's preparation that need no engine."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.calls import CALLS_AT_ONCE, EngineCalls
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.containers.mounts import owners, paths
from argosy.drivers.containers.preparation import Preparer
from argosy_core.rules.container.accounts import ids_of
from argosy_core.rules.container.arguments import ContainerRun, ImageSource, Preparation

from ....argosy_core.rules.container.requests import load, start

ACCOUNTS = {
    "/etc/passwd": "broken\nroot:x:0:0\napp:x:70:71::/:/bin/sh\nhuge:x:99999999999:1",
    "/etc/group": "staff:x:50:",
}


@pytest.mark.parametrize(
    ("user", "ids"),
    [("", (0, 0)), ("app", (70, 71)), ("70", (70, 71)), ("5", (5, 0)), ("app:staff", (70, 50)), ("5:6", (5, 6))],
)
def test_the_ids_of_a_user(user: str, ids: tuple[int, int]) -> None:
    assert ids_of(user, ACCOUNTS.__getitem__) == ids


@pytest.mark.parametrize("user", ["nobody", "huge", "app:wheel"])
def test_an_unknown_name_fails_the_start(user: str) -> None:
    with pytest.raises(OSError, match="the image has no"):
        ids_of(user, ACCOUNTS.__getitem__)


def test_a_directory_of_the_system_is_refused_also_behind_a_link(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "system").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "system")
    monkeypatch.setattr(paths, "SYSTEM", {str(tmp_path), str(tmp_path / "system")})
    with pytest.raises(OSError, match="a directory of the system"):
        owners.chown_tree(str(tmp_path / "link"), 1, 1, lambda: None)


@pytest.mark.parametrize("path", ["mounted/link", "mounted/link/inner", "trusted"])
def test_a_link_that_root_in_a_container_may_have_made_is_not_followed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    monkeypatch.setattr(paths, "SYSTEM", {str(tmp_path)})
    (tmp_path / "other/inner").mkdir(parents=True)
    (tmp_path / "mounted").mkdir()
    (tmp_path / "mounted/link").symlink_to("../other")
    (tmp_path / "trusted").symlink_to("mounted/link")
    with pytest.raises(OSError, match="does not follow a symbolic link"):
        owners.chown_tree(f"{tmp_path}/{path}", 1, 1, lambda: None)
    with pytest.raises(OSError, match="does not follow a symbolic link"):
        paths.make_directory(f"{tmp_path}/{path}/new", 0o777)
    assert [found.name for found in (tmp_path / "other").rglob("*")] == ["inner"]


def test_a_link_that_appears_after_the_check_is_not_followed(tmp_path: Path) -> None:
    real = paths.resolved(f"{tmp_path}/a/b")
    (tmp_path / "a").symlink_to(tmp_path)
    with pytest.raises(NotADirectoryError), paths.parent_of(real):
        pass


def test_every_entry_of_a_tree_is_visited_and_no_link_is_entered(tmp_path: Path) -> None:
    for folder in ("data/a", "other/b"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "data/a/link").symlink_to(tmp_path / "other")
    visits: list[None] = []
    owners.chown_tree(f"{tmp_path}/data/", os.geteuid(), os.getegid(), lambda: visits.append(None))
    assert len(visits) == 2


def test_a_volume_without_a_path_is_not_taken_for_the_working_directory() -> None:
    with pytest.raises(OSError, match="not an absolute path"):
        paths.resolved("")


def test_long_work_leaves_the_calls_of_other_units_free() -> None:
    async def scenario() -> int:
        calls, done = EngineCalls(Engine("unix:///none"), asyncio.get_running_loop()), threading.Event()
        long = [calls.call_long(f"u{number}", done.wait) for number in range(CALLS_AT_ONCE)]
        try:
            return await asyncio.wait_for(calls.call("other", lambda: 1), 60)
        finally:
            done.set()
            await asyncio.gather(*long)

    assert asyncio.run(scenario()) == 1


def test_the_directories_of_the_service_are_created(tmp_path: Path) -> None:
    run = start(load("[Service]\nStateDirectory=a\nStateDirectoryMode=0710"))
    assert run.preparation.directories == (("/var/lib/a", 0o710),)
    here = Preparation(directories=((f"{tmp_path}/a/b", 0o710),))
    Preparer(Engine(f"unix://{tmp_path}/none"), ContainerRun({}, run.source, preparation=here), {}).prepare()
    assert (tmp_path / "a/b").stat().st_mode & 0o777 == 0o710


def test_owners_are_not_set_for_a_remote_engine() -> None:
    run = ContainerRun({}, ImageSource("a", "never", 0, 0, None), preparation=Preparation(chowned=("/a",)))
    with pytest.raises(ValueError, match="is remote"):
        Preparer(Engine("tcp://127.0.0.1:1"), run, {}).prepare()
