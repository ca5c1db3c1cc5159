"""Compares a whole zone before and after Argosy's changes.

A difference is reported but not undone, because it may be a person's edit.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from contextlib import suppress

from argosy_core.rules.steering.ports import Obstacle, SteeringError

from .zones import PROOF, Entry, Zone

#: Seconds for which a failover waits for the first listing.  Some providers need a request for each record.
_LISTING_S = 5.0
#: The types of records that a server changes by itself with each update.
_DERIVED = ("SOA", "RRSIG", "NSEC", "NSEC3", "ZONEMD")
#: Records with these labels come and go at any time.
_TRANSIENT = ("_acme-challenge.", f"{PROOF}.")
#: The most differences that a report names, and the most characters of each.
_NAMED_MAX = 10
_CHARS_MAX = 120


class ZoneAudit:
    """Watches all records but the addresses of the given names, provided that the zone can be listed."""

    def __init__(self, zone: Zone, names: Collection[str]) -> None:
        self._zone = zone
        self._names = names
        self._has_begun = False
        self._before: set[Entry] | None = None

    def begin(self) -> None:
        """Remember the zone, unless that has been done.  Call this before each change."""
        if not self._has_begun:
            self._has_begun = True
            self._before = self._others(_LISTING_S)

    def finish(self) -> None:
        """Raise :class:`SteeringError` if other records have changed."""
        if self._before is None or (after := self._others(3 * _LISTING_S)) is None:
            return
        differences = [f"lost {_shown(entry)}" for entry in sorted(self._before - after)]
        differences += [f"gained {_shown(entry)}" for entry in sorted(after - self._before)]
        if differences:
            more = f", and {len(differences) - _NAMED_MAX} more" if len(differences) > _NAMED_MAX else ""
            listed = ", ".join(differences[:_NAMED_MAX]) + more
            raise SteeringError(Obstacle.DAMAGED, f"while Argosy wrote to the zone {self._zone.origin}, it {listed}")

    def _others(self, within_s: float) -> set[Entry] | None:
        """Return the watched records without their IDs, which some providers renew, or None without a listing."""
        listings: list[list[Entry]] = []

        def read() -> None:
            with suppress(Exception):  # each provider has its own way to refuse
                listings.append(self._zone.entries())

        reader = threading.Thread(target=read, name="zone", daemon=True)
        reader.start()
        reader.join(within_s)
        return {entry._replace(id="") for entry in listings[0] if self._is_watched(entry)} if listings else None

    def _is_watched(self, entry: Entry) -> bool:
        is_own = entry.name in self._names and entry.kind in ("A", "AAAA")
        return not (is_own or entry.kind in _DERIVED or entry.name.startswith(_TRANSIENT))


def _shown(entry: Entry) -> str:
    return ascii(f"{entry.name} {entry.ttl} {entry.kind} {entry.content}"[:_CHARS_MAX])
