"""Finds the files of one volume in a repository that also has backups of applications.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from kernel.ports.backups import Snapshot

from . import catalog
from . import volume_backups as backups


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


def dump_for(snapshots: Sequence[Snapshot], volume: str, wanted: str) -> Snapshot:
    """As :func:`files_for`, for the dump of a volume."""
    for manifest in (found for found in snapshots if found.volume == catalog.MANIFEST and found.id.startswith(wanted)):
        whole = catalog.backups_of(snapshots, manifest.series.removeprefix(catalog.series_of("")))
        dumps = [dump for backup in whole if backup.id == manifest.id for dump in dumps_of(backup, volume)]
        if len(dumps) > 1:
            choices = ", ".join(f"{dump.id[:8]} ({dump.dump})" for dump in dumps)
            raise ValueError(f"backup {manifest.id[:8]} has several dumps of {volume}; choose one of {choices}")
        if dumps:
            return dumps[0]
    return backups.choose_dump(snapshots, volume, wanted)


def about_dump(snapshots: Sequence[Snapshot], dump: Snapshot) -> tuple[str, ...]:
    """Return what to tell whoever loads a dump: its warning, and the volume's latest backup if that is newer."""
    try:
        latest = backups.choose(snapshots, dump.volume, "latest")
    except ValueError:
        latest = dump
    found = [backups.warning(dump)]
    if latest.time > dump.time and not (dump.run and latest.run == dump.run):
        content, command = ("a dump", "dump") if latest.dump else ("the files", "restore")
        found.append(
            f"backup {latest.id[:8]} is newer, and has {content} as of {_utc(latest.time)}: "
            f"'argosy volume {command} {dump.volume} --snapshot {latest.id[:8]}' uses it"
        )
    return tuple(filter(None, found))


def about_newer_files(snapshots: Sequence[Snapshot], backup: catalog.AppBackup) -> list[str]:
    """Return a warning for each volume that has a newer safe backup than its part of the application's latest."""
    found = []
    for volume, part in backup.volumes.items():
        files = backups.preferred([one for one in snapshots if one.volume == volume and not one.dump])
        newer = [one for one in files if one.time > part.time and one.is_safe and one.series != backups.BEFORE_RESTORE]
        found += [
            f"{volume} has a newer safe backup, as of {_utc(one.time)}: "
            f"'argosy volume restore {volume} --snapshot {one.id[:8]}' restores it"
            for one in newer[-1:]
        ]
    return found


def _utc(moment: float) -> str:
    return f"{datetime.fromtimestamp(moment, UTC):%Y-%m-%d %H:%M:%S} UTC"


def dumps_of(backup: catalog.AppBackup, volume: str) -> list[Snapshot]:
    """Return the dumps of one volume in an application's backup."""
    return [part for part in backup.parts if part.dump and part.volume == volume]


def warnings(backup: catalog.AppBackup, volumes: Iterable[str]) -> list[str]:
    """Return what to tell whoever restores these volumes, with the id that ``app backups`` lists."""
    texts = {volume: backups.warning(replace(backup.volumes[volume], id=backup.id)) for volume in volumes}
    return [f"{volume}: {text}" for volume, text in texts.items() if text]


def oldest_data(backup: catalog.AppBackup) -> float:
    """When the first of its volumes was read.  The backup's own time is that of its end."""
    return min([backup.time, *(one.time for one in backup.volumes.values())])
