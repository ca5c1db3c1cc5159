"""Decides which events and writes of agents come first, and which a busy voter may put off.

Placements, orders, leases and stalls are sent at once. New endpoints and network members are collected briefly, because
every answer makes a machine reload its rules.
"""

from __future__ import annotations

from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.ingress.pauses import PAUSES
from argosy_core.rules.ingress.records import CONFIRMATIONS, SERVING
from argosy_core.rules.network.records import MEMBERS, names_in_member_key
from argosy_core.rules.records import ALIVE, ENDPOINTS, ORDERS, PLACES, STATES, key_of
from argosy_core.store import commands
from argosy_core.store.commands import Operation, PutView, TxnView
from argosy_core.store.store import Change, Event

from .own_keys import is_own_endpoint

_VITAL = (PLACES, ORDERS, ALIVE, STALLS)
#: What the stored form of an endpoint contains unless it is withdrawn.
_NOT_WITHDRAWN = b'"withdrawal":0'


def is_vital(key: bytes) -> bool:
    """Return whether a range holds placements, an operator's orders, or the leases of machines."""
    return key.startswith(_VITAL)


def is_urgent_read(agent: str, key: bytes) -> bool:
    """Return whether an agent needs a range for its placements, its orders, its lease, or a withdrawal."""
    if key in (key_of(ALIVE, agent), SERVING) or is_own_endpoint(agent, key):
        return True
    return key.startswith((PLACES, ORDERS, PAUSES, key_of(CONFIRMATIONS, agent, "")))


def serves_stop(txn: TxnView) -> bool:
    """Return whether an agent's transaction withdraws an instance, confirms that, or reports that a unit has left."""
    return any(_serves_stop(step) for step in txn.success)


def _serves_stop(step: Operation) -> bool:
    key = commands.key_of(step)
    if commands.name_of(step) != commands.PUT:
        return key.startswith((STATES, ENDPOINTS))
    if key.startswith(ENDPOINTS):
        return _NOT_WITHDRAWN not in (PutView(step).value or b"")
    return key.startswith(CONFIRMATIONS)


def awaited_by(events: list[Event]) -> set[str] | None:
    """Return the only machines that need these events soon, or None if all their readers do.

    New endpoints and the members of networks are most of the events of a large start.  They can wait, except on the
    machine of a member, whose container starts only after its own record.  Whatever takes an instance out of the
    traffic never waits.
    """
    machines: set[str] = set()
    for event in events:
        for change in event.changes:
            if change.key.startswith(MEMBERS):
                machines.add(names_in_member_key(change.key).machine)
            elif not _adds_endpoint(change):
                return None
    return machines


def _adds_endpoint(change: Change) -> bool:
    item = change.item
    if item is None or not change.key.startswith(ENDPOINTS):
        return False
    return item.create == item.mod and _NOT_WITHDRAWN in item.value
