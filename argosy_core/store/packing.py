"""Moves the keys of units, placements and states into sets (``argosy_core/store/sets.py``), a few at a time.

Only keys that have not changed within the retained history are packed: the others are likely to change again, and their
events would keep the objects anyway.  Commands may be applied between the steps; they take a key out of its set first.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from sys import getsizeof
from typing import Any, Final

from sortedcontainers import SortedDict

from .keyspace import Keyspace, prefix_end
from .sets import SET_PREFIXES, KeySet, Pair, fits, make_set, members_max

#: Fewest keys that are worth a set.
MEMBERS_MIN = 4
#: Keys that a step looks at or packs, at least; it takes a millisecond or two.
KEYS_PER_STEP: Final = 256
#: A dictionary does not shrink by itself.  It is copied if it takes so many bytes for each key and so many in all, and
#: has at most so many keys, which take some 20 ms.
SPARSE_BYTES: Final = 200
SPARSE_BYTES_MIN: Final = 64 * 1024
COPIED_KEYS_MAX: Final = 30_000


def steps(store: Keyspace, revision: int) -> Iterator[None]:
    """Pack the keys that were last changed up to a revision; yields after each step.

    It waits for the store's images: one in the compact format relies on loose keys staying loose.
    """
    for prefix in SET_PREFIXES:
        start = prefix
        end = prefix_end(prefix)
        work = 0
        while start < end:
            if work >= KEYS_PER_STEP or store.images:
                work = 0
                yield None
            else:
                start, done = _pack_next(store, start, end, revision)
                work += done
    if _is_sparse(store.history):
        store.history = dict(store.history)
    loose = store.live.loose
    if _is_sparse(loose):  # replaced, not cleared and filled: another thread may look up a key
        store.live.loose = SortedDict([(key, loose[key]) for key in loose])


def _is_sparse(table: Any) -> bool:
    return len(table) <= COPIED_KEYS_MAX and getsizeof(table) > max(SPARSE_BYTES * len(table), SPARSE_BYTES_MIN)


def _pack_next(store: Keyspace, start: bytes, end: bytes, revision: int) -> tuple[bytes, int]:
    """Pack the next keys that can share a set; returns where to continue, and how many keys it has handled."""
    run, after, seen = _next_run(store, start, end, revision)
    if not run:
        return after, seen
    key, item = run[0]
    sets = store.live.sets
    most = members_max(key)
    before = sets.at_or_before(key)
    is_inside = before is not None and key <= before.last
    pairs = run
    if before is not None and _belongs_to(before, key, item.lease):
        if is_inside or before.positions + len(run) <= most:
            pairs = sorted(sets.remove(before) + run)
    elif before is not None and is_inside:
        store.loosen(sets.remove(before))
        return before.first, seen + most
    if pairs is run and len(run) < MEMBERS_MIN:
        return after, seen
    store.forget_loose(run)
    parts = -(-len(pairs) // most)
    for number in range(parts):
        part = pairs[number * len(pairs) // parts : (number + 1) * len(pairs) // parts]
        sets.add(make_set(part), part)
    return after, seen + len(pairs) - len(run)


def _next_run(store: Keyspace, start: bytes, end: bytes, revision: int) -> tuple[list[Pair], bytes, int]:
    """Loose keys with one directory and lease, between which no set begins; the key after them; the keys looked at."""
    loose = store.live.loose
    run: list[Pair] = []
    directory = b""
    limit = end
    seen = 0
    for key in islice(loose.irange(start, end, (True, False)), KEYS_PER_STEP + 1):
        if seen == KEYS_PER_STEP or key >= limit:
            return run, key, seen
        item = loose[key]
        if item.mod <= revision and fits(key, item):
            if not run:
                directory = _directory(key)
                limit = store.live.sets.first_after(key) or end
            elif item.lease != run[0][1].lease or _directory(key) != directory:
                return run, key, seen
            run.append((key, item))
        seen += 1
    return run, end, seen


def _directory(key: bytes) -> bytes:
    return key[: key.rfind(b"/")]


def _belongs_to(one: KeySet, key: bytes, lease: int) -> bool:
    return one.lease == lease and _directory(one.first) == _directory(key)
