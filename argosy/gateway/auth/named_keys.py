"""Knows which keys the units of the cluster name in ``Keys=``, and which services name any.

A key is named for as long as its unit is submitted, so it stays closed while the unit is stopped or moves.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable

from argosy_core.rules.records import ALIVE, MACHINES, PLACES, UNITS, key_of, name_in, names_in
from argosy_core.store.auth import Grant
from argosy_core.store.store import Item, Store, prefix_end

from ..http.caller import PlacedUnit
from . import own_leases
from .unit_grants import MARK, grants_of_placement, grants_of_unit, specifiers_of

#: A range of keys. An empty end is no bound.
Span = tuple[bytes, bytes]


class NamedKeys:
    """An index of this host's copy of the store. It catches up when it is asked after a change of the fleet."""

    def __init__(self, store: Callable[[], Store]) -> None:
        self._current_store = store
        self._store: Store | None = None
        self._revision = 0  # The events up to this one are in the index.
        self._version = 0
        self._grants: dict[bytes, tuple[Grant, ...]] = {}  # by the key of a unit or a placement
        self._spans: Counter[Span] = Counter()
        self._services: Counter[str] = Counter()
        #: The union of all spans, in order.
        self._starts: list[bytes] = []
        self._ends: list[bytes] = []

    def version(self) -> int:
        """Catch up, and return a number that changes whenever the rights of a caller may have changed."""
        store = self._current_store()
        if store is not self._store or store.own_revision > self._revision:
            self._catch_up(store)
        self._revision = store.revision
        return self._version

    def is_empty(self) -> bool:
        """Return whether no unit names any key."""
        self.version()
        return not self._starts

    def has_prefix(self, prefix: bytes) -> bool:
        """Return whether a named key begins with these bytes."""
        if self.is_empty():
            return False
        following = bisect_right(self._starts, prefix)
        if following and (not self._ends[following - 1] or prefix < self._ends[following - 1]):
            return True
        return following < len(self._starts) and self._starts[following].startswith(prefix)

    def within(self, key: bytes, end: bytes | None) -> list[Span]:
        """Return the parts of a range that are named. An end of None stands for one key."""
        self.version()
        starts = self._starts
        if not starts:
            return []
        if end is None:
            end = key + b"\0"
        found = []
        for position in range(max(bisect_right(starts, key) - 1, 0), len(starts)):
            low = max(starts[position], key)
            if end and low >= end:
                break
            high = self._ends[position]
            if not high or low < high:
                found.append((low, min(high, end) if high and end else high or end))
        return found

    def grants_of(self, placed: PlacedUnit) -> tuple[Grant, ...]:
        """Return the ranges of a unit's placement. Unlike a token, they outlast the lease of its machine."""
        self.version()
        return self._grants.get(key_of(PLACES, placed.machine, placed.unit), ())

    def names_keys(self, service: str) -> bool:
        """Return whether a unit of a service names keys."""
        self.version()
        return service in self._services

    def owner_of(self, lease: int) -> str:
        """Return the service that a lease was granted to, or an empty string if that is none that names keys."""
        if not own_leases.may_be_owned(lease):
            return ""
        self.version()
        return next((service for service in self._services if own_leases.is_lease_of(service, lease)), "")

    def _catch_up(self, store: Store) -> None:
        changed: dict[bytes, Item | None] = {}
        if store is self._store and self._revision >= store.compacted:
            for event in store.events_since(self._revision + 1):
                changed |= {one.key: one.item for one in event.changes if one.key.startswith((UNITS, PLACES))}
        else:
            changed = dict.fromkeys(self._grants)
            for prefix in (UNITS, PLACES):
                changed.update(store.live.containing(prefix, prefix_end(prefix), MARK))
        self._store = store
        self._version += 1
        have_spans_changed = False
        for key, item in changed.items():
            grants = _read(store, key, item.value) if item is not None and MARK in item.value else ()
            have_spans_changed |= self._replace(key, grants)
        if have_spans_changed:
            self._merge()

    def _replace(self, key: bytes, grants: tuple[Grant, ...]) -> bool:
        """Store the ranges of a record, and return whether a span has appeared or disappeared."""
        previous = self._grants.get(key, ())
        if grants == previous:
            return False
        if grants:
            self._grants[key] = grants
        else:
            del self._grants[key]
        unit = name_in(UNITS, key) if key.startswith(UNITS) else names_in(PLACES, key)[1]
        _count(self._services, PlacedUnit("", unit).service, bool(grants) - bool(previous))
        added = [_count(self._spans, _span_of(grant), 1) for grant in grants]
        removed = [_count(self._spans, _span_of(grant), -1) for grant in previous]
        return 1 in added or 0 in removed

    def _merge(self) -> None:
        starts: list[bytes] = []
        ends: list[bytes] = []
        for low, high in sorted(self._spans):
            if not ends or (ends[-1] and low > ends[-1]):
                starts.append(low)
                ends.append(high)
            elif ends[-1] and (not high or high > ends[-1]):
                ends[-1] = high
        self._starts = starts
        self._ends = ends


def _read(store: Store, key: bytes, record: bytes) -> tuple[Grant, ...]:
    if key.startswith(UNITS):
        return grants_of_unit(name_in(UNITS, key), record)
    machine, unit = names_in(PLACES, key)
    about = store.live.get(key_of(ALIVE, machine)) or store.live.get(key_of(MACHINES, machine))
    return grants_of_placement(unit, record, specifiers_of(machine, about.value if about is not None else b"{}"))


def _span_of(grant: Grant) -> Span:
    _, low, high = grant
    return low, low + b"\0" if high is None else high


def _count[T](counts: Counter[T], counted: T, change: int) -> int:
    """Change a count and return it. One that reaches zero is removed."""
    counts[counted] += change
    return counts[counted] or counts.pop(counted)
