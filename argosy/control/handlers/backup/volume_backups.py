"""Commands about the backups of volumes, and the repositories that hold them.

One of them tells a client how far the machines have come in listing repositories for it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable

from actors.backups.repositories import open_repository
from actors.operator.arguments import Arguments
from actors.operator.verbs.backups import volume_backup as backup_verbs
from actors.operator.verbs.backups.volume_backup import (
    DumpArguments,
    FilesArguments,
    LoanArguments,
    OpenDumpArguments,
    OpenedDump,
    OpenedFiles,
    OpenFilesArguments,
    ReadDumpArguments,
    WritersArguments,
)
from actors.operator.verbs.volume import BackupArguments, InitializeArguments
from actors.storage.lender import LENDER
from actors.storage.messages import HOLD_S
from actors.unit_manager import UnitManager
from actors.volume_worker import LIST_S
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.known_repositories import about_missing
from argosy_core.rules.backups.parts import about_dump, dump_for, files_for
from argosy_core.rules.backups.port import Backups
from argosy_core.rules.volumes import writers
from kernel.errors import BadRequest, Failed, Missing
from kernel.ports.backups import ListingProgress, Snapshot

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state import former_data
from ...state.repositories import identify_on, keeping_client, read_snapshots, repository_of, sample_ids
from ...state.volumes import all_copies, find_copy, is_replicated, with_volumes
from .used_addresses import Destination, look_up, note_repository

#: Seconds for the first piece of a dump, before which restic reads the whole index.  Its machine notices a stall.
_FIRST_PIECE_S = 3600.0


async def list_backups(call: Call, args: BackupArguments) -> list[Snapshot]:
    """Return a volume's backups, the newest last."""
    fleet = call.fleet
    address = repository_of(fleet, args.volume, args.repository)
    machine = _reader(call, args)
    snapshots = await read_snapshots(call, machine, address, create=False)
    return [snapshot for snapshot in snapshots if snapshot.volume == args.volume]


def _reader(call: Call, args: BackupArguments) -> str:
    """Return the machine that opens the repository: the named one, a live one with the volume, or else this one."""
    fleet = call.fleet
    homes = [home for volume, home in sorted(all_copies(fleet)) if volume == args.volume and fleet.is_alive(home)]
    return fleet.find_machine(args.machine) if args.machine else next(iter(homes), call.host.machine)


async def initialize(call: Call, args: InitializeArguments) -> str | None:
    """Have a volume's machine open or create a repository, and return a warning if there is one."""
    fleet = call.fleet
    address = repository_of(fleet, args.volume, args.repository)
    volume = args.volume
    machine = _reader(call, args) if is_replicated(fleet, volume) else find_copy(fleet, volume, args.machine)[0]
    destination = await open_destination(call, machine, address, args.new_repository)
    if destination.writes:
        await call.transaction([], destination.writes)
    warnings = [destination.warning] if destination.warning else []
    service = fleet.unit(f"{backups.unit_stem(volume)}.service")
    if service is None or backups.repository_in(service.content) != address:
        snapshots = await read_snapshots(call, machine, address, create=False)
        warnings += former_data.about_first_volume_backup(fleet, volume, snapshots)
    return "; ".join(warnings) or None


async def open_destination(call: Call, machine: str, address: str, allows_new: bool) -> Destination:
    """Have a machine open the repository that a backup goes to.

    A missing one is created if the cluster has never backed up to its address, or if ``allows_new`` is set.
    """
    destination = await look_up(call, address)
    may_create = allows_new or destination.known is None
    if may_create:
        leader = (await call.status()).leader
        await sample_ids(call, machine, address, create=True, through=leader if call.fleet.is_alive(leader) else "")
    try:
        repository_id = await identify_on(call, machine, await open_repository(call.actor, address))
    except Failed as error:
        if may_create or not call.fleet.is_alive(machine):
            raise
        raise Failed(about_missing(address, str(error))) from None
    note_repository(call, destination, machine, repository_id)
    if allows_new:
        destination.warning = ""
    return destination


