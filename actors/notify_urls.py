"""Reads the URLs of notification targets and of the heartbeat from the cluster's secrets, and sends to a target."""

from __future__ import annotations

import logging
from functools import partial

from argosy_core.rules.cluster.keyring import SecretError
from argosy_core.rules.notify.heartbeat import HEARTBEAT_SECRET
from argosy_core.rules.notify.port import Message, Outcome, Sender
from argosy_core.rules.notify.records import SECRETS_PREFIX, Target
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.store.store import Store
from kernel.defects import report_if_defect
from kernel.errors import Missing

from .replica.messages import Range
from .secret_keys import Decrypt
from .store_client import StoreClient

logger = logging.getLogger("argosy.notify")

#: Seconds for a request about a secret, which may go to all voters.
SECRET_S = 15.0


async def send_to(
    actor: StoreClient, sender: Sender, name: str, target: Target, message: Message, store: Store | None = None
) -> Outcome:
    """Make one attempt to deliver a message, and log an error that differs from the last one."""
    outcome: Outcome
    try:
        url = await read_url(actor, name, store)
    except Missing as error:
        outcome = Outcome(str(error))
    except Exception as error:
        report_if_defect(error)
        outcome = Outcome(f"its URL could not be read from the store: {error}")
    else:
        outcome = await actor.outcome(partial(sender.send, url, message))
    if outcome.error and (target.last is None or target.last.error != outcome.error):
        logger.warning("notifications do not reach the target %s: %s", name, outcome.error)
    return outcome


async def read_url(actor: StoreClient, target: str, store: Store | None = None) -> str:
    """The URL of a target; raises :class:`Missing` if it is gone, or if its key is.

    Given this host's own ``store``, it needs no leader.
    """
    return await _read(actor, SECRETS_PREFIX + target, f"argosy notify add --name {target}", store)


async def read_heartbeat_url(actor: StoreClient) -> str:
    """Return the URL of the heartbeat, like :func:`read_url`."""
    return await _read(actor, HEARTBEAT_SECRET, "argosy notify heartbeat")


async def _read(actor: StoreClient, name: str, again: str, store: Store | None = None) -> str:
    key = key_of(SECRETS, name)
    if store is None:
        _, found = await actor.ask(actor.raft_ref, Range(key, linearizable=True), 6.0)
    else:
        found = store.range(key, None)
    if not found:
        raise Missing(f"its URL is not stored; give it again: {again}")
    try:
        values = await actor.ask(actor.system.find("secret-keys"), Decrypt({name: found[0][1].value}), SECRET_S)
    except SecretError:
        raise Missing(f"its URL cannot be decrypted: argosy secret recover FILE, or {again}") from None
    return str(values[name].decode())
