"""The copy of a directory that changes between passes."""

from __future__ import annotations

import mmap
import os
import random
import shutil
import socket
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.drivers.backup import capture
from argosy.drivers.backup.mirror import BLOCK_BYTES, TREE, Mirror, Pass
from argosy.drivers.backup.processes import mapped_inodes
from argosy.drivers.backup.tree import Entry, walk

RECENT = Pass(3600)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    (tmp_path / "source").mkdir()
    return tmp_path / "source"


@pytest.fixture
def mirror(source: Path) -> Iterator[Mirror]:
    folders = [os.open(path, os.O_DIRECTORY) for path in (source, source.parent)]
    yield Mirror(*folders, lambda: None)
    for folder in folders:
        os.close(folder)


def described(root: Path) -> dict[Path, tuple]:
    found, first = {}, {}
    for path in sorted([root, *root.rglob("*")]):
        info, name = path.lstat(), path.relative_to(root)
        content = os.readlink(path) if path.is_symlink() else path.read_bytes() if path.is_file() else None
        attributes = {} if path.is_symlink() else {key: os.getxattr(path, key) for key in os.listxattr(path)}
        same = first.setdefault(info.st_ino, name) if stat.S_ISREG(info.st_mode) else None
        found[name] = info.st_mode, info.st_uid, info.st_gid, info.st_mtime_ns, content, attributes, same
    return found


def change(root: Path, rng: random.Random) -> None:
    one, other = (root.joinpath(*rng.choices(("a", "b", "c\n\udcff"), k=rng.randint(1, 2))) for _ in "12")

    def write() -> None:
        with open(os.open(one, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW), "wb") as file:
            file.seek(rng.randrange(4 * BLOCK_BYTES))
            file.write(rng.randbytes(rng.choice((1, BLOCK_BYTES))))

    changes = (
        *[write] * 4,
        one.mkdir,
        one.unlink,
        lambda: one.is_dir() and shutil.rmtree(one),
        lambda: one.rename(other),
        lambda: os.link(one, other),
        lambda: one.symlink_to("nowhere"),
        lambda: os.mkfifo(one),
        lambda: os.truncate(one, rng.choice((0, 5, 5 * BLOCK_BYTES))),
        lambda: one.chmod(rng.choice((0o700, 0o4755))),
        lambda: os.lchown(one, rng.randrange(9), 7),
        lambda: os.setxattr(one, "user.note", rng.randbytes(3)),
    )
    with suppress(OSError):
        rng.choice(changes)()


@pytest.mark.parametrize("seed", range(25))
def test_the_copy_equals_its_source_after_any_changes(source: Path, mirror: Mirror, seed: int) -> None:
    """They also happen in the middle of files that are being copied."""
    rng = random.Random(seed)
    for _ in range(8):
        for _ in range(15):
            change(source, rng)
        mirror.update(Pass(3600, check=lambda: change(source, rng)))
        mirror.prune()
    mirror.update(RECENT)
    assert mirror.update(RECENT) == ""
    mirror.finish()
    assert described(source.parent / TREE) == described(source)


def test_a_new_file_is_read_once_and_keeps_its_zeros_as_holes(source: Path, mirror: Mirror) -> None:
    content = os.urandom(8 * BLOCK_BYTES) + bytes(8 * BLOCK_BYTES + 5)
    (source / "db").write_bytes(content)
    before = int(Path("/proc/self/io").read_text().split()[1])
    mirror.update(RECENT)
    assert int(Path("/proc/self/io").read_text().split()[1]) - before < 1.5 * len(content)
    mirror.finish()
    copy = source.parent / TREE / "db"
    assert copy.read_bytes() == content and copy.stat().st_blocks * 512 < 10 * BLOCK_BYTES


@pytest.mark.parametrize(("has_arrived", "passes"), [(False, 1), (True, 2)])
def test_passes_before_the_pause_end_once_they_cannot_shorten_it(
    source: Path, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, has_arrived: bool, passes: int
) -> None:
    (source / "db").write_bytes(os.urandom(BLOCK_BYTES))
    mirror.update(RECENT)
    if has_arrived:
        (source / "film").write_bytes(os.urandom(8 * BLOCK_BYTES))
    made = []
    monkeypatch.setattr(capture, "SHORT_S", 0.0)
    monkeypatch.setattr(capture, "WRITE_S", 3600.0)
    monkeypatch.setattr(mirror, "prune", lambda: made.append(1))
    capture._catch_up({"data": mirror})
    assert len(made) == passes


