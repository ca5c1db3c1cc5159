"""The handlers that list an application's backups, and begin a backup or a restore.

To begin either, a handler takes these steps:

1. Check the arguments, and that the machines concerned see the same repository. A first backup creates it.
2. Launch a service, in one transaction with the timer of a backup or the request for a restore.

A crash before that transaction leaves at most an empty repository. After it, the service runs without the client. Its
steps are in ``argosy/cli/apps/backups/backup.py`` and ``argosy/cli/apps/backups/restore.py``.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from actors.operator.verbs.backups.app_backup import (
    BackupArguments,
    RepositoryArguments,
    RestoreArguments,
    RestorePlan,
    Task,
)
from argosy_core.rules.apps import maintenance, way_back
from argosy_core.rules.apps.data_jobs import restore_unit
from argosy_core.rules.apps.records import APPS, AppRecord, Window
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.backups import catalog, denser, tasks
from argosy_core.rules.backups import timers as backup_timers
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.catalog import MANIFEST, AppBackup
from argosy_core.rules.backups.parts import about_newer_files
from argosy_core.rules.backups.policy import Policy, Takeover
from argosy_core.rules.backups.saved_settings import SavedSettings
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import key_of
from argosy_core.rules.url_passwords import without_password
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.backups import Snapshot

from ...call import Call
from ...changes.admission import cancellation_warnings
from ...fleet_mirror import FleetMirror
from ...hold import is_being_rebuilt
from ...state import former_data
from ...state.app_records import catch_up, remembered_of
from ...state.clones import refuse_clone
from ...state.repositories import read_snapshots, sample_ids
from ...state.task_states import task_of
from ...state.volumes import all_copies
from ...troubles.plans import volatile_paths
from ..deployment.backups import schedule_to_resume
from ..volume.volume_operations import cut_off_warnings
from . import app_settings, app_tasks
from .app_exports import live_inventory
from .volume_backups import open_destination

#: The most machines on which a command tries a repository.
CHECKED_MAX = 16


async def back_up(call: Call, args: BackupArguments) -> Task:
    """Check that a backup can be made, open or create the repository, and begin one."""
    fleet = call.fleet
    name = args.name
    address = await repository_of(call, args)
    before, is_extra = _task_before(fleet, args, address)
    stored_timer = fleet.unit(tasks.backup_timer(name))
    timer_text = stored_timer.content if stored_timer is not None else ""

    async def unit_files(manifests: list[Snapshot]) -> dict[str, str]:
        try:
            task = _changed_task(call, args, address, before, manifests)
            timer = {tasks.backup_timer(name): task.timer(args.every, timer_text)} if args.every else {}
            is_frequent = not is_extra and backup_timers.is_frequent(args.every, timer_text, call.wall())
        except ValueError as error:
            raise BadRequest(str(error)) from None
        service = dataclasses.replace(task, is_frequent=is_frequent).unit()
        return await app_tasks.checked(call, {tasks.backup_unit(name, is_extra): service, **timer})

    await unit_files([])  # Invalid arguments are refused before a repository is created for them.
    inventory = await live_inventory(call, name)
    destination = await open_destination(call, call.host.machine, address, args.new_repository)
    snapshots = await read_snapshots(call, call.host.machine, address, create=False)
    manifests = _manifests(snapshots, name)
    texts = await unit_files(manifests)
    rules = _changed_task(call, args, address, before, manifests).rules
    if args.spares_existing:
        refuse_deletions(catalog.takeover(snapshots, name, rules, call.wall()))
    await check_others(call, address, map(fleet.find_machine, inventory.volumes))
    begun = await app_tasks.launch(call, texts, *destination.writes, request=Request(Kind.BACKUP, (name,)))
    warnings = [*begun.warnings, *former_data.about_first_backup(fleet, name, snapshots, inventory.release)]
    warnings += [*destination.warnings, *await volatile_paths.warnings(call, texts)]
    return replace(begun, warnings=[*warnings, *denser.warnings(rules, timer_text, args.every, call.wall())])


def refuse_deletions(outcome: Takeover) -> None:
    """Raise :class:`Failed` if a backup would delete others, to which nobody has consented."""
    if outcome.deleted:
        raise Failed(
            f"these rules would delete {outcome.deleted} of the {outcome.existing} existing backups, which the plan "
            "has not shown; no backup was made or deleted"
        )


async def plan_takeover(call: Call, args: BackupArguments) -> Takeover:
    """Count the backups that ``app.backup`` would delete with these arguments."""
    address = await repository_of(call, args)
    snapshots = await read_snapshots(call, call.host.machine, address, False)
    before, _ = _task_before(call.fleet, args, address)
    try:
        task = _changed_task(call, args, address, before, _manifests(snapshots, args.name))
    except ValueError as error:
        raise BadRequest(str(error)) from None
    return catalog.takeover(snapshots, args.name, task.rules, call.wall())


def _manifests(snapshots: list[Snapshot], name: str) -> list[Snapshot]:
    """Return the snapshots that are manifests of an application's backups."""
    series = catalog.series_of(name)
    return [snapshot for snapshot in snapshots if snapshot.series == series and snapshot.volume == MANIFEST]


