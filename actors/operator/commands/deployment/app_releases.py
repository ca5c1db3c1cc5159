"""The commands that plan, begin and cancel the releases of applications.

A command only checks a release and records it in the store. The leader then carries it out
(``actors/leader/deployment/releases.py``), so a release does not depend on the client that began it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from brain import commands
from fleet.apps import maintenance, parts, relapses, release_history, wording
from fleet.apps import volume_conversions as conversions
from fleet.apps._predecessors import OVERRIDE
from fleet.apps.clones.records import CLONES, CloneRecord
from fleet.apps.data_search import Search
from fleet.apps.harms.harm import Harm, refusal
from fleet.apps.precautions import Backup
from fleet.apps.records import (
    APPS,
    AppRecord,
    Change,
    Checkout,
    Commit,
    Contents,
    Deployment,
    Moment,
    PathConversion,
    PendingBackup,
    Phase,
    Provenance,
    Reading,
    Release,
    release_key,
)
from fleet.apps.rehearsals.records import REHEARSALS, Purpose, Run
from fleet.apps.remembered import REMEMBERED, Remembered, at_first_attempt
from fleet.apps.restore_record import RestoreRecord
from fleet.apps.service_names import recorded_in
from fleet.causes import Cause
from fleet.conflicts import Kind, Request
from fleet.ingress.claims import claims_of
from fleet.records import VolumeOperation, VolumePhase, key_of
from fleet.volumes.usage import Volumes
from kernel.errors import Failed, Missing

from ....leader.leader_actor import Transaction
from ....leader.scheduling.inventory import volume_operations
from ..._changes.admission import admit, admit_update
from ..._changes.edits import EDIT_TRIES, CheckedFiles
from ..._state.app_records import catch_up, contents, find_app, passed_rehearsal, remembered_of, unchanged
from ..._state.route_claims import about_ingress
from ..._state.shipped_files import require_stored
from ...call import Call
from ...clone_guard import granted_routes
from ...fleet_mirror import FleetMirror
from ...troubles import survival
from ...verbs.app import AppPlan, DeployArguments, RollbackArguments
from ...verbs.app_backup import Fetch
from ...verbs.rows import PlanRow
from . import old_containers
from ._backups import backup_for, plan_with_backup, schedule_to_resume
from .app_contents import files_of, read_deployed, read_earlier, refuse_forgotten_choices
from .app_data import homes_transaction
from .app_drafts import Draft, draft_release, likely_machines
from .app_harms import harms_of
from .app_plans import with_summary
from .app_ports import refuse_collisions

#: The operations that the release of a backup does not conflict with: it is a step of the restore, and it repairs a
#: rollback that has restored only some volumes.
_PART_OF_RESTORE = frozenset({Kind.RESTORE, Kind.PARTIAL_ROLLBACK})
#: Neither a plan nor a rollback waits for the monitoring of an earlier rollback.
_AT_ONCE = frozenset({Kind.MONITORED_ROLLBACK})


@dataclass(frozen=True, slots=True)
class DataRestores:
    """The volume operations that replace an application's data during a release.

    They belong to a rollback with data, or to the conversion of a host path into a volume.
    """

    #: The number of the release whose changes to the data are undone.
    undoes: int
    operations: list[VolumeOperation]
    #: The guards and writes that store the operations. They are committed together with the release.
    transaction: Transaction
    #: This is set if the operation copies a host path into a volume instead of restoring earlier data.
    conversion: PathConversion | None = None
    #: Whether the user has left out a volume that a failed migration may have changed.
    leaves_damage: bool = False

    @property
    def ids(self) -> tuple[str, ...]:
        """The ids of the operations."""
        return tuple(operation.id for operation in self.operations)


@dataclass(frozen=True, slots=True)
class _Order:
    """What a command asks a release to do. The fields of a deployment are explained in :class:`DeployArguments`."""

    name: str
    files: CheckedFiles
    new: Contents
    reading: Reading | None = None
    provenance: Provenance | None = None

    search: Search | None = None
    checkout: Checkout | None = None
    no_snapshot: bool = False
    backup: Backup = Backup.DECLINED
    backed_up: str = ""
    rehearsal: int = 0
    has_window: bool = False
    is_forced: bool = False
    kept: tuple[str, ...] = ()
    find_harms: Callable[[Draft], list[Harm]] | None = None

    #: The number of the release that a rollback returns to, and the live one whose protections it has taken.
    restores: int = 0
    based_on: int = 0
    #: It is set for the restore of a backup.
    request: RestoreRecord | None = None
    #: It is set if the release itself replaces data.
    data: DataRestores | None = None
    #: It is set for the first release of a clone.
    clone: CloneRecord | None = None

    @property
    def replaces_data(self) -> bool:
        """Whether the application starts on other data than it has had."""
        return self.request is not None or self.data is not None

    @property
    def is_copy(self) -> bool:
        """Whether all services start anew on copied data."""
        return self.request is not None or self.clone is not None

    @property
    def part_of(self) -> frozenset[Kind]:
        """The kinds of running operations that the release is a step of, and so does not conflict with."""
        if self.request is not None:
            return _PART_OF_RESTORE
        if self.data is not None and self.data.conversion is None:
            return _AT_ONCE | {Kind.PARTIAL_ROLLBACK}
        if self.restores:
            return _AT_ONCE
        return frozenset({Kind.REHEARSAL, Kind.SCHEDULED_UPDATE}) if self.rehearsal else frozenset()


async def plan(call: Call, args: DeployArguments) -> AppPlan:
    """Return what ``app.deploy`` would change with these arguments, without changing anything."""
    files, new = await read_deployed(call, args, is_plan=True)
    refuse_forgotten_choices(call, args, new)
    draft = await draft_release(
        call, args.name, files, new, args.search, part_of=_AT_ONCE, has_window=args.maintenance, kept=args.kept
    )
    await refuse_collisions(call, draft)
    answer = await plan_with_backup(call, draft, files, backup_for(call, args), args.no_snapshot)
    offered = args.evidence.private_values
    answer = await with_summary(call, draft, answer, args.reading, args.search, private_values=offered)
    verdict = await survival.of_release(call, args.name, new, draft.data.replication.records, draft.platforms)
    return replace(answer, survival=verdict, harms=harms_of(call, args, draft))


async def deploy(call: Call, args: DeployArguments, is_rehearsal: bool = False) -> AppPlan:
    """Begin a release with the given unit files and return its plan. Nothing is begun if they change nothing.

    ``is_rehearsal`` tells that the target is a rehearsal's clone, in which a release can harm nothing.
    """
    files, new = await read_deployed(call, args)
    refuse_forgotten_choices(call, args, new)
    provenance = args.provenance
    if provenance is not None and args.checkout is not None:
        provenance = replace(provenance, stated_name=args.checkout.stated_name)
    order = _Order(
        args.name,
        files,
        new,
        search=args.search,
        checkout=args.checkout,
        no_snapshot=args.no_snapshot,
        backup=backup_for(call, args),
        backed_up=args.backed_up[:64],
        reading=args.reading,
        rehearsal=args.rehearsal,
        has_window=args.maintenance,
        provenance=provenance,
        is_forced=args.ignore_obstacles,
        kept=args.kept,
        find_harms=None if is_rehearsal else partial(harms_of, call, args),
    )
    answer = await _begin(call, order)
    if args.ignore_obstacles:
        await _force(call, args.name, answer.release)
    return answer


async def roll_back(call: Call, args: RollbackArguments) -> AppPlan:
    """Begin a release with the unit files of an earlier one.

    If a release is being deployed and the caller has named none to return to, that release is canceled instead.
    """
    await catch_up(call, args.name)
    if not args.to and (canceled := await cancel(call, args.name)):
        return AppPlan(args.name, canceled, [], 0, [])
    order, notes = await _rollback_order(call, args)
    return _with_rollback_notes(await _begin(call, order), order, notes)


async def plan_rollback(call: Call, args: RollbackArguments) -> tuple[int, AppPlan | None]:
    """Return the release that :func:`roll_back` would return to and its plan, or 0 and None if it would cancel one."""
    await catch_up(call, args.name)
    if not args.to and _is_cancelable(find_app(call.fleet, args.name)):
        return 0, None
    order, notes = await _rollback_order(call, args)
    draft = await _draft(call, order)
    answer = await _checked_plan(call, order, draft)
    if draft.is_new:
        guards, steps = _transaction(call, order, draft, answer, None, None)
        await call.authorized(commands.txn(guards, steps))
    return order.restores, _with_rollback_notes(answer, order, notes)


async def _rollback_order(call: Call, args: RollbackArguments) -> tuple[_Order, list[str]]:
    name = args.name
    fleet = call.fleet
    record = find_app(fleet, name)
    number = _rollback_target(fleet, name, record, args.to)
    new, notes = await read_earlier(call, name, number, args.old_routes)
    is_preview = bool(granted_routes(fleet.find(CloneRecord, CLONES, name)))
    if is_preview and not args.to and not any(claims_of(*file) for file in new.by_name().items()):
        raise Failed(
            f"release {number} of {name} is production's, and would leave the preview without its URL; deploy another "
            f"commit, or add '--to {number}'"
        )
    return _Order(name, await files_of(call, new), new, restores=number, based_on=record.current), notes


def _with_rollback_notes(answer: AppPlan, order: _Order, notes: list[str]) -> AppPlan:
    if notes and not answer.changes:
        notes = [*notes, f"note: release {order.restores} differs in nothing else; --to chooses another release"]
    return replace(answer, notes=[*notes, *answer.notes])


def _is_cancelable(record: AppRecord) -> bool:
    return record.deployment is not None and record.deployment.phase not in (Phase.PRUNING, Phase.REMOVING)


async def cancel(call: Call, name: str) -> int:
    """Mark the release that is being deployed as canceled, so that the leader rolls it back.

    Return its number, or 0 if there is no release to cancel. Raise :class:`Failed` if the application is already being
    stopped to replace its data.
    """
    fleet = call.fleet
    key = key_of(APPS, name)
    for _ in range(EDIT_TRIES):
        record = find_app(fleet, name)
        if record.deployment is None or not _is_cancelable(record):
            return 0
        if record.deployment.stopping_since and not record.releases[-1].failure:
            raise Failed(f"it is too late to cancel: the data of {name} is being replaced; see 'argosy volume list'")
        guard = commands.modified_at(key, fleet.items(APPS)[key].mod)
        canceled = release_history.fail(record, release_history.CANCELED, cause=Cause.CANCELED)
        revision = await call.transaction([guard], [commands.put(key, canceled.dump())])
        if revision:
            await fleet.catch_up(APPS, revision)
            return record.releases[-1].number
        await catch_up(call, name)
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


async def begin_with_data(call: Call, name: str, number: int, data: DataRestores, old_routes: bool = False) -> AppPlan:
    """Begin a rollback to release ``number`` that also stops the application and restores its earlier data."""
    live = find_app(call.fleet, name).current
    new, _ = await read_earlier(call, name, number, old_routes)
    return await _begin(call, _Order(name, await files_of(call, new), new, restores=number, data=data, based_on=live))


async def begin_converted(call: Call, name: str, files: CheckedFiles, new: Contents, data: DataRestores) -> AppPlan:
    """Begin the release that replaces a host path with a volume.

    It stops the application for the final pass of the copy, and then starts it with the volume mounted.
    """
    record = find_app(call.fleet, name)
    live = record.current
    return await _begin(call, _Order(name, files, new, record.reading_of(live), record.provenance_of(live), data=data))


async def check_restored(call: Call, name: str, saved: Contents, volumes: Volumes) -> tuple[list[Fetch], list[str]]:
    """Check that the release saved in a backup could be deployed, and raise the error that would prevent it.

    The check assumes that the volumes are located as ``volumes`` says. Return the images to pull in advance, and
    warnings about the ingress. An unchanged part needs its image too, because it may start on another machine.
    """
    files = await files_of(call, saved)
    draft = await draft_release(call, name, files, saved, None, volumes, part_of=_PART_OF_RESTORE)
    fetches = []
    for file, part in saved.parts.items():
        unit = part.units[0] if part.units else file.replace("@.", "@1.")
        is_needed = file in draft.machines or (bool(part.units) and not part.is_job)
        for machine in await likely_machines(call, draft, file, volumes) if part.has_image else ():
            fetches.append(Fetch(unit, part.content, machine, is_needed))
    return fetches, await about_ingress(call, files.services)


async def begin_restored(
    call: Call, name: str, saved: Contents, request: RestoreRecord, commit: Commit | None = None
) -> AppPlan:
    """Begin a release with the unit files that were saved in a backup, or the live ones, for ``app restore``."""
    await require_stored(call, saved.texts())
    record = find_app(call.fleet, name) if request.keep_release else None
    reading = record.reading_of(record.current) if record is not None else None
    provenance = record.provenance_of(record.current) if record is not None else Provenance(commit)
    files = await files_of(call, saved)
    return await _begin(call, _Order(name, files, saved, reading, provenance, request=request))


async def begin_cloned(call: Call, name: str, sealed: Contents, clone: CloneRecord) -> AppPlan:
    """Begin the first release of a clone, with unit files that already have its network isolation."""
    await require_stored(call, sealed.texts())
    source = call.fleet.find(AppRecord, APPS, clone.source)
    reading = source.reading_of(clone.release) if source is not None else None
    provenance = source.provenance_of(clone.release) if source is not None else None
    return await _begin(call, _Order(name, await files_of(call, sealed), sealed, reading, provenance, clone=clone))


def _rollback_target(fleet: FleetMirror, name: str, record: AppRecord, to: int) -> int:
    """Return the number of the release to roll back to: ``to``, or the previous good release if that is 0.

    Repeated rollbacks go further back instead of alternating between two releases. Releases with the same unit files as
    the live one are skipped. Raise :class:`Missing` if there is no such release.
    """
    good = {release.number: release for release in record.releases if release.ended and not release.failure}
    if to and to not in good:
        raise Missing(f"{name} has no release {to} that was live; it has {', '.join(map(str, good)) or 'none'}")
    origin = record.current
    while origin in good and good[origin].restores:
        origin = good[origin].restores
    live = contents(fleet, name, record.current)
    candidates = (number for number in reversed(good) if number < origin and contents(fleet, name, number) != live)
    number = to or next(candidates, 0)
    if not number:
        raise Missing(f"{name} has no earlier release; see 'argosy app releases {name}'")
    return number


def _fetch_on(fleet: FleetMirror, draft: Draft, rows: list[PlanRow]) -> dict[str, str]:
    """Choose the machine that should pull the image of each part that may have no placed unit to pull it for.

    That is the machine of the plan if it is suitable, and otherwise the first suitable one. Newly created parts with
    units are left out, because the release places those before it pulls.
    """
    chosen = {}
    for row in rows:
        part = draft.new.parts.get(row.unit)
        machines = draft.machines.get(row.unit)
        if part is not None and part.has_image and machines and not (part.units and row.change == Change.CREATE):
            planned_names = row.machine.split(",")
            planned = (machine for machine in machines if fleet.machine_name(machine) in planned_names)
            chosen[row.unit] = next(planned, machines[0])
    return chosen


async def _begin(call: Call, order: _Order) -> AppPlan:
    """Check a release, record it in one transaction, and return its plan. Every kind of release begins here.

    If another command changes the application in the meantime, the release is drafted and checked again.
    """
    name = order.name
    for _ in range(EDIT_TRIES):
        draft = await _draft(call, order)
        remembered = await remembered_of(call, name) if order.clone is None else None
        answer = await _checked_plan(call, order, draft)
        rehearsed = passed_rehearsal(call, name, order.rehearsal, draft.record) if order.rehearsal else None
        if not draft.is_new and order.data is not None:
            raise Failed(f"another command is changing {name}; see 'argosy app status {name}'")
        if not draft.is_new:
            await _confirm_live(call, draft, _ends_remembering(call, order, draft, remembered))
            return answer
        if answer.snapshots and not order.restores and draft.snapshot_refusal:
            raise Failed(draft.snapshot_refusal)
        guards, steps = _transaction(call, order, draft, answer, remembered, rehearsed)
        revision = await old_containers.retire_for(
            call, draft, partial(_commit, call, draft, order.part_of, guards, steps)
        )
        if revision:
            await call.fleet.catch_up(APPS, revision)
            return answer
        await catch_up(call, name)
    raise Failed(f"too many concurrent changes to {name}; nothing was changed")


async def _draft(call: Call, order: _Order) -> Draft:
    """Compare the release with the application as it is now."""
    draft = await draft_release(
        call,
        order.name,
        order.files,
        order.new,
        order.search,
        stops_all=order.data is not None,
        part_of=order.part_of,
        has_window=order.has_window,
        is_proven=bool(order.restores) or order.replaces_data or order.is_copy,
        is_copy=order.is_copy,
        kept=order.kept,
    )
    if order.based_on and draft.is_new and draft.record is not None and draft.record.current != order.based_on:
        raise Failed(f"{order.name} was deployed meanwhile, and stays as it is; repeat the command")
    return draft


async def _checked_plan(call: Call, order: _Order, draft: Draft) -> AppPlan:
    """Return the plan of a release, or raise the error that refuses it."""
    is_rollback = bool(order.restores)
    harms = order.find_harms(draft) if order.find_harms is not None else []
    if not is_rollback and order.request is None:  # Nothing of this must block a rollback or a restore.
        await _refuse_harm(call, draft, harms, order.is_forced)
    # A release that replaces data keeps the replaced data, so it needs no snapshots.
    no_snapshot = order.no_snapshot or order.replaces_data
    answer = await plan_with_backup(call, draft, order.files, order.backup, no_snapshot, is_rollback)
    return await with_summary(call, draft, replace(answer, harms=harms), order.reading, order.search, is_rollback)


def _ends_remembering(call: Call, order: _Order, draft: Draft, remembered: Remembered | None) -> bool:
    """Return whether the release applies what is remembered of the application, so that it can be forgotten."""
    return remembered is not None and not call.keeps_rights and bool(draft.is_first or order.checkout or order.request)


def _transaction(
    call: Call, order: _Order, draft: Draft, answer: AppPlan, remembered: Remembered | None, rehearsed: Run | None
) -> Transaction:
    """Return the guards and writes that begin a checked release."""
    name = order.name
    data = order.data
    entry = _with_origin(call.fleet, name, _history_entry(call, draft, order), order.request, order.clone, data)
    if data is not None and data.conversion is not None:  # It creates the volume, so the release must not.
        draft.data.replication.records.pop(data.operations[0].volume, None)
    begun = _with_release(call.fleet, draft, entry, answer)
    if draft.record is None and remembered is not None:
        begun = replace(begun, window=remembered.window)
    if begun.failed_migration and not order.has_window and not order.replaces_data:
        answer.notes.append(f"warning: {maintenance.outlasts_release(name, begun)}")

    guards, steps = homes_transaction(call, draft.data)
    ends_remembering = _ends_remembering(call, order, draft, remembered)
    is_attempt = draft.is_first and not order.is_copy and not call.keeps_rights
    if is_attempt and (attempt := at_first_attempt(order.new, order.checkout, remembered)) is not None:
        steps = [*steps, commands.put(key_of(REMEMBERED, name), attempt.dump())]
        ends_remembering = True
    resumes = schedule_to_resume(call.fleet, name, remembered)
    if resumes is not None:
        answer.notes.append(f"note: the release resumes the backups that {name} had before it was removed")
    deployment = replace(
        _deployment_of(begun, draft, answer, order), ends_remembering=ends_remembering, resumes=resumes
    )
    if rehearsed is not None and rehearsed.purpose is Purpose.UPDATE:  # Nobody watches an automatic update.
        admit_update(call, name)
        deployment = replace(deployment, snapshots_yield=False, needs_way_back=True)
    if rehearsed is not None:
        guards += [unchanged(call.fleet, REHEARSALS, name)]
    if data is not None:
        deployment = replace(deployment, restores=data.ids, leaves_damage=data.leaves_damage)
        guards = guards + data.transaction[0]
        steps = steps + data.transaction[1]

    begun = replace(begun, checkout=order.checkout or begun.checkout, deployment=deployment, platforms=draft.platforms)
    begun = replace(begun, retired=old_containers.to_put_back(draft))
    record_guards, record_steps = _record_transaction(name, draft, begun, order.new)
    return guards + record_guards, steps + record_steps


async def _refuse_harm(call: Call, draft: Draft, harms: list[Harm], is_forced: bool) -> None:
    """Refuse a release that has harms, whose ports collide, or that would leave data behind."""
    if why := refusal(harms):
        raise Failed(why)
    await refuse_collisions(call, draft)
    if draft.left_data and not is_forced:
        raise Failed(f"{draft.left_data[0]}. Nothing was changed; to give that data up, deploy with {OVERRIDE}")


def _history_entry(call: Call, draft: Draft, order: _Order) -> Release:
    """Return the entry for a new release in its application's history.

    A rollback gets the reading and the provenance of the release that it returns to.
    """
    restores = order.restores
    reading = order.reading
    provenance = order.provenance
    if draft.record and restores:
        reading = draft.record.reading_of(restores)
        provenance = draft.record.provenance_of(restores)
    entry = Release(
        draft.number, call.caller, round(call.wall(), 3), draft.changes, restores, backed_up=order.backed_up
    )
    entry = replace(entry, reading=reading, rehearsal=order.rehearsal, provenance=provenance)
    local_volumes = draft.data.precautions.without_snapshot
    if local_volumes:
        entry = replace(entry, before=Moment(local=local_volumes))
    return entry


def _with_words(entry: Release, draft: Draft, answer: AppPlan) -> Release:
    """Return a new release's entry with the summary of its plan, and the names of its services."""
    changes = [(change.service, change.details) for change in answer.summary or ()]
    names = draft.names.to_record(draft.changes, recorded_in(draft.record))
    if draft.record is not None and (restored := draft.record.find_release(entry.restores)):
        names |= restored.service_names
    return replace(wording.with_summary(entry, changes), service_names=names)


