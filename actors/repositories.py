"""Opens repositories of backups with the cluster's secrets, on a voter."""

from __future__ import annotations

from brain.store import Store
from fleet.records import SECRETS, key_of
from fleet.volumes.backups import opened, secrets_of
from kernel.backups import Repository
from kernel.errors import Missing

from .replica.messages import Query
from .secret_keys import Decrypt
from .store_client import StoreClient


async def open_repository(actor: StoreClient, address: str) -> Repository:
    """A repository with its credentials; raises :class:`Missing` if a secret is not set."""
    names = secrets_of(address)

    def read(store: Store) -> dict[str, bytes]:
        return {name: item.value for name in names if (item := store.live.get(key_of(SECRETS, name))) is not None}

    stored = await actor.ask(actor.raft_ref, Query(read, True), 6.0)
    for name in names:
        if name not in stored:
            raise Missing(f"the repository needs the secret {name}: argosy secret set {name}")
    return opened(address, await actor.ask(actor.system.find("secret-keys"), Decrypt(stored), 10.0))
