"""A history: the calls and watches of clients, as they saw them.  Every value is written at most once."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from ..sim.linearizability import FOREVER


class Pair(NamedTuple):
    """A key with its value and metadata."""

    key: bytes
    value: bytes
    mod_revision: int
    create_revision: int = 0
    version: int = 0
    lease: int = 0


@dataclass(frozen=True)
class Keys:
    """One key, or those from ``start`` up to ``end``, exclusive."""

    start: bytes
    end: bytes = b""

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key < self.end if self.end else key == self.start


@dataclass(frozen=True)
class Get:
    keys: Keys
    revision: int = 0


@dataclass(frozen=True)
class Put:
    key: bytes
    value: bytes
    lease: int = 0


@dataclass(frozen=True)
class Delete:
    keys: Keys


@dataclass(frozen=True)
class Revoke:
    lease: int


Operation = Get | Put | Delete | Revoke
#: The pairs that an operation has read, replaced or deleted; None if the answer does not say.
Result = tuple[Pair, ...] | None


@dataclass
class Call:
    """A transaction; a single operation counts as one."""

    client: str
    operations: tuple[Operation, ...]
    #: A key and the ``mod_revision`` that it must have.  If it has another, the call only reads that key.
    guard: tuple[bytes, int] | None = None
    is_serializable: bool = False
    called: float = 0.0
    #: A call without an answer may take effect at any later time, or never.
    returned: float = FOREVER
    #: the store's revision in the answer; 0 if there is none
    revision: int = 0
    succeeded: bool = True
    results: tuple[Result, ...] = ()

    def branch(self, succeeded: bool) -> tuple[Operation, ...]:
        """The operations that are executed if the guard holds, or if it does not."""
        return self.operations if succeeded or self.guard is None else (Get(Keys(self.guard[0])),)

    @property
    def is_answered(self) -> bool:
        return self.returned != FOREVER

    @property
    def has_written(self) -> bool:
        """Whether the answer shows that this call made its revision."""
        return self.is_answered and any(
            isinstance(operation, Put) or (isinstance(operation, Delete) and result != ())
            for operation, result in zip(self.branch(self.succeeded), self.results, strict=True)
        )


class Event(NamedTuple):
    """A change of one key; ``pair`` is None for a deletion."""

    revision: int
    key: bytes
    pair: Pair | None
    previous: Pair | None = None


@dataclass(frozen=True)
class Response:
    """A message of a watch: events, a progress notification, or the end because of a compaction."""

    events: tuple[Event, ...] = ()
    progress: int = 0
    is_compacted: bool = False
    #: the highest revision that any client had asked to compact when this arrived
    compaction: int = 0


@dataclass
class Watch:
    """One watch, from its creation until it broke."""

    client: str
    keys: Keys
    start: int
    has_previous: bool = False
    has_puts: bool = True
    has_deletes: bool = True
    responses: list[Response] = field(default_factory=list)

    def __str__(self) -> str:
        return f"the watch of {self.client} on {self.keys} from revision {self.start}"

    def covers(self, event: Event) -> bool:
        """Whether the event is in its range and passes its filters."""
        return event.key in self.keys and (self.has_deletes if event.pair is None else self.has_puts)


@dataclass
class History:
    """All calls and watches on keys that did not exist before.  One client must watch all keys throughout."""

    calls: list[Call] = field(default_factory=list)
    watches: list[Watch] = field(default_factory=list)
    #: False if clients see only ``mod_revision`` of the metadata, as those of Kubernetes do
    has_versions: bool = True
    #: the highest revision that any client has asked to compact
    compaction: int = 0


class Guarantee(Enum):
    """What a history is checked for."""

    LINEARIZABLE = "each key behaves like a register, whatever revisions the answers name"
    SERIALIZABLE = "executing the calls in the order of their revisions gives the same answers"
    REAL_TIME = "a call has no earlier revision than one that returned before it began"
    ORDERED = "a watch delivers events in the order of their revisions"
    UNIQUE = "a watch delivers no event twice"
    RELIABLE = "a watch leaves out no event between two others"
    ATOMIC = "a response has all events of each of its revisions"
    RESUMABLE = "a watch begins exactly at its start revision, unless that was compacted"
    BOOKMARKABLE = "a progress notification follows the events up to its revision, and precedes later ones"
    ACCURATE = "an event describes a change that happened and that the watch asked for"


class Violation(NamedTuple):
    guarantee: Guarantee
    text: str

    def __str__(self) -> str:
        return f"{self.guarantee.name} ({self.guarantee.value}): {self.text}"
