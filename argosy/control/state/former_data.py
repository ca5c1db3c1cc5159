"""Keeps the backups of an application or volume that began anew in this cluster from passing for a lost cluster's data.

Records of releases and restores expire, so this is a guess. It only warns, or asks which backup is meant.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from actors.leader.scheduling import inventory
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.catalog import AppBackup
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE
from argosy_core.rules.records import VolumePhase
from argosy_core.rules.volumes.operations import KEPT_S
from kernel.errors import Failed
from kernel.ports.backups import Snapshot

from ..fleet_mirror import FleetMirror


def about_first_backup(fleet: FleetMirror, name: str, snapshots: Sequence[Snapshot], release: int) -> Iterator[str]:
    """Yield a warning if a new cluster's first backup is about to hide the data of a lost one."""
    backups = catalog.backups_of(snapshots, name)
    is_first = not any(backup.is_from_here for backup in backups)
    if is_first and (former := _forsaken_backup(fleet, name, backups, release, math.inf)) is not None:
        yield (
            f"the repository has another cluster's backups of {name}. Unless you have restored their data, this "
            f"backup lacks it, and 'argosy app restore {name} --snapshot {former.id[:8]}' brings it back"
        )


def about_first_volume_backup(fleet: FleetMirror, volume: str, snapshots: Sequence[Snapshot]) -> Iterator[str]:
    """Do the same for ``volume backup``."""
    backups = _of_volume(snapshots, volume)
    former = catalog.predecessor(backups)
    is_first = not any(backup.is_from_here for backup in backups)
    if is_first and former is not None and volume not in _restored(fleet, math.inf):
        command, effect = ("restore", "brings it back") if former.volumes else ("dump", "prints its dump")
        yield (
            f"the repository has another cluster's backups of {volume}. Unless you have restored their data, this "
            f"backup lacks it, and 'argosy volume {command} {volume} --snapshot {former.id[:8]}' {effect}"
        )


def refuse_guess(fleet: FleetMirror, name: str, snapshots: Sequence[Snapshot], latest: AppBackup) -> None:
    """Raise :class:`Failed` if the operator must choose between an application's latest backup and a lost cluster's."""
    former = _forsaken_backup(fleet, name, catalog.backups_of(snapshots, name), latest.release, latest.time)
    if latest.is_from_here and former is not None:
        raise Failed(_question(name, former.id, latest.id))


def refuse_guess_for_volume(
    fleet: FleetMirror, snapshots: Sequence[Snapshot], latest: Snapshot, now: float
) -> tuple[str, ...]:
    """Do the same for a volume's latest backup. Return a warning instead if a restore may have been forgotten.

    A volume has no releases, so only the record of a restore tells. It is kept for ``KEPT_S``, and cannot be older than
    the backup that was restored. After backups here for that long, the volume has a history of its own.
    """
    _refuse_guess_for_part(fleet, snapshots, latest)
    backups = _of_volume(snapshots, latest.volume)
    former = catalog.predecessor(backups)
    if former is None or not (latest.is_own or latest.is_inherited) or latest.volume in _restored(fleet, latest.time):
        return ()
    if catalog.application_of(latest.series) and former.parts[0].series == latest.series:
        return ()  # The application's releases have decided.
    question = _question(latest.volume, former.id, latest.id)
    if now - former.time < KEPT_S:
        raise Failed(question)
    began = next((backup.time for backup in backups if backup.is_from_here), latest.time)
    return (question,) if now - began < KEPT_S else ()


def _of_volume(snapshots: Sequence[Snapshot], volume: str) -> list[AppBackup]:
    """Return each snapshot of a volume as a backup with that one part."""
    return [
        AppBackup(
            id=one.id,
            time=one.time,
            release=0,
            parts=[one],
            is_complete=one.is_complete,
            omits_data=False,
            cluster=one.cluster,
            is_own=one.is_own,
            is_inherited=one.is_inherited,
            is_damaged=one.is_damaged,
        )
        for one in snapshots
        if one.volume == volume and one.series != BEFORE_RESTORE
    ]


def _refuse_guess_for_part(fleet: FleetMirror, snapshots: Sequence[Snapshot], latest: Snapshot) -> None:
    """Refuse a volume's latest backup if it is a part of an application's that :func:`refuse_guess` refuses."""
    name = catalog.application_of(latest.series)
    backups = catalog.backups_of(snapshots, name) if name else []
    for backup in backups:
        if backup.is_from_here and any(part.id == latest.id for part in backup.parts):
            former = _forsaken_backup(fleet, name, backups, backup.release, backup.time)
            if former is not None and latest.volume in former.volumes:
                raise Failed(_question(latest.volume, former.id, backup.id))


def _question(subject: str, former: str, latest: str) -> str:
    return (
        f"the latest backup of {subject} was made here, and no restore is known before it, so it may lack the data of "
        f"the cluster that used this repository earlier: --snapshot {former[:8]} restores that cluster's last backup, "
        f"and --snapshot {latest[:8]} this one's"
    )


def _forsaken_backup(
    fleet: FleetMirror, name: str, backups: list[AppBackup], release: int, time: float
) -> AppBackup | None:
    """Return a former cluster's last backup, if the application began anew here and was not restored by then.

    Once its first release has left the record, the application has a history of its own.
    """
    record = fleet.find(AppRecord, APPS, name)
    releases = record.releases if record is not None else ()
    if (releases and releases[0].number > 1) or any(past.backup and past.number <= release for past in releases):
        return None
    former = catalog.predecessor(backups)
    restored = _restored(fleet, time)  # --data-only and 'volume restore' leave no release.
    return None if former is not None and restored and restored >= former.volumes.keys() else former


def _restored(fleet: FleetMirror, time: float) -> set[str]:
    """Return the volumes that are known to have been restored from a repository by then."""
    return {
        operation.volume
        for operation in inventory.volume_operations(fleet.items)
        if operation.repository and operation.phase is VolumePhase.DONE and operation.since <= time
    }
