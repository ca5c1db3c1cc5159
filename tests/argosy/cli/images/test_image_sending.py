"""Built images are taken from the engine at the same time, within limits, and pushed together."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import contextmanager
from contextvars import Context
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from argosy.cli.images import docker, programs, sending
from argosy.cli.images.archive import open_archive
from argosy.cli.images.builds import Build
from argosy.cli.images.push import Outcome, Parcel
from argosy.drivers.machine import processes
from argosy_core.rules.unitfile.container.build_file import BuildFile

from ....image_archives import MIB, write_archive
from ....mock_session import mock_session
from ....waiting import PATIENCE_S, wait_until


def built(name: str, *layers: str, size: int = 1) -> Build:
    about = {"Id": name, "Size": size, "RootFS": {"Layers": [*layers, f"top of {name}"]}}
    wanted = BuildFile([name], ".", "", [])
    return Build(name, Path(), name, wanted, name, [name], image=msgspec.convert(about, docker.Present))


def send(builds: list[Build], dry_run: bool = False) -> dict[Build, Outcome]:
    futures = [Future[Build]() for _ in builds]
    for future, build in zip(futures, builds, strict=True):
        future.set_result(build)
    return sending.Sender(mock_session(call=lambda _: None, try_call=lambda _: {}), len(builds), dry_run).run(futures)


class Engine:
    """Notes the layers that are read, the images that are on the disk, and those that are pushed together."""

    def __init__(self) -> None:
        self.while_reading: Callable[[], object] = lambda: None
        self.read: list[str] = []
        self.on_disk: set[str] = set()
        self.most_on_disk = 0
        self.pushes: list[list[str]] = []

    @contextmanager
    def read_image(self, source: docker.Present, name: str, sizes: dict[str, int], _: object) -> Iterator[object]:
        self.on_disk.add(name)
        self.most_on_disk = max(self.most_on_disk, len(self.on_disk))
        self.read.extend([layer for layer in source.layers if layer not in sizes])
        self.while_reading()
        try:
            yield SimpleNamespace(blobs=dict.fromkeys(source.layers, source.size), manifest=name.encode())
        finally:
            self.on_disk.remove(name)

    def push_all(self, session: object, parcels: list[Parcel], shows_progress: bool) -> list[Outcome]:
        self.pushes.append([parcel.name for parcel in parcels])
        return [Outcome(parcel.name, "", 0, 0, []) for parcel in parcels]


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Engine:
    made = Engine()
    monkeypatch.setattr("argosy.cli.images.push.read_image", made.read_image)
    monkeypatch.setattr("argosy.cli.images.push.push_all", made.push_all)
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=1000 * MIB))
    return made


@pytest.mark.parametrize(("size", "at_once"), [(1, sending.IMAGES_MAX), (100 * MIB, 2), (900 * MIB, 1)])
def test_as_many_images_are_read_at_once_as_fit(engine: Engine, size: int, at_once: int) -> None:
    barrier = threading.Barrier(at_once, timeout=PATIENCE_S)
    engine.while_reading = barrier.wait
    builds = [built(f"web{number}", size=size) for number in range(2 * at_once)]
    assert {build: outcome.image for build, outcome in send(builds).items()} == {one: one.tag for one in builds}
    assert engine.most_on_disk == at_once
    assert not engine.on_disk
    assert size == 1 or all(len(together) == 1 for together in engine.pushes), "Large images are pushed singly."


@pytest.mark.parametrize("dry_run", [False, True])
def test_a_common_new_layer_is_read_once(engine: Engine, dry_run: bool) -> None:
    assert len(send([built(name, "base") for name in "abc"], dry_run)) == 3
    assert engine.read.count("base") == 1
    assert bool(engine.pushes) != dry_run


def test_a_stopped_reading_does_not_decompress_its_layers_to_the_end(tmp_path: Path) -> None:
    def read() -> None:
        stop = threading.Event()
        stop.set()
        programs.STOP.set(stop)
        with open_archive(write_archive(tmp_path / "image.tar", [bytes(2 * MIB)], is_oci=True), "web"):
            pass

    with pytest.raises(CancelledError):
        Context().run(read)


def test_a_failure_ends_a_silent_reading_and_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = f"""#!/bin/sh
case "$*" in
*save*slow) echo $$ > {tmp_path}/new; mv {tmp_path}/new {tmp_path}/pid; exec sleep 1000 ;;
*) until [ -e {tmp_path}/pid ]; do sleep 0.01; done; echo it is gone >&2; exit 1 ;;
esac
"""
    (tmp_path / "docker").write_text(script)
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "temporary").mkdir()
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "temporary"))
    with pytest.raises(docker.ImageError, match="cannot save lost: it is gone"):
        send([built("slow"), built("lost")])
    pid = int((tmp_path / "pid").read_text())
    wait_until("the program has ended", lambda: processes.has_ended(pid, processes.start_time(pid)))
    assert not list((tmp_path / "temporary").iterdir())
