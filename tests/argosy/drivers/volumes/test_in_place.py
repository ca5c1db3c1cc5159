"""The steps of ``--in-place`` with the real restic, on a tmpfs that has no room for a second copy."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.volumes.port import MachineVolumes
from argosy.drivers.volumes.presence import SeenVolumes, has_disappeared
from argosy_core.rules.backups import volume_backups as backups
from kernel.ports.backups import Repository
from kernel.ports.protocols import NotSaved, Room, VolumeError

from ....restic import wrapper_folder

VOLUME = "/var/lib/files"


def test_a_full_disk_is_restored(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir()
    (tmp_path / "small").mkdir()
    mounts = 'mount -t tmpfs -o size=6m tmpfs "$1/disk" && mount -t tmpfs -o size=200k tmpfs "$1/small"'
    script = f'{mounts} && exec "$0" -m {__name__} "$1"'
    subprocess.run(
        ["unshare", "--map-root-user", "--mount", "sh", "-c", script, sys.executable, str(tmp_path)],
        env={**os.environ, "PATH": f"{wrapper_folder()}:{os.environ['PATH']}"},
        cwd=Path(__file__).parents[4],
        check=True,
    )


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def restore_on_full_disk(base: Path) -> None:
    data = base / "disk/files"
    data.mkdir(0o750)
    loop = asyncio.new_event_loop()
    engine = Engine("unix:///nowhere")
    seen = SeenVolumes(engine, loop, base, str(data.parent))
    port = MachineVolumes(engine, loop, str(data.parent), base, "cluster", seen)
    repository, small = (
        Repository(str(base / name), {"RESTIC_PASSWORD": "x"}) for name in ("backups", "small/backups")
    )
    port.snapshots(repository, create=True)
    port.snapshots(small, create=True)
    seen.gone({VOLUME: 1}, set())

    def restore(snapshot: str, operation: str) -> None:
        port.prepare(VOLUME, operation, Room(0, replaces=True))
        for _ in range(2):  # Each step may be repeated.
            port.empty(VOLUME, operation)
        assert not contents(data) and has_disappeared(base, VOLUME)
        for _ in range(2):
            port.empty(VOLUME, operation)
            port.fetch(VOLUME, operation, repository, snapshot)
            port.switch(VOLUME, operation, replaces=True)
        port.clean(VOLUME, operation)
        assert not has_disappeared(base, VOLUME) and os.listdir(data.parent) == ["files"]
        seen.gone({VOLUME: 1}, set())

    for number in range(100):
        (data / str(number)).write_bytes(os.urandom(41_000))
    saved = contents(data)
    first = port.save(VOLUME, repository)
    needed = port.read_through(VOLUME, repository, first)
    assert 0 < needed - port.measure(VOLUME)[0] < 10 * 4096  # The directories need room, too.

    (data / "0").unlink()
    (data / "filler").write_bytes(os.urandom(port.space(VOLUME).free))
    present = contents(data)
    with pytest.raises(VolumeError, match="0B are free"):
        port.prepare(VOLUME, "a", Room(needed, replaces=True))
    with pytest.raises(NotSaved, match="no space left"):
        port.save(VOLUME, small)
    second = port.save(VOLUME, repository)
    with pytest.raises(ValueError, match="no complete backup"):
        backups.choose(port.snapshots(repository), VOLUME, "latest")
    restore(first, "a")
    assert contents(data) == saved and data.stat().st_mode & 0o777 == 0o750
    restore(second, "b")
    assert contents(data) == present

    for pack in (base / "backups/data").glob("*/*"):
        if pack.stat().st_size > 500_000:
            damaged = bytearray(pack.read_bytes())
            damaged[len(damaged) // 2] ^= 1
            pack.write_bytes(damaged)
    with pytest.raises(VolumeError, match="restic"):
        port.read_through(VOLUME, repository, first)

    port.prepare(VOLUME, "c", Room(0, replaces=True))
    port.empty(VOLUME, "c")
    assert port.read_through(VOLUME, repository, port.save(VOLUME, repository)) < 10 * 4096  # a way back to nothing
    (data / "folder").mkdir()
    assert port.read_through(VOLUME, repository, port.save(VOLUME, repository)) < 10 * 4096


if __name__ == "__main__":
    restore_on_full_disk(Path(sys.argv[1]))
