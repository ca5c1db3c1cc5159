"""The commands that plan, begin and cancel the releases of applications.

A command only checks a release and records it in the store. The leader then carries it out
(``actors/leader/deployment/releases.py``), so a release does not depend on the client that began it.

Every release takes these stages. The command takes the first, and :func:`_begin` the others:

1. **Order.** Read the unit files (``app_contents.py``), and say which kind of release it is (``release_orders.py``).
2. **Draft.** Compare the files with the application and the cluster (``app_drafts.py``).
3. **Plan.** Apply the refusals of that kind, and describe the changes to the user (``app_plans.py``).
4. **Transaction.** Build the application's new record, and the guards for it (``release_transaction.py``).
5. **Commit.** Admit the release among the running operations, and write it.

These rules hold:

- A release is stored by one transaction, so the leader sees all of it or nothing.
- No lock is held. The transaction fails if the application's record has changed since stage 2 read it, or if a
  conflicting operation has begun. Stages 2 to 5 are then repeated with the same order.
- A command can be repeated. Files that change nothing, or that are already being deployed, begin no release.
"""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from actors.operator.verbs.apps.app import AppPlan, DeployArguments, RollbackArguments
from actors.operator.verbs.backups.app_backup import Fetch
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.records import APPS, AppRecord, Commit, Contents, PathConversion, Phase, Provenance
from argosy_core.rules.apps.releases import history
from argosy_core.rules.apps.remembered import REMEMBERED
from argosy_core.rules.apps.restore_record import RestoreRecord
from argosy_core.rules.apps.service_names import recorded_in
from argosy_core.rules.causes import Cause
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.records import key_of
from argosy_core.rules.volumes.usage import Volumes
from argosy_core.store import commands
from kernel.errors import Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...changes.edits import EDIT_TRIES, CheckedFiles
from ...clone_guard import granted_routes
from ...fleet_mirror import FleetMirror
from ...state.app_records import catch_up, contents, find_app, passed_rehearsal, remembered_of, unchanged
from ...state.route_claims import about_ingress
from ...state.shipped_files import require_stored
from ...troubles.availability import survival
from . import old_containers
from .app_contents import files_of, read_deployed, read_earlier, refuse_forgotten_choices
from .app_drafts import Draft, Terms, draft_release
from .app_harms import harms_of
from .app_plans import with_summary
from .app_ports import refuse_collisions
from .backups import backup_for, plan_with_backup
from .draft_machines import likely_machines
from .release_orders import (
    AT_ONCE,
    PART_OF_RESTORE,
    CloneOrder,
    ConversionOrder,
    DataRestores,
    DataRollbackOrder,
    DeployOrder,
    Order,
    RestoreOrder,
    RollbackOrder,
)
from .release_transaction import ends_remembering, transaction_for

# -- deployments -------------------------------------------------------------------------------------------------------


async def deploy(call: Call, args: DeployArguments, is_rehearsal: bool = False) -> AppPlan:
    """Begin a release with the given unit files and return its plan. Nothing is begun if they change nothing.

    ``is_rehearsal`` tells that the target is a rehearsal's clone, in which a release can harm nothing.
    """
    files, new = await read_deployed(call, args)
    refuse_forgotten_choices(call, args, new)
    answer = await _begin(call, DeployOrder(args.name, files, new, args, backup_for(call, args), is_rehearsal))
    if args.ignore_obstacles:
        await _force(call, args.name, answer.release)
    return answer


async def plan(call: Call, args: DeployArguments) -> AppPlan:
    """Return what ``app.deploy`` would change with these arguments, without changing anything.

    Harms and data that would be left behind do not refuse a plan. It lists them, so that the user can decide.
    """
    files, new = await read_deployed(call, args, is_plan=True)
    refuse_forgotten_choices(call, args, new)
    terms = Terms(part_of=AT_ONCE, search=args.search, kept=args.kept, has_window=args.maintenance)
    draft = await draft_release(call, args.name, files, new, terms)
    await refuse_collisions(call, draft)
    answer = await plan_with_backup(call, draft, files, backup_for(call, args), args.no_snapshot)
    offered = args.evidence.private_values
    answer = await with_summary(call, draft, answer, args.reading, args.search, private_values=offered)
    verdict = await survival.of_release(call, args.name, new, draft.data.replication.records, draft.platforms)
    return replace(answer, survival=verdict, harms=harms_of(call, args, draft))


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


# -- the stages that every release takes -------------------------------------------------------------------------------


