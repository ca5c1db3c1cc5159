"""The state of the reboot lock.  ``lock.py`` defers it, because the store's rules are slow to import."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.store import locks


class HolderStatus(Struct, frozen=True):
    """A machine that holds a slot, as clients see it."""

    machine: str
    token: int
    reason: str
    #: How many seconds ago the slot was granted.
    since_s: float
    phase: str
    #: Whether the machine has held the slot beyond its deadline.
    overdue: bool


class WaiterStatus(Struct, frozen=True):
    """A machine that waits in the queue for a slot, as clients see it."""

    machine: str
    reason: str
    #: How many seconds ago the machine joined the queue.
    since_s: float


class GroupStatus(Struct, frozen=True):
    """The state of one group of the reboot lock, as clients see it."""

    group: str
    #: The number of slots.
    max: int
    holders: list[HolderStatus]
    #: The names of the waiting machines, in order.
    queue: list[str]
    #: The number of free slots. It is negative if ``max`` was lowered below the number of holders.
    available: int
    #: The same machines as in ``queue``, with details.
    waiting: list[WaiterStatus]
    history: tuple[locks.Entry, ...]
    #: Whether this state may be out of date, because the host knows no leader.
    stale: bool = False
