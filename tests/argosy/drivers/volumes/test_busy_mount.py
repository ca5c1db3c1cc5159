"""Unmounting a replicated volume while something has its folder open."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.drivers.ceph.clients.mount_table import mount_at
from argosy.drivers.ceph.clients.place import Place
from kernel.ports.replicated import StorageError

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")


def test_a_mount_that_is_busy_for_a_moment_is_unmounted_and_one_in_use_stays(tmp_path: Path, monkeypatch) -> None:
    place = Place(tmp_path)
    place.mount.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "none", place.mount], check=True)
    with ExitStack() as cleanup:
        cleanup.callback(place.unmount, place.mount, force=True)
        reader = cleanup.enter_context((place.mount / "file").open("w"))
        monkeypatch.setattr("argosy.drivers.ceph.clients.place._BUSY_S", 0)
        with pytest.raises(StorageError, match="busy"):
            place.unmount(place.mount, force=False)

        run = place.programs.run

        def run_and_close(*command: str, **options: float) -> None:
            with reader if not reader.closed else ExitStack():
                run(*command, **options)

        monkeypatch.setattr("argosy.drivers.ceph.clients.place._BUSY_S", 600)
        monkeypatch.setattr(place.programs, "run", run_and_close)
        place.unmount(place.mount, force=False)
        assert not mount_at(place.mount)
