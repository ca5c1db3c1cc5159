"""Which keys and leases of the store belong to an agent. ``rights.py`` has the rules that depend on its units."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

from argosy_core.rules.network.records import PEERS
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    ENDPOINTS,
    MACHINES,
    ORDERS,
    STATES,
    UPDATES,
    key_of,
    names_in_endpoint_key,
)
from argosy_core.store.store import Store

from ..replica.state import Replica

#: Agents whose own keys are remembered.
AGENTS_MAX = 16_384


def is_known(raft_ref: Any, agent: str) -> bool:
    """Whether a machine is an agent of this cluster, as far as this host's replica shows."""
    replica: Replica = raft_ref.view
    return AGENTS + agent.encode() in replica.store.live


@lru_cache(AGENTS_MAX)
def own_keys(agent: str) -> tuple[tuple[bytes, ...], tuple[bytes, ...]]:
    """Keys, and prefixes of keys, that belong to a machine."""
    me = agent.encode()
    return (MACHINES + me, ALIVE + me, UPDATES + me, ORDERS + me, PEERS + me), (STATES + me + b"/",)


def is_own(agent: str, key: bytes) -> bool:
    """Whether a key belongs to a machine."""
    keys, prefixes = own_keys(agent)
    return key in keys or key.startswith(prefixes)


def is_own_endpoint(agent: str, key: bytes) -> bool:
    """Whether a key is that of the endpoint record of a unit on this machine."""
    if not key.startswith(ENDPOINTS) or not key.isascii():
        return False
    return names_in_endpoint_key(key).machine == agent


def has_lease(store: Store, agent: str, lease: int, granted: int) -> bool:
    """Whether a lease is an agent's: the one that its ``alive`` key is bound to, or was ``granted`` to it just now."""
    held = store.leases.get(lease)
    return held is not None and (key_of(ALIVE, agent) in held.keys or (lease == granted and not held.keys))
