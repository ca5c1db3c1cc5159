"""Commands that convert, grow, repair and delete replicated volumes, and that list and delete their snapshots."""

from __future__ import annotations

from msgspec.structs import replace

from actors.leader.volumes import kept_data, storage_ledger
from actors.operator.verbs.retirement import MEASURE_HERE
from actors.operator.verbs.volume import (
    OperationRow,
    Repaired,
    ReplicateArguments,
    ResizeArguments,
    Resized,
    SnapshotRow,
    SnapshotsArguments,
    VolumeArguments,
)
from actors.storage.access import status_of
from actors.storage.messages import REPAIR_S, Repair
from actors.volume_worker import Workers
from argosy_core.rules.apps import maintenance
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import VOLUMES, VolumeCopy, key_of
from argosy_core.rules.storage import pressure, snapshots
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.snapshots import Snapshots
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.storage.volumes import (
    CLIENTS,
    REPLICATED,
    USAGE,
    Clients,
    ReplicatedVolume,
    VolumeState,
    VolumeUsage,
)
from argosy_core.rules.unitfile.directives.volume_storage import SIZE_MAX, SIZE_MIN
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import mounted_volumes
from argosy_core.rules.volumes import host_paths, kept, old_copies, writers
from argosy_core.rules.volumes.kept import Kept
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...changes.admission import admit
from ...fleet_view import view_of
from ...state.app_records import held_snapshots
from ...state.path_volumes import existing_volumes
from ...state.volumes import all_copies, find_copy
from . import path_conversions
from .volume_operations import begin_operation, draft_operation, draft_replicated, require_mounter
from .volume_restores import choose_snapshot, kept_of, snapshots_of
from .volumes import commit_change, delete_local

#: Seconds for which a resize waits for its outcome.  A later failure is reported as a trouble.
_GROW_S = 8.0
#: Seconds for which a listing waits for the size of kept data.
_MEASURE_S = 8.0


async def replicate(call: Call, args: ReplicateArguments) -> OperationRow:
    """Begin to convert a local volume or a host path, or return that conversion if it is under way.

    The leader carries it out, as ``argosy_core/rules/volumes/operations.py`` describes. The local data stays until it
    is done.
    """
    fleet = call.fleet
    volume = await path_conversions.resolve(call, args.volume)
    if args.size:
        _check_size(args.size)
    if host_paths.path_of(volume) and volume not in existing_volumes(fleet):
        return await path_conversions.convert(call, replace(args, volume=volume))
    ledger, _ = await call.read(storage_ledger.read)
    refusal = ledger.creation_refusal([])
    if refusal:
        raise Failed(refusal)
    record = ledger.active(volume)
    if record:
        raise Failed(
            f"{volume} is a replicated {record.kind} volume already; "
            f"to change its kind, first run 'argosy volume localize {volume}'"
        )
    if sum(name == volume for name, _ in all_copies(fleet)) > 1:
        raise Failed(f"several machines have a volume {volume}; 'argosy volume forget' all but one first")
    home, copy = find_copy(fleet, volume, "")
    specs = await _specs(call)
    users = choices.users_of(specs)
    _refuse_direct_access(volume, specs)
    refusal = "it is an old copy" if old_copies.origin(copy) else choices.obstacle(volume, users)
    if refusal:
        raise Failed(f"{volume} cannot be replicated: {refusal}")
    if volume not in users:
        raise Failed(f"no unit mounts {volume}; submit its unit first")
    choice = choices.for_conversion(volume, users[volume], ledger.cluster, args.shared, args.size)
    draft = replace(draft_operation(call, "restore", volume, home, home), conversion="replicate")
    require_mounter(fleet, home)
    row = await begin_operation(call, conversions.creating(draft, choice))
    return replace(row, warnings=row.warnings + choices.warnings_of(choice, volume, users[volume]))


def _refuse_direct_access(volume: str, specs: list[UnitSpec]) -> None:
    """Raise :class:`Failed` if a plain unit uses a volume's directory without mounting it, and so would lose it."""
    for spec in specs:
        is_plain_writer = spec.container is None and writers.writes_to(spec, volume)
        if is_plain_writer and volume in spec.with_volumes and volume not in mounted_volumes(spec):
            advice = "let it mount the volume, or if it is an old backup, repeat 'argosy volume backup'"
            raise Failed(f"{spec.name.full} expects {volume} on the machine's disk (WithVolumes=); {advice}")


