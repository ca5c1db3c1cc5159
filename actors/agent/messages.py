"""The requests that agents send to a voter's agent server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec.structs import astuple, replace

from brain.store import Item
from fleet.records import REMOVED, key_of
from transport.codec import wire

from ..replica.messages import ReplicaStatus
from .rights import is_own


@wire(40)
@dataclass(frozen=True, slots=True)
class AgentPropose:
    """Ask: commit a command of an agent.  Answer: its result."""

    command: list[Any]
    timeout_ms: int


@wire(41)
@dataclass(frozen=True, slots=True)
class AgentRange:
    """Ask: keys as they are now, or were at a revision.

    Answer: ``[revision, items, more]``; ``items`` as :func:`packed`.
    """

    key: bytes
    end: bytes | None
    revision: int


def removal_request(machine: str) -> AgentRange:
    """Return the only read that a removed machine is allowed: that of the record of its removal."""
    return AgentRange(key_of(REMOVED, machine), None, 0)


@wire(42)
@dataclass(frozen=True, slots=True)
class AgentFollow:
    """Ask: events of a range from a revision on, as soon as there are any.

    ``watch``: the agent's own number for it, since several watches may follow one range.
    Answer: a list of ``[revision, [[key, item or None], ...]]``.  If nothing changed in time, it is empty or
    has one revision without changes, from which the next request continues.
    """

    watch: int
    key: bytes
    end: bytes | None
    start: int
    wait_ms: int


@wire(43)
@dataclass(frozen=True, slots=True)
class AgentStatus:
    """Ask: where the voters are, and how far this agent's watches have got.  Answer: :class:`VoterStatus`."""


@dataclass(frozen=True, slots=True)
class LeaseRests:
    """Published in the host: whether the machine renews its lease rarely, because no unit stops with it."""

    is_resting: bool


class QuietWatch(NamedTuple):
    """A request for events is waiting, and its range has not changed from revision ``first`` to revision ``last``."""

    watch: int
    key: bytes
    end: bytes | None
    first: int
    last: int


class VoterStatus(ReplicaStatus, frozen=True):
    """A voter's status for one agent.  Hosts before 0.5.0 neither send nor read the added fields."""

    quiet: list[QuietWatch] | None = None
    is_large: bool = False  # the fleet; see ``LARGE_FLEET``


_ITEM_WIDTH = len(Item.__struct_fields__)


def packed(agent: str, key: bytes, item: Item | None) -> list[Any]:
    """A key's version for the wire; only the machine that has the key's lease learns its id."""
    if item is not None and item.lease and not is_own(agent, key):
        item = replace(item, lease=0)
    return [key, list(astuple(item)) if item is not None else None]


def unpacked(fields: Any) -> tuple[bytes, Item | None]:
    """The reverse of :func:`packed`; raises ``ValueError``."""
    key, item = fields
    if type(key) is not bytes or (item is not None and (type(item) is not list or len(item) != _ITEM_WIDTH)):
        raise ValueError("not a key and its version")
    return key, Item(*item) if item is not None else None
