"""The mounter's work in the background.  Each chore reads what it relies on, and can be repeated by any machine."""

from __future__ import annotations

import logging

from argosy_core.rules.records import key_of
from argosy_core.rules.storage.snapshots import SNAPSHOTS
from argosy_core.rules.storage.volumes import (
    CLIENTS,
    REFUSAL_CHARS_MAX,
    REPLICATED,
    USAGE,
    ReplicatedVolume,
    VolumeUsage,
)
from argosy_core.store import commands
from kernel.ports.replicated import StorageError, StorageTimeout, Stored

from .link import Link

logger = logging.getLogger("argosy.storage")

#: The share of a volume by which its usage must change before it is stored again.
USAGE_STEP = 0.01
#: No volume has this name.
_ABSENT = Stored("probe")


async def fence_leftovers(link: Link, volume: Stored) -> None:
    """Fence the clients that this machine no longer has, and those of a shared volume whose machines are lost.

    The other clients of a shared volume would wait a minute for their locks.
    """
    clients, _ = await link.clients(volume)
    others = [one for one in clients if not one.machine or (volume.kind == "shared" and one.machine != link.machine)]
    await expel(link, volume, [one.address for one in others if not await link.is_alive(one.machine)])
    async with link.lock(volume):
        found = await link.attachment(volume)
        current = found.client if found is not None else ""
        await expel(link, volume, [c.address for c in clients if c.machine == link.machine and c.address != current])


async def expel(link: Link, volume: Stored, addresses: list[str]) -> None:
    """Fence clients, and remove them from the record."""
    if addresses:
        await link.call(link.port.fence, addresses)
        await link.forget(volume, addresses)


async def delete(link: Link, volume: str) -> None:
    """Delete a volume that is marked for it, and then its records; the mark keeps new clients away."""
    key = key_of(REPLICATED, volume)
    item = await link.store.get(key)
    if item is None or not (record := ReplicatedVolume.load(item.value)).is_deleted:
        return
    clients, _ = await link.clients(record.stored)
    await link.call(link.port.fence, [one.address for one in clients])
    await link.call(link.port.delete, record.stored)
    keys = [key, *(key_of(prefix, record.name) for prefix in (CLIENTS, USAGE, SNAPSHOTS))]
    if await link.store.write([commands.delete(one) for one in keys], [commands.modified_at(key, item.mod)]):
        logger.info("the replicated volume %s is deleted", volume)


async def measure(link: Link, volume: Stored, refused: tuple[int, str] = (0, "")) -> None:
    """Store how full a mounted volume is, if that has changed noticeably.  ``refused``: a failed growth, and why."""
    found = await link.call(link.port.usage, volume)
    key = key_of(USAGE, volume.name)
    now = VolumeUsage(*found, refused[0], refused[1][-REFUSAL_CHARS_MAX:])
    item = await link.store.get(key)
    if item is None or _has_changed(VolumeUsage.load(item.value), now):
        exists = commands.compare(key_of(CLIENTS, volume.name), "create", ">", 0)
        await link.store.write([commands.put(key, now.dump())], [exists])


def _has_changed(known: VolumeUsage, now: VolumeUsage) -> bool:
    change = max(abs(known.used - now.used), abs(known.filled - now.filled))
    return (known.size, known.refused_size) != (now.size, now.refused_size) or change > USAGE_STEP * now.size


async def is_answered(link: Link) -> bool:
    """Whether the storage answers this machine; a refusal is an answer."""
    try:
        await link.call(link.port.snapshots, _ABSENT)
    except StorageError as error:
        return not isinstance(error, StorageTimeout)
    return True
