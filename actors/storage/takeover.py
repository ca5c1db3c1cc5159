"""How a machine becomes a volume's writer: fence, attach, record, mount.

Every client that can write is in the volume's record, because it is recorded before it mounts and removed only after
its fence or a clean detachment.  A block volume's new client is recorded only if the record still lists exactly the
clients that were fenced for it.  No step relies on a clock: a machine may freeze between any two.

A client attaches only after the fence. Its map then contains the fence, and an OSD answers it only once it has that map
too. Only the recorded client writes, also to format or restore.
"""

from __future__ import annotations

import errno
import logging

from argosy_core.rules.records import key_of
from argosy_core.rules.storage.volumes import REPLICATED, Client, ReplicatedVolume
from argosy_core.store import commands
from argosy_core.store.commands import Compare
from kernel.ports.replicated import StorageError, Stored

from .link import POLL_S, Link

logger = logging.getLogger("argosy.storage")

#: Seconds that a live machine gets to write out and unmount a volume, before it is fenced.
HANDOVER_S = 30.0


async def take_over(link: Link, volume: str, stored: Stored) -> str:
    """Mount a volume whose lock the caller holds, and return its path."""
    began = link.actor.now()
    record = await _become_writer(link, volume, stored)
    attached = link.actor.now()
    try:
        path = await link.call(link.port.mount, stored, record.sync)
    except StorageError as error:
        if error.errno != errno.EUCLEAN:
            raise
        remedy = f"'argosy volume repair {volume}' takes a snapshot and repairs it"
        raise StorageError(f"its file system is damaged; {remedy} ({error})", error.errno) from None
    taken = attached - began, link.actor.now() - attached
    logger.info(
        "the volume %s is mounted: %.1f s to fence and attach it, and %.1f s for its file system", volume, *taken
    )
    return path


async def repair(link: Link, volume: str, stored: Stored, snapshot: str) -> str:
    """As :func:`take_over`, after a snapshot and a repair; returns the report.  A fence stops the repair, too."""
    record = await _become_writer(link, volume, stored)
    await link.call(link.port.take_snapshot, stored, snapshot)
    report = await link.call(link.port.repair, stored)
    logger.warning("the volume %s is repaired, and %s has its former state:\n%s", volume, snapshot, report)
    path = await link.call(link.port.mount, stored, record.sync)
    return f"{report}\nfiles that have lost their names are in {path.rpartition('/')[0]}/lost+found while it is mounted"


async def _become_writer(link: Link, volume: str, stored: Stored) -> ReplicatedVolume:
    deadline = link.actor.now() + HANDOVER_S
    while True:
        record, guards = await _entitlement(link, volume, stored)
        clients, revision = await link.clients(stored)
        earlier = [one for one in clients if stored.kind == "block" or one.machine in (link.machine, "")]
        if link.actor.now() < deadline and await _is_handing_over(link, earlier):
            await link.actor.sleep(POLL_S)
            continue
        if not revision:  # only then: a volume that has vanished must not come back empty
            await link.call(link.port.create, stored, record.size)
        await _fence(link, volume, earlier)
        own = Client(link.machine, await link.call(link.port.attach, stored))
        if await _record(link, stored, own, earlier, revision, guards):
            return record


async def _entitlement(link: Link, volume: str, stored: Stored) -> tuple[ReplicatedVolume, list[Compare]]:
    """A volume's record, and the conditions under which this machine may mount it."""
    key = key_of(REPLICATED, volume)
    item = await link.store.get(key)
    record = ReplicatedVolume.load(item.value) if item is not None else None
    if item is None or record is None or record.stored != stored or record.is_deleted:
        raise StorageError(f"volume {volume} was deleted")
    guards = [commands.modified_at(key, item.mod)]
    if record.is_active and record.kind == "block":
        home = await link.home_guard(volume)
        if home is None:
            raise StorageError(f"volume {volume} is not assigned to this machine")
        guards.append(home)
    return record, guards


async def _is_handing_over(link: Link, clients: list[Client]) -> bool:
    return any([await link.is_alive(one.machine) for one in clients if one.machine != link.machine])


async def _fence(link: Link, volume: str, clients: list[Client]) -> None:
    if addresses := [one.address for one in clients]:
        await link.call(link.port.fence, addresses)
        logger.info("the earlier clients of the volume %s are fenced: %s", volume, ", ".join(addresses))


async def _record(
    link: Link, stored: Stored, own: Client, fenced: list[Client], revision: int, guards: list[Compare]
) -> bool:
    if stored.kind == "block":
        return await link.set_clients(stored, [own], revision, *guards)
    clients, revision = await link.clients(stored)  # others may have joined
    return await link.set_clients(stored, [*(one for one in clients if one not in fenced), own], revision, *guards)
