"""Backs up the volume ``FOLDER/lib/NAME``, with whichever version of Argosy is in ``PYTHONPATH``.  No unit uses it."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path

try:
    from argosy.drivers.backup import repository
    from argosy.drivers.backup.job import BackupRun
    from argosy.drivers.containers.engine.client import Engine
    from argosy.drivers.volumes.paths import VolumeLocator
    from argosy_core.rules.backups.jobs import BackupJob
    from argosy_core.rules.volumes.writers import Writer
except ModuleNotFoundError:  # 0.11.0
    from fleet.backups.jobs import BackupJob
    from fleet.volumes.writers import Writer
    from runners.backup import repository
    from runners.backup.job import BackupRun
    from runners.containers.engine import Engine
    from runners.volumes.paths import VolumeLocator


class _IdleHost:
    def writers(self, volumes: tuple[str, ...], seconds: float) -> dict[str, list[Writer]]:
        return {volume: [] for volume in volumes}

    def dump(self, writer: Writer) -> Iterator[bytes]:
        return iter(())


if __name__ == "__main__":
    folder, name = sys.argv[1:]
    job = BackupJob((f"/var/lib/{name}",), os.environ["RESTIC_REPOSITORY"])
    locator = VolumeLocator(Engine("unix:///nowhere"), f"{folder}/lib")
    base = Path(os.environ[repository.BASE_VARIABLE])
    sys.exit(BackupRun(job, base, locator, _IdleHost()).run(creates_repository=False))