def _with_origin(
    fleet: FleetMirror,
    name: str,
    entry: Release,
    request: RestoreRecord | None,
    clone: CloneRecord | None,
    data: DataRestores | None,
) -> Release:
    """Return a new release's entry with the origin of its data, and with the place of the data that it replaces."""
    if request is not None:
        before = _replaced_data(_completed_restores(fleet, name), request.migration)
        return replace(entry, who=request.who, backup=request.backup, before=before)
    if clone is not None:
        return replace(entry, who=clone.who, clone_of=clone.source)
    if data is not None:
        return replace(entry, undoes=data.undoes, before=_replaced_data(data.operations), conversion=data.conversion)
    return entry


def _deployment_of(begun: AppRecord, draft: Draft, answer: AppPlan, order: _Order) -> Deployment:
    """Return the work on the newest release, with what its draft has decided."""
    assert begun.deployment is not None
    entry = begun.releases[-1]
    return replace(
        begun.deployment,
        snapshots_yield=bool(answer.snapshots) and (bool(entry.restores) or not draft.runs_job),
        backup=PendingBackup(is_required=order.backup is Backup.REQUIRED) if answer.backs_up else None,
        maintenance=draft.maintenance,
        host_names=draft.data.host_names,
        replaces=draft.replaces,
        repeats={job: draft.new.parts[job].units for job in draft.setup_jobs},
        is_forced=order.is_forced,
        starts_first=tuple(draft.order.starts_first),
        overlaps=draft.monitoring.overlaps,
        ends_early=bool(entry.restores) and draft.may_end_early,
        stopped=parts.stopped_by_hand(draft.new, draft.seen) if entry.conversion is not None else (),
    )


