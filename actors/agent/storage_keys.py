"""Which keys of the replicated storage an agent may read."""

from __future__ import annotations

from brain.store import Store
from fleet.storage.cluster import CLIENT_KEY, CLUSTER, SERVER_SEED, StorageCluster


def serves_with(store: Store, agent: str, name: str) -> bool:
    """Whether a secret is a key of the storage, and the machine is one of its members."""
    item = store.live.get(CLUSTER) if name in (CLIENT_KEY, SERVER_SEED) else None
    return item is not None and StorageCluster.load(item.value).member(agent) is not None
