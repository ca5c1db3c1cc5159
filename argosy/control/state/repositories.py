"""Finds the repositories of backups, and has machines open and list them for a command."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from actors.backups.repositories import open_repository
from actors.leader.scheduling.inventory import volume_operations
from actors.pace import Pace
from actors.replica.window import scan
from actors.volume_worker import Workers
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.programs import RESTIC
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.volumes import usage
from kernel.defects import report_if_defect
from kernel.errors import BadRequest, Failed, Missing, code_of
from kernel.ports.backups import ListingProgress, Repository, Snapshot
from kernel.ports.protocols import VolumeError

from ..call import Call
from ..fleet_mirror import FleetMirror


async def list_on(call: Call, machine: str, repository: Repository) -> list[Snapshot]:
    """Return the snapshots that a machine sees, the newest last."""

    def report(progress: ListingProgress) -> None:
        call.host.listings[call] = progress

    with _waiting_for(call, machine) as workers:
        return await workers.follow_listing(machine, repository, call.host.ports.rng.token(), report)


async def sample_on(
    call: Call, machine: str, repository: Repository, create: bool = False, through: str = ""
) -> set[str]:
    """Have a machine open a repository, and return enough ids of snapshots to tell that repository from another."""
    with _waiting_for(call, machine) as workers:
        return await workers.sample(machine, repository, create, through)


async def identify_on(call: Call, machine: str, repository: Repository) -> str:
    """Have a machine open a repository, and return its id."""
    with _waiting_for(call, machine) as workers:
        return await workers.identify(machine, repository)


@contextmanager
def keeping_client(call: Call) -> Iterator[None]:
    """Keep a command's client from timing out, during work that fails by itself when it makes no progress."""
    call.host.listings[call] = ListingProgress()
    try:
        yield
    finally:
        call.host.listings.pop(call, None)


@contextmanager
def _waiting_for(call: Call, machine: str) -> Iterator[Workers]:
    """Show that a command waits for a repository, and report that repository's errors as :class:`Failed`."""
    name = call.fleet.machine_name(machine)
    if not call.fleet.is_alive(machine):
        raise Failed(f"{name} is lost")
    try:
        with keeping_client(call):
            yield Workers(call.actor, call.host.router, call.host.machine)
    except Exception as error:
        report_if_defect(error)
        if code_of(error) != VolumeError.code:
            raise
        raise Failed(f"on {name}: {error}") from None


def known_repository(fleet: FleetMirror, volume: str) -> str:
    """Return the repository of a volume's own backups, or else of its application's, or else an empty string."""
    application = volume.partition(".")[0]
    service = fleet.unit(f"{backups.unit_stem(volume)}.service") or fleet.unit(tasks.backup_unit(application))
    return backups.repository_in(service.content) if service is not None else ""


def repository_of(fleet: FleetMirror, volume: str, given: str) -> str:
    """Return the repository that was named, or else the one that the volume is backed up to."""
    address = _with_password(fleet, given) or known_repository(fleet, volume)
    if not address:
        raise Missing(f"no backups of {volume} are set up in this cluster: name the repository")
    try:
        usage.check_name(volume)
        backups.check_repository(address)
    except ValueError as error:
        raise BadRequest(without_password(str(error))) from None
    return address


def _with_password(fleet: FleetMirror, shown: str) -> str:
    """Complete an address that a restore has printed without its password, so that its undo runs as printed."""
    used = (operation.repository for operation in reversed(volume_operations(fleet.items)) if "***@" in shown)
    return next((address for address in used if without_password(address) == shown), shown)


def _has_old_restic(fleet: FleetMirror) -> bool:
    """Return whether some machine's restic is too old, so that a new repository must have the first format."""
    installed = (
        record.distribution.programs for record in fleet.machines().values() if record.distribution is not None
    )
    return any(RESTIC.problem(versions.get(RESTIC.name, "")) for versions in installed)


async def read_snapshots(call: Call, machine: str, address: str, create: bool, through: str = "") -> list[Snapshot]:
    """Return the snapshots that a machine sees in a repository, which ``create`` creates if it does not exist.

    ``through`` names the leader, which lets only one machine at a time create a repository.
    """
    if create and not await sample_ids(call, machine, address, create, through):
        return []
    return await list_on(call, machine, await open_repository(call.actor, address))


async def sample_ids(call: Call, machine: str, address: str, create: bool = False, through: str = "") -> set[str]:
    """Open a repository as :func:`read_snapshots` does, but return only some ids, which is quick at any size."""
    repository = await open_repository(call.actor, address)
    if create and _has_old_restic(call.fleet):
        repository = Repository(repository.address, repository.variables | {backups.FIRST_FORMAT: "1"})
    return await sample_on(call, machine, repository, create, through)


async def addresses_by_service(call: Call) -> dict[str, str]:
    """Return the address of the repository in each service that makes backups."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    addresses: dict[str, str] = {}
    pace = Pace(call.actor)
    for key in scan(fleet.items(UNITS), key_of(UNITS, "backup")):
        await pace.rows()
        unit = name_in(UNITS, key)
        record = fleet.unit(unit)
        if record is not None and (address := backups.repository_in(record.content)):
            addresses[unit] = address
    return addresses


def is_scheduled(scheduled: set[str]) -> bool:
    """Return whether the cluster's backup is among the services that timers start."""
    return tasks.backup_unit(WHOLE_CLUSTER) in scheduled
