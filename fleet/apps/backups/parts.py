"""Finds the files of one volume in a repository that also has backups of applications.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from kernel.backups import Snapshot

from ...volumes import backups
from . import catalog


def files_for(snapshots: Sequence[Snapshot], volume: str, wanted: str) -> Snapshot:
    """The backup that restores a volume; raises ``ValueError``.

    The id of an application's backup stands for the volume's part of it.  Another volume's backup is accepted.
    """
    found = backups.choose(snapshots, volume, wanted)
    if found.volume == catalog.IMAGE:
        raise ValueError(f"backup {found.id[:8]} holds an image; 'argosy volume backups {volume}' lists those of files")
    if found.volume == catalog.MANIFEST:
        application = found.series.removeprefix(catalog.series_of(""))
        whole = [one for one in catalog.backups_of(snapshots, application) if one.id == found.id]
        volumes = whole[0].volumes if whole else {}
        if volume not in volumes:
            raise ValueError(
                f"{found.id[:8]} is a backup of the application {application}, which has no volume {volume}"
                + (f", only {', '.join(sorted(volumes)[:10])}" if volumes else "")
            )
        wanted = volumes[volume].id
    return backups.choose_files(snapshots, volume, wanted)


def oldest_data(backup: catalog.AppBackup) -> float:
    """When the first of its volumes was read.  The backup's own time is that of its end."""
    return min([backup.time, *(one.time for one in backup.volumes.values())])
