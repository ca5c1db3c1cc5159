"""One file or folder is read from a backup, with the real restic."""

from __future__ import annotations

import io
import os
import tarfile
from collections.abc import Iterator

import pytest

from argosy.cli.commands.backups.fetch import save, target_of, write_archive
from kernel.ports.protocols import VolumeError

from . import test_integrity
from .machine import MIB, Machine, each_restic, machine, saved
from .restoring import Restores

__all__ = ["each_restic", "machine"]
pytestmark = test_integrity.pytestmark


def pieces(machine: Machine, path: str) -> Iterator[bytes]:
    return Restores(machine).archive(saved()[-1].id, path)


def fetch(machine: Machine, path: str) -> None:
    save(pieces(machine, path), target_of("shop.data", path, str(machine.folder / "here")))


def test_files_and_folders_arrive_whole_or_not_at_all(machine, each_restic):
    here = machine.folder / "here"
    here.mkdir()
    folder = machine.lib / "a/up loads/[é]*"
    (folder / "empty").mkdir(parents=True)
    (folder / "large").write_bytes(large := os.urandom(2 * MIB + 1))
    (folder / "large").chmod(0o640)
    os.utime(folder / "large", (1e9, 1e9))
    (folder / "nothing").touch()
    (folder / "link").symlink_to("large")
    assert machine.back_up() == 0
    for path in ("/up loads/[é]*/large", "/up loads/[é]*/nothing", "/up loads/[é]*/empty", "/up loads/[é]*", "/"):
        fetch(machine, path)
    for copy in (here, here / "[é]*", here / "shop.data/up loads/[é]*"):
        info = (copy / "large").stat()
        assert ((copy / "large").read_bytes(), info.st_mode & 0o777, info.st_mtime) == (large, 0o640, 1e9)
        assert not (copy / "nothing").read_bytes() and not os.listdir(copy / "empty")
    assert os.readlink(here / "[é]*/link") == "large"

    (here / "large").unlink()
    before = sorted(os.listdir(here))
    with pytest.raises(VolumeError, match="has no /up;"):
        fetch(machine, "/up")
    with pytest.raises(VolumeError, match="is a symlink"):
        fetch(machine, "/up loads/[é]*/link")
    test_integrity.flip(test_integrity.largest(machine.folder / "repository"), MIB)
    with pytest.raises(VolumeError, match="could not be fetched"):
        fetch(machine, "/up loads/[é]*/large")
    assert sorted(os.listdir(here)) == before


def test_an_archive_has_the_owners_and_is_printed_only_when_whole(machine):
    def owners(path: str) -> dict[str, int]:
        write_archive(pieces(machine, path), output := io.BytesIO())
        with tarfile.open(fileobj=io.BytesIO(output.getvalue())) as archive:
            return {member.name: member.uid for member in archive}

    folder = machine.lib / "a/2024/é"
    folder.mkdir(parents=True)
    (folder / "logo").write_bytes(os.urandom(2 * MIB))
    os.chown(folder, 32, 32)
    os.chown(folder / "logo", 33, 33)
    assert machine.back_up() == 0
    assert owners("/2024/é") == {"é": 32, "é/logo": 33}
    assert owners("/2024/é/logo") == {"logo": 33}
    assert owners("/") == {"2024": 0, "2024/é": 32, "2024/é/logo": 33}
    test_integrity.flip(test_integrity.largest(machine.folder / "repository"), MIB)
    with pytest.raises(VolumeError):
        write_archive(pieces(machine, "/2024"), output := io.BytesIO())
    assert not output.getvalue()
