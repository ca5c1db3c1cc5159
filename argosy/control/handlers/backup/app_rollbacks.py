"""The handlers of ``app rollback --data``, which returns an application's files and data to a moment before a release.

This module takes the first two steps. The leader takes the others: see
``argosy_core/rules/apps/releases/preparation.py``, and ``argosy_core/rules/volumes/operations.py`` for what happens to
each volume.

1. Find a copy of every volume from that moment: in the snapshots and kept data, or else all in one backup.
2. Cancel the release that is being deployed, if any. Then store a new release, and an operation that restores each
   volume, in one transaction.
3. The operations prepare their copies without touching the present data, and are *held* there.
4. Once all are ready, the application is stopped. The operator can no longer cancel.
5. Once it has stopped, one transaction lets all operations put their copies in place.
6. Once all have succeeded, the earlier release is recorded as the live one, and its units are started.

A crash or a power cut leaves this behind:

- Before the transaction of step 2: no rollback, and the present data. A release that was canceled stays canceled. The
  operator must repeat the command.
- After it: a rollback that needs neither the client nor this host. The next leader continues from the stored step.

A volume's machine that stays down, however, can make its operation fail. That, like any other failure, leads to this:

- In steps 3 and 4: the other operations are canceled. The application runs, or starts again, on its present data.
- In step 5, if all operations fail: the application starts again on its present data.
- In step 5, if only some fail: the volumes have data from different times. The application is marked ``half_restored``,
  and stays stopped until the operator repeats the rollback, undoes it, or restores a backup.
- In step 6: the data stays rolled back, and the release that was undone does not return.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.volumes import storage_ledger
from actors.operator.verbs.apps.app import AppPlan, DataRollback, DataRollbackArguments
from actors.operator.verbs.volume import RestoreArguments
from argosy_core.rules.apps import maintenance, way_back
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import AppRecord, Moment, Release
from argosy_core.rules.backups import catalog, storage, tasks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.parts import oldest_data
from argosy_core.rules.backups.parts import warnings as backup_warnings
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import LAST_VOLUME_OPERATION, VOLUME_OPERATIONS, VolumeOperation, key_of
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes import host_paths, kept
from argosy_core.rules.volumes.usage import contains
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit, cancellation_warnings
from ...fleet_view import view_of
from ...state.app_records import catch_up, contents, find_app
from ...state.app_services import specs_of
from ...state.repositories import read_snapshots, repository_of
from ...state.volumes import known_volumes
from ..deployment import app_releases
from ..deployment.app_contents import read_earlier
from ..deployment.release_orders import DataRestores
from ..volume.volume_operations import plan_operation
from ..volume.volume_restores import draft_restore, snapshots_of

#: The most volumes of one rollback; their restores begin in one transaction.
VOLUMES_MAX = 50


async def plan(call: Call, args: DataRollbackArguments) -> DataRollback:
    """Find the moment and its copies, and raise an error unless every volume can return to it (step 1)."""
    fleet = call.fleet
    name = args.name
    await catch_up(call, name)
    admit(call, Request(Kind.DATA_ROLLBACK, (name,)))
    record = find_app(fleet, name)
    undone, moment = _choose_moment(call, record, args)
    earlier_contents = contents(fleet, name, moment.live)
    if not earlier_contents.parts:
        raise Missing(f"{name} no longer keeps release {moment.live}; see 'argosy app releases {name}'")
    _, route_notes = await read_earlier(call, name, moment.live, args.old_routes)

    ledger, _ = await call.read(storage_ledger.read)
    volumes, left_out = await _choose_volumes(call, args, moment.live, ledger, _converted_since(name, record, undone))
    if record.half_restored is not None and undone.undoes and undone.number > record.current:
        # The operator undoes a rollback that has failed halfway, so only the volumes that it has replaced return.
        moment = record.half_restored
        volumes = [volume for volume in volumes if volume in moment.copies]
    if not volumes:
        raise BadRequest(f"--leave: no volume of {name} is left to restore")

    rollback = DataRollback(
        app=name,
        undoes=undone.number,
        release=moment.live,
        time=moment.time,
        copies={},
        backup="",
        left_out=left_out,
        warnings=[],
    )
    without_copy = [volume for volume in volumes if not _has_copy(call, ledger, volume, moment)]
    are_copies_apart = bool(moment.problem) and len(volumes) > 1
    if not without_copy and not are_copies_apart:
        rollback = replace(rollback, copies={volume: moment.copies[volume] for volume in volumes})
    elif undone.backed_up:
        rollback = await _from_backup(call, rollback, undone.backed_up, volumes)
    else:
        raise Failed(_refusal(call, record, rollback, moment, without_copy))
    _check_room(ledger, rollback, args.no_keep)

    request = Request(Kind.DATA_ROLLBACK, (name,), volumes=tuple(rollback.copies), units=tuple(earlier_contents.parts))
    admit(call, request)
    if moment.migration:
        rollback.warnings.append(maintenance.about_damaged(name, "this data", moment.migration))
    return replace(rollback, warnings=[*rollback.warnings, *route_notes, *cancellation_warnings(call, request)])


async def begin(call: Call, args: DataRollbackArguments) -> AppPlan:
    """Plan the rollback, and store it for the leader to carry out (steps 1 and 2)."""
    fleet = call.fleet
    name = args.name
    rollback = await plan(call, args)

    # The plans of the restores are valid only until another operation on volumes begins.
    last_operation = await call.read(lambda store: store.live.get(LAST_VOLUME_OPERATION))
    revision = last_operation.mod if last_operation is not None else 0
    await fleet.catch_up(VOLUME_OPERATIONS, revision)
    operations = await _plan_restores(call, rollback, args.no_keep)
    guards = [commands.modified_at(LAST_VOLUME_OPERATION, revision)]
    writes = [commands.put(key_of(VOLUME_OPERATIONS, operation.id), operation.dump()) for operation in operations]
    writes.append(commands.put(LAST_VOLUME_OPERATION, operations[-1].id.encode()))

    if not find_app(fleet, name).releases[-1].failure:
        await app_releases.cancel(call, name)  # This does nothing unless a release is being deployed.
    leaves_damage = maintenance.leaves_damage(find_app(fleet, name), args.leave)
    restores = DataRestores(operations, (guards, writes))
    return await app_releases.begin_with_data(
        call,
        name,
        rollback.release,
        restores,
        undoes=rollback.undoes,
        leaves_damage=leaves_damage,
        old_routes=args.old_routes,
    )


async def _plan_restores(call: Call, rollback: DataRollback, no_keep: bool) -> list[VolumeOperation]:
    """Return a held operation for each volume, as a part of the application's next release. None is stored yet."""
    name = rollback.app
    operations = []
    for volume, copy in rollback.copies.items():
        repository = _repository_of_app(call, name) if rollback.backup else ""
        request = RestoreArguments(volume, repository, snapshot=copy, application=name, no_keep=no_keep)
        draft = await draft_restore(call, request)
        operations.append(await plan_operation(call, draft))
    next_release = find_app(call.fleet, name).releases[-1].number + 1
    return [replace(operation, release=next_release) for operation in operations]


