"""Saves how an application is operated with its backup, and tells a restore which of that it does not bring back."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from argosy_core.rules.apps.records import BackupSchedule
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Purpose, Rehearsals, Schedule
from argosy_core.rules.backups import saved_settings, tasks
from argosy_core.rules.backups import timers as backup_timers
from argosy_core.rules.backups.jobs import PAUSE_S
from argosy_core.rules.backups.saved_settings import SavedSchedule, SavedSettings
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.records import Desired
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.url_passwords import without_password
from kernel.ports.backups import Snapshot

from ...fleet_mirror import FleetMirror
from ...state.app_records import find_app


def has_storage(fleet: FleetMirror) -> bool:
    """Return whether new volumes can be replicated."""
    return CLUSTER in fleet.items(CLUSTER)


def replicated_among(fleet: FleetMirror, volumes: Iterable[str]) -> dict[str, ReplicatedVolume]:
    """Return the records of those volumes that are replicated."""
    records = {volume: fleet.find(ReplicatedVolume, REPLICATED, volume) for volume in sorted(volumes)}
    return {volume: record for volume, record in records.items() if record is not None and record.is_active}


def settings_of(fleet: FleetMirror, name: str, volumes: Iterable[str]) -> SavedSettings:
    """Return the settings for a backup of an application with these volumes."""
    replicated = replicated_among(fleet, volumes)
    timer = fleet.unit(tasks.backup_timer(name))
    service = fleet.unit(tasks.backup_unit(name))
    task = BackupTask.of_unit(service.content) if service is not None else None
    schedules = _schedules(fleet, name)
    return SavedSettings(
        replicated=tuple(replicated),
        shared=tuple(volume for volume, record in replicated.items() if record.kind == "shared"),
        every=backup_timers.calendar_of(timer.content) if timer and timer.desired is Desired.LAUNCHED else "",
        max_pause=task.max_pause if task is not None else PAUSE_S,
        verification=SavedSchedule.of(schedules.get(Purpose.DRILL)),
        updates=SavedSchedule.of(schedules.get(Purpose.UPDATE)),
        is_in_maintenance=find_app(fleet, name).window is not None,
    )


def _schedules(fleet: FleetMirror, name: str) -> dict[Purpose, Schedule]:
    """Return the schedules of an application's verifications and automatic updates."""
    record = fleet.find(Rehearsals, REHEARSALS, name)
    return record.schedules if record is not None else {}


def about_schedules(
    fleet: FleetMirror, name: str, address: str, manifest: Snapshot, resumed: BackupSchedule | None
) -> Iterator[str]:
    """Name the schedules that an application lacks after the restore of a backup, each with its command.

    ``resumed`` has the backups that it had before it was removed, and gets again.
    """
    saved = SavedSettings.of_snapshot(manifest)
    present = _schedules(fleet, name)
    if fleet.unit(tasks.backup_timer(name)) is None and (resumed is None or not resumed.timer):
        shown = address if without_password(address) == address else "REPOSITORY"
        command = saved_settings.backup_command(name, shown, manifest)
        yield f"no backups of {name} are scheduled here, and schedules are not restored; afterwards run: {command}"
    if saved.verification is not None and Purpose.DRILL not in present:
        command = saved_settings.verification_command(name, saved.verification)
        yield f"the verification of its backups is not resumed; afterwards run: {command}"
    if saved.updates is not None and Purpose.UPDATE not in present:
        command = saved_settings.update_command(name, saved.updates)
        yield f"its automatic updates are not resumed; afterwards run: {command}"


def about_missing_storage(volumes: Collection[str]) -> str:
    """Warn, before a restore begins, that the cluster cannot replicate volumes that were replicated."""
    return (
        f"this cluster has no replicated storage, so these replicated volumes come back as local ones: "
        f"{some(volumes)}. To keep them replicated, run 'argosy storage enable' before the restore"
    )


def about_local_volume(fleet: FleetMirror, volume: str) -> str:
    """Say how a volume that a restore makes local becomes replicated again."""
    first = "" if has_storage(fleet) else "'argosy storage enable' and "
    return (
        f"{volume} was replicated, and is restored as a local volume, which is lost with its machine; "
        f"afterwards run {first}'{argosy('volume', 'replicate', volume)}'"
    )
