"""Commands that convert, grow, repair and delete replicated volumes, and that list and delete their snapshots."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from brain import commands
from fleet.apps import maintenance
from fleet.conflicts import Kind, Request
from fleet.records import VOLUMES, key_of
from fleet.sizes import format_size
from fleet.storage import choices, conversions, pressure, snapshots
from fleet.storage.ledger import Ledger
from fleet.storage.snapshots import Snapshots
from fleet.storage.status import STATUS
from fleet.storage.volumes import CLIENTS, REPLICATED, USAGE, Clients, ReplicatedVolume, VolumeState, VolumeUsage
from fleet.unitfile.spec import UnitSpec
from fleet.unitfile.volume_storage import SIZE_MAX, SIZE_MIN
from fleet.version import REPLICATES_STORAGE, TENDS_STORAGE
from fleet.volumes import host_paths, old_copies, usage, writers
from fleet.volumes.kept import Kept
from kernel.errors import BadRequest, Failed, Missing

from ....leader import kept_data, storage_ledger
from ....storage.access import status_of
from ....storage.messages import REPAIR_S, Repair
from ....volume_worker import Workers
from ...call import Call
from ...fleet_view import view_of
from ...verbs.volume import OperationRow, ReplicateArguments, ResizeArguments, SnapshotsArguments, VolumeArguments
from ..admission import admit
from ..app.app_records import held_snapshots
from ..deployment.path_volumes import existing_volumes
from . import path_conversions
from .volume_operations import begin_operation, draft_operation, draft_replicated, require_mounter
from .volume_restores import choose_snapshot, kept_of, snapshots_of
from .volumes import all_copies, commit_change, find_copy

#: Seconds for which a resize waits for its outcome.  A later failure is reported as a trouble.
_GROW_S = 8.0


class Resized(Struct):
    """A volume with its new size, and the room that is left; in bytes."""

    volume: str
    size: int
    free: int


class Repaired(Struct):
    """A volume, the snapshot with its state before the repair, and the end of e2fsck's report."""

    volume: str
    machine: str
    snapshot: str
    report: str


class SnapshotRow(Struct):
    """A snapshot.  ``size``: the bytes with which it counts against the room; times in seconds since 1970."""

    snapshot: str
    time: float
    expires: float
    size: int
    is_held: bool = False  # it does not expire while the window of a failed migration is open


async def replicate(call: Call, args: ReplicateArguments) -> OperationRow:
    """Begin to convert a local volume or a host path, or find that conversion under way."""
    fleet, volume = call.fleet, await path_conversions.resolve(call, args.volume)
    if args.size:
        _check_size(args.size)
    if host_paths.path_of(volume) and volume not in existing_volumes(fleet):
        return await path_conversions.convert(call, replace(args, volume=volume))
    fleet.require(REPLICATES_STORAGE)
    ledger, _ = await call.read(storage_ledger.read)
    if why := ledger.creation_refusal([]):
        raise Failed(why)
    if record := ledger.active(volume):
        raise Failed(
            f"{volume} is a replicated {record.kind} volume already; "
            f"to change its kind, first run 'argosy volume localize {volume}'"
        )
    if sum(name == volume for name, _ in all_copies(fleet)) > 1:
        raise Failed(f"several machines have a volume {volume}; 'argosy volume forget' all but one first")
    home, copy = find_copy(fleet, volume, "")
    specs = await _specs(call)
    users = choices.users_of(specs)
    for spec in specs:
        if (
            spec.container is None
            and writers.writes_to(spec, volume)
            and volume in set(spec.with_volumes) - {*usage.mounted(spec)}
        ):
            how = "let it mount the volume, or if it is an old backup, repeat 'argosy volume backup'"
            raise Failed(f"{spec.name.full} expects {volume} on the machine's disk (WithVolumes=); {how}")
    if why := "it is an old copy" if old_copies.origin(copy) else choices.obstacle(volume, users):
        raise Failed(f"{volume} cannot be replicated: {why}")
    if volume not in users:
        raise Failed(f"no unit mounts {volume}; submit its unit first")
    choice = choices.for_conversion(volume, users[volume], ledger.cluster, args.shared, args.size)
    draft = replace(draft_operation(call, "restore", volume, home, home), conversion="replicate")
    require_mounter(fleet, home)
    return await begin_operation(call, conversions.creating(draft, choice))


async def localize(call: Call, args: VolumeArguments) -> OperationRow:
    """Begin to convert a replicated volume into a local one, or find that conversion under way."""
    ledger, _ = await call.read(storage_ledger.read)
    for name in held_snapshots(call.fleet, args.volume).values():
        raise Failed(
            f"this would delete the snapshot of {args.volume} from before the failed migration of {name}; first "
            f"restore the data as 'argosy app status {name}' says, and run '{maintenance.off_command(name)}'"
        )
    draft = await draft_replicated(call, args.volume, _record(ledger, args.volume), args.machine)
    return await begin_operation(call, replace(draft, conversion="localize"))


async def resize(call: Call, args: ResizeArguments) -> Resized:
    """Raise the size of a volume; the machine that mounts it grows it."""
    _check_size(args.size)
    ledger, guards = await call.read(storage_ledger.read)
    record = _record(ledger, args.volume)
    if (more := args.size - record.size) < 0:
        how = "to shrink it, localize it and replicate it again"
        raise BadRequest(f"{args.volume} has {format_size(record.size)}, and can only grow; {how}")
    if why := ledger.shortage(more):
        raise Failed(f"{args.volume} cannot grow: {why}")
    step = storage_ledger.put_volume(args.volume, replace(record, size=args.size))
    await commit_change(call, args.volume, guards, [step])
    if why := await _growth_refusal(call, replace(record, size=args.size), ledger.usage.get(record.name), more):
        raise Failed(f"{args.volume} has not grown, and its machine keeps trying: {why}")
    return Resized(args.volume, args.size, ledger.free - more)


