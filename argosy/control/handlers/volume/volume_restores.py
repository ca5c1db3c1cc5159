"""The handlers of ``volume restore``. They draft an operation, which ``volume_operations.py`` plans and stores.

The data comes from one of three places:

- a backup in a repository, for any volume;
- a snapshot in the storage, for a replicated volume;
- the data that an earlier restore has replaced and *kept*, for a local volume. Operators see that as a snapshot too.

No handler touches data. ``argosy_core/rules/volumes/operations.py`` has the leader's steps, and what a crash leaves
behind.
"""

from __future__ import annotations

from msgspec.structs import replace

from actors.backups.repositories import open_repository
from actors.leader.scheduling import inventory
from actors.leader.volumes import storage_ledger
from actors.operator.verbs.volume import OperationRow, RestoreArguments, RestoreSource
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.parts import files_for
from argosy_core.rules.conflicts import Kind
from argosy_core.rules.records import VolumeOperation
from argosy_core.rules.storage import snapshots
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.snapshots import VolumeSnapshot
from argosy_core.rules.storage.volumes import ReplicatedVolume
from argosy_core.rules.version import HOLDS_BACKUPS, require
from argosy_core.rules.volumes import emptying, kept
from argosy_core.rules.volumes.kept import Kept
from argosy_core.rules.volumes.operations import is_in_place
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.replicated import successor

from ...call import Call
from ...changes.admission import cancellation_warnings
from ...fleet_mirror import FleetMirror
from ...state import former_data
from ...state.repositories import read_snapshots, repository_of
from ...state.volumes import all_copies, find_copy, is_emptied
from .volume_operations import (
    begin_operation,
    draft_operation,
    draft_replicated,
    request_for,
    require_mounter,
    second_copies,
)


async def plan(call: Call, args: RestoreArguments) -> RestoreSource:
    """Return the backup or snapshot that a restore would take, or raise an error if there is none."""
    ledger, _ = await call.read(storage_ledger.read)
    cancellations = tuple(cancellation_warnings(call, request_for(call.fleet, Kind.VOLUME_RESTORE, args.volume)))
    if snapshots.is_name(args.snapshot):
        chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
        return RestoreSource(chosen.name, args.volume, chosen.time, cancellations)
    draft = await draft_restore(call, args)
    try:
        listing = await read_snapshots(call, draft.target, draft.repository, create=False)
        backup = files_for(listing, args.volume, args.snapshot)
    except ValueError as error:
        raise Failed(str(error)) from None
    is_guess = args.snapshot == "latest"
    doubts = former_data.refuse_guess_for_volume(call.fleet, listing, backup, call.wall()) if is_guess else ()
    copy = all_copies(call.fleet).get((args.volume, draft.source))
    warnings = second_copies(call.fleet, replace(draft, units=tuple(copy.units))) if copy is not None else ()
    return RestoreSource(backup.id, backup.volume, backup.time, doubts + warnings + cancellations)


async def restore(call: Call, args: RestoreArguments) -> OperationRow:
    """Begin to restore a volume, or find the same restore under way."""
    return await begin_operation(call, await draft_restore(call, args))


async def draft_restore(call: Call, args: RestoreArguments) -> VolumeOperation:
    """Draft a restore. If it belongs to an application, it will be held once its data is staged."""
    ledger, _ = await call.read(storage_ledger.read)
    record = ledger.active(args.volume)
    if not snapshots.is_name(args.snapshot):
        draft = await _draft_from_backup(call, args, record)
    elif record is not None:
        draft = await _draft_from_snapshot(call, args, record, ledger)
    else:
        draft = _draft_return(call, args, ledger)
    is_incomplete = is_emptied(call.fleet, args.volume, draft.source)
    if args.in_place:
        draft = _with_emptying(call.fleet, args, draft, is_incomplete)
    is_worth_keeping = not (args.no_keep or draft.empties or is_incomplete)
    keeps = not draft.stored and is_worth_keeping
    has_source = draft.source in call.fleet.machines()  # Nothing comes back from a machine that was removed.
    draft = replace(draft, keeps=keeps and (has_source or draft.replaces))
    return replace(draft, application=args.application, is_held=bool(args.application))


def _with_emptying(
    fleet: FleetMirror, args: RestoreArguments, draft: VolumeOperation, is_incomplete: bool
) -> VolumeOperation:
    """Apply ``--in-place`` to a draft. An application's volumes that it does not suit are restored as usual."""
    if draft.stored or not draft.repository or not is_in_place(draft):
        if args.application:
            return draft
        raise BadRequest("--in-place restores a backup into a local volume on the machine that has it; leave it out")
    require(HOLDS_BACKUPS, fleet.machines().values())  # An older machine would delete the backup that it needs.
    others = inventory.volume_operations(fleet.items)
    app = fleet.find(AppRecord, APPS, args.application) if args.application else None
    way_back = ""
    if app is not None and app.half_restored is not None:
        way_back = emptying.way_back_of_unfinished(others, args.volume, args.application)
    if is_incomplete:  # What is there now is not worth a backup.
        earlier = (other for other in reversed(others) if other.volume == args.volume)
        unknown = f"'argosy volume backups {args.volume}' lists the former data, if an earlier attempt has backed it up"
        way_back = next((other.way_back for other in earlier if other.way_back), unknown)
    if args.no_keep:
        way_back = way_back or emptying.GIVEN_UP
    return replace(draft, empties=True, saves=not args.no_keep and not is_incomplete, way_back=way_back)


