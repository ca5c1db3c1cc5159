"""Reads and updates the cluster's memory of the addresses that it has backed up to."""

from __future__ import annotations

from dataclasses import dataclass, field

from actors.operator.verbs.backups.volume_backup import SeenRepositoryArguments
from argosy_core.rules.backups.known_repositories import (
    REPOSITORIES,
    REPOSITORIES_MAX,
    KnownRepository,
    about_replaced,
    key_of_address,
)
from argosy_core.store import commands
from argosy_core.store.store import prefix_end

from ...call import Call
from ...state.repositories import addresses_by_service

#: The most records that one command adds for the addresses in services that an earlier version has stored.
_ADOPTED_MAX = 50


@dataclass(slots=True)
class Destination:
    """The address of a backup.  A command commits ``writes`` when it begins that backup, and not if it is refused."""

    address: str
    known: KnownRepository | None  # None if the cluster has never backed up to it
    writes: list[commands.Operation] = field(default_factory=list)
    warning: str = ""

    @property
    def warnings(self) -> list[str]:
        """The warning, if there is one."""
        return [self.warning] if self.warning else []


async def look_up(call: Call, address: str) -> Destination:
    """Return what the cluster remembers of an address.

    Versions before 0.9.0 kept no records, so an address also counts as used if the service of a backup names it.  Such
    addresses get their records here, because the command may be about to replace that service.
    """
    key = key_of_address(address)
    item = await call.read(lambda store: store.live.get(key))
    if item is not None:
        return Destination(address, KnownRepository.load(item.value))
    in_services = {key_of_address(named) for named in (await addresses_by_service(call)).values()}
    recorded = dict(await call.read(lambda store: list(store.range(REPOSITORIES, prefix_end(REPOSITORIES)))))
    adopted = sorted(in_services - recorded.keys() - {key})[:_ADOPTED_MAX]
    surplus = max(0, len(recorded) + len(adopted) + 1 - REPOSITORIES_MAX)
    oldest = sorted(recorded.keys() - in_services, key=lambda other: recorded[other].mod)[: min(surplus, _ADOPTED_MAX)]
    writes = [commands.put(other, KnownRepository().dump()) for other in adopted]
    writes += map(commands.delete, oldest)
    return Destination(address, KnownRepository() if key in in_services else None, writes)


def note_repository(call: Call, destination: Destination, machine: str, repository_id: str) -> None:
    """Add the record of the repository that a machine has opened, and a warning if it used to see another one."""
    before = destination.known or KnownRepository()
    if before.is_replaced_by(repository_id, machine):
        destination.warning = about_replaced(destination.address)
    members = call.fleet.machines()
    ids = {other: seen for other, seen in before.ids.items() if other in members}
    if repository_id:
        ids[machine] = repository_id
    if not before.ids or ids != before.ids:
        destination.writes.append(commands.put(key_of_address(destination.address), KnownRepository(ids).dump()))


async def note_seen(call: Call, args: SeenRepositoryArguments) -> str:
    """Remember the repository that a backup's service has opened on this machine, and return a warning or nothing."""
    destination = await look_up(call, args.repository)
    note_repository(call, destination, call.host.machine, args.id)
    if destination.writes:
        await call.transaction([], destination.writes)
    return destination.warning
