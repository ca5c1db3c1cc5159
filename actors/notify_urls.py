"""Reads the URLs of notification targets and of the heartbeat from the cluster's secrets, on a voter."""

from __future__ import annotations

from fleet.cluster.keyring import SecretError
from fleet.notify.heartbeat import HEARTBEAT_SECRET
from fleet.notify.records import SECRETS_PREFIX
from fleet.records import SECRETS, key_of
from kernel.errors import Missing

from .replica.messages import Range
from .secret_keys import Decrypt
from .store_client import StoreClient

#: Seconds for a request about a secret, which may go to all voters.
SECRET_S = 15.0


async def read_url(actor: StoreClient, target: str) -> str:
    """The URL of a target; raises :class:`Missing` if it is gone, or if its key is."""
    return await _read(actor, SECRETS_PREFIX + target, f"argosy notify add --name {target}")


async def read_heartbeat_url(actor: StoreClient) -> str:
    """Return the URL of the heartbeat, like :func:`read_url`."""
    return await _read(actor, HEARTBEAT_SECRET, "argosy notify heartbeat")


async def _read(actor: StoreClient, name: str, again: str) -> str:
    _, found = await actor.ask(actor.raft_ref, Range(key_of(SECRETS, name), linearizable=True), 6.0)
    if not found:
        raise Missing(f"its URL is not stored; give it again: {again}")
    try:
        values = await actor.ask(actor.system.find("secret-keys"), Decrypt({name: found[0][1].value}), SECRET_S)
    except SecretError:
        raise Missing(f"its URL cannot be decrypted: argosy secret recover FILE, or {again}") from None
    return str(values[name].decode())
