"""The guide's script gets the data out with nothing but Ceph's configuration and keys."""

from __future__ import annotations

import os
import subprocess

from kernel.ports.replicated import Stored

from ..standalone_ceph import ROOT
from .test_volumes import mounted


def test_volumes_that_were_never_unmounted_are_rescued(ceph, machine, tmp_path) -> None:
    port, volumes = machine("a"), [Stored("db-1", "block"), Stored("uploads-2", "shared")]
    for volume in volumes:
        with (mounted(port, volume) / "file").open("wb", buffering=0) as file:
            os.fchown(file.fileno(), 999, 999)
            file.write(volume.name.encode())
            os.fsync(file.fileno())
    script = (ROOT / "docs/reference/storage.md").read_text().rpartition("```sh\n")[2].partition("```")[0]
    environment = os.environ | {"CEPH_CONF": str(ceph.config)}
    try:
        subprocess.run(["sh", "-c", script], cwd=tmp_path, env=environment, check=True, timeout=120)
    finally:
        subprocess.run(["umount", "--lazy", tmp_path / "mnt"], capture_output=True, check=False)
    for volume in volumes:
        copy = tmp_path / "rescued" / volume.name / "file"
        assert (copy.read_text(), copy.stat().st_uid) == (volume.name, 999)
