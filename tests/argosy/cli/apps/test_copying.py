"""``app cp`` from the client to the engine, with a stand-in for that and for the connection."""

from __future__ import annotations

import gzip
import io
import os
import queue
import socket
import tarfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from argosy.cli.apps.copying import Copier
from argosy.drivers.containers.access import channels
from argosy_core.rules.sessions import Copy, PathKind

from .test_unpacking import archive

WHOLE = archive(("top/file", tarfile.REGTYPE, ""))
COPIER = Copier(Mock(), Mock(), False, False)


def upload(data: bytes, end: Callable[[socket.socket], None] = lambda one: one.shutdown(socket.SHUT_WR)) -> bytes:
    """What the engine gets; nothing if this raises."""
    got, sockets, client = bytearray(), queue.Queue[socket.socket](), Mock()
    client.put = lambda *_, data, **__: got.extend(b"".join(data)) or Mock()
    with ThreadPoolExecutor(1) as thread:
        engine = Mock(call=lambda _, work: work(client))
        done = thread.submit(channels.copy, engine, "web", Copy("write", "/www"), sockets.put)
        with sockets.get() as ours:
            ours.sendall(data)
            end(ours)
            assert not (done.exception() and got)
    done.result()
    return bytes(got)


def test_only_a_complete_upload_reaches_the_engine() -> None:
    for data in (WHOLE, gzip.compress(WHOLE)):
        assert upload(data) == data
    with pytest.raises(OSError, match="nothing was changed"):
        upload(WHOLE[:1026])
    with pytest.raises(OSError, match="nothing was changed"):
        upload(WHOLE, socket.socket.close)


def test_an_upload_does_not_fill_the_disk_of_the_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fstatvfs", lambda _: Mock(f_bavail=1, f_frsize=4096))
    with pytest.raises(OSError, match="free space"):
        upload(WHOLE)


def test_a_file_that_cannot_be_read_to_its_end_replaces_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def relay(*given: Any) -> None:
        with open(given[4], "rb", closefd=False) as pipe:
            arrived.append(upload(pipe.read()))

    def fail(_: object, target: io.BufferedWriter, *__: object, **___: object) -> None:
        target.write(bytes(2048))  # like the end of an archive
        raise OSError("bad sector")

    arrived: list[bytes] = []
    (file := tmp_path / "file").write_bytes(bytes(4096))
    monkeypatch.setattr(Copier, "_stat", lambda _, path: PathKind("folder", path, True))
    monkeypatch.setattr(Copier, "_relay", relay)
    COPIER.upload(str(file), "/www")
    monkeypatch.setattr(tarfile, "copyfileobj", fail)
    with pytest.raises(OSError, match="bad sector"):
        COPIER.upload(str(file), "/www")
    assert len(arrived) == 1


def test_a_link_that_one_download_brings_does_not_lead_the_next(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (private := tmp_path / "private").mkdir()
    link = tarfile.TarInfo("top")
    link.type, link.linkname = tarfile.SYMTYPE, str(private)
    data = link.tobuf() + bytes(1024)
    monkeypatch.setattr(Copier, "_stat", lambda _, path: PathKind("folder", path, True))
    monkeypatch.setattr(Copier, "_relay", lambda *given: given[-1]("stdout", data))
    COPIER.download("/top", f"{tmp_path}/plain")
    COPIER.download("/top", f"{tmp_path}/slash/")
    data = WHOLE
    with pytest.raises(OSError, match="is a link"):
        COPIER.download("/top", f"{tmp_path}/plain")
    COPIER.download("/top", f"{tmp_path}/slash/")
    assert not list(private.iterdir())
    COPIER.download("/top", f"{tmp_path}/plain/")
    COPIER.download("/top", f"{tmp_path}/new/")
    assert (private / "top/file").read_text() == (tmp_path / "new/file").read_text() == "new"