async def open_dump(call: Call, args: DumpArguments) -> OpenedDump:
    """Begin to read a dump, on the machine that lists the volume's backups."""
    address = repository_of(call.fleet, args.volume, args.repository)
    machine = _reader(call, args)
    try:
        backups.check_snapshot(args.snapshot)
        snapshots = await read_snapshots(call, machine, address, create=False)
        dump = dump_for(snapshots, args.volume, args.snapshot)
    except ValueError as error:
        raise Missing(str(error)) from None
    repository = await open_repository(call.actor, address)
    session = await call.on(machine, backup_verbs.OPEN_DUMP_HERE(repository, dump.id))
    return OpenedDump(machine, session, snapshot=dump.id, time=dump.time, warnings=about_dump(snapshots, dump))


async def open_files(call: Call, args: FilesArguments) -> OpenedFiles:
    """Begin to read a file or folder of a backup, as a tar archive."""
    if ".." in args.path.split("/") or "\0" in args.path:
        raise BadRequest(f"{args.path!r}: expected a path from the top of the volume, without '..'")
    path = posixpath.normpath("/" + args.path.lstrip("/"))
    address = repository_of(call.fleet, args.volume, args.repository)
    machine = _reader(call, args)
    try:
        backups.check_snapshot(args.snapshot)
        backup = files_for(await read_snapshots(call, machine, address, create=False), args.volume, args.snapshot)
    except ValueError as error:
        raise Missing(str(error)) from None
    repository = await open_repository(call.actor, address)
    session = await call.on(machine, backup_verbs.OPEN_FILES_HERE(repository, backup.id, path))
    return OpenedFiles(machine, session, backup.id, backup.volume, backup.time, backups.warning(backup))


async def open_files_here(call: Call, args: OpenFilesArguments) -> str:
    """Begin to read a file or folder of a backup on this machine."""
    return await _with_backups(call, lambda port: port.open_files(args.repository, args.snapshot, args.path))


async def read_dump(call: Call, args: ReadDumpArguments) -> bytes:
    """Return the next piece of a dump. An empty piece marks the end."""
    with keeping_client(call):
        piece: bytes = await call.on(
            args.machine, backup_verbs.READ_DUMP_HERE.of(args), LIST_S if args.offset else _FIRST_PIECE_S
        )
    return piece


async def open_dump_here(call: Call, args: OpenDumpArguments) -> str:
    """Begin to read a dump on this machine."""
    return await _with_backups(call, lambda port: port.open_dump(args.repository, args.snapshot))


async def read_dump_here(call: Call, args: ReadDumpArguments) -> bytes:
    """Return the next piece of a dump that this machine reads."""
    return await _with_backups(call, lambda port: port.read_dump(args.session, args.offset))


async def _with_backups[T](call: Call, work: Callable[[Backups], T]) -> T:
    """Run blocking work on this machine's backups outside the actor's thread."""
    port = call.host.ports.backups
    if port is None:
        raise Failed("this host runs only the store: it reads no backups")
    return await with_volumes(call, lambda _: work(port))


def writers_here(call: Call, args: WritersArguments) -> dict[str, list[writers.Writer]]:
    """Tell a backup's service which units of this machine can change each volume."""
    actors = (mailbox.actor for mailbox in call.actor.system.mailboxes())
    services = [actor.service for actor in actors if isinstance(actor, UnitManager) and actor.service is not None]
    if not services:  # There must be at least the service that asks.
        raise Failed("this host does not know its units yet")
    return {
        volume: [
            writers.of(service.spec, volume, service.is_up, _failed_migration(call.fleet, service.spec.application))
            for service in services
            if writers.writes_to(service.spec, volume)
        ]
        for volume in args.volumes
    }


def _failed_migration(fleet: FleetMirror, application: str) -> int:
    """Return the release that keeps an application in maintenance.  An agent does not know it."""
    record = fleet.find(AppRecord, APPS, application) if application else None
    return record.failed_migration if record is not None else 0


async def loan_here(call: Call, args: LoanArguments) -> int | str:
    """Take, mount or delete the snapshot that a backup's service reads."""
    lender = call.actor.system.find(LENDER)
    answer: int | str = await call.ask(lender, args, HOLD_S) if lender is not None else 0
    return answer


def progress_of_caller(call: Call, _args: Arguments) -> list[ListingProgress]:
    """Return the listings for which the caller's commands on this host are waiting."""
    return [progress for waiting, progress in call.host.listings.items() if waiting.caller == call.caller]
