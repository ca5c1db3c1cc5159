"""What a container writes to a single shipped file stays on its machine."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.units.shipped_files import ShippedFiles
from argosy_core.rules.files import archive, sync
from argosy_core.rules.files.layout import Delivery
from argosy_core.rules.unitfile.directives.files import WRITABLE, ShippedFile


@pytest.fixture
def folders(tmp_path: Path) -> Iterator[ShippedFiles]:
    with closing(ShippedFiles(tmp_path / "files", "boot-1")) as made:
        yield made


def result(method: Callable[..., None], *arguments: object) -> Any:
    future = Future[Any]()
    method(*arguments, lambda value, error: future.set_exception(error) if error else future.set_result(value))
    return future.result(60)


def start(folders: ShippedFiles, text: str, unit: str = "web", owner: str = "shop", mount: str = WRITABLE) -> Path:
    """The file that a container of a release with this text mounts."""
    data = archive.pack([archive.Entry(b"", archive.Kind.FILE, text.encode())])
    version = f"{owner}/{archive.digest_of(len(data), [archive.hash_of(data)])}"
    delivery = Delivery(((ShippedFile("config.json", "/config.json", mount=mount), version),), is_container=True)
    result(folders.write, unit, delivery, {version: [data]})
    return Path(folders.path(unit), "0")


def conflicts(folders: ShippedFiles, text: str) -> list[bool]:
    return [one.is_conflict for one in result(folders.written, "shop", {"config.json": sync.digest_of(text.encode())})]


def test_writes_outlive_a_stop_and_a_reboot(folders: ShippedFiles, tmp_path: Path) -> None:
    start(folders, "one").write_text("written")
    folders.drop("web")
    assert start(folders, "one").read_text() == "written"
    with closing(ShippedFiles(tmp_path / "files", "boot-2")) as rebooted:
        rebooted.sweep(())
        assert start(rebooted, "one").read_text() == "written"
        assert conflicts(rebooted, "one") == [False]


def test_a_purge_keeps_and_names_only_written_files(tmp_path: Path) -> None:
    shared = tmp_path / "var/lib/argosy-files"
    shared.parent.mkdir(parents=True)
    with closing(ShippedFiles(shared / "host", "boot-1")) as folders:
        start(folders, "one").write_text("written")
        start(folders, "as shipped", "other", "blog")
        folders.clear()
    postrm = (Path(__file__).parents[3] / "deploy/debian/postrm").read_text()
    confined = re.sub(r" /(?!dev/)", f" {tmp_path}/", postrm)
    said = subprocess.run(["sh", "-c", confined, "postrm", "purge"], capture_output=True, text=True, check=True)
    assert [path.read_text() for path in shared.rglob("*") if path.is_file()] == ["written"]
    assert f"{shared}/host-written is kept" in said.stdout


def test_a_file_counts_as_written_until_a_release_has_its_content(folders: ShippedFiles) -> None:
    def has_written(owner: str = "shop") -> bool:
        return bool(result(folders.has_written, {"config.json": owner}))

    file = start(folders, "one")
    assert not has_written()
    file.write_text("written")
    assert has_written() and not has_written("blog")
    start(folders, "written")
    assert not has_written()


def test_an_edit_is_a_conflict_until_both_have_the_same(folders: ShippedFiles) -> None:
    start(folders, "one").write_text("written")
    file = start(folders, "two")
    assert (file.read_text(), conflicts(folders, "two")) == ("written", [True])
    file.write_text("two")
    assert not conflicts(folders, "two")
    assert [start(folders, text).read_text() for text in ("two", "three")] == ["two", "three"]


def test_only_the_writers_of_one_application_share_the_file(folders: ShippedFiles) -> None:
    others = [start(folders, "one", "a"), start(folders, "one", "b", "blog"), start(folders, "one", "c", mount="")]
    start(folders, "one").write_text("written")
    assert [file.read_text() for file in others] == ["written", "one", "one"]


def test_what_an_old_instance_writes_during_an_update_is_kept(folders: ShippedFiles) -> None:
    old, new = start(folders, "one", "old"), start(folders, "two")
    assert (old.read_text(), new.read_text()) == ("one", "two")
    old.write_text("last words")
    folders.drop("old")
    assert start(folders, "two").read_text() == "last words"


def test_a_file_that_nobody_writes_leaves_nothing_behind(folders: ShippedFiles, tmp_path: Path) -> None:
    start(folders, "one").chmod(0o600)
    assert start(folders, "two").read_text() == "two"
    folders.drop("web")
    assert not conflicts(folders, "three")
    assert not list(tmp_path.iterdir())
