"""The requests that agents send to a voter's agent server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import astuple, replace

from argosy_core.rules.records import REMOVED, key_of
from argosy_core.store.store import Item
from transport.codec import wire

from ..replica.messages import ReplicaStatus
from .own_keys import is_own

#: Seconds after which a voter answers a request of a stream, even without events.
STREAM_WAIT_S = 500.0
#: Watches that one such request may add.
STREAM_ADDED_MAX = 256
#: The code with which a voter refuses a watch of a stream because of a limit.
WATCHES_MAX = "watches_max"
#: Bytes of keys and values in one answer; an agent asks again for the rest.
ANSWER_BYTES_MAX = 2 * 1024 * 1024
#: Ranges that one request may read.
RANGES_MAX = 32

#: The first key of a range and its end, which is None for a single key.
KeyRange = tuple[bytes, bytes | None]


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


class AgentReads(Struct, frozen=True):
    """Ask: several shared ranges.  Answer: the revision, and the encoded items of each, or None if they do not fit.

    Like :class:`AgentStream`, it travels as a map.
    """

    ranges: list[KeyRange]


def removal_request(machine: str) -> AgentRange:
    """Return the only read that a removed machine is allowed: that of the record of its removal."""
    return AgentRange(key_of(REMOVED, machine), None, 0)


class WantedWatch(NamedTuple):
    """A range that an agent wants to follow from a revision on, with the agent's own number for it."""

    watch: int
    key: bytes
    end: bytes | None
    start: int


class AgentStream(Struct, frozen=True, omit_defaults=True):
    """Ask: the next events of all watches of an agent.  Answer: :class:`StreamAnswer`, or None if it is superseded.

    It travels as a map instead of a numbered message.
    """

    stream: int  # the voter's number for it; 0 opens a new one
    request: int  # increases with each request
    taken: int  # the request whose answer the agent has used last
    added: list[WantedWatch] = []
    dropped: list[int] = []
    takes_encoded: bool = False  # events of shared ranges


class StreamAnswer(NamedTuple):
    """A voter's answer to :class:`AgentStream`."""

    stream: int  # 0 if the voter does not know it
    revision: int  # up to which the agent now has the events of all accepted watches
    accepted: list[int]
    #: A watch and its events: encoded, or a list of ``[revision, [[key, item or None], ...]]``.
    parts: list[tuple[int, list[Any] | bytes]]
    ended: list[tuple[int, str, str]]  # a watch, and the code and the text of an error


class StreamProgress(NamedTuple):
    """A request of a stream is waiting, and no event up to ``revision`` is outstanding."""

    stream: int
    request: int
    revision: int


@wire(43)
@dataclass(frozen=True, slots=True)
class AgentStatus:
    """Ask: where the voters are, and how far this agent's watches have got.  Answer: :class:`VoterStatus`."""


@dataclass(frozen=True, slots=True)
class LeaseRests:
    """Published in the host: whether the machine renews its lease rarely, because no unit stops with it."""

    is_resting: bool


class VoterStatus(ReplicaStatus, frozen=True):
    """A voter's status for one agent."""

    is_large: bool = False  # the fleet; see ``LARGE_FLEET``
    stream: StreamProgress | None = None
    watch_room: int = 0  # the watches that it could accept from a further agent
    takes_batches: bool = False  # always set: agents of 0.11.0 send :class:`AgentReads` only then
    agents: int | None = None  # that it serves, with those that have left it in the last minute


@dataclass(frozen=True, slots=True)
class CountWatches:
    """Ask the agent server, on its own host.  Answer: :class:`WatchCounts`."""


class WatchCounts(Struct, frozen=True):
    """What a voter serves for its agents."""

    watches: int  # in streams
    ranges: int  # the different ones among those
    of_one_agent: int  # the most in one stream
    polled: int = 0  # always 0: hosts of 0.11.0 require the field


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