def _task_before(fleet: FleetMirror, args: BackupArguments, address: str) -> tuple[BackupTask | None, bool]:
    """Return the settings that a command starts from, and whether its backup is an extra one beside the schedule."""
    stored = _stored_task(fleet, args.name)
    is_scheduled = fleet.unit(tasks.backup_timer(args.name)) is not None
    is_extra = stored is not None and is_scheduled and stored.repository != address and not args.every
    if is_extra:
        last_extra = _stored_task(fleet, args.name, is_extra=True)
        if last_extra is not None and last_extra.repository == address:
            return last_extra, True
    return stored, is_extra


def _changed_task(
    call: Call, args: BackupArguments, address: str, before: BackupTask | None, manifests: list[Snapshot]
) -> BackupTask:
    """Return the settings after a command, or raise ``ValueError`` if they are invalid.

    The ``manifests`` of earlier backups record their rules of retention, which so outlast the service that had them.
    """
    is_new_repository = before is None or before.repository != address
    if args.keep is not None and args.keep < 1:
        raise ValueError(f"at least 1 backup must be kept, not {args.keep}")
    change = args.policy if args.keep is None else replace(args.policy, keep=args.keep)
    before = before or BackupTask(args.name, address, policy=Policy.initial(change))
    rules = replace(before.rules, taken_over=0) if is_new_repository else before.rules
    rules = rules.continuing(manifests, is_new_repository, args.policy.take_over)
    if is_new_repository and not change.has_retention and not any(manifest.is_own for manifest in manifests):
        rules = rules.continuing(_restored_from(call.fleet, args.name, manifests), is_new_repository, takes_over=True)
    rules = rules.changed(change, call.wall())
    max_pause = before.max_pause if args.max_pause is None else args.max_pause
    return BackupTask(args.name, address, keep=rules.keep, max_pause=max_pause, policy=rules)


def _restored_from(fleet: FleetMirror, name: str, manifests: list[Snapshot]) -> list[Snapshot]:
    """Return the manifests of the backups that the application was restored from."""
    record = fleet.find(AppRecord, APPS, name)
    restored = {release.backup for release in record.releases} if record is not None else set()
    return [manifest for manifest in manifests if manifest.id in restored]


async def list_backups(call: Call, args: RepositoryArguments) -> list[AppBackup]:
    """Return an application's backups, the newest last."""
    address = await repository_of(call, args)
    return catalog.backups_of(await read_snapshots(call, call.host.machine, address, False), args.name)