def _repository_of_app(call: Call, name: str) -> str:
    """Return the repository of an application's backups. If none are set up any more, try that of ``APP.data``."""
    service = call.fleet.unit(tasks.backup_unit(name))
    address = backups.repository_in(service.content) if service is not None else ""
    return repository_of(call.fleet, scoped(name, "data"), given=address)


def _choose_moment(call: Call, record: AppRecord, args: DataRollbackArguments) -> tuple[Release, Moment]:
    """Return the release to undo and the moment before it, or raise :class:`Missing` if none was recorded."""
    if args.to and args.before:
        raise BadRequest("--to and --before exclude each other")
    if args.before:
        undone = next((release for release in record.releases if release.number == args.before), None)
        when = f"from before release {args.before}"
    else:
        undone = way_back.release_to_undo(record, args.to)
        when = f"from the end of release {args.to}" if args.to else "from before its last release"
    if undone is None or undone.before is None or not undone.before.live:
        raise Missing(f"{args.name} has no data {when}; {_other_ways(call, args.name, record, tried=0)}")
    return undone, undone.before


def _has_copy(call: Call, ledger: Ledger, volume: str, moment: Moment) -> bool:
    """Return whether a volume still has its snapshot, or its kept data, from a moment."""
    return moment.copies.get(volume) in {snapshot.name for snapshot in snapshots_of(call.fleet, ledger, volume)}


def _converted_since(name: str, record: AppRecord, undone: Release) -> set[str]:
    """Return the volumes that have replaced host paths after the release ``undone``."""
    conversions = (release.conversion for release in record.releases if release.number > undone.number)
    return {host_paths.volume_of(name, conversion.path) for conversion in conversions if conversion is not None}