async def _growth_refusal(call: Call, record: ReplicatedVolume, before: VolumeUsage | None, more: int) -> str:
    """Wait briefly for the machine that mounts a block volume; returns why it has failed to grow it."""
    fleet = call.fleet

    def outcome() -> list[str] | None:
        now, clients = fleet.find(VolumeUsage, USAGE, record.name), fleet.find(Clients, CLIENTS, record.name)
        if before is None or now is None or clients is None or not clients.entries:
            return [""]
        why = now.refusal_of(record.size)
        return [why] if why or not more or now.size > before.size else None

    found = await call.until(outcome, _GROW_S) if record.kind == "block" else None
    return found[0] if found else ""


async def repair(call: Call, args: VolumeArguments) -> Repaired:
    """Have the home of a block volume repair its file system, after a snapshot."""
    fleet, volume = call.fleet, args.volume
    fleet.require(TENDS_STORAGE)
    ledger, _ = await call.read(storage_ledger.read)
    record = _record(ledger, volume)
    if record.kind != "block" or record.name not in ledger.created:
        raise BadRequest(f"{volume} has no file system of its own: it is shared, or has never been mounted")
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    if why := ledger.snapshot_shortage([record]) and pressure.backup_shortage(
        status_of(fleet.items(STATUS).get(STATUS))
    ):
        raise Failed(f"{volume} was not repaired, because {why}")
    home, name = require_mounter(fleet, find_copy(fleet, volume, "")[0]), snapshots.repair_name(call.wall())
    workers = Workers(call.actor, call.host.router, call.host.machine)
    report = await workers.ask(home, Repair(volume, record.stored, name), str, REPAIR_S)
    known = Snapshots((await call.read(storage_ledger.read)).ledger.snapshots_of(record))
    await commit_change(call, volume, *storage_ledger.put_snapshots(record, known.with_new(name, ledger.used(record))))
    return Repaired(volume, fleet.machine_name(home), name, report)


async def delete(call: Call, args: VolumeArguments) -> None:
    """Delete a replicated volume that no unit mounts, with its snapshots."""
    fleet, volume = call.fleet, args.volume
    if users := choices.users_of(await _specs(call)).get(volume):
        raise Failed(f"volume {volume} was not deleted, because {users[0].name.full} uses it")
    ledger, _ = await call.read(storage_ledger.read)
    record, key = _record(ledger, volume), key_of(REPLICATED, volume)
    admission = admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(volume,)))
    steps = [commands.delete(key_of(VOLUMES, home, volume)) for name, home in all_copies(fleet) if name == volume]
    steps.append(storage_ledger.put_volume(volume, replace(record, state=VolumeState.DELETING)))
    await commit_change(call, volume, [commands.compare(key, "value", "=", record.dump()), *admission.guards], steps)


async def list_snapshots(call: Call, args: VolumeArguments) -> list[SnapshotRow]:
    """A volume's snapshots, the newest last."""
    ledger, _ = await call.read(storage_ledger.read)
    entries = snapshots_of(call.fleet, ledger, args.volume)
    if not entries and not any(name == args.volume for name, _ in all_copies(call.fleet)):
        _record(ledger, args.volume)
    held = held_snapshots(call.fleet, args.volume)
    newest = {one.label: one for one in entries}
    return [
        SnapshotRow(
            one.label if newest[one.label] is one else one.name, one.time, one.expires, one.size, one.name in held
        )
        for one in entries
    ]


async def delete_snapshot(call: Call, args: SnapshotsArguments) -> None:
    """Delete a snapshot before its time."""
    ledger, _ = await call.read(storage_ledger.read)
    admit(call, Request(Kind.VOLUME_MAINTENANCE, volumes=(args.volume,)))
    chosen = choose_snapshot(call.fleet, ledger, args.volume, args.snapshot)
    if (record := ledger.active(args.volume)) is None:
        await _delete_kept(call, next(one for one in kept_of(call.fleet, args.volume) if one.snapshot == chosen))
        return
    workers = Workers(call.actor, call.host.router, call.host.machine)
    left = await workers.snapshots(require_mounter(call.fleet), record.stored, delete=[chosen.name])
    await commit_change(call, args.volume, *storage_ledger.put_snapshots(record, left))


async def _delete_kept(call: Call, kept: Kept) -> None:
    operation = kept.operation
    if not kept.is_staged:
        where = f"still in the place of {operation.volume} on {operation.source_name}"
        raise Failed(f"{kept.snapshot.label} is {where}, where Argosy deletes nothing; remove it on that machine")
    if (transaction := await call.read(lambda store: kept_data.giving_up(store, operation.id))) is None:
        raise Failed(f"volume {operation.volume} is being changed right now; try again")
    await commit_change(call, operation.volume, *transaction)
    await call.actor.events_taken()


async def _specs(call: Call) -> list[UnitSpec]:
    async with view_of(call) as view:
        specs = (view.state.units[unit] for unit in sorted(view.with_volumes))
        return [spec for spec in specs if not spec.name.is_template]


def _record(ledger: Ledger, volume: str) -> ReplicatedVolume:
    if (record := ledger.active(volume)) is None:
        raise Missing(f"there is no replicated volume {volume[:200]}; 'argosy volume list' shows all volumes")
    return record


def _check_size(size: int) -> None:
    if not SIZE_MIN <= size <= SIZE_MAX:
        raise BadRequest(f"the size of a volume is between {format_size(SIZE_MIN)} and {format_size(SIZE_MAX)}")
