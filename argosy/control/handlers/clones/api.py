"""The commands about clones."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable

from msgspec.structs import replace

from actors.backups.repositories import only_reads_backups
from actors.operator.verbs.apps.app import AppPlan, DeployArguments, RemoveArguments, Removed
from actors.operator.verbs.apps.clone import (
    Clone,
    CloneArguments,
    FailArguments,
    FillArguments,
    JobArguments,
    SecretArguments,
    ShowArguments,
)
from actors.operator.verbs.backups.app_backup import RestoreArguments
from actors.stored_units import new_record
from argosy_core.rules.apps.clones import isolation
from argosy_core.rules.apps.clones.records import CLONES, TTL_S_MAX, TTL_S_MIN, ClonePhase, CloneRecord, Preview
from argosy_core.rules.apps.clones.room import NoRoom
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups.parts import warnings as backup_warnings
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.unitfile import names as unit_names
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.errors import BadRequest, Failed, Missing

from ...access import Forbidden
from ...call import Call
from ...changes.admission import admit
from ...changes.edits import EDIT_TRIES
from ...state.app_records import catch_up
from ...state.clones import find_clone, refuse_clone
from ..app import apps
from ..backup import app_backups, app_tasks
from ..backup.app_exports import live_inventory
from ..deployment import app_releases, sealing
from . import names, planning, supplies, targets
from .added_volumes import AddedVolumes, find_added
from .copying import Copy
from .records import as_host, begin_removal, confirm, update
from .steps import patiently


async def create(call: Call, args: CloneArguments) -> Clone:
    """Check that a clone can be made, and record it; the cluster does the rest."""
    try:
        return await _create(call, args)
    except Forbidden:
        raise
    except (BadRequest, Failed, Missing) as error:
        refusal = error
    await targets.note_refusal(call, args, str(refusal))
    raise refusal


async def _create(call: Call, args: CloneArguments) -> Clone:
    for name in (args.name, args.clone):
        await catch_up(call, name)
    if not TTL_S_MIN <= args.ttl <= TTL_S_MAX:
        raise BadRequest(f"--ttl: the lifetime must be from {TTL_S_MIN:g} seconds to {TTL_S_MAX / 86400:g} days")
    if args.repository and not args.backup:
        raise BadRequest("--repository needs --from-backup")
    if args.backup and call.keeps_rights:
        raise Forbidden("only administrators can clone a backup")
    return await record_clone(call, args)


async def record_clone(
    call: Call, args: CloneArguments, preview: Preview | None = None, notes: tuple[str, ...] = ()
) -> Clone:
    """Plan and record a clone whose arguments are valid."""
    fleet = call.fleet
    now = round(call.wall(), 3)
    refuse_clone(fleet, args.name, "cloned")
    key = key_of(CLONES, args.clone)
    earlier = fleet.items(CLONES).get(key)
    guards = [commands.modified_at(key, earlier.mod if earlier else 0), commands.absent(key_of(APPS, args.clone))]
    record = CloneRecord(args.name, call.host.ports.rng.token()[:16], call.caller, now, now + args.ttl)
    clone = Clone(args.clone, replace(record, by_operator=call.keeps_rights, preview=preview, notes=notes))
    await names.require_free(call, clone.record.source, clone.name, clone.record.preview)
    return await (_of_backup(call, clone, args, guards) if args.backup else _of_source(call, clone, args, guards))


async def _of_source(call: Call, clone: Clone, args: CloneArguments, guards: list[commands.Compare]) -> Clone:
    source = clone.record.source
    host = as_host(call)
    admit(call, Request(Kind.CLONE, (source,)))
    inventory = await live_inventory(host, source)
    added = AddedVolumes()
    if args.next_release is not None:
        added = await find_added(call, inventory.contents, replace(args.next_release, name=source))
    plan = await planning.of_release(host, clone, inventory, added.homes)
    parts = plan.inventory.contents.parts.items()
    specs = (spec for unit, part in parts for spec in isolation.runnable(unit, part.content))
    is_restricted = _needs_administrator(call, source, [*specs, *plan.originals.values()]) or added.has_foreign
    await planning.beside_source(host, clone, plan)
    clone = Clone(clone.name, replace(_planned(call, clone.record, plan), is_restricted=is_restricted))
    request = Request(Kind.CLONE, (source,), tuple(plan.volumes.values()))
    await _start(call, clone, _store(call, clone, request, guards), Copy(call, clone, plan))
    return replace(clone, about_added=tuple(added.notes))


async def _of_backup(call: Call, clone: Clone, args: CloneArguments, guards: list[commands.Compare]) -> Clone:
    """A job reads the backup's manifest, and continues with :func:`fill`."""
    wanted = RestoreArguments(args.name, args.repository, args.backup)
    backup = (await app_backups.plan_restore(call, wanted)).backup
    address = await app_backups.repository_of(call, wanted)
    notes = tuple(backup_warnings(backup, backup.volumes)[:5])
    clone = Clone(clone.name, replace(clone.record, backup=backup.id, is_restricted=True, notes=notes))
    unit = tasks.clone_unit(clone.name)
    file = tasks.clone_file(clone.name, address, await only_reads_backups(call.actor))
    text = (await app_tasks.checked(call, {unit: file}))[unit]
    await _store(
        call,
        clone,
        Request(Kind.BACKUP_CLONE, (args.name,)),
        guards,
        commands.put(key_of(UNITS, unit), replace(new_record(text), desired=Desired.LAUNCHED).dump()),
    )
    return clone


def _needs_administrator(call: Call, source: str, specs: Iterable[UnitSpec]) -> bool:
    """Whether these units have data from outside their application; then it raises for an operator."""
    foreign = next((what for spec in specs for what in isolation.foreign_data(source, spec)), "")
    if foreign and call.keeps_rights:
        raise Forbidden(f"only administrators can clone {source}, because {foreign} does not belong to it")
    return bool(foreign)


