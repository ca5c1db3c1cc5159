"""Finds out whether a machine's previous system can use the present data: that on its disk, and that in the store."""

from __future__ import annotations

from collections.abc import AsyncIterator

from argosy_core.rules.records import UNITS, UnitRecord, name_in
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.updates import rollbacks
from argosy_core.rules.updates.newer_settings import LISTED_MAX, newer_settings_of, service_of
from argosy_core.rules.version import NAMED_MAX, VERSION, is_older
from argosy_core.store.store import prefix_end
from kernel.ports.protocols import Slots

from ..local.store import StoreAccess
from ..operator.verbs.release import PreviousSystem
from ..pace import Pace
from ..replica.messages import PEER_S, Range
from ..store_client import PAGE_KEYS, StoreClient
from .chunks import in_slots


async def examine_previous(actor: StoreClient, slots: Slots, machine: str, is_forced: bool) -> PreviousSystem:
    """Return this machine's previous system, with the objections that concern its own disk."""
    storage = await _storage(actor)
    is_member = storage is not None and storage.member(machine) is not None
    return await in_slots(actor, slots, lambda: _examine(slots, is_member=is_member, is_forced=is_forced))


def _examine(slots: Slots, is_member: bool, is_forced: bool) -> PreviousSystem:
    record = slots.record()
    if reason := rollbacks.why_no_previous(record, slots.running, slots.has_installed_slot):
        return PreviousSystem(objections=(reason,))
    try:
        compared = slots.compare()
    except (OSError, ValueError) as error:
        return PreviousSystem(objections=(f"its previous system cannot be examined: {error}",))
    return PreviousSystem(
        version=record.image(record.other).version or compared.other.argosy,
        argosy=compared.other.argosy,
        objections=tuple(rollbacks.objections(compared, is_member=is_member, is_forced=is_forced)),
    )


async def unreadable_records(actor: StoreClient, argosy: str, limit: int = NAMED_MAX) -> list[str]:
    """Return what a version of Argosy would misread in the store, with up to ``limit`` examples. Agents cannot ask."""
    if not argosy or not is_older(argosy, VERSION):
        return []
    settings = await newer_settings(actor, argosy)
    reason = rollbacks.about_unreadable(settings, limit)
    return [f"its previous system has Argosy {argosy}, which {reason}"] if settings else []


async def newer_settings(actor: StoreClient, argosy: str) -> list[str]:
    """Return the first settings of stored files that a version cannot read, and one more than a message names."""
    pace = Pace(actor)
    found: dict[str, None] = {}
    seen: set[tuple[str, str]] = set()
    async for unit, value in _records(actor, UNITS):
        record = UnitRecord.load(value)
        service = service_of(unit)
        for file in (record, record.next):
            if file is None or (service, file.hash) in seen:
                continue
            seen.add((service, file.hash))
            await pace.spend(len(file.content))
            found.update(dict.fromkeys(newer_settings_of(unit, file.content, argosy)))
            if len(found) > LISTED_MAX:
                return list(found)
    return list(found)


async def _storage(actor: StoreClient) -> StorageCluster | None:
    item = await StoreAccess(actor, actor.raft_ref).get(CLUSTER)
    return StorageCluster.load(item.value) if item is not None else None


async def _records(actor: StoreClient, prefix: bytes) -> AsyncIterator[tuple[str, bytes]]:
    """Yield the names and values below a prefix, page by page."""
    start = prefix
    while True:
        request = Range(start, prefix_end(prefix), limit=PAGE_KEYS, linearizable=True)
        _, page = await actor.ask(actor.raft_ref, request, PEER_S)
        for key, item in page:
            yield name_in(prefix, key), item.value
            start = key + b"\0"
        if len(page) < PAGE_KEYS:
            return