@pytest.mark.parametrize(("age", "passes"), [(0, 1), (15, 3)])
def test_passes_go_on_if_that_spares_the_pause_a_finished_upload(
    source: Path, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, age: int, passes: int
) -> None:
    (source / "film").write_bytes(os.urandom(8 * BLOCK_BYTES))
    written = (source / "film").stat().st_ctime
    made = []

    def now() -> float:
        return written + age + 9 * len(made)

    for module in ("capture", "mirror"):
        monkeypatch.setattr(f"argosy.drivers.backup.{module}.time", SimpleNamespace(time=now, monotonic=now))
    mirror.update(Pass(capture.WRITE_S))
    monkeypatch.setattr(mirror, "prune", lambda: made.append(1))
    capture._catch_up({"data": mirror})
    assert len(made) == passes
    assert bool(mirror.recurring_bytes) == (passes == 1)


def test_a_write_through_a_mapping_that_has_ended_is_copied(source: Path, mirror: Mirror) -> None:
    """Only the first write to a page sets the file's time."""
    (source / "db").write_bytes(b"000")
    with (source / "db").open("r+b") as file, mmap.mmap(file.fileno(), 3) as memory:
        memory[:] = b"old"
        mirror.update(Pass(0, mapped_inodes([os.getpid()])))
        memory[:] = b"new"
    assert mirror.update(Pass(0)) == "./db"
    mirror.finish()
    assert (source.parent / TREE / "db").read_bytes() == b"new"


def test_only_changed_files_are_read_again_also_if_their_time_was_put_back(source: Path, mirror: Mirror) -> None:
    for name in ("same", "changed"):
        (source / name).write_text("old")
    mirror.update(Pass(0))
    before, blocks = (source / "changed").stat(), []
    while (source / "changed").stat().st_ctime_ns == before.st_ctime_ns:
        (source / "changed").write_text("new")
    os.utime(source / "changed", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert mirror.update(Pass(0, check=lambda: blocks.append(1))) == "./changed"
    assert len(blocks) == 1


def test_holes_stay_and_links_and_sockets_are_not_opened(
    source: Path, mirror: Mirror, monkeypatch: pytest.MonkeyPatch
) -> None:
    (source / "sparse").write_text("head")
    os.truncate(source / "sparse", 2**40)
    (source / "link").symlink_to(source.parent)
    monkeypatch.chdir(source)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
    mirror.update(RECENT)
    mirror.finish()
    copy = source.parent / TREE
    assert sorted(os.listdir(copy)) == ["link", "sparse"] and (copy / "link").is_symlink()
    assert (copy / "sparse").stat().st_size == 2**40 and (copy / "sparse").stat().st_blocks * 512 <= BLOCK_BYTES


def test_a_mapped_file_that_has_lost_its_first_name_is_read_again(source: Path, mirror: Mirror) -> None:
    (source / "new").write_bytes(b"000")
    with (source / "new").open("r+b") as file, mmap.mmap(file.fileno(), 3) as memory:
        os.link(source / "new", source / "db")
        (source / "new").unlink()
        for content in (b"old", b"new"):
            memory[:] = content
            mirror.update(Pass(0, mapped_inodes([os.getpid()])))
    mirror.finish()
    assert (source.parent / TREE / "db").read_bytes() == b"new"


@pytest.mark.parametrize("is_link", [False, True])
def test_what_replaces_an_entry_during_a_pass_is_not_opened(
    source: Path, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, is_link: bool
) -> None:
    """The pipe stands for a device, which a container may create but not open."""
    path = source / "entry"
    path.symlink_to("nowhere") if is_link else path.touch()
    os.mkfifo(pipe := source.parent / "pipe")

    def replacing(folder: int) -> Iterator[Entry]:
        for entry in walk(folder):
            if entry.name == path.name:
                pipe.rename(path)
            yield entry

    def close_unread(file: int, close=os.close) -> None:
        if path.is_fifo():
            with pytest.raises(OSError, match="No such device"):  # it has no reader
                os.open(path, os.O_WRONLY | os.O_NONBLOCK)
        close(file)

    with monkeypatch.context() as patch:
        patch.setattr("argosy.drivers.backup.mirror.walk", replacing)
        patch.setattr(os, "close", close_unread)
        assert mirror.update(RECENT) == "./entry"
    mirror.update(RECENT)
    mirror.finish()
    assert described(source.parent / TREE) == described(source)


def test_zeros_replace_old_bytes_and_a_parted_link_keeps_its_own(source: Path, mirror: Mirror) -> None:
    for name in ("zeros", "hole", "linked"):
        (source / name).write_bytes(b"x" * 3 * BLOCK_BYTES)
    os.link(source / "linked", source / "parted")
    mirror.update(RECENT)
    (source / "zeros").write_bytes(bytes(3 * BLOCK_BYTES))
    for size in (0, 3 * BLOCK_BYTES):
        os.truncate(source / "hole", size)
    (source / "parted").unlink()
    (source / "parted").write_text("new")
    mirror.update(RECENT)
    mirror.finish()
    assert described(source.parent / TREE) == described(source)