def _with_release(fleet: FleetMirror, draft: Draft, entry: Release, answer: AppPlan) -> AppRecord:
    """Return the application's record with ``entry`` as its newest release, and a deployment that carries it out."""
    rolling_back = [unit for unit, seen in draft.seen.items() if seen.active is not None and not seen.is_foreign]
    record = draft.record and relapses.noting_late(draft.record, draft.seen)
    fetch_on = _fetch_on(fleet, draft, answer.rows)
    described = _with_words(entry, draft, answer)
    begun = release_history.begin(record, described, draft.waits, fetch_on, rolling_back, answer.snapshots)
    is_new = not begun.current and not entry.backup  # A restored application may rely on stopping first.
    if is_new and begun.starts_first is None:
        return replace(begun, starts_first=True)
    return begun


def _record_transaction(name: str, draft: Draft, begun: AppRecord, new: Contents) -> Transaction:
    """Return the guards and writes that store an application's new record and the unit files of its new release.

    They also delete the releases that drop out of the history, and make the draft's reservation.
    """
    key = key_of(APPS, name)
    guards = [commands.modified_at(key, draft.revision)]
    if draft.room is not None and draft.data.replication.records:
        guards += draft.room.guards
    steps = [commands.put(key, begun.dump()), commands.put(release_key(name, draft.number), new.dump())]
    dropped = draft.record.kept - begun.kept if draft.record is not None else set()
    steps += [commands.delete(release_key(name, number)) for number in sorted(dropped)]
    if draft.reservation is not None:
        guards.append(draft.reservation.guard)
        steps.append(draft.reservation.step)
    return guards, steps