async def _choose_volumes(
    call: Call, args: DataRollbackArguments, release: int, ledger: Ledger, converted: set[str]
) -> tuple[list[str], list[str]]:
    """Return the volumes of a release that are rolled back, and a line about each piece of data that is not."""
    name = args.name
    specs = await specs_of(call, contents(call.fleet, name, release))
    coverage = storage.coverage(specs, known_volumes(call.fleet), call.host.machine)
    never_created = {
        volume for volume, record in ledger.volumes.items() if record.is_active and record.name not in ledger.created
    }
    candidates = sorted({volume for group in coverage.volumes.values() for volume in group} - never_created)
    unknown_volumes = list(set(args.leave).difference(candidates))
    if unknown_volumes:
        raise BadRequest(f"--leave: {unknown_volumes[0][:200]} is not one of the volumes {', '.join(candidates[:10])}")

    reasons = dict.fromkeys(args.leave, "--leave names it")
    reasons |= dict.fromkeys(converted.intersection(candidates), "it was a host path then, and has no copy")
    reasons |= await _used_by_others(call, name, candidates)
    left_out = [f"{volume}: {reason}" for volume, reason in sorted(reasons.items())]
    left_out += coverage.omitted

    volumes = [volume for volume in candidates if volume not in reasons]
    if not volumes:
        details = f" ({'; '.join(left_out[:5])})" if left_out else ""
        raise Failed(
            f"{name} has no volume that can be rolled back{details}; use 'argosy app rollback {name}' without --data"
        )
    if len(volumes) > VOLUMES_MAX:
        raise Failed(f"rollback_volumes_max: one rollback restores at most {VOLUMES_MAX} volumes; use --leave")
    return volumes, left_out


async def _used_by_others(call: Call, name: str, volumes: list[str]) -> dict[str, str]:
    """Return the volumes whose data a unit outside the application mounts, each with a phrase that names it."""
    async with view_of(call) as view:
        specs = [view.state.units[unit] for unit in sorted(view.with_volumes)]
    reasons = {}
    for spec in specs:
        if spec.application == name:
            continue
        for volume in volumes:
            if any(contains(volume, mount) or contains(mount, volume) for mount in mounted_volumes(spec)):
                reasons[volume] = f"{spec.application or spec.name.full} uses it too"
    return reasons


async def _from_backup(call: Call, rollback: DataRollback, backup_id: str, volumes: list[str]) -> DataRollback:
    """Return the rollback with all copies taken from a backup. Snapshots are newer, so the two are never mixed."""
    snapshots = await read_snapshots(call, call.host.machine, _repository_of_app(call, rollback.app), create=False)
    try:
        backup = catalog.choose(snapshots, rollback.app, backup_id)
    except ValueError as error:
        raise Failed(f"the backup from before release {rollback.undoes} cannot be used: {error}") from None
    if backup.release != rollback.release:
        raise Failed(f"backup {backup.id[:8]} is of release {backup.release}, not of release {rollback.release}")
    missing = [volume for volume in volumes if volume not in backup.volumes]
    if missing:
        raise Failed(f"backup {backup.id[:8]} lacks {', '.join(missing[:5])}; --leave VOLUME keeps its present data")
    copies = {volume: backup.volumes[volume].id for volume in volumes}
    warnings = backup_warnings(backup, volumes)
    return replace(rollback, time=oldest_data(backup), copies=copies, backup=backup.id, warnings=warnings)


def _check_room(ledger: Ledger, rollback: DataRollback, no_keep: bool) -> None:
    """Raise :class:`Failed` unless the storage has room for snapshots of all the data that will be replaced.

    Each operation checks only for its own volume. One that overwrites its volume, instead of switching to a clone,
    needs the snapshot even with ``--no-keep``, to recover from a failure.
    """
    replicated = []
    sources = []
    for volume, copy in rollback.copies.items():
        record = ledger.active(volume)
        if record is not None:
            replicated.append(record)
            sources += [snapshot for snapshot in ledger.snapshots_of(record) if snapshot.name == copy]
    overwritten = [record for record in replicated if record.kind != "block" or rollback.backup]
    to_snapshot = overwritten if no_keep else replicated
    if not to_snapshot:
        return
    shortage = ledger.snapshot_shortage(to_snapshot, sources)
    if shortage:
        advice = kept.NO_KEEP if len(to_snapshot) > len(overwritten) else ""
        raise Failed(f"nothing was stopped, because there is no room to keep the present data: {shortage}{advice}")


def _refusal(call: Call, record: AppRecord, rollback: DataRollback, moment: Moment, without_copy: list[str]) -> str:
    """Explain why the copies of a moment cannot be used, and what the operator can do instead."""
    if without_copy:
        cause = f" ({moment.problem})" if moment.problem and not moment.copies else ""
        problem = f"there is no copy of {', '.join(without_copy[:5])} from before release {rollback.undoes}{cause}"
    else:
        problem = f"the snapshots from before release {rollback.undoes} cannot be used together: {moment.problem}"
    leave = "--leave VOLUME keeps the present data of a volume; " if moment.copies else ""
    return f"nothing was stopped, because {problem}; {leave}{_other_ways(call, rollback.app, record, rollback.undoes)}"


def _other_ways(call: Call, name: str, record: AppRecord, tried: int) -> str:
    """Point to the backups, and to moments other than the one before the release ``tried``."""
    others = [str(number) for number in way_back.alternatives(record, call.wall()) if number != tried]
    before = f"--before {' or '.join(others[-3:])} chooses another moment; " if others else ""
    return f"{before}'argosy app backups {name}' lists what 'argosy app restore' can bring back"