async def localize(call: Call, args: VolumeArguments) -> OperationRow:
    """Begin to convert a replicated volume into a local one, or find that conversion under way."""
    ledger, _ = await call.read(storage_ledger.read)
    holders = list(held_snapshots(call.fleet, args.volume).values())
    if holders:
        name = holders[0]
        raise Failed(
            f"this would delete the snapshot of {args.volume} from before the failed migration of {name}; first "
            f"restore the data as 'argosy app status {name}' says, and run '{maintenance.off_command(name)}'"
        )
    record = _record(ledger, args.volume)
    for snapshot in ledger.snapshots_of(record):
        if snapshot.cause == snapshots.RESTORE:
            raise Failed(kept.refusal(args.volume, snapshot))
    draft = await draft_replicated(call, args.volume, record, args.machine)
    return await begin_operation(call, replace(draft, conversion="localize"))


async def resize(call: Call, args: ResizeArguments) -> Resized:
    """Record a larger size for a volume. The machine that mounts it then grows it, even if this command is lost."""
    _check_size(args.size)
    ledger, guards = await call.read(storage_ledger.read)
    record = _record(ledger, args.volume)
    growth = args.size - record.size
    if growth < 0:
        advice = "to shrink it, localize it and replicate it again"
        raise BadRequest(f"{args.volume} has {format_size(record.size)}, and can only grow; {advice}")
    refusal = ledger.shortage(growth)
    if refusal:
        raise Failed(f"{args.volume} cannot grow: {refusal}")
    write = storage_ledger.put_volume(args.volume, replace(record, size=args.size))
    await commit_change(call, args.volume, guards, [write])
    refusal = await _growth_refusal(call, replace(record, size=args.size), ledger.usage.get(record.name), growth)
    if refusal:
        raise Failed(f"{args.volume} has not grown, and its machine keeps trying: {refusal}")
    return Resized(args.volume, args.size, ledger.free - growth)


async def _growth_refusal(call: Call, record: ReplicatedVolume, before: VolumeUsage | None, growth: int) -> str:
    """Wait briefly for a machine to grow a block volume, and return the reason if it has failed to."""
    fleet = call.fleet

    def outcome() -> list[str] | None:
        current = fleet.find(VolumeUsage, USAGE, record.name)
        clients = fleet.find(Clients, CLIENTS, record.name)
        if before is None or current is None or clients is None or not clients.entries:
            return [""]
        refusal = current.refusal_of(record.size)
        return [refusal] if refusal or not growth or current.size > before.size else None

    refusals = await call.until(outcome, _GROW_S) if record.kind == "block" else None
    return refusals[0] if refusals else ""


async def repair(call: Call, args: VolumeArguments) -> Repaired:
    """Have the machine of a block volume take a snapshot and repair the file system, and then record the snapshot."""
    fleet = call.fleet
    volume = args.volume
    ledger, _ = await call.read(storage_ledger.read)
    record = _record(ledger, volume)
    if record.kind != "block" or record.name not in ledger.created:
        raise BadRequest(f"{volume} has no file system of its own: it is shared, or has never been mounted")
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    if ledger.snapshot_shortage([record]):  # A repair may exceed the room for snapshots, as far as a backup may.
        shortage = pressure.backup_shortage(status_of(fleet.items(STATUS).get(STATUS)))
        if shortage:
            raise Failed(f"{volume} was not repaired, because {shortage}")
    home = require_mounter(fleet, find_copy(fleet, volume, "")[0])
    name = snapshots.repair_name(call.wall())
    workers = Workers(call.actor, call.host.router, call.host.machine)
    report = await workers.ask(home, Repair(volume, record.stored, name), str, REPAIR_S)
    known = Snapshots((await call.read(storage_ledger.read)).ledger.snapshots_of(record))
    await commit_change(call, volume, *storage_ledger.put_snapshots(record, known.with_new(name, ledger.used(record))))
    return Repaired(volume, fleet.machine_name(home), name, report)


async def mounting_units(call: Call, volume: str) -> list[str]:
    """Return the names of the units that mount a volume."""
    return [spec.name.full for spec in choices.users_of(await _specs(call)).get(volume, ())]