async def _commit(
    call: Call, draft: Draft, part_of: frozenset[Kind], guards: list[commands.Compare], steps: list[commands.Operation]
) -> int:
    """Check a release against the other running operations, and commit its transaction.

    Return the store's revision, or 0 if something has changed since the draft and the release must be drafted again.
    """
    if unchanged(call.fleet, APPS, draft.name) not in guards:  # Another command may have begun the same release.
        return 0
    admission = admit(call, Request(Kind.DEPLOYMENT, (draft.name,), units=tuple(draft.new.parts), part_of=part_of))
    return await call.transaction([*guards, *admission.guards], [*steps, *admission.steps])


def _completed_restores(fleet: FleetMirror, name: str) -> list[VolumeOperation]:
    """Return the volume operations that ``app restore`` has completed since the application's last release began.

    If a volume was restored several times, the first operation is returned, because it has kept the original data.
    """
    record = fleet.find(AppRecord, APPS, name)
    since = record.releases[-1].began if record is not None else 0.0
    first_by_volume = {}
    for operation in reversed(volume_operations(fleet.items)):
        is_app_restore = operation.application == name and not operation.release
        if is_app_restore and operation.phase is VolumePhase.DONE and operation.began > since:
            first_by_volume[operation.volume] = operation
    return list(first_by_volume.values())


