"""Copies of a directory of the machine with the real rsync.  The engine is replaced by a list of containers."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.drivers.volumes import host_paths, port
from argosy.drivers.volumes.port import MachineVolumes
from argosy.drivers.volumes.search import search
from kernel.ports.findings import Question
from kernel.ports.protocols import Room, VolumeError

pytestmark = pytest.mark.skipif(shutil.which("rsync") is None, reason="apt-get install rsync")

#: A state directory stands in for a volume of the engine.
VOLUME = "/var/lib/copy"


@pytest.fixture
def containers() -> list[dict[str, Any]]:
    return []


@pytest.fixture
def volumes(tmp_path: Path, containers: list[dict[str, Any]]) -> Iterator[MachineVolumes]:
    for name in ("state", "host", "opt/data/base"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "opt/data/base/rows").write_text("first")
    engine = SimpleNamespace(call=lambda _, work: work(SimpleNamespace(containers=lambda: containers)))
    loop = asyncio.new_event_loop()
    made = MachineVolumes(engine, loop, str(tmp_path / "state"), tmp_path / "host")
    made.prepare(VOLUME, "op", Room(made.measure_path(str(tmp_path / "opt/data"))))
    yield made
    made.close()
    loop.close()


def test_the_last_pass_brings_what_was_written_during_the_first(volumes: MachineVolumes, tmp_path: Path) -> None:
    data, copy = tmp_path / "opt/data", tmp_path / "state/copy"
    data.chmod(0o700)
    (data / "postmaster.pid").touch()
    volumes.copy_path(VOLUME, "op", str(data), "", True, "")
    before = (data / "base/rows").stat()
    (data / "base/rows").write_text("later")
    os.utime(data / "base/rows", ns=(before.st_atime_ns, before.st_mtime_ns))
    (data / "postmaster.pid").unlink()
    for _ in range(2):  # another leader may repeat the steps
        volumes.copy_path(VOLUME, "op", str(data), "", False, "")
        volumes.switch(VOLUME, "op", replaces=False)
    assert (os.listdir(copy), (copy / "base/rows").read_text()) == (["base"], "later")
    assert copy.stat().st_mode & 0o777 == 0o700
    assert not host_paths.has_changed(tmp_path / "host", str(data))
    (data / "base/new").touch()
    assert host_paths.has_changed(tmp_path / "host", str(data))


def test_the_last_pass_fails_while_anything_uses_the_directory(
    volumes: MachineVolumes, tmp_path: Path, containers: list[dict[str, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    data = tmp_path / "opt/data"
    containers.append({"Names": ["/samba"], "Mounts": [{"Type": "bind", "Source": str(tmp_path / "opt")}]})
    with pytest.raises(VolumeError, match="is used by the container samba"):
        volumes.copy_path(VOLUME, "op", str(data), "", False, "")
    containers[0]["Mounts"][0]["Source"] = "/"
    monkeypatch.setattr(port, "copy_rest", lambda *_: (data / "by-cron").touch())
    with pytest.raises(VolumeError, match="was changed meanwhile"):
        volumes.copy_path(VOLUME, "op", str(data), "", False, "")
    assert not host_paths.was_copied(tmp_path / "host", str(data))


def test_files_and_system_directories_are_refused(volumes: MachineVolumes, tmp_path: Path) -> None:
    (tmp_path / "opt/link").symlink_to("/etc")
    for name, why in (("opt/data/base/rows", "not a directory"), ("opt/link", "system"), ("host", "Argosy's own")):
        with pytest.raises(VolumeError, match=why):
            volumes.measure_path(str(tmp_path / name))


def test_a_path_inside_a_copied_directory_is_known_to_be_stale(volumes: MachineVolumes, tmp_path: Path) -> None:
    volumes.copy_path(VOLUME, "op", str(tmp_path / "opt/data"), "", False, "")
    host_paths.note_target(tmp_path / "host", str(tmp_path / "opt/data"), VOLUME)
    (tmp_path / "opt/database").mkdir()
    client = SimpleNamespace(containers=lambda **_: [], volumes=lambda: {"Volumes": []})
    question = Question(paths=(str(tmp_path / "opt/data/base"), str(tmp_path / "opt/database")))
    found = search(SimpleNamespace(call=lambda _, work: work(client)), "cluster", question, tmp_path / "host").found
    assert [(one.was_copied, one.copies) for one in found.values()] == [(True, (VOLUME,)), (False, ())]