async def delete(call: Call, args: VolumeArguments) -> None:
    """Mark a replicated volume that no unit mounts as deleted. Its data and snapshots are removed afterwards.

    An old copy is deleted at once.
    """
    fleet = call.fleet
    volume = args.volume
    for (name, machine), copy in all_copies(fleet).items():
        if name == volume and args.machine in ("", machine, copy.machine) and old_copies.origin(copy):
            await _delete_old_copy(call, volume, machine, copy)
            return
    if users := await mounting_units(call, volume):
        raise Failed(f"volume {volume} was not deleted, because {users[0]} uses it")
    ledger, _ = await call.read(storage_ledger.read)
    record = _record(ledger, volume)
    key = key_of(REPLICATED, volume)
    admission = admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    writes = [commands.delete(key_of(VOLUMES, home, volume)) for name, home in all_copies(fleet) if name == volume]
    writes.append(storage_ledger.put_volume(volume, replace(record, state=VolumeState.DELETING)))
    await commit_change(call, volume, [commands.compare(key, "value", "=", record.dump()), *admission.guards], writes)


async def _delete_old_copy(call: Call, volume: str, machine: str, copy: VolumeCopy) -> None:
    if old_copies.former_name(copy):
        raise Failed(f"volume {volume} was not deleted, because {copy.machine} has not set it aside yet")
    await delete_local(call, volume, machine)


async def list_snapshots(call: Call, args: VolumeArguments) -> list[SnapshotRow]:
    """Return a volume's snapshots, the newest last. Only the newest with each label is shown under that label."""
    ledger, _ = await call.read(storage_ledger.read)
    entries = snapshots_of(call.fleet, ledger, args.volume)
    if not entries and not any(name == args.volume for name, _ in all_copies(call.fleet)):
        _record(ledger, args.volume)  # This raises an error if the volume is unknown.
    held = held_snapshots(call.fleet, args.volume)
    newest = {snapshot.label: snapshot for snapshot in entries}
    left = {one.snapshot: await _measure(call, one) for one in kept_of(call.fleet, args.volume) if not one.is_staged}
    return [
        SnapshotRow(
            snapshot.label if newest[snapshot.label] is snapshot else snapshot.name,
            snapshot.time,
            snapshot.expires,
            left.get(snapshot) or snapshot.size,
            snapshot.name in held,
            left.get(snapshot, 0) is not None,
        )
        for snapshot in entries
    ]


async def _measure(call: Call, left: Kept) -> int | None:
    """Return the size of the data on a machine that its volume has left, or None if that machine does not tell."""
    if not call.fleet.is_alive(left.machine):
        return None
    volume = left.operation.volume
    [sizes] = await call.on_all([(left.machine, MEASURE_HERE([volume]))], _MEASURE_S)
    return None if isinstance(sizes, Exception) else sizes.get(volume)


async def delete_snapshot(call: Call, args: SnapshotsArguments) -> None:
    """Delete a snapshot of a replicated volume, or the kept data of a local one, before it expires."""
    ledger, _ = await call.read(storage_ledger.read)
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(args.volume,)))
    chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
    record = ledger.active(args.volume)
    if record is None:
        await _delete_kept(call, next(one for one in kept_of(call.fleet, args.volume) if one.snapshot == chosen))
        return
    workers = Workers(call.actor, call.host.router, call.host.machine)
    remaining = await workers.snapshots(require_mounter(call.fleet), record.stored, delete=[chosen.name])
    await commit_change(call, args.volume, *storage_ledger.put_snapshots(record, remaining))


async def _delete_kept(call: Call, former: Kept) -> None:
    """Record that kept data is given up. The leader then has its machine delete it."""
    operation = former.operation
    if not former.is_staged:
        where = f"still in the place of {operation.volume} on {operation.source_name}"
        advice = f"run '{former.release_command}', and remove it on that machine"
        raise Failed(f"{former.snapshot.label} is {where}, where Argosy deletes nothing; {advice}")
    transaction = await call.read(lambda store: kept_data.giving_up(store, operation.id))
    if transaction is None:
        raise Failed(f"volume {operation.volume} is being changed right now; try again")
    await commit_change(call, operation.volume, *transaction)
    await call.actor.events_taken()


async def _specs(call: Call) -> list[UnitSpec]:
    """Return all units that have volumes, without templates."""
    async with view_of(call) as view:
        specs = (view.state.units[unit] for unit in sorted(view.with_volumes))
        return [spec for spec in specs if not spec.name.is_template]


def _record(ledger: Ledger, volume: str) -> ReplicatedVolume:
    """Return the record of a replicated volume, or raise :class:`Missing`."""
    record = ledger.active(volume)
    if record is None:
        raise Missing(f"there is no replicated volume {volume[:200]}; 'argosy volume list' shows all volumes")
    return record


def _check_size(size: int) -> None:
    if not SIZE_MIN <= size <= SIZE_MAX:
        raise BadRequest(f"the size of a volume is between {format_size(SIZE_MIN)} and {format_size(SIZE_MAX)}")
