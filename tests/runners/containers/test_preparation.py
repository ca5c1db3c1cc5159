"""The parts of a container's preparation that need no engine."""

from __future__ import annotations

from pathlib import Path

import pytest

from fleet.container.arguments import ContainerRun, ImageSource, Preparation
from runners.containers import owners
from runners.containers.engine import Engine
from runners.containers.preparation import Preparer

from ...fleet.container.requests import load, start

ACCOUNTS = {
    "/etc/passwd": "broken\nroot:x:0:0\napp:x:70:71::/:/bin/sh\nhuge:x:99999999999:1",
    "/etc/group": "staff:x:50:",
}


@pytest.mark.parametrize(
    ("user", "ids"),
    [("", (0, 0)), ("app", (70, 71)), ("70", (70, 71)), ("5", (5, 0)), ("app:staff", (70, 50)), ("5:6", (5, 6))],
)
def test_the_ids_of_a_user(user: str, ids: tuple[int, int]) -> None:
    assert owners.ids_of(user, ACCOUNTS.__getitem__) == ids


@pytest.mark.parametrize("user", ["nobody", "huge", "app:wheel"])
def test_an_unknown_name_fails_the_start(user: str) -> None:
    with pytest.raises(OSError, match="the image has no"):
        owners.ids_of(user, ACCOUNTS.__getitem__)


def test_a_directory_of_the_system_is_refused_also_behind_a_link(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "system").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "system")
    monkeypatch.setattr(owners, "_SYSTEM", {str((tmp_path / "system").resolve())})
    with pytest.raises(OSError, match="a directory of the system"):
        owners.chown_tree(str(tmp_path / "link"), 1, 1, lambda: None)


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
