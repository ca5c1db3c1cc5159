"""A file is replaced completely or not at all."""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path

import pytest

from kernel.util.atomic_file import AtomicFile, write_atomically


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "file").write_bytes(b"old")
    return tmp_path / "file"


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_readers_see_the_old_content_until_the_block_ends(path: Path) -> None:
    with AtomicFile(path, temporary=path.with_name("draft")) as file:
        file.write(b"new")
        file.flush()
        assert contents(path.parent) == {"file": b"old", "draft": b"new"}
    assert contents(path.parent) == {"file": b"new"}


def test_an_exception_in_the_block_changes_nothing(path: Path) -> None:
    with pytest.raises(KeyError), AtomicFile(path) as file:
        file.write(b"new")
        raise KeyError
    assert contents(path.parent) == {"file": b"old"}


def test_a_stale_temporary_file_does_not_determine_the_mode(path: Path) -> None:
    path.with_name("file.new").touch(0o644)
    write_atomically(path, b"secret", mode=0o600)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.parametrize("sync", [False, True])
def test_sync_flushes_the_content_before_the_rename(path: Path, monkeypatch: pytest.MonkeyPatch, sync: bool) -> None:
    seen = []
    monkeypatch.setattr(os, "fsync", lambda _: seen.append(contents(path.parent)))
    write_atomically(path, b"new", sync=sync)
    assert seen == ([{"file": b"old", "file.new": b"new"}] if sync else [])


def test_a_full_disk_changes_nothing_and_the_error_names_the_file(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match=f"No space left on device: '{path}'"):
        write_atomically(path, b"new", sync=True)
    assert contents(path.parent) == {"file": b"old"}