def kept_of(fleet: FleetMirror, volume: str) -> list[Kept]:
    """Return the data that restores have replaced in a local volume, the newest last."""
    return kept.of_volume(inventory.volume_operations(fleet.items), volume)


def snapshots_of(fleet: FleetMirror, ledger: Ledger, volume: str) -> list[VolumeSnapshot]:
    """Return the snapshots of a replicated volume, or the kept data of a local one, the newest last."""
    record = ledger.active(volume)
    if record is not None:
        return list(ledger.snapshots_of(record))
    return [kept_data.snapshot for kept_data in kept_of(fleet, volume)]


def choose_snapshot(fleet: FleetMirror, ledger: Ledger, volume: str, wanted: str) -> VolumeSnapshot:
    """Return the newest of :func:`snapshots_of` with this name or label, or raise :class:`Missing`."""
    try:
        return snapshots.choose(snapshots_of(fleet, ledger, volume), volume, wanted)
    except ValueError as error:
        is_local = ledger.active(volume) is None and wanted.startswith(snapshots.RELEASE)
        hint = "; only replicated volumes get one before a release" if is_local else ""
        raise Missing(f"{error}{hint}") from None


async def _draft_from_backup(call: Call, args: RestoreArguments, record: ReplicatedVolume | None) -> VolumeOperation:
    """Draft a restore from a repository. ``record`` is None unless the volume is replicated."""
    address = repository_of(call.fleet, args.volume, args.repository)
    try:
        backups.check_snapshot(args.snapshot)
    except ValueError as error:
        raise BadRequest(f"--snapshot: {error}") from None
    if record is not None:
        draft = await draft_replicated(call, args.volume, record, "" if args.application else args.machine)
    else:
        draft = _draft_local(call, args)
    await open_repository(call.actor, address)
    return replace(draft, repository=address, snapshot=args.snapshot)


async def _draft_from_snapshot(
    call: Call, args: RestoreArguments, record: ReplicatedVolume, ledger: Ledger
) -> VolumeOperation:
    """Draft the return of a replicated volume to a snapshot. A block volume switches to a clone, without copying."""
    chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
    draft = replace(await draft_replicated(call, args.volume, record, args.machine), snapshot=chosen.name)
    if record.kind == "block":
        return replace(draft, clone=successor(record.name, draft.id), discards=args.no_keep)
    return replace(draft, total_bytes=chosen.size)


def _draft_return(call: Call, args: RestoreArguments, ledger: Ledger) -> VolumeOperation:
    """Draft the return of a local volume to kept data, on the machine that has that data."""
    fleet = call.fleet
    volume = args.volume
    chosen = choose_snapshot(fleet, ledger, volume, args.snapshot)
    kept_data = next(candidate for candidate in kept_of(fleet, volume) if candidate.snapshot == chosen)
    home, copy = find_copy(fleet, volume, args.source)
    if kept_data.is_staged:  # It lies beside the volume, which must therefore still be on that machine.
        keeper = kept_data.operation.target_name
        can_return = home == kept_data.machine
    else:  # It lies in the volume's former place, on the machine that the volume has left.
        keeper = kept_data.operation.source_name
        can_return = home != kept_data.machine
    wants_other_machine = bool(args.machine) and fleet.find_machine(args.machine) != kept_data.machine
    if wants_other_machine or not can_return:
        advice = "leave out --machine, or first undo the restore that has moved the volume"
        raise Failed(f"{chosen.label} is on {keeper}, and {volume} on {copy.machine}; {advice}")
    draft = draft_operation(call, "restore", volume, home, kept_data.machine)
    return replace(draft, snapshot=chosen.name, returns=kept_data.operation.id, replaces=kept_data.is_staged)


def _draft_local(call: Call, args: RestoreArguments) -> VolumeOperation:
    """Choose the machines for restoring a volume that is local, or that does not exist yet."""
    fleet = call.fleet
    volume = args.volume
    homes = [machine for name, machine in all_copies(fleet) if name == volume]
    target = fleet.find_machine(args.machine) if args.machine else ""
    if not homes and not target:
        raise Missing(f"no machine has a volume {volume}; --machine names one to restore it on")
    if len(homes) > 1 and not args.source:
        home_names = ", ".join(sorted(map(fleet.machine_name, homes)))
        raise BadRequest(f"volume {volume} is on {home_names}: --from names the one whose data the backup replaces")
    source = find_copy(fleet, volume, args.source)[0] if homes else ""
    if not target and not fleet.is_alive(source):
        raise Failed(f"{volume} is on {fleet.machine_name(source)}, which is lost; --machine names another machine")
    draft = draft_operation(call, "restore", volume, source, target or source)
    if args.storage is not None and not source:
        require_mounter(fleet, target)
        draft = conversions.creating(draft, args.storage)
    return replace(draft, replaces=args.overwrite or is_in_place(draft), awaited=not source)