async def plan_restore(call: Call, args: RestoreArguments) -> RestorePlan:
    """Return the backup that a restore would take and the data that it would replace, without changing anything."""
    fleet = call.fleet
    name = args.name
    address = await repository_of(call, args)
    if args.keep_release:
        _require_live_release(fleet, args)
    try:
        backups.check_snapshot(args.snapshot)
    except ValueError:
        raise BadRequest(f"--snapshot: expected 'latest', or an id from 'argosy app backups {name}'") from None
    snapshots = await read_snapshots(call, call.host.machine, address, create=False)
    try:
        backup = catalog.choose(snapshots, name, args.snapshot)
    except ValueError as error:
        raise Failed(str(error)) from None
    if args.snapshot == "latest":
        former_data.refuse_guess(fleet, name, snapshots, backup)
    manifest = next(snapshot for snapshot in snapshots if snapshot.id == backup.id)
    settings = SavedSettings.of_snapshot(manifest)

    homes = {volume: copy.machine for (volume, machine), copy in all_copies(fleet).items() if fleet.is_alive(machine)}
    replaces = {volume: homes[volume] for volume in backup.volumes if volume in homes}
    keeps = not args.no_keep and not args.in_place

    warnings = [*catalog.about_origin(snapshots, name, backup), *_about_lost_machines(fleet, backup)]
    if args.snapshot == "latest":
        warnings += [*about_newer_files(snapshots, backup), *_about_running_backup(fleet, name)]
    replicated = backup.volumes.keys() & settings.replicated
    made_local = set() if app_settings.has_storage(fleet) else replicated - replaces.keys()
    if made_local:
        warnings.append(app_settings.about_missing_storage(made_local))
    resumed = schedule_to_resume(fleet, name, await remembered_of(call, name))
    warnings += app_settings.about_schedules(fleet, name, address, manifest, resumed)
    warnings += cancellation_warnings(call, Request(Kind.RESTORE, (name,)))

    window = None
    if backup.failed_migration:
        window, warning = _window_for_marked(call, args, address, snapshots, backup)
        warnings.append(warning)
    elif settings.is_in_maintenance and await _is_newest_state(call, name):
        window = Window(call.caller, round(call.wall(), 3))
    return RestorePlan(backup, replaces, warnings, keeps, loses_replication=bool(made_local), window=window)


def _require_live_release(fleet: FleetMirror, args: RestoreArguments) -> None:
    """Raise an error unless ``--keep-release`` has a release to start."""
    if args.data_only:
        raise BadRequest("--data-only leaves the application stopped, and --keep-release starts it; choose one")
    app = fleet.find(AppRecord, APPS, args.name)
    if app is None or not app.current:
        raise Failed(f"{args.name} has no live release to keep; leave out --keep-release, or use --data-only")


def _about_running_backup(fleet: FleetMirror, name: str) -> list[str]:
    """Warn that a backup may be about to bring newer data. Only a person knows whether that is still good."""
    if task_of(fleet, tasks.backup_unit(name)).state != "running":
        return []
    return [f"a backup is running, and may have newer data; 'argosy app backups {name}' lists it once it has ended"]


def _window_for_marked(
    call: Call, args: RestoreArguments, address: str, snapshots: list[Snapshot], backup: AppBackup
) -> tuple[Window, str]:
    """Return the maintenance window and the warning for a backup that was made after a failed migration."""
    migration = backup.failed_migration
    window = Window(
        who=call.caller,
        since=round(call.wall(), 3),
        release=migration,
        migration=migration,
        is_inherited=True,
        restore_with=way_back.restore_arguments(address, args.trust),
    )
    warning = maintenance.about_damaged(args.name, f"backup {backup.id[:8]}", migration)
    last_good = catalog.last_unmarked(catalog.backups_of(snapshots, args.name), backup)
    if last_good is not None:
        window = replace(window, backup=last_good.id)
        warning += f"; --snapshot {last_good.id[:8]} restores the last backup from before that"
    return window, warning


async def _is_newest_state(call: Call, name: str) -> bool:
    """Return whether the cluster is being rebuilt, and knows nothing newer of an application than its backup."""
    remembered = await remembered_of(call, name)
    is_unknown = key_of(APPS, name) not in call.fleet.items(APPS) and (remembered is None or remembered.is_only_origin)
    return is_unknown and await is_being_rebuilt(call)


def _about_lost_machines(fleet: FleetMirror, backup: AppBackup) -> Iterator[str]:
    """Yield a warning for each lost machine on which units may still be writing to the backup's volumes."""
    volumes = backup.volumes
    units_by_machine: dict[tuple[str, str], set[str]] = {}
    for (volume, machine), copy in all_copies(fleet).items():
        if volume in volumes and not fleet.is_alive(machine):
            units_by_machine.setdefault((machine, copy.machine), set()).update(copy.units)
    for (machine, machine_name), units in sorted(units_by_machine.items()):
        yield from cut_off_warnings(fleet, machine, machine_name, sorted(units))