def _planned(call: Call, record: CloneRecord, plan: planning.Plan) -> CloneRecord:
    record = replace(record, release=plan.inventory.release, notes=(*record.notes, *plan.notes))
    return replace(record, volumes=plan.volumes, machines=plan.machines, copier=call.host.machine)


async def _store(
    call: Call, clone: Clone, request: Request, guards: list[commands.Compare], *more: commands.Operation
) -> None:
    steps = [commands.put(key_of(CLONES, clone.name), clone.record.dump()), *more]
    for _ in range(EDIT_TRIES):  # CI asks for many previews at once, and each must count the others.
        counted = commands.compare_range(CLONES, prefix_end(CLONES), "mod", "<", call.fleet.revision(CLONES) + 1)
        await names.require_within_limits(call, clone.record.source, clone.record.preview)
        admission = admit(call, request)
        if await call.transaction([*guards, counted, *admission.guards], [*steps, *admission.steps]):
            await call.actor.events_taken()
            return
        await catch_up(call, clone.name)
    raise Failed(f"another command has just taken the name {clone.name}")


async def _start(call: Call, clone: Clone, recording: Awaitable[None], copy: Copy) -> None:
    """The leader asks for the copy as soon as it is recorded."""
    call.host.copied_clones.add(clone.record.id)
    try:
        await recording
    except Exception:
        call.host.copied_clones.discard(clone.record.id)
        raise
    call.actor.start_task(copy.run())


async def show(call: Call, args: ShowArguments) -> Clone:
    """A clone, as soon as it is no longer being copied."""
    await catch_up(call, args.name)

    def is_copied() -> bool | None:
        return find_clone(call.fleet, args.name).record.phase is not ClonePhase.COPYING or None

    if args.within > 0:
        await call.until(is_copied, min(args.within, apps.WAIT_S_MAX))
    return find_clone(call.fleet, args.name)


async def deploy(call: Call, args: DeployArguments) -> AppPlan:
    """Deploy onto a clone what was prepared for its source, with copies of the files and secrets that this names."""
    await catch_up(call, args.name)
    clone = find_clone(call.fleet, args.name)
    args = replace(args, is_named=True, is_clone=True)
    sealing.target_of(call, args)
    if (source := clone.record.source) not in call.applications and call.keeps_rights:
        raise Forbidden(f"{source} is not your application")
    renamed, _ = await sealing.sealed(call, args, source, source)
    texts = {unit_names.parse(file.name).full: marked(file.merged()[0]) for file in args.files}
    specs = [spec for unit, text in texts.items() for spec in isolation.runnable(unit, text)]
    if _needs_administrator(call, source, specs):
        await update(call, clone, lambda record: replace(record, is_restricted=True))
    secrets = {name for spec in specs for name in isolation.secrets_of(spec)}
    files = {version for spec in specs for version in spec.file_versions.values()}
    await supplies.copy_supplies(as_host(call), clone, secrets, files)
    return await app_releases.deploy(call, renamed, is_rehearsal=True)


async def remove(call: Call, args: RemoveArguments) -> Removed:
    """Remove an application.  A clone always loses its volumes and secrets too."""
    await catch_up(call, name := args.name)
    fleet = call.fleet
    if key_of(CLONES, name) not in fleet.items(CLONES):
        is_freed = await targets.forget_refusal(call, name)
        try:
            return await apps.remove(call, args)
        except Missing:
            if not is_freed:
                raise
            return Removed(name, [], [], [])
    clone = find_clone(fleet, name)
    await begin_removal(call, clone, "")

    def is_gone() -> bool | None:
        record = fleet.find(CloneRecord, CLONES, name)
        return record is None or record.id != clone.record.id or None

    if not args.no_block:
        await fleet.until(is_gone, args.within, lambda: find_clone(fleet, name).record.unavailable(name))
    return Removed(name, sorted(clone.record.volumes), [], list(clone.record.secrets))


# -- the steps of the job that reads a backup ---------------------------------------------------------


async def _of_job(call: Call, args: JobArguments) -> Clone:
    await catch_up(call, args.name)
    clone = find_clone(call.fleet, args.name)
    if (clone.record.id, clone.record.phase) != (args.id, ClonePhase.COPYING):
        raise Failed(f"the clone {args.name} no longer waits for its backup")
    return clone


async def put_secret(call: Call, args: SecretArguments) -> None:
    """Store a secret of the backup under the clone's name for it."""
    await supplies.put_secret(call, await _of_job(call, args), args.secret, args.value)


async def fill(call: Call, args: FillArguments) -> None:
    """Plan the clone of a backup whose images, secrets and files are stored, and begin to restore its volumes."""
    clone = await _of_job(call, args)
    if clone.record.copier:
        return
    plan = await planning.of_release(call, clone, args.inventory)
    try:
        await planning.for_backup(call, clone, plan)
    except NoRoom as error:
        await begin_removal(call, clone, f"it could not be made: {error}", crowded_out_by=error.preview)
        raise
    if not (await confirm(call, clone)).copier and args.id not in call.host.copied_clones:

        def with_plan(record: CloneRecord) -> CloneRecord:
            return record if record.copier else _planned(call, record, plan)

        # The job does not ask again once a copier is recorded, so a slow read after the write must not end this.
        recording = patiently(call, lambda: update(call, clone, with_plan))
        await _start(call, clone, recording, Copy(call, clone, plan, args.repository, args.backups))


async def fail(call: Call, args: FailArguments) -> None:
    """Remove a clone whose backup cannot be used."""
    await begin_removal(call, await _of_job(call, args), f"it could not be made: {args.reason}", args.is_unreadable)
