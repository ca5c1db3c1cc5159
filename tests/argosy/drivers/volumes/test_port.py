"""Copies of volumes: everything that belongs to the data arrives, and nothing else is touched."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
from kernel.ports.protocols import Room, VolumeError

VOLUME = "/var/lib/shop/data"


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[tuple[MachineVolumes, MachineVolumes]]:
    """Two machines, of which the first has a volume."""
    loop = asyncio.new_event_loop()
    made = []
    for name in ("a", "b"):
        (tmp_path / name).mkdir()
        made.append(MachineVolumes(Engine("unix:///nowhere"), loop, str(tmp_path / name)))
    (tmp_path / "a/shop/data").mkdir(parents=True)
    yield made[0], made[1]
    for one in made:
        one.close()
    loop.close()


def copy(source: MachineVolumes, target: MachineVolumes, session: str = "copy") -> int:
    size, identity = source.send(VOLUME, session)
    assert target.receive(VOLUME, session, identity)
    while piece := source.read(session):
        target.write(session, piece)
    target.finish(session)
    return size


def test_modes_owners_links_and_holes_arrive(tmp_path: Path, machines: tuple[MachineVolumes, MachineVolumes]) -> None:
    """A link out of the volume stays a link: its target is not copied."""
    data, secret = tmp_path / "a/shop/data", tmp_path / "secret"
    secret.write_text("not yours")
    data.chmod(0o750)
    (data / "rows").write_bytes(os.urandom(5_000_000))
    (data / "rows").chmod(0o4640)
    os.link(data / "rows", data / "again")
    (data / "out").symlink_to(secret)
    (data / "folder").symlink_to(tmp_path)
    with (data / "sparse").open("wb") as file:
        file.truncate(200_000_000)
    if os.geteuid() == 0:
        os.chown(data / "rows", 1234, 4321)
    assert 5_000_000 <= copy(*machines) < 20_000_000
    copied = tmp_path / "b/shop/data"
    assert stat.S_IMODE(copied.stat().st_mode) == 0o750
    assert (copied / "rows").read_bytes() == (data / "rows").read_bytes()
    old, new = (data / "rows").stat(), (copied / "rows").stat()
    assert (new.st_mode, new.st_uid, new.st_gid, new.st_mtime_ns // 10**9, new.st_nlink) == (
        old.st_mode,
        old.st_uid,
        old.st_gid,
        old.st_mtime_ns // 10**9,
        2,
    )
    assert os.readlink(copied / "out") == str(secret) and (copied / "folder").is_symlink()
    assert (copied / "sparse").stat().st_size == 200_000_000 and (copied / "sparse").stat().st_blocks < 1000
    assert os.listdir(tmp_path / "b/shop") == ["data"]
    machines[0].delete(VOLUME)
    assert not data.exists() and secret.read_text() == "not yours"


def test_a_volume_that_is_a_link_is_refused(tmp_path: Path, machines: tuple[MachineVolumes, MachineVolumes]) -> None:
    """The user of a unit may have put it copied to have another directory read, or deleted."""
    (tmp_path / "a/shop/data").rmdir()
    (tmp_path / "other").mkdir()
    (tmp_path / "a/shop/data").symlink_to(tmp_path / "other")
    with pytest.raises(VolumeError, match="volume /var/lib/shop/data: Not a directory"):
        machines[0].send(VOLUME, "s")
    with pytest.raises(VolumeError):
        machines[0].delete(VOLUME)
    assert (tmp_path / "other").exists()


def test_other_data_is_not_overwritten(tmp_path: Path, machines: tuple[MachineVolumes, MachineVolumes]) -> None:
    """An empty directory does not count as data."""
    (tmp_path / "b/shop/data").mkdir(parents=True)
    copy(*machines)
    (tmp_path / "b/shop/data/rows").touch()
    with pytest.raises(VolumeError, match="there is other data in its place"):
        machines[1].receive(VOLUME, "t", "")


def test_machines_that_share_a_directory_copy_nothing(machines: tuple[MachineVolumes, MachineVolumes]) -> None:
    """As those of a local cluster do."""
    _, identity = machines[0].send(VOLUME, "s")
    assert not machines[0].receive(VOLUME, "s", identity)


def test_an_interrupted_copy_leaves_nothing_behind(
    tmp_path: Path, machines: tuple[MachineVolumes, MachineVolumes]
) -> None:
    """Partial data is discarded, and the next attempt starts from the beginning."""
    (tmp_path / "a/shop/data/rows").write_text("1")
    source, target = machines
    _, identity = source.send(VOLUME, "s")
    assert target.receive(VOLUME, "s", identity)
    target.write("s", source.read("s")[:700])
    with pytest.raises(VolumeError, match="could not be written: tar: Unexpected EOF"):
        target.finish("s")
    assert not (tmp_path / "b/shop/data").exists()
    copy(source, target)
    assert (tmp_path / "b/shop/data/rows").read_text() == "1"


def stage(source: MachineVolumes, target: MachineVolumes, room: Room) -> None:
    assert target.prepare(VOLUME, "op", room)
    source.send(VOLUME, "s")
    target.stage(VOLUME, "op", "s")
    while piece := source.read("s"):
        target.write("s", piece)
    target.finish("s")


def tree(folder: Path) -> dict[str, object]:
    """The mode of a directory, and its files."""
    files = {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*") if path.is_file()}
    return {"mode": stat.S_IMODE(folder.stat().st_mode), **files}


class PowerCut(BaseException):
    pass


def cut_power_at(monkeypatch: pytest.MonkeyPatch, renames: int) -> None:
    real, count = os.rename, itertools.count()

    def rename(*args, **kwargs) -> None:
        if next(count) == renames:
            raise PowerCut
        real(*args, **kwargs)

    monkeypatch.setattr(os, "rename", rename)


@pytest.mark.parametrize("then", ["switch", "undo"])
@pytest.mark.parametrize("renames", range(8))
def test_an_interrupted_switch_can_be_finished_or_undone(
    tmp_path: Path, machines, monkeypatch: pytest.MonkeyPatch, renames: int, then: str
) -> None:
    """At every rename; the next attempts are interrupted, too, after one rename each."""
    source, target = machines
    new, old = tmp_path / "a/shop/data", tmp_path / "b/shop/data"
    old.mkdir(0o710, parents=True)
    for folder, names in ((new, ("both", "new")), (old, ("both", "old"))):
        for name in names:
            (folder / name).write_text(f"{name} in {folder}")
    wanted = tree(new if then == "switch" else old)
    stage(source, target, Room(0, replaces=True))
    steps = {"switch": lambda: target.switch(VOLUME, "op", True), "undo": lambda: target.undo(VOLUME, "op")}
    with monkeypatch.context() as patch, contextlib.suppress(PowerCut):
        cut_power_at(patch, renames)
        steps["switch"]()
    for _ in range(10):
        with monkeypatch.context() as patch, contextlib.suppress(PowerCut):
            cut_power_at(patch, 1)
            steps[then]()
    target.clean(VOLUME, "op")
    assert tree(old) == wanted and os.listdir(old.parent) == ["data"]


@pytest.mark.parametrize("then", ["finish", "discard"])
@pytest.mark.parametrize("renames", range(9))
def test_replaced_data_comes_back_or_stays_kept_wherever_the_power_fails(
    tmp_path: Path, machines, monkeypatch: pytest.MonkeyPatch, renames: int, then: str
) -> None:
    def bring_back(operation: str) -> None:
        target.prepare(VOLUME, operation, Room(0, replaces=True))
        target.borrow(VOLUME, operation, "op")
        target.switch(VOLUME, operation, True)

    source, target = machines
    volume = tmp_path / "b/shop/data"
    volume.mkdir(0o710, parents=True)
    for folder, names in ((tmp_path / "a/shop/data", ("both", "wrong")), (volume, ("both", "right"))):
        for name in names:
            (folder / name).write_text(f"{name} in {folder}")
    right = tree(volume)
    stage(source, target, Room(0, replaces=True))
    target.switch(VOLUME, "op", True)
    wrong = tree(volume)
    with monkeypatch.context() as patch, contextlib.suppress(PowerCut):
        cut_power_at(patch, renames)
        bring_back("undo")
    if then == "discard":
        target.discard(VOLUME, "undo")
        assert tree(volume) == wrong and target.keeps(VOLUME, "op")
    bring_back("undo")
    assert tree(volume) == right and target.keeps(VOLUME, "undo") and not target.keeps(VOLUME, "op")
    target.delete(VOLUME)
    assert os.listdir(volume.parent) == []


def test_a_discarded_copy_leaves_the_machine_as_it_was(tmp_path: Path, machines) -> None:
    """Also after the switch; data that has appeared in its place meanwhile is not touched."""
    source, target = machines
    (tmp_path / "a/shop/data/rows").write_text("1")
    stage(source, target, Room(0))
    target.switch(VOLUME, "op", False)
    target.discard(VOLUME, "op")
    assert os.listdir(tmp_path / "b/shop") == []
    stage(source, target, Room(0))
    (tmp_path / "b/shop/data/theirs").write_text("2")
    with pytest.raises(VolumeError, match="there is other data in its place"):
        target.switch(VOLUME, "op", False)
    target.discard(VOLUME, "op")
    assert os.listdir(tmp_path / "b/shop") == ["data"] and os.listdir(tmp_path / "b/shop/data") == ["theirs"]


def test_a_volume_that_does_not_fit_is_refused(machines) -> None:
    with pytest.raises(VolumeError, match=r"needs 4096T, and \S+ are free"):
        machines[1].prepare(VOLUME, "op", Room(2**52))


def test_the_state_of_a_dynamic_user_moves(tmp_path: Path, machines) -> None:
    """systemd keeps it below private/, which only root may enter, and links to it."""
    source, target = machines
    (tmp_path / "a/private/shop").mkdir(parents=True)
    (tmp_path / "a/shop/data").rename(tmp_path / "a/private/shop/data")
    (tmp_path / "a/shop/data").symlink_to("../private/shop/data")
    (tmp_path / "a/shop/data/rows").write_text("1")
    stage(source, target, Room(0, is_private=True))
    target.switch(VOLUME, "op", False)
    target.clean(VOLUME, "op")
    source.delete(VOLUME)
    assert (tmp_path / "b/private/shop/data/rows").read_text() == "1"
    assert stat.S_IMODE((tmp_path / "b/private").stat().st_mode) == 0o700
    assert os.listdir(tmp_path / "a/shop") == os.listdir(tmp_path / "a/private/shop") == []


@pytest.mark.parametrize("name", ["/etc", "/var/lib", "/var/lib/../../etc", "/var/lib/shop/.", "../x", ""])
def test_a_name_cannot_lead_out_of_the_state_directories(machines, name: str) -> None:
    with pytest.raises(VolumeError, match="is not a volume: expected a name like pgdata"):
        machines[1].prepare(name, "op", Room(0))


AS_ANOTHER_USER = """
import asyncio, ctypes, os, sys
from kernel.ports.protocols import Room
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
source, target = (MachineVolumes(Engine("unix:///nowhere"), asyncio.new_event_loop(), root) for root in sys.argv[1:])
if os.geteuid() == 0:
    os.setresuid(1234, 1234, 1234)
    ctypes.CDLL(None).prctl(4, 1)  # PR_SET_DUMPABLE: /proc/self/fd is its own again