def _replaced_data(restores: list[VolumeOperation], migration: int = 0) -> Moment | None:
    """Return where these operations keep the data that they replace, so that a later rollback can return to it.

    The result is None if they keep nothing.
    """
    copies = {}
    for operation in restores:
        kept_as = conversions.kept_as(operation)
        if kept_as:
            copies[operation.volume] = kept_as
    return (
        Moment(time=min(operation.since for operation in restores), copies=copies, migration=migration)
        if copies
        else None
    )


async def _force(call: Call, name: str, number: int) -> None:
    """Let a release ignore its obstacles, if an earlier command has begun it and it is still in progress."""
    for _ in range(EDIT_TRIES):
        record = call.fleet.find(AppRecord, APPS, name)
        deployment = record.deployment if record is not None and record.releases[-1].number == number else None
        if record is None or deployment is None or deployment.is_forced:
            return
        step = commands.put(key_of(APPS, name), replace(record, deployment=replace(deployment, is_forced=True)).dump())
        if await call.transaction([unchanged(call.fleet, APPS, name)], [step]):
            return
        await catch_up(call, name)
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


async def _confirm_live(call: Call, draft: Draft, ends_remembering: bool) -> None:
    """End what has waited for a deployment, although this one needs no release."""
    await _amend_history(call, draft)
    if ends_remembering and not draft.changes:
        forget = commands.delete(key_of(REMEMBERED, draft.name))
        await call.transaction([unchanged(call.fleet, APPS, draft.name)], [forget])


async def _amend_history(call: Call, draft: Draft) -> None:
    """Note what it shows that somebody deploys the live release again.

    They no longer want a release that has failed, so that is no longer reported as a problem. And a name that no unit
    file has may be new to the cluster.
    """
    record = draft.record
    if record is None or record.deployment is not None:
        return
    recorded = recorded_in(record)
    learned = {stem: name for stem, name in draft.names.to_record((), recorded).items() if recorded.get(stem) != name}
    releases = [
        replace(release, service_names=release.service_names | learned) if release.number == record.current else release
        for release in record.releases
    ]
    if releases[-1].failure:
        releases[-1] = replace(releases[-1], is_given_up=True)
    changed = replace(record, releases=tuple(releases))
    if changed != record:
        key = key_of(APPS, draft.name)
        await call.transaction([commands.modified_at(key, draft.revision)], [commands.put(key, changed.dump())])
