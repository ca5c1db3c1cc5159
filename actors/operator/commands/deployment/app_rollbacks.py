"""Commands that return an application to the moment before a release: to its files, and to its data.

They store the release together with a restore of each volume.  The leader does the rest: see ``fleet/apps/release.py``.
"""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from fleet.apps import maintenance, way_back
from fleet.apps.backups import catalog, storage
from fleet.apps.backups.parts import oldest_data
from fleet.apps.backups.parts import warnings as backup_warnings
from fleet.apps.project import scoped
from fleet.apps.records import AppRecord, Moment, Release
from fleet.conflicts import Kind, Request
from fleet.records import LAST_VOLUME_OPERATION, VOLUME_OPERATIONS, VolumeOperation, key_of
from fleet.storage.ledger import Ledger
from fleet.version import UNDOES_RESTORES
from fleet.volumes import host_paths, kept
from fleet.volumes.usage import contains, mounted
from kernel.errors import BadRequest, Failed, Missing

from ....leader import storage_ledger
from ...call import Call
from ...fleet_view import view_of
from ...verbs.app import AppPlan, DataRollbackArguments
from ...verbs.volume import RestoreArguments
from ..admission import admit, cancellation_warnings
from ..app.app_records import catch_up, contents, find_app
from ..backup.app_exports import known_volumes, specs_of
from ..backup.volume_backups import read_snapshots, repository_of
from ..volume.volume_operations import plan_operation
from ..volume.volume_restores import draft_restore, snapshots_of
from . import app_releases
from .app_contents import read_earlier
from .app_releases import DataRestores

#: The most volumes of one rollback; their restores begin in one transaction.
VOLUMES_MAX = 50


class DataRollback(Struct, frozen=True):
    """What a rollback with data would do.  What was written since ``time``, in seconds since 1970, is lost."""

    app: str
    undoes: int  # the release before which the copies were made
    release: int  # whose files come back
    time: float
    copies: dict[str, str]  # by volume: a snapshot, or the id of a backup's part
    backup: str  # the application's backup with those parts, if they are parts
    left_out: list[str]  # the data that stays as it is, each with the reason
    warnings: list[str]


async def plan(call: Call, args: DataRollbackArguments) -> DataRollback:
    """Find the moment and its copies; raises an error unless every volume can return to it."""
    fleet, name = call.fleet, args.name
    await catch_up(call, name)
    fleet.require(UNDOES_RESTORES)
    admit(call, Request(Kind.DATA_ROLLBACK, (name,)))
    record = find_app(fleet, name)
    undone, moment = _choose(call, record, args)
    if not (old := contents(fleet, name, moment.live)).parts:
        raise Missing(f"{name} no longer keeps release {moment.live}; see 'argosy app releases {name}'")
    _, route_notes = await read_earlier(call, name, moment.live, args.old_routes)
    ledger, _ = await call.read(storage_ledger.read)
    volumes, left_out = await _volumes(call, args, moment.live, ledger, _converted_since(name, record, undone))
    if record.half_restored is not None and undone.undoes and undone.number > record.current:  # it is to be given up
        moment = record.half_restored
        volumes = [one for one in volumes if one in moment.copies]
    lacking = [
        one for one in volumes if moment.copies.get(one) not in {e.name for e in snapshots_of(fleet, ledger, one)}
    ]
    if not volumes:
        raise BadRequest(f"--leave: no volume of {name} is left to restore")
    is_torn = bool(moment.problem) and len(volumes) > 1
    found = DataRollback(name, undone.number, moment.live, moment.time, {}, "", left_out, [])
    if not lacking and not is_torn:
        found = replace(found, copies={volume: moment.copies[volume] for volume in volumes})
    elif undone.backed_up:
        found = await _from_backup(call, found, undone.backed_up, volumes)
    else:
        raise Failed(_refusal(call, record, found, moment, lacking))
    _check_room(ledger, found, args.no_keep)
    request = Request(Kind.DATA_ROLLBACK, (name,), tuple(found.copies), tuple(old.parts))
    admit(call, request)
    if moment.migration:
        found.warnings.append(maintenance.about_damaged(name, "this data", moment.migration))
    return replace(found, warnings=[*found.warnings, *route_notes, *cancellation_warnings(call, request)])


async def begin(call: Call, args: DataRollbackArguments) -> AppPlan:
    """Begin the rollback that :func:`plan` describes; a release that is being deployed is canceled for it."""
    found, name, fleet = await plan(call, args), args.name, call.fleet
    last = await call.read(lambda store: store.live.get(LAST_VOLUME_OPERATION))
    await fleet.catch_up(VOLUME_OPERATIONS, revision := last.mod if last is not None else 0)
    operations: list[VolumeOperation] = []
    for volume, copy in found.copies.items():
        repository = repository_of(fleet, scoped(name, "data"), "") if found.backup else ""
        request = RestoreArguments(volume, repository, copy, application=name, no_keep=args.no_keep)
        operations.append(await plan_operation(call, await draft_restore(call, request)))
    number = find_app(fleet, name).releases[-1].number + 1
    operations = [replace(one, release=number) for one in operations]
    steps = [commands.put(key_of(VOLUME_OPERATIONS, one.id), one.dump()) for one in operations]
    steps.append(commands.put(LAST_VOLUME_OPERATION, operations[-1].id.encode()))
    if not find_app(fleet, name).releases[-1].failure:
        await app_releases.cancel(call, name)
    guards = [commands.modified_at(LAST_VOLUME_OPERATION, revision)]
    leaves_damage = maintenance.leaves_damage(find_app(fleet, name), args.leave)
    restores = DataRestores(found.undoes, operations, (guards, steps), leaves_damage=leaves_damage)
    return await app_releases.begin_with_data(call, name, found.release, restores, args.old_routes)