async def _begin(call: Call, order: Order) -> AppPlan:
    """Check a release, record it in one transaction, and return its plan. Every kind of release begins here."""
    name = order.name
    rehearsal = order.args.rehearsal if isinstance(order, DeployOrder) else 0
    for _ in range(EDIT_TRIES):
        draft = await order.draft(call)
        # A clone takes everything from its source, and nothing from an earlier application of its name.
        remembered = None if isinstance(order, CloneOrder) else await remembered_of(call, name)
        answer = await order.checked_plan(call, draft)
        rehearsed = passed_rehearsal(call, name, rehearsal, draft.record) if rehearsal else None

        if not draft.is_new:
            if order.terms.stops_all:  # Its volume operations would not be stored, so it must not report success.
                raise Failed(f"another command is changing {name}; see 'argosy app status {name}'")
            await _confirm_live(call, draft, ends_remembering(call, order, draft, remembered))
            return answer
        # A rollback goes on without the snapshots for which there is no room.
        if answer.snapshots and not isinstance(order, RollbackOrder) and draft.snapshot_refusal:
            raise Failed(draft.snapshot_refusal)

        guards, steps = transaction_for(call, order, draft, answer, remembered, rehearsed)
        commit = partial(_commit, call, draft, order.terms.part_of, guards, steps)
        if revision := await old_containers.retire_for(call, draft, commit):
            await call.fleet.catch_up(APPS, revision)  # The caller's next command must find the release.
            return answer
        await catch_up(call, name)
    raise Failed(f"too many concurrent changes to {name}; nothing was changed")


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


async def _confirm_live(call: Call, draft: Draft, forgets: bool) -> None:
    """End what has waited for a deployment, although this one needs no release."""
    await _amend_history(call, draft)
    if forgets and not draft.changes:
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


# -- rollbacks ---------------------------------------------------------------------------------------------------------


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
    draft = await order.draft(call)
    answer = await order.checked_plan(call, draft)
    if draft.is_new:  # The transaction is not committed. It only shows whether the caller has the rights for it.
        guards, steps = transaction_for(call, order, draft, answer, None, None)
        await call.authorized(commands.txn(guards, steps))
    return order.restores, _with_rollback_notes(answer, order, notes)


async def begin_with_data(
    call: Call, name: str, number: int, data: DataRestores, *, undoes: int, leaves_damage: bool, old_routes: bool
) -> AppPlan:
    """Begin a rollback to release ``number`` that also stops the application and restores its earlier data."""
    live = find_app(call.fleet, name).current
    new, _ = await read_earlier(call, name, number, old_routes)
    files = await files_of(call, new)
    order = DataRollbackOrder(
        name, files, new, restores=number, based_on=live, data=data, undoes=undoes, leaves_damage=leaves_damage
    )
    return await _begin(call, order)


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
        canceled = history.fail(record, history.CANCELED, cause=Cause.CANCELED)
        revision = await call.transaction([guard], [commands.put(key, canceled.dump())])
        if revision:
            await fleet.catch_up(APPS, revision)
            return record.releases[-1].number
        await catch_up(call, name)
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


def _is_cancelable(record: AppRecord) -> bool:
    return record.deployment is not None and record.deployment.phase not in (Phase.PRUNING, Phase.REMOVING)


async def _rollback_order(call: Call, args: RollbackArguments) -> tuple[RollbackOrder, list[str]]:
    """Return the order for a rollback, and the notes about its routes."""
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
    return RollbackOrder(name, await files_of(call, new), new, restores=number, based_on=record.current), notes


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


def _with_rollback_notes(answer: AppPlan, order: RollbackOrder, notes: list[str]) -> AppPlan:
    if notes and not answer.changes:
        notes = [*notes, f"note: release {order.restores} differs in nothing else; --to chooses another release"]
    return replace(answer, notes=[*notes, *answer.notes])


# -- conversions, restores and clones ----------------------------------------------------------------------------------


async def begin_converted(
    call: Call, name: str, files: CheckedFiles, new: Contents, data: DataRestores, conversion: PathConversion
) -> AppPlan:
    """Begin the release that replaces a host path with a volume.

    It stops the application for the final pass of the copy, and then starts it with the volume mounted.
    """
    record = find_app(call.fleet, name)
    live = record.current
    order = ConversionOrder(name, files, new, record.reading_of(live), record.provenance_of(live), data, conversion)
    return await _begin(call, order)


async def check_restored(call: Call, name: str, saved: Contents, volumes: Volumes) -> tuple[list[Fetch], list[str]]:
    """Check that the release saved in a backup could be deployed, and raise the error that would prevent it.

    The check assumes that the volumes are located as ``volumes`` says. Return the images to pull in advance, and
    warnings about the ingress. An unchanged part needs its image too, because it may start on another machine.
    """
    files = await files_of(call, saved)
    draft = await draft_release(call, name, files, saved, Terms(part_of=PART_OF_RESTORE, volumes=volumes))
    fetches = []
    for file, part in saved.parts.items():
        unit = part.units[0] if part.units else file.replace("@.", "@1.")
        is_needed = file in draft.machines or (bool(part.units) and not part.is_job)
        for machine in (
            await likely_machines(call, file, part, volumes, {name: draft.platforms}) if part.has_image else ()
        ):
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
    return await _begin(call, RestoreOrder(name, files, saved, reading, provenance, request))


async def begin_cloned(call: Call, name: str, sealed: Contents, clone: CloneRecord) -> AppPlan:
    """Begin the first release of a clone, with unit files that already have its network isolation."""
    await require_stored(call, sealed.texts())
    source = call.fleet.find(AppRecord, APPS, clone.source)
    reading = source.reading_of(clone.release) if source is not None else None
    provenance = source.provenance_of(clone.release) if source is not None else None
    return await _begin(call, CloneOrder(name, await files_of(call, sealed), sealed, reading, provenance, clone))
