"""Tracks which endpoint records of this machine the store has, and decides what must be written.

A record changes in the transaction that writes its unit's state.
"""

from __future__ import annotations

from collections.abc import Mapping

from argosy_core.rules.records import EndpointRecord, StateRecord, names_in_endpoint_key
from argosy_core.rules.records.sides import unit_of

#: The lease and value of a record that may exist, with any value.
_UNKNOWN = (0, b"")


class StoredEndpoints:
    """The endpoint records that this machine has written, or may have written."""

    def __init__(self) -> None:
        self._stored: dict[str, dict[bytes, tuple[int, bytes]]] = {}  # by unit and key: the lease and value

    def changes(
        self, unit: str, wanted: EndpointRecord | None, lease: int, beside: EndpointRecord | None = None
    ) -> dict[bytes, bytes | None]:
        """The changes that leave the store with these records of a unit's sides, and no other; None deletes a key.

        The record counts as unknown until :meth:`confirm` is called.
        """
        stored = self._stored.get(unit, {})
        kept = {record.key: record.dump() for record in (wanted, beside) if record is not None}
        changes: dict[bytes, bytes | None] = {key: None for key in stored if key not in kept}
        changes |= {key: value for key, value in kept.items() if stored.get(key) != (lease, value)}
        for key in changes:
            self._stored.setdefault(unit, {})[key] = _UNKNOWN
        return changes

    def confirm(self, changes: Mapping[bytes, bytes | None], lease: int) -> None:
        """Note that the result of :meth:`changes` was committed."""
        for key, value in changes.items():
            unit = unit_of(names_in_endpoint_key(key).unit)
            stored = self._stored.setdefault(unit, {})
            if value is None:
                stored.pop(key, None)
            else:
                stored[key] = (lease, value)
            if not stored:
                del self._stored[unit]

    def note_state(self, state: StateRecord) -> None:
        """Note the record that an earlier incarnation may have written with a stored state."""
        for endpoint in state.endpoints:
            unit = unit_of(names_in_endpoint_key(endpoint.key).unit)
            self._stored.setdefault(unit, {}).setdefault(endpoint.key, _UNKNOWN)
