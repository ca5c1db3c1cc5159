"""How much history is kept, and when it is compacted.  Pure: the leader proposes what these functions return.

The store itself enforces its limits when it applies a command (``Keyspace.trim``), in every version alike.  All other
rules are outside the state machine, and reach it as ordinary compactions; see docs/decisions/39-history.md.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

from .keyspace import HISTORY_AGE_MS, HISTORY_REVISIONS, OWN_PREFIX, REVISION_BYTES, UNLIMITED, Keyspace
from .kv import HISTORY_REVISIONS_MAX

#: A host keeps at least this much history (ms), unless that takes more than so many bytes.
KEPT_MS = 600_000
KEPT_BYTES_MAX = 256 * 1024 * 1024
#: Beyond that age it keeps as many revisions as a new store does.
KEPT_REVISIONS = HISTORY_REVISIONS
#: Retained revisions at which a host raises the limit of a new store, long before it is reached.
EXTEND_FROM = 2_000
#: etcd's intervals of automatic compactions, in seconds: the longest periodic one, and that by revisions.
PERIODIC_S_MAX, BY_REVISION_S = 3600.0, 300.0
#: Events that are examined at a time for whether a client of v3 wrote them.
EXAMINED_MAX: Final = 5_000


class Limits(NamedTuple):
    """The limits that the store enforces: a number of revisions, and an age."""

    revisions: int
    age_ms: int


#: Those of a new store.
INITIAL: Final = Limits(HISTORY_REVISIONS, HISTORY_AGE_MS)
#: Those of hosts whose leader keeps ``KEPT_MS``.  Operators set whole seconds, so they cannot have chosen this age.
EXTENDED: Final = Limits(HISTORY_REVISIONS_MAX, HISTORY_AGE_MS + 1)
#: Those of the program ``etcd``: none; and the highest ones that a member of version 0.2.0 accepts.
NONE: Final = Limits(UNLIMITED, UNLIMITED)
HIGHEST: Final = Limits(HISTORY_REVISIONS_MAX, UNLIMITED)


@dataclass(frozen=True)
class AutoCompaction:
    """What etcd's automatic compaction keeps: the last ``seconds``, or the last ``revisions``; by default all."""

    seconds: float = 0.0
    revisions: int = 0

    @property
    def interval_s(self) -> float:
        """The time between two compactions."""
        return min(self.seconds, PERIODIC_S_MAX) if self.seconds else BY_REVISION_S

    def target(self, store: Keyspace, now_ms: int) -> int:
        """The revision to compact at; 0 for none."""
        if self.seconds:
            return _if_new(store, store.events.revision_at(now_ms - int(self.seconds * 1000)))
        return _if_new(store, store.revision - self.revisions) if self.revisions else 0


def limits_of(store: Keyspace) -> Limits:
    """The limits that are in force."""
    return Limits(store.history_revisions, store.history_age_ms)


def is_default(store: Keyspace) -> bool:
    """Whether the store of hosts has no limits that an operator has chosen."""
    return limits_of(store) in (INITIAL, EXTENDED)


def limits_for_hosts(store: Keyspace) -> Limits:
    """The limits that the store of hosts should have."""
    limits = limits_of(store)
    is_from_etcd = limits.age_ms == UNLIMITED  # by a restore
    return EXTENDED if is_from_etcd or (limits == INITIAL and len(store.events) >= EXTEND_FROM) else limits


def target_by_age(store: Keyspace, now_ms: int) -> int:
    """The revision at which hosts compact what is too old, and beyond the limit of a new store; 0 for none."""
    return _if_new(store, min(store.events.revision_at(now_ms - KEPT_MS), store.revision - KEPT_REVISIONS))


def target_by_size(store: Keyspace, bytes_max: int) -> int:
    """The revision at which a compaction brings history a sixteenth below a limit; 0 while it is within it."""
    if store.history_size <= bytes_max:
        return 0
    excess = store.history_size - bytes_max + bytes_max // 16
    return _if_new(store, min(store.events.revision_after(excess, REVISION_BYTES), store.revision))


def end_of_v2(store: Keyspace, known: int) -> int:
    """A revision before which no retained one was written through v3; ``known``: an earlier result."""
    end = max(known, store.first_revision)
    for event in islice(store.events.since(end), EXAMINED_MAX):
        if event.note is None and not all(change.key.startswith(OWN_PREFIX) for change in event.changes):
            break
        end = event.revision + 1
    return end


def _if_new(store: Keyspace, revision: int) -> int:
    return revision if revision > max(store.first_revision, store.compact_revision) else 0
