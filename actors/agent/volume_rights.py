"""What an agent may do with the records of replicated volumes, and which keys of the storage it may read.

Ceph trusts every holder of its key, so these rules only decide who gets that, and keep the records readable.
"""

from __future__ import annotations

import re

import msgspec

from argosy_core.rules.records import PLACES, VOLUME_OPERATIONS, VOLUMES, PlaceRecord, VolumeOperation, key_of, name_in
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, SERVER_SEED, StorageCluster
from argosy_core.rules.storage.doubts import DOUBTS, PADDING, TESTIMONIES, Testimony, host_doubt
from argosy_core.rules.storage.links import UNREACHED, Unreached
from argosy_core.rules.storage.snapshots import SNAPSHOTS
from argosy_core.rules.storage.volumes import (
    CLIENTS,
    REFUSAL_CHARS_MAX,
    REPLICATED,
    USAGE,
    Clients,
    ReplicatedVolume,
    VolumeUsage,
)
from argosy_core.store import commands
from argosy_core.store.commands import Operation, PutView
from argosy_core.store.store import Item, Store, prefix_end

PREFIXES = (REPLICATED, CLIENTS, USAGE, SNAPSHOTS, DOUBTS, TESTIMONIES, UNREACHED)
_ADDRESS = re.compile(r"[\w.:\[\]-]{1,64}:\d{1,5}/[1-9]\d{0,19}", re.ASCII)


def is_client(store: Store, agent: str) -> bool:
    """Whether a machine is a member of the storage, or has a replicated volume to mount or to unmount."""
    homes = key_of(VOLUMES, agent, "")
    places = (item.value for _, item in _below(store, key_of(PLACES, agent, "")) if b'"mounts"' in item.value)
    operations = (VolumeOperation.load(item.value) for _, item in _below(store, VOLUME_OPERATIONS))
    return (
        serves_with(store, agent, CLIENT_KEY)
        or any(key_of(REPLICATED, name_in(homes, key)) in store.live for key, _ in _below(store, homes))
        or any(PlaceRecord.load(value).mounts for value in places)
        or any(one.stored and one.target == agent and not one.phase.is_over for one in operations)
        or any(one.machine == agent for _, item in _below(store, CLIENTS) for one in Clients.load(item.value).entries)
    )


def may_write(store: Store, agent: str, write: Operation) -> bool:
    """Clients record themselves and what they measure, and remove the records of a deleted volume."""
    key = commands.key_of(write)
    if key in (host_doubt(agent), key_of(TESTIMONIES, agent), key_of(UNREACHED, agent)):
        return commands.name_of(write) != commands.PUT or (is_client(store, agent) and _is_statement(PutView(write)))
    for own, item in _below(store, REPLICATED) if is_client(store, agent) else []:
        record = ReplicatedVolume.load(item.value)
        if key == own or key in [key_of(prefix, record.name) for prefix in (CLIENTS, USAGE, SNAPSHOTS)]:
            return _is_valid(PutView(write)) if commands.name_of(write) == commands.PUT else record.is_deleted
    return False


def _is_statement(put: PutView) -> bool:
    """Whether a write is a doubt, a testimony or a report of links that ends with the machine's lease."""
    if not put.lease or put.value is None:
        return False
    try:
        if put.key.startswith(UNREACHED):
            return put.value == Unreached.load(put.value).dump()
        return put.value == (Testimony.load(put.value).dump() if put.key.startswith(TESTIMONIES) else PADDING)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return False


def _is_valid(put: PutView) -> bool:
    if put.lease or put.value is None:
        return False
    try:
        if put.key.startswith(CLIENTS):
            return all(_ADDRESS.fullmatch(one.address) for one in Clients.load(put.value).entries)
        usage = VolumeUsage.load(put.value)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return False
    is_possible = 0 <= usage.used <= usage.size < 2**63 and 0 <= usage.inodes_used <= usage.inodes < 2**63
    return put.key.startswith(USAGE) and is_possible and len(usage.refusal) <= REFUSAL_CHARS_MAX


def _below(store: Store, prefix: bytes) -> list[tuple[bytes, Item]]:
    return list(store.range(prefix, prefix_end(prefix)))


def serves_with(store: Store, agent: str, name: str) -> bool:
    """Whether a secret is a key of the storage, and the machine is one of its members."""
    item = store.live.get(CLUSTER) if name in (CLIENT_KEY, SERVER_SEED) else None
    return item is not None and StorageCluster.load(item.value).member(agent) is not None
