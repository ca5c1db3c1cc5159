"""How much history is kept, and when it is compacted.  Pure: the leader proposes what these functions return.

The store itself enforces its limits when it applies a command (``Keyspace.trim``), in every version alike.  All other
rules are outside the state machine, and reach it as ordinary compactions; see
docs/decisions/store.md#the-leader-compacts-the-history.

Unlimited history is stored as a special value of the history's maximum age, and the last bit of that age permits
transactions of more than 128 operations.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from . import commands
from .commands import Command
from .events import REVISION_BYTES, superseded_bytes
from .keyspace import HISTORY_AGE_MS, HISTORY_REVISIONS, OWN_PREFIX, UNLIMITED, Keyspace, count_between
from .kv import HISTORY_REVISIONS_MAX, OWN_END

#: A host keeps at least this much history (ms), unless that takes more than so many bytes.
KEPT_MS = 600_000
KEPT_BYTES_MAX = 256 * 1024 * 1024
#: Beyond that age it keeps as many revisions as a new store does.
KEPT_REVISIONS = HISTORY_REVISIONS
#: Argosy's own keys from which a fleet is large.
OWN_KEYS_MIN = 100_000
#: It keeps revisions that change only such keys for so long (ms), apart from the last so many changes.  An
#: agent continues its watches at another voter from a revision that is up to 20 s old, or older if busy voters
#: have refused its requests for their status.
OWN_KEPT_MS = 120_000
OWN_KEPT_CHANGES = 5_000
#: Changes that one compaction of those drops: at least, and about at most.
OWN_DROPPED_MIN = 2_000
OWN_DROPPED_MAX = 20_000
#: Retained revisions at which a host raises the limit of a new store, long before it is reached.
EXTEND_FROM = 2_000
#: etcd's intervals of automatic compactions, in seconds: the longest periodic one, and that by revisions.
PERIODIC_S_MAX = 3600.0
BY_REVISION_S = 300.0
#: A compaction also drops the events of its own revision if they hold more than the quota divided by this.
SHARE_OF_QUOTA: Final = 16


class Limits(NamedTuple):
    """The limits that the store enforces: a number of revisions, and an age."""

    revisions: int
    age_ms: int


#: Those of a new store.
INITIAL: Final = Limits(HISTORY_REVISIONS, HISTORY_AGE_MS)
#: Those of hosts whose leader keeps ``KEPT_MS``.  Operators set whole seconds, so they cannot have chosen this age.
EXTENDED: Final = Limits(HISTORY_REVISIONS_MAX, HISTORY_AGE_MS + 1)
#: Those of the program ``etcd``: none; and for a store that version 0.2.0 has written to, only the highest ones.
#: One more millisecond of age permits long transactions.  A store of an earlier version may lack it.
NONE: Final = Limits(HISTORY_REVISIONS_MAX, UNLIMITED)
HIGHEST: Final = Limits(HISTORY_REVISIONS_MAX, UNLIMITED - 2)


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
    is_restored = is_of_members(store)
    return EXTENDED if is_restored or (limits == INITIAL and len(store.events) >= EXTEND_FROM) else limits


def limits_for_members(store: Keyspace) -> Limits:
    """The limits that the store of the program ``etcd`` should have.

    Version 0.2.0 compacted by itself, so the clients of a store that it has written to cannot be expected to.
    """
    limits = NONE if store.keeps_all or store.revision == 1 else HIGHEST
    return Limits(limits.revisions, limits.age_ms + 1)


def is_of_members(store: Keyspace) -> bool:
    """Whether the limits are those of the program ``etcd``."""
    return HIGHEST.age_ms <= store.history_age_ms <= NONE.age_ms + 1


def allows_long_txns(store: Keyspace) -> bool:
    """Whether the limits permit :func:`commands.long_txn`."""
    return store.history_age_ms in (HIGHEST.age_ms + 1, NONE.age_ms + 1)


def target_by_age(store: Keyspace, now_ms: int) -> int:
    """The revision at which hosts compact what is too old, and beyond the limit of a new store; 0 for none."""
    return _if_new(store, min(store.events.revision_at(now_ms - KEPT_MS), store.revision - KEPT_REVISIONS))


def target_of_own(store: Keyspace, now_ms: int) -> int:
    """The revision at which hosts compact the history of a large fleet; 0 for none.

    Events keep every key and version that they have written, so these could not be packed into sets.  The compaction
    ends before the first change that a client may watch.  Clients that hold an earlier revision still have to read
    their keys again, so smaller fleets, which would gain little, keep their history.
    """
    if count_between(store.live, OWN_PREFIX, OWN_END) < OWN_KEYS_MIN:
        return 0
    most = min(store.events.changes - OWN_KEPT_CHANGES, OWN_DROPPED_MAX)
    dropped = 0
    revision = 0
    for event in store.events:
        revision = event.revision
        if dropped >= most or event.at_ms > now_ms - OWN_KEPT_MS or event.note is not None:
            break
        if not all(change.key.startswith(OWN_PREFIX) for change in event.changes):
            break
        dropped += len(event.changes)
    return _if_new(store, revision) if dropped >= OWN_DROPPED_MIN else 0


def within_quota(store: Keyspace, quota: int) -> Command | None:
    """The compaction of all history, if the store is over its quota only because of that."""
    if store.size > quota >= store.bytes_live and store.compact_revision < store.revision:
        return commands.compact(store.revision, inclusive=True)
    return None


def within_bounds(store: Keyspace, size: int, quota: int) -> Command | None:
    """The compaction that brings ``size`` bytes of history a sixteenth below their limit; None while they are within.

    They may take half of the room that the keys leave, so that no write is refused because of them.
    """
    bytes_max = min(KEPT_BYTES_MAX, (quota - store.bytes_live) // 2)
    if not 0 <= bytes_max < size:
        return None
    if command := within_quota(store, quota):
        return command
    excess = size - bytes_max + bytes_max // 16
    revision = _if_new(store, min(store.events.revision_after(excess, REVISION_BYTES), store.revision))
    return compaction_at(store, revision, quota) if revision else None


def compaction_at(store: Keyspace, revision: int, quota: int) -> Command:
    """The command that compacts at a revision.

    The events of that revision stay, and hold the versions that it superseded.  After a large deletion they must go,
    too: a store that is over its quota takes no write, so there may never be a later revision to compact at.
    """
    event = next(store.events.since(revision), None)
    if event is not None and event.revision == revision and superseded_bytes(event) > quota // SHARE_OF_QUOTA:
        return commands.compact(revision, inclusive=True)
    return commands.compact(revision)


def _if_new(store: Keyspace, revision: int) -> int:
    return revision if revision > max(store.first_revision, store.compact_revision) else 0
