"""Commands that restore a volume: from a backup, from a snapshot, or with the data that a restore has replaced."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from fleet.apps.backups.parts import files_for
from fleet.conflicts import Kind
from fleet.records import VolumeOperation
from fleet.storage import conversions, snapshots
from fleet.storage.ledger import Ledger
from fleet.storage.snapshots import VolumeSnapshot
from fleet.storage.volumes import ReplicatedVolume
from fleet.version import UNDOES_RESTORES
from fleet.volumes import backups, kept
from fleet.volumes.kept import Kept
from fleet.volumes.operations import is_in_place
from kernel.errors import BadRequest, Failed, Missing
from kernel.replicated import successor

from ....leader import inventory, storage_ledger
from ....repositories import open_repository
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...verbs.volume import OperationRow, RestoreArguments
from ..admission import cancellation_warnings
from ..backup.volume_backups import read_snapshots, repository_of
from .volume_operations import (
    begin_operation,
    draft_operation,
    draft_replicated,
    request_for,
    require_mounter,
    second_copies,
)
from .volumes import all_copies, find_copy


class RestoreSource(Struct, frozen=True):
    """The backup or snapshot that a restore would take; ``time``: of its data, in seconds since 1970."""

    snapshot: str
    volume: str  # whose data it has
    time: float
    warnings: tuple[str, ...] = ()


async def plan(call: Call, args: RestoreArguments) -> RestoreSource:
    """What a restore would take; raises an error if there is no such thing."""
    ledger, _ = await call.read(storage_ledger.read)
    canceled = tuple(cancellation_warnings(call, request_for(call.fleet, Kind.VOLUME_RESTORE, args.volume)))
    if snapshots.is_name(args.snapshot):
        chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
        return RestoreSource(chosen.name, args.volume, chosen.time, canceled)
    draft = await draft_restore(call, args)
    try:
        found = files_for(await read_snapshots(call, draft.target, draft.repository, False), args.volume, args.snapshot)
    except ValueError as error:
        raise Failed(str(error)) from None
    copy = all_copies(call.fleet).get((args.volume, draft.source))
    warnings = second_copies(call.fleet, replace(draft, units=tuple(copy.units))) if copy is not None else ()
    return RestoreSource(found.id, found.volume, found.time, warnings + canceled)


async def restore(call: Call, args: RestoreArguments) -> OperationRow:
    """Begin to restore a volume, or find the same restore under way."""
    return await begin_operation(call, await draft_restore(call, args))


async def draft_restore(call: Call, args: RestoreArguments) -> VolumeOperation:
    """A restore that is not planned yet."""
    ledger, _ = await call.read(storage_ledger.read)
    record = ledger.active(args.volume)
    if not snapshots.is_name(args.snapshot):
        draft = await _draft_from_backup(call, args, record)
    elif record is not None:
        draft = await _draft_from_snapshot(call, args, record, ledger)
    else:
        draft = _draft_return(call, args, ledger)
    keeps = not draft.stored and not args.no_keep and not call.fleet.lacking(UNDOES_RESTORES)
    has_source = draft.source in call.fleet.machines()  # Nothing comes back from a machine that was removed.
    draft = replace(draft, keeps=keeps and (has_source or draft.replaces))
    return replace(draft, application=args.application, is_held=bool(args.application))


def kept_of(fleet: FleetMirror, volume: str) -> list[Kept]:
    """The data that restores have replaced in a local volume, the newest last."""
    return kept.of_volume(inventory.volume_operations(fleet.items), volume)


def snapshots_of(fleet: FleetMirror, ledger: Ledger, volume: str) -> list[VolumeSnapshot]:
    """The earlier states of a volume of either kind, the newest last."""
    if (record := ledger.active(volume)) is not None:
        return list(ledger.snapshots_of(record))
    return [one.snapshot for one in kept_of(fleet, volume)]


def choose_snapshot(fleet: FleetMirror, ledger: Ledger, volume: str, wanted: str) -> VolumeSnapshot:
    """The newest of :func:`snapshots_of` with this name or label; raises :class:`Missing`."""
    try:
        return snapshots.choose(snapshots_of(fleet, ledger, volume), volume, wanted)
    except ValueError as error:
        is_local = ledger.active(volume) is None and wanted.startswith(snapshots.RELEASE)
        hint = "; only replicated volumes get one before a release" if is_local else ""
        raise Missing(f"{error}{hint}") from None


async def _draft_from_backup(call: Call, args: RestoreArguments, record: ReplicatedVolume | None) -> VolumeOperation:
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
    chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
    draft = replace(await draft_replicated(call, args.volume, record, args.machine), snapshot=chosen.name)
    if record.kind == "block" and not call.fleet.lacking(UNDOES_RESTORES):
        return replace(draft, clone=successor(record.name, draft.id), discards=args.no_keep)
    return replace(draft, total_bytes=chosen.size)


def _draft_return(call: Call, args: RestoreArguments, ledger: Ledger) -> VolumeOperation:
    fleet, volume = call.fleet, args.volume
    chosen = choose_snapshot(fleet, ledger, volume, args.snapshot)
    found = next(one for one in kept_of(fleet, volume) if one.snapshot == chosen)
    fleet.require(UNDOES_RESTORES)
    home, copy = find_copy(fleet, volume, args.source)
    there = found.operation.target_name if found.is_staged else found.operation.source_name
    if (args.machine and fleet.find_machine(args.machine) != found.machine) or (
        home == found.machine
    ) != found.is_staged:
        how = "leave out --machine, or first undo the restore that has moved the volume"
        raise Failed(f"{chosen.label} is on {there}, and {volume} on {copy.machine}; {how}")
    draft = draft_operation(call, "restore", volume, home, found.machine)
    return replace(draft, snapshot=chosen.name, returns=found.operation.id, replaces=found.is_staged)


def _draft_local(call: Call, args: RestoreArguments) -> VolumeOperation:
    fleet, volume = call.fleet, args.volume
    homes = [machine for name, machine in all_copies(fleet) if name == volume]
    target = fleet.find_machine(args.machine) if args.machine else ""
    if not homes and not target:
        raise Missing(f"no machine has a volume {volume}; --machine names one to restore it on")
    if len(homes) > 1 and not args.source:
        there = ", ".join(sorted(map(fleet.machine_name, homes)))
        raise BadRequest(f"volume {volume} is on {there}: --from names the one whose data the backup replaces")
    source = find_copy(fleet, volume, args.source)[0] if homes else ""
    if not target and not fleet.is_alive(source):
        raise Failed(f"{volume} is on {fleet.machine_name(source)}, which is lost; --machine names another machine")
    draft = draft_operation(call, "restore", volume, source, target or source)
    if args.storage is not None and not source:
        require_mounter(fleet, target)
        draft = conversions.creating(draft, args.storage)
    return replace(draft, replaces=args.overwrite or is_in_place(draft), awaited=not source)
