"""The names of all units by state and by application, so that a page of them costs the same in any fleet.

The index exists only while somebody asks for pages.  A change merely marks its unit; the next page rereads that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import NamedTuple

from sortedcontainers import SortedList

from actors.pace import emptying
from actors.replica.window import scan
from argosy_core.rules.apps.records import owner_of
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.records import DONE, PLACES, STATES, TIMERS, UNITS, name_in, names_in
from argosy_core.rules.severity import UNIT_STATES

from .completion import timed_services
from .fleet_mirror import FleetMirror

#: Seconds for which the index follows changes after its last use.
KEPT_S = 900.0
#: The states of entries, in the order of a page.  A unit on a stalled machine is unknown.
PAGE_STATES = ("unknown", *UNIT_STATES)


class Entry(NamedTuple):
    """What the index knows of a unit."""

    state: str  # one of PAGE_STATES
    app: str


#: Most units have the same entry as many others.
shared_entry = lru_cache(10_000)(Entry)
#: The records on which an entry depends.
FOLLOWED = (UNITS, PLACES, STATES, DONE, TIMERS, STALLS)


class UnitIndex:
    """Sorted names for each state."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self.entries: dict[str, Entry] = {}
        #: The services that timers start, as of the last :meth:`use`. They count as completed once they have exited.
        self.timed: set[str] = set()
        self.reset()

    def reset(self) -> None:
        """Forget everything, until the next :meth:`use`."""
        old = self.entries
        self.entries = {}
        self.by_state: dict[str, SortedList[str]] = {state: SortedList() for state in PAGE_STATES}
        self.by_app: dict[str, set[str]] = {}
        self._unread: Iterator[bytes] | None = None
        self._unread_count = 0  # an estimate: units come and go while they are read
        self._changed: set[str] = set()
        self._has_read_timers = False
        self._used: float | None = None
        self._fleet.in_steps(emptying([old]))

    def use(self) -> None:
        """Follow the units from now on, or for longer."""
        if self._used is None:
            items = self._fleet.items(UNITS)
            self._unread, self._unread_count = scan(items), len(items)
        self._used = self._fleet.wall()
        if not self._has_read_timers:
            self._has_read_timers = True
            differing = self.timed ^ timed_services(self._fleet)
            self.timed ^= differing
            self._changed.update(unit for unit in differing if unit in self.entries)

    @property
    def pending(self) -> int:
        """The number of units whose entries are missing or outdated."""
        return len(self._changed) + (0 if self._unread is None else max(self._unread_count, 1))

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Note that a record has changed."""
        if self._used is None or prefix not in FOLLOWED:
            return
        if self._fleet.wall() - self._used > KEPT_S:
            self.reset()
            return
        if prefix == STALLS:
            self._changed.update(self._fleet.units_on(name_in(STALLS, key)))
            return
        unit = names_in(prefix, key)[1] if prefix in (PLACES, STATES) else name_in(prefix, key)
        self._changed.add(unit)
        if prefix == UNITS and unit.endswith(".timer"):
            self._has_read_timers = False
        if prefix == UNITS and "@." in unit and self._concerns_application(unit):
            self._changed.update(self._fleet.instances(unit))

    def _concerns_application(self, template: str) -> bool:
        """Return whether a template has an application, or may have had one. Its instances inherit that."""
        record = self._fleet.unit(template)
        if record is not None and owner_of(record):
            return True
        return any(template.startswith(f"{app}-") for app in self.by_app)

    def read_next(self, entry_of: Callable[[str], Entry | None]) -> None:
        """Bring one pending unit up to date; ``entry_of`` gives None for one that is not listed."""
        if self._changed:
            unit = self._changed.pop()
        elif self._unread is not None and (key := next(self._unread, None)) is not None:
            unit = name_in(UNITS, key)
            self._unread_count = self._unread_count - 1
        else:
            self._unread = None
            return
        old = self.entries.get(unit)
        new = entry_of(unit)
        if old == new:
            return
        if old is not None:
            del self.entries[unit]
            self.by_state[old.state].remove(unit)
            if old.app:
                self.by_app[old.app].remove(unit)
                if not self.by_app[old.app]:
                    del self.by_app[old.app]
        if new is not None:
            self.entries[unit] = new
            self.by_state[new.state].add(unit)
            if new.app:
                self.by_app.setdefault(new.app, set()).add(unit)
