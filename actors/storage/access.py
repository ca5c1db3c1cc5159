"""How an actor on any machine learns the storage's settings and keys."""

from __future__ import annotations

from collections.abc import Callable

from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY, CLUSTER, StorageCluster
from argosy_core.rules.storage.status import StorageStatus
from argosy_core.store.store import Item
from kernel.errors import Missing

from ..replica.messages import Range
from ..secret_keys import Decrypt
from ..store_client import StoreClient

#: Seconds to wait for a secret.
READ_S = 10.0


def cluster_of(item: Item | None) -> StorageCluster | None:
    """The record in the item of ``CLUSTER``; None while storage is not enabled."""
    return StorageCluster.load(item.value) if item is not None else None


def status_of(item: Item | None) -> StorageStatus:
    """The record in the item of ``STATUS``; unknown without one."""
    return StorageStatus.load(item.value) if item is not None else StorageStatus()


def follow_cluster(actor: StoreClient, on_change: Callable[[StorageCluster | None], None]) -> None:
    """Call ``on_change`` with the record once it is read, and whenever it changes."""
    actor.mirror(
        CLUSTER,
        lambda items: on_change(cluster_of(items.get(CLUSTER))),
        lambda key, item, before: on_change(cluster_of(item)),
        is_single=True,
    )


async def read_key(actor: StoreClient, name: str = CLIENT_KEY) -> str:
    """A key of the storage.  It needs a quorum, and changes only with the storage's record: keep it."""
    _, found = await actor.ask(actor.raft_ref, Range(key_of(SECRETS, name), linearizable=True), READ_S)
    if not found:
        raise Missing("replicated storage is not enabled; see 'argosy storage enable'")
    value: bytes = found[0][1].value
    if (keys := actor.system.find("secret-keys")) is not None:  # an agent gets the value decrypted
        value = (await actor.ask(keys, Decrypt({name: value}), READ_S))[name]
    return value.decode()
