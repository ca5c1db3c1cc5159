"""Commands that plan and begin releases of applications; the leader carries them out."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from brain import commands
from fleet.apps import relapses, release_history
from fleet.apps.backups.tasks import RestoreRecord
from fleet.apps.clones.records import CloneRecord
from fleet.apps.data_search import Search
from fleet.apps.records import (
    APPS,
    AppRecord,
    Change,
    Checkout,
    Contents,
    Moment,
    PathConversion,
    Phase,
    Reading,
    Release,
    release_key,
)
from fleet.apps.rehearsals.records import REHEARSALS, Purpose
from fleet.causes import Cause
from fleet.conflicts import Kind, Request
from fleet.records import VolumeOperation, VolumePhase, key_of
from fleet.storage import conversions
from fleet.version import HAS_APPLICATIONS
from fleet.volumes.usage import Volumes
from kernel._aliases import keep_old_names
from kernel.errors import Failed, Missing

from ...leader.inventory import volume_operations
from ...leader.leader_actor import Transaction
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..troubles import survival
from ..verbs.app import DeployArguments, RollbackArguments
from .admission import admit
from .app_contents import files_of, read_deployed, read_stored, refuse_forgotten_choices
from .app_data import homes_transaction
from .app_drafts import Draft, draft_release
from .app_plans import AppPlan, plan_of
from .app_ports import refuse_collisions
from .app_records import catch_up, contents, find_app, passed_rehearsal, unchanged
from .edits import EDIT_TRIES, CheckedFiles
from .plans import PlanRow
from .route_claims import about_ingress
from .shipped import require_stored

#: The release of a backup is a step of its restore, and repairs a partial data rollback.
_PART_OF_RESTORE = frozenset({Kind.RESTORE, Kind.PARTIAL_ROLLBACK})


@dataclass(frozen=True, slots=True)
class DataRestores:
    """The part of a rollback that concerns data: planned operations, and what stores them."""

    undoes: int
    operations: list[VolumeOperation]
    transaction: Transaction
    conversion: PathConversion | None = None  # the operation copies a host path instead


async def plan(call: Call, args: DeployArguments) -> AppPlan:
    """Show what ``app.deploy`` would change."""
    files, new = await read_deployed(call, args, is_plan=True)
    refuse_forgotten_choices(call, args, new)
    draft = await draft_release(call, args.name, files, new, args.search, has_window=args.maintenance)
    await refuse_collisions(call, draft)
    answer = await plan_of(call, draft, files, no_snapshot=args.no_snapshot, is_backed_up=bool(args.backed_up))
    verdict = await survival.of_release(call, args.name, new, draft.data.replication.records, draft.platforms)
    return replace(answer, survival=verdict)


async def deploy(call: Call, args: DeployArguments) -> AppPlan:
    """Begin a release with these files, unless the application has them."""
    files, new = await read_deployed(call, args)
    refuse_forgotten_choices(call, args, new)
    return await _begin(
        call,
        args.name,
        files,
        new,
        search=args.search,
        checkout=args.checkout,
        no_snapshot=args.no_snapshot,
        backed_up=args.backed_up[:64],
        reading=args.reading,
        rehearsal=args.rehearsal,
        has_window=args.maintenance,
    )


async def roll_back(call: Call, args: RollbackArguments) -> AppPlan:
    """Begin a release with the contents of an earlier one; during a release, undo that."""
    name, fleet = args.name, call.fleet
    await catch_up(call, name)
    if not args.to and (canceled := await cancel(call, name)):
        return AppPlan(name, canceled, [], 0, [])
    record = find_app(fleet, name)
    call.fleet.require(HAS_APPLICATIONS)
    number = _earlier(fleet, name, record, args.to)
    old = contents(fleet, name, number)
    await require_stored(call, old.texts())
    return await _begin(call, name, *await read_stored(call, name, old), restores=number)


async def cancel(call: Call, name: str) -> int:
    """Roll the release back that is being deployed; returns its number, or 0 if there is none."""
    fleet, key = call.fleet, key_of(APPS, name)
    for _ in range(EDIT_TRIES):
        record = find_app(fleet, name)
        if record.deployment is None or record.deployment.phase in (Phase.PRUNING, Phase.REMOVING):
            return 0
        if record.deployment.stopping_since and not record.releases[-1].failure:
            raise Failed(f"it is too late to cancel: the data of {name} is being replaced; see 'argosy volume list'")
        guard = commands.modified_at(key, fleet.items(APPS)[key].mod)
        canceled = release_history.fail(record, release_history.CANCELED, cause=Cause.CANCELED)
        if revision := await call.transaction([guard], [commands.put(key, canceled.dump())]):
            await fleet.catch_up(APPS, revision)
            return record.releases[-1].number
        await catch_up(call, name)
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


async def begin_with_data(call: Call, name: str, number: int, data: DataRestores) -> AppPlan:
    """Begin a release with the contents of an earlier one, which stops the application and replaces its data."""
    old = contents(call.fleet, name, number)
    return await _begin(call, name, *await read_stored(call, name, old), restores=number, data=data)


async def begin_converted(call: Call, name: str, files: CheckedFiles, new: Contents, data: DataRestores) -> AppPlan:
    """Begin a release that stops the application for the last pass over a host path, and then mounts its volume."""
    record = find_app(call.fleet, name)
    return await _begin(call, name, files, new, data=data, reading=record.reading_of(record.current))


async def check_restored(call: Call, name: str, saved: Contents, volumes: Volumes) -> tuple[dict[str, str], list[str]]:
    """Raise whatever would prevent a backup's release, once the volumes are where ``volumes`` has them.

    Returns a machine for each part that may need another image, and warnings.
    """
    files = await files_of(call, saved)
    draft = await draft_release(call, name, files, saved, None, volumes, part_of=_PART_OF_RESTORE)
    fetch_on = {unit: found[0] for unit, found in draft.machines.items() if found and saved.parts[unit].has_image}
    return fetch_on, await about_ingress(call, files.services)


async def begin_restored(call: Call, name: str, saved: Contents, request: RestoreRecord) -> AppPlan:
    """Begin a release with the contents of a backup."""
    await require_stored(call, saved.texts())
    return await _begin(call, name, await files_of(call, saved), saved, request=request)


async def begin_cloned(call: Call, name: str, sealed: Contents, clone: CloneRecord) -> AppPlan:
    """Begin the first release of a clone."""
    await require_stored(call, sealed.texts())
    source = call.fleet.find(AppRecord, APPS, clone.source)
    reading = source.reading_of(clone.release) if source is not None else None
    return await _begin(call, name, await files_of(call, sealed), sealed, reading=reading, clone=clone)


def _earlier(fleet: FleetMirror, name: str, record: AppRecord, to: int) -> int:
    """The release to return to.  Repeated rollbacks go further back, not to and fro, and pass over equal releases."""
    good = {one.number: one for one in record.releases if one.ended and not one.failure}
    if to and to not in good:
        raise Missing(f"{name} has no release {to} that was live; it has {', '.join(map(str, good)) or 'none'}")
    origin = record.current
    while origin in good and good[origin].restores:
        origin = good[origin].restores
    live = contents(fleet, name, record.current)
    others = (number for number in reversed(good) if number < origin and contents(fleet, name, number) != live)
    if not (number := to or next(others, 0)):
        raise Missing(f"{name} has no earlier release; see 'argosy app releases {name}'")
    return number


def _fetch_on(fleet: FleetMirror, draft: Draft, rows: list[PlanRow]) -> dict[str, str]:
    """For containers that the release does not place before it starts them: where each will probably run."""
    found = {}
    for row in rows:
        part, machines = draft.new.parts.get(row.unit), draft.machines.get(row.unit)
        if part is not None and part.has_image and machines and not (part.units and row.change == Change.CREATE):
            planned = row.machine.split(",")
            found[row.unit] = next((one for one in machines if fleet.machine_name(one) in planned), machines[0])
    return found


async def _begin(
    call: Call,
    name: str,
    files: CheckedFiles,
    new: Contents,
    restores: int = 0,
    search: Search | None = None,
    checkout: Checkout | None = None,
    request: RestoreRecord | None = None,
    no_snapshot: bool = False,
    backed_up: str = "",
    data: DataRestores | None = None,
    reading: Reading | None = None,
    clone: CloneRecord | None = None,
    rehearsal: int = 0,
    has_window: bool = False,
) -> AppPlan:
    replaces_data = request is not None or data is not None  # then what is replaced is kept instead
    part_of = _part_of(request, data, rehearsal)
    for _ in range(EDIT_TRIES):
        draft = await draft_release(
            call, name, files, new, search, stops_all=data is not None, part_of=part_of, has_window=has_window
        )
        if not restores and request is None:  # a way back must stay open
            await refuse_collisions(call, draft)
        answer = await plan_of(
            call, draft, files, bool(restores), no_snapshot or replaces_data, bool(backed_up), not replaces_data
        )
        run = passed_rehearsal(call, name, rehearsal, draft.record) if rehearsal else None
        if not draft.is_new and data is not None:
            raise Failed(f"another command is changing {name}; see 'argosy app status {name}'")
        if not draft.is_new:
            await _give_up(call, draft)
            return answer
        if answer.snapshots and not restores and (why := draft.snapshot_refusal):
            raise Failed(why)
        entry = Release(draft.number, call.caller, round(call.wall(), 3), draft.changes, restores, backed_up=backed_up)
        entry = replace(entry, reading=draft.record.reading_of(restores) if draft.record and restores else reading)
        entry = replace(entry, rehearsal=rehearsal)
        if local := draft.data.precautions.without_snapshot:
            entry = replace(entry, before=Moment(local=local))
        if request is not None:
            entry = replace(entry, who=request.who, backup=request.backup, before=_moment(_restored(call.fleet, name)))
        if clone is not None:
            entry = replace(entry, who=clone.who, clone_of=clone.source)
        if data is not None:
            entry = replace(entry, undoes=data.undoes, before=_moment(data.operations), conversion=data.conversion)
            if data.conversion is not None:  # the operation creates the volume
                draft.data.replication.records.pop(data.operations[0].volume, None)
        rolling_back = [unit for unit, one in draft.seen.items() if one.active is not None and not one.is_foreign]
        begun = release_history.begin(
            draft.record and relapses.noting_late(draft.record, draft.seen),
            entry,
            draft.waits,
            _fetch_on(call.fleet, draft, answer.rows),
            rolling_back,
            answer.snapshots,
        )
        key, work = key_of(APPS, name), begun.deployment
        assert work is not None
        work = replace(work, snapshots_yield=bool(answer.snapshots) and (bool(restores) or not draft.runs_job))
        work = replace(work, maintenance=draft.maintenance)
        guards, steps = homes_transaction(call, draft.data)
        if run is not None and run.purpose is Purpose.UPDATE:
            work = replace(work, snapshots_yield=False, needs_way_back=True)
        if run is not None:
            guards += [unchanged(call.fleet, REHEARSALS, name)]
        if data is not None:
            work = replace(work, restores=tuple(one.id for one in data.operations))
            guards, steps = guards + data.transaction[0], steps + data.transaction[1]
        begun = replace(begun, checkout=checkout or begun.checkout, deployment=work, platforms=draft.platforms)
        guards += [commands.modified_at(key, draft.revision)]
        guards += draft.room.guards if draft.room is not None and draft.data.replication.records else []
        steps += [commands.put(key, begun.dump()), commands.put(release_key(name, draft.number), new.dump())]
        dropped = draft.record.kept - begun.kept if draft.record is not None else set()
        steps += [commands.delete(release_key(name, number)) for number in sorted(dropped)]
        if draft.reservation is not None:
            guards, steps = [*guards, draft.reservation.guard], [*steps, draft.reservation.step]
        if revision := await _commit(call, draft, part_of, guards, steps):
            await call.fleet.catch_up(APPS, revision)
            return answer
        await catch_up(call, name)
    raise Failed(f"too many concurrent changes to {name}; nothing was changed")


def _part_of(request: RestoreRecord | None, data: DataRestores | None, rehearsal: int) -> frozenset[Kind]:
    """Return the kinds of running operations that a release is a step of."""
    if request is not None:
        return _PART_OF_RESTORE
    if data is not None and data.conversion is None:
        return frozenset({Kind.PARTIAL_ROLLBACK})
    return frozenset({Kind.REHEARSAL, Kind.SCHEDULED_UPDATE}) if rehearsal else frozenset()


async def _commit(
    call: Call, draft: Draft, part_of: frozenset[Kind], guards: list[commands.Compare], steps: list[commands.Operation]
) -> int:
    """Admit a release and store it; return 0 if it must be drafted again."""
    if unchanged(call.fleet, APPS, draft.name) not in guards:  # another command may have begun the same release
        return 0
    admission = admit(call, Request(Kind.DEPLOYMENT, (draft.name,), units=tuple(draft.new.parts), part_of=part_of))
    return await call.transaction([*guards, *admission.guards], [*steps, *admission.steps])


def _restored(fleet: FleetMirror, name: str) -> list[VolumeOperation]:
    """The operations of ``app restore`` since the last release; of several attempts, the first for each volume."""
    record = fleet.find(AppRecord, APPS, name)
    since = record.releases[-1].began if record is not None else 0.0
    own = [one for one in volume_operations(fleet.items) if one.application == name and not one.release]
    return list(
        {one.volume: one for one in reversed(own) if one.phase is VolumePhase.DONE and one.began > since}.values()
    )


def _moment(restores: list[VolumeOperation]) -> Moment | None:
    """The data that these operations replace."""
    copies = {one.volume: kept for one in restores if (kept := conversions.kept_as(one))}
    return Moment(time=min(one.since for one in restores), copies=copies) if copies else None


async def _give_up(call: Call, draft: Draft) -> None:
    """Whoever deploys the live release again has withdrawn the one that failed, so that is no trouble any more."""
    record, key = draft.record, key_of(APPS, draft.name)
    if record is not None and record.deployment is None:
        *earlier, newest = record.releases
        if newest.failure and not newest.is_given_up:
            changed = replace(record, releases=(*earlier, replace(newest, is_given_up=True)))
            await call.transaction([commands.modified_at(key, draft.revision)], [commands.put(key, changed.dump())])


keep_old_names(globals())