def _choose(call: Call, record: AppRecord, args: DataRollbackArguments) -> tuple[Release, Moment]:
    name = args.name
    if args.to and args.before:
        raise BadRequest("--to and --before exclude each other")
    if args.before:
        undone = next((one for one in record.releases if one.number == args.before), None)
    else:
        undone = way_back.release_to_undo(record, args.to)
    if undone is None or undone.before is None or not undone.before.live:
        when = (
            f"from the end of release {args.to}"
            if args.to
            else "from before " + (f"release {args.before}" if args.before else "its last release")
        )
        raise Missing(f"{name} has no data {when}; {_other_ways(call, name, record, 0)}")
    return undone, undone.before


def _converted_since(name: str, record: AppRecord, undone: Release) -> set[str]:
    """The volumes that have replaced host paths after a release."""
    later = (one.conversion for one in record.releases if one.number > undone.number)
    return {host_paths.volume_of(name, conversion.path) for conversion in later if conversion is not None}


async def _volumes(
    call: Call, args: DataRollbackArguments, release: int, ledger: Ledger, converted: set[str]
) -> tuple[list[str], list[str]]:
    """The volumes of a release that are to return, and the data that is left out."""
    name, specs = args.name, await specs_of(call, contents(call.fleet, args.name, release))
    covered = storage.coverage(specs, known_volumes(call.fleet), call.host.machine)
    unused = {volume for volume, one in ledger.volumes.items() if one.is_active and one.name not in ledger.created}
    volumes = sorted({volume for group in covered.volumes.values() for volume in group} - unused)
    for volume in set(args.leave).difference(volumes):
        raise BadRequest(f"--leave: {volume[:200]} is not one of the volumes {', '.join(volumes[:10])}")
    reasons = dict.fromkeys(args.leave, "--leave names it")
    reasons |= dict.fromkeys(converted.intersection(volumes), "it was a host path then, and has no copy")
    async with view_of(call) as view:
        others = [spec for unit in sorted(view.with_volumes) if (spec := view.state.units[unit]).application != name]
    for spec in others:
        shared = (one for one in volumes for its in mounted(spec) if contains(one, its) or contains(its, one))
        reasons |= dict.fromkeys(shared, f"{spec.application or spec.name.full} uses it too")
    left_out = [*(f"{volume}: {why}" for volume, why in sorted(reasons.items())), *covered.omitted]
    if not (volumes := [one for one in volumes if one not in reasons]):
        data = f" ({'; '.join(left_out[:5])})" if left_out else ""
        raise Failed(
            f"{name} has no volume that can be rolled back{data}; use 'argosy app rollback {name}' without --data"
        )
    if len(volumes) > VOLUMES_MAX:
        raise Failed(f"rollback_volumes_max: one rollback restores at most {VOLUMES_MAX} volumes; use --leave")
    return volumes, left_out


async def _from_backup(call: Call, found: DataRollback, wanted: str, volumes: list[str]) -> DataRollback:
    """All volumes come from the backup then: snapshots would be of a later moment."""
    name = found.app
    snapshots = await read_snapshots(
        call, call.host.machine, repository_of(call.fleet, scoped(name, "data"), ""), False
    )
    try:
        backup = catalog.choose(snapshots, name, wanted)
    except ValueError as error:
        raise Failed(f"the backup from before release {found.undoes} cannot be used: {error}") from None
    if backup.release != found.release:
        raise Failed(f"backup {backup.id[:8]} is of release {backup.release}, not of release {found.release}")
    if lacking := [one for one in volumes if one not in backup.volumes]:
        raise Failed(f"backup {backup.id[:8]} lacks {', '.join(lacking[:5])}; --leave VOLUME keeps its present data")
    parts = {volume: backup.volumes[volume] for volume in volumes}
    warnings = backup_warnings(backup, volumes)
    copies = {volume: part.id for volume, part in parts.items()}
    return replace(found, time=oldest_data(backup), copies=copies, backup=backup.id, warnings=warnings)


def _check_room(ledger: Ledger, found: DataRollback, no_keep: bool) -> None:
    """Each restore checks only for itself.  One that writes into its volume needs its snapshot in any case."""
    records = {volume: record for volume in found.copies if (record := ledger.active(volume))}
    read = [
        one
        for volume, record in records.items()
        for one in ledger.snapshots_of(record)
        if one.name == found.copies[volume]
    ]
    overwritten = [one for one in records.values() if one.kind != "block" or found.backup]
    needing = overwritten if no_keep else list(records.values())
    if needing and (why := ledger.snapshot_shortage(needing, read)):
        how = kept.NO_KEEP if len(needing) > len(overwritten) else ""
        raise Failed(f"nothing was stopped, because there is no room to keep the present data: {why}{how}")


def _refusal(call: Call, record: AppRecord, found: DataRollback, moment: Moment, lacking: list[str]) -> str:
    problem = f"the snapshots from before release {found.undoes} cannot be used together: {moment.problem}"
    if lacking:
        why = f" ({moment.problem})" if moment.problem and not moment.copies else ""
        problem = f"there is no copy of {', '.join(lacking[:5])} from before release {found.undoes}{why}"
    leave = "--leave VOLUME keeps the present data of a volume; " if moment.copies else ""
    return f"nothing was stopped, because {problem}; {leave}{_other_ways(call, found.app, record, found.undoes)}"


def _other_ways(call: Call, name: str, record: AppRecord, tried: int) -> str:
    others = [str(one) for one in way_back.alternatives(record, call.wall()) if one != tried]
    before = f"--before {' or '.join(others[-3:])} chooses another moment; " if others else ""
    return f"{before}'argosy app backups {name}' lists what 'argosy app restore' can bring back"
