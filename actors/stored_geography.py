"""Reads the distances between sites from the store, and follows them for a machine's names and ingress."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from argosy_core.rules.cluster.geography import GEOGRAPHY, Geography
from argosy_core.store.store import Item

from .store_client import StoreClient

#: Seconds for which changes are collected, because each may concern all services.
_GATHER_S = 0.5


def note_geography(geography: Geography, key: bytes, item: Item | None) -> None:
    """Apply a key that was written or deleted."""
    if item is None:
        geography.update(key, None)
    else:
        geography.update(key, item.value, item.mod)


def geography_of(items: Mapping[bytes, Item]) -> Geography:
    """Decode the stored records."""
    geography = Geography()
    for key, item in items.items():
        note_geography(geography, key, item)
    return geography


class GeographyMirror:
    """Keeps ``geography`` up to date. Until it has been read, all machines count as near."""

    def __init__(self, owner: StoreClient, on_change: Callable[[], None]) -> None:
        self.geography = Geography()
        self._owner = owner
        self._on_change = on_change
        self._is_due = False
        self._mirror = owner.mirror(GEOGRAPHY, self._on_reset, self._on_record, may_start_stale=True)

    def stop(self) -> None:
        """Stop following."""
        self._owner.drop_mirror(self._mirror)

    def _on_reset(self, items: Mapping[bytes, Item]) -> None:
        if items or self.geography.machines:
            self.geography = geography_of(items)
            self._on_change()

    def _on_record(self, key: bytes, item: Item | None, _: Item | None) -> None:
        note_geography(self.geography, key, item)
        if not self._is_due:
            self._is_due = True
            self._owner.after(_GATHER_S, self._report)

    def _report(self) -> None:
        self._is_due = False
        self._on_change()
