"""The folders of shipped files on a real disk."""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from pathlib import Path

from argosy.cli.files.sources import packed, read_source
from argosy.drivers.units.shipped_files import ShippedFiles
from argosy_core.rules.files import archive
from argosy_core.rules.files.layout import Delivery, Done
from argosy_core.rules.unitfile.directives.files import ShippedFile

UNIT = "web@a:b.service"


def result(begin: Callable[[Done], None]) -> object:
    future: Future[object] = Future()
    begin(lambda value, error: future.set_result(error or value))
    return future.result(60)


def test_a_folder_arrives_as_it_was_and_is_trusted_only_until_a_reboot(tmp_path: Path) -> None:
    source = tmp_path / "site"
    (source / "empty").mkdir(parents=True)
    (source / os.fsdecode(b"caf\xe9")).write_bytes(b"\0\xff")
    (source / "run").touch(0o700)
    (source / "link").symlink_to("/nowhere")
    data = packed(read_source(source))
    version = f"shop/{archive.digest_of(len(data), [archive.hash_of(data)])}"
    delivery = Delivery(((ShippedFile("site", "in/here"), version),))

    with closing(ShippedFiles(tmp_path / "files", "boot-1")) as folders:
        assert "does not match" in str(result(partial(folders.write, UNIT, delivery, {version: [data + b"x"]})))
        assert result(partial(folders.has, UNIT, delivery)) is False
        assert result(partial(folders.write, UNIT, delivery, {version: [data]})) is True
        assert result(partial(folders.has, UNIT, delivery)) is True
        path = Path(folders.path(UNIT))
        assert packed(read_source(path / "in/here")) == data and path.parent.stat().st_mode & 0o777 == 0o700

    with closing(ShippedFiles(tmp_path / "files", "boot-2")) as folders:
        folders.sweep([UNIT])
        assert result(partial(folders.has, UNIT, delivery)) is False and path.exists()
        folders.sweep([])
        assert result(partial(folders.has, UNIT, delivery)) is False and not path.exists()