async def restore(call: Call, args: RestoreArguments) -> Task:
    """Store the request for a restore and launch its service, unless the same backup is being restored already."""
    fleet = call.fleet
    name = args.name
    key = key_of(RESTORES, name)
    unit = restore_unit(name)
    machine = fleet.find_machine(args.machine) if args.machine else ""
    plan = await plan_restore(call, args)
    address = await repository_of(call, args)
    await check_others(call, address, [machine] if machine else [])
    texts = await app_tasks.checked(call, {unit: tasks.restore_file(name, address)})

    item = await call.read(lambda store: store.live.get(key))
    await call.actor.events_taken()
    is_same_backup = item is not None and RestoreRecord.load(item.value).backup == plan.backup.id
    if is_same_backup and app_tasks.is_restoring(fleet, name):
        return replace(task_of(fleet, unit), since=call.wall())

    app = fleet.find(AppRecord, APPS, name)
    request = RestoreRecord(
        backup=plan.backup.id,
        who=call.caller,
        after_release=app.releases[-1].number if app is not None else 0,
        seen=round(call.wall(), 3),
        machine=machine,
        overwrite=args.overwrite,
        partial=args.partial,
        data_only=args.data_only or args.keep_release,
        keep_release=args.keep_release,
        trust=args.trust,
        no_keep=args.no_keep,
        old_routes=args.old_routes,
        in_place=args.in_place,
        release=plan.backup.release,
        window=plan.window,
        migration=app.damaged_by if app is not None else 0,
    )
    store_request = commands.put(key, request.dump())
    return await app_tasks.launch(call, texts, store_request, request=Request(Kind.RESTORE, (name,)))


def _stored_task(fleet: FleetMirror, name: str, is_extra: bool = False) -> BackupTask | None:
    """Return the settings of an application's backups, which are stored only in the file of their service."""
    record = fleet.unit(tasks.backup_unit(name, is_extra))
    return BackupTask.of_unit(record.content) if record is not None else None


async def repository_of(call: Call, args: RepositoryArguments) -> str:
    """Return the repository that was named, or else the one that the application is backed up to."""
    await catch_up(call, args.name)
    refuse_clone(call.fleet, args.name, "backed up or restored")
    stored = _stored_task(call.fleet, args.name)
    address = args.repository or (stored.repository if stored is not None else "")
    if not address:
        raise Missing(f"no backups of {args.name} are set up in this cluster: name the repository")
    try:
        backups.check_repository(address)
    except ValueError as error:
        raise BadRequest(without_password(str(error))) from None
    return address


async def check_others(call: Call, address: str, machines: Iterable[str]) -> None:
    """Raise :class:`Failed` unless ``machines``, and the voters that may run the service, see the same repository."""
    fleet = call.fleet
    voters = [
        machine for machine, record in fleet.machines().items() if record.role != "agent" and fleet.is_alive(machine)
    ]
    share = ", so a directory must be a share that they all mount" if address.startswith("/") else ""
    rule = f"the voters and the volumes' machines must open the same repository{share}"
    here = call.host.machine

    async def ids_on(machine: str) -> set[str]:
        try:
            return await sample_ids(call, machine, address)
        except Failed as error:
            raise Failed(f"{error}; {rule}") from None

    def differ(ours: set[str], theirs: set[str]) -> bool:
        return ours != theirs and ours.isdisjoint(theirs)

    ours = set[str]()
    others = [machine for machine in dict.fromkeys([*machines, *voters]) if machine != here]
    for machine in others[:CHECKED_MAX]:
        ours = ours or await ids_on(here)
        theirs = await ids_on(machine)
        if differ(ours, theirs) and differ(await ids_on(here), theirs):  # A first backup may have ended meanwhile.
            both = f"{fleet.machine_name(here)} and {fleet.machine_name(machine)}"
            raise Failed(f"{both} see different repositories at {without_password(address)}; {rule}")