volume = "/var/lib/shop"
target.prepare(volume, "0123456789abcdef", Room(0, replaces=True))
source.send(volume, "s")
target.stage(volume, "0123456789abcdef", "s")
while piece := source.read("s"):
    target.write("s", piece)
target.finish("s")
target.switch(volume, "0123456789abcdef", True)
target.clean(volume, "0123456789abcdef")
source.delete(volume)
"""


def test_a_host_that_is_not_root_handles_directories_that_it_cannot_write() -> None:
    """The volume's parent, and read-only directories inside it."""
    with tempfile.TemporaryDirectory() as name:
        roots = [Path(name, machine) for machine in "ab"]
        for root in roots:
            (root / "shop/closed").mkdir(parents=True)
            (root / "shop/closed/rows").write_text(root.name)
            for path in (root / "shop", *(root / "shop").rglob("*")) if os.geteuid() == 0 else ():
                os.chown(path, 1234, 0)
        for path in (*roots, *(root / "shop/closed" for root in roots), Path(name)):
            path.chmod(0o555)
        subprocess.run([sys.executable, "-c", AS_ANOTHER_USER, *roots], check=True)
        assert os.listdir(roots[0] / "shop") == [] and os.listdir(roots[1] / "shop") == ["closed"]
        assert tree(roots[1] / "shop/closed") == {"mode": 0o555, "rows": "a"}
