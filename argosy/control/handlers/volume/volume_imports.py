"""The handlers with which a client fills a new volume. An import is a restore whose data comes from the client.

1. :func:`begin` stores the operation. From now on no unit may create the volume. The leader checks the target.
2. :func:`write` passes a tar stream, piece by piece, into a staging directory on the target. With ``copy_of``, the
   target copies one of its own volumes or directories instead.
3. After the last piece, the leader puts the data in place.

If the client or the target crashes in step 2, its stream cannot be resumed. The import fails, at the latest after
``operations.CLIENT_WAIT_S``, and the staged data is deleted. Step 3 no longer needs the client.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.blobs.kinds import VOLUME
from actors.leader.volumes import storage_ledger
from actors.leader.volumes.volume_operations import PROGRESS_S
from actors.leader.volumes.volume_work import VolumeWork
from actors.operator.arguments import FilesArguments
from actors.operator.verbs.volume import ImportArguments, ImportPieceArguments, OperationRow
from actors.volume_worker import Workers
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import VOLUME_OPERATIONS, VolumeOperation, key_of
from argosy_core.rules.scheduling import volume_plans as plans
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.volumes import host_paths, operations, usage
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...changes.edits import check_files
from ...fleet_view import view_of
from ...state import path_volumes
from .volume_operations import ATTEMPTS_MAX, begin_operation, draft_operation, require_mounter


async def begin(call: Call, args: ImportArguments) -> OperationRow:
    """Begin an import on a machine where the units of the files can run."""
    application = args.volume.partition(".")[0]
    copies_path = host_paths.is_copy_of_path(args.volume, args.copy_of)
    try:
        usage.check_name(args.volume)
        usage.check_name(args.volume if copies_path else args.copy_of or args.volume)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    await call.fleet.wait_until_ready()
    admit(call, Request(Kind.VOLUME_MOVE, volumes=(args.volume,)))
    paths = path_volumes.converted_paths(call.fleet, application)
    paths |= path_volumes.adopted_paths(call, application, [args.copy_of] if copies_path else [])
    files = await path_volumes.with_volumes(call, application, args.files, paths)
    checked = await check_files(call, FilesArguments(files), is_plan=True)  # ``args.size`` is that of the data
    specs = [
        parser.load_shared(unit.replace("@", "@1", 1), checked.texts[unit]) if names.parse(unit).is_template else spec
        for unit, spec in checked.services.items()
    ]
    if args.machine:
        target = call.fleet.find_machine(args.machine)
    else:
        async with view_of(call) as view:
            target = plans.first_home(view.state, specs, args.volume)
    draft = draft_operation(call, "import", args.volume, "", target)
    draft = replace(draft, total_bytes=max(args.size, 0), copy_of=args.copy_of, stamp=args.stamp)
    ledger, _ = await call.read(storage_ledger.read)
    if ledger.cluster is not None and (choice := choices.for_new(args.volume, choices.users_of(specs), ledger.cluster)):
        require_mounter(call.fleet, target)
        draft = conversions.creating(draft, choice)
    return await begin_operation(call, draft)


async def write(call: Call, args: ImportPieceArguments) -> str:
    """Write the next piece of the tar stream, or end it with an empty piece. Return the ticket for the next."""
    VOLUME.check_size(args.data)
    operation, _ = await _copying(call, args.id)

    async def confirm(_: int) -> None:
        await _record(call, args.id, args.offset)

    work = VolumeWork(operation, Workers(call.actor, call.host.router, call.host.machine), confirm, None)
    ticket = args.ticket or await work.open_import()
    await work.write_import(ticket, args.offset, args.data)
    if not args.data or not 0 <= call.wall() - operation.since < PROGRESS_S:
        await _record(call, args.id, args.offset + len(args.data), is_staged=not args.data)
    return ticket


async def _copying(call: Call, operation_id: str) -> tuple[VolumeOperation, int]:
    """Return an import and the revision of its record. Raise an error unless it is waiting for data."""
    item = await call.read(lambda store: store.live.get(key_of(VOLUME_OPERATIONS, operation_id)))
    if item is None or (operation := VolumeOperation.load(item.value)).kind != "import":
        raise Missing(f"unknown import {operation_id[:80]}")
    if not operations.awaits_client(operation) or operation.canceled:
        reason = operations.CANCELED if operation.canceled else operations.summary(operation)
        raise Failed(f"volume {operation.volume} takes no data now: {reason}")
    return operation, item.mod


async def _record(call: Call, operation_id: str, size: int, is_staged: bool = False) -> None:
    """Store an import's progress, which also tells the leader that its client is alive."""
    key = key_of(VOLUME_OPERATIONS, operation_id)
    for _ in range(ATTEMPTS_MAX):
        operation, revision = await _copying(call, operation_id)
        changed = operations.received(operation, size, is_staged, call.wall())
        if await call.transaction([commands.modified_at(key, revision)], [commands.put(key, changed.dump())]):
            return
    raise Failed("the import is being changed right now; try again")
