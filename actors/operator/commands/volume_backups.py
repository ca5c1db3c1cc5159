"""Commands about the repositories that hold the backups of volumes."""

from __future__ import annotations

from fleet.records import MACHINES, MachineRecord
from fleet.version import OPERATES_VOLUMES, is_older
from fleet.volumes import backups, usage
from kernel.backups import Snapshot
from kernel.errors import BadRequest, Failed, Missing, code_of
from kernel.ports import VolumeError

from ...repositories import open_repository
from ...volume_worker import LIST_S, ListBackups, Workers
from ..call import Call
from ..fleet_mirror import FleetMirror
from ..verbs.volume import BackupArguments
from .volumes import all_copies, find_copy


def repository_of(fleet: FleetMirror, volume: str, given: str) -> str:
    """The repository that was named, or else the one that the volume is backed up to."""
    unit = fleet.unit(f"{backups.unit_stem(volume)}.service")
    address = given or (backups.repository_in(unit.content) if unit is not None else "")
    if not address:
        raise Missing(f"no backups of {volume} are set up in this cluster: name the repository")
    try:
        usage.check_name(volume)
        backups.check_repository(address)
    except ValueError as error:
        raise BadRequest(backups.without_password(str(error))) from None
    return address


def is_too_old(fleet: FleetMirror, machine: str) -> bool:
    """Whether a machine's host has no worker for volumes."""
    record = fleet.find(MachineRecord, MACHINES, machine)
    return record is not None and is_older(record.argosy, OPERATES_VOLUMES)


async def list_backups(call: Call, args: BackupArguments) -> list[Snapshot]:
    """A volume's backups, the newest last; its machine reads them, or this one if that is lost."""
    fleet = call.fleet
    address = repository_of(fleet, args.volume, args.repository)
    homes = [home for volume, home in sorted(all_copies(fleet)) if volume == args.volume and fleet.is_alive(home)]
    machine = fleet.find_machine(args.machine) if args.machine else next(iter(homes), call.host.machine)
    if is_too_old(fleet, machine):
        raise Failed(f"{fleet.machine_name(machine)} cannot list backups before version {OPERATES_VOLUMES}")
    return [one for one in await read_snapshots(call, machine, address, create=False) if one.volume == args.volume]


async def initialize(call: Call, args: BackupArguments) -> None:
    """Check that a volume's machine can open a repository, and create that if it does not exist."""
    fleet = call.fleet
    address = repository_of(fleet, args.volume, args.repository)
    machine, _ = find_copy(fleet, args.volume, args.machine)
    if not is_too_old(fleet, machine):  # otherwise the first backup does both
        leader = (await call.status()).leader
        await read_snapshots(call, machine, address, True, leader if fleet.is_alive(leader) else "")


async def read_snapshots(call: Call, machine: str, address: str, create: bool, through: str = "") -> list[Snapshot]:
    """The snapshots that a machine sees; ``through``: the leader, which lets one at a time create a repository."""
    name = call.fleet.machine_name(machine)
    if not call.fleet.is_alive(machine):
        raise Failed(f"{name} is lost")
    repository = await open_repository(call.actor, address)
    workers = Workers(call.actor, call.host.router, call.host.machine)
    try:
        if through and not is_too_old(call.fleet, through):
            return await workers.ask(through, ListBackups(repository, create, machine), list[Snapshot], 2 * LIST_S)
        return await workers.backups(machine, repository, create)
    except Exception as error:
        if code_of(error) != VolumeError.code:
            raise
        raise Failed(f"on {name}: {error}") from None
