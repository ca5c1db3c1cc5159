"""Remembers which records show a trouble, so that a listing does not examine the others."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice

from .trouble import Kind, Trouble


@dataclass(slots=True)
class Entry:
    """One trouble, and the keys of the records that show it, the oldest first."""

    id: str
    kind: Kind
    since: float | None
    keys: dict[bytes, None] = field(default_factory=dict)


class Ledger:
    """Holds ids and keys, but no texts: a million instances may have the same trouble."""

    def __init__(self) -> None:
        self._by_kind: dict[Kind, dict[str, Entry]] = {kind: {} for kind in Kind}
        self._by_key: dict[bytes, tuple[Entry, ...]] = {}

    def set(self, key: bytes, troubles: Sequence[Trouble], changed_at: float | None) -> None:
        """Replace the troubles that a record shows; a new one that does not know its beginning takes ``changed_at``."""
        before = self._by_key.pop(key, ())
        entries = {trouble.id: self._entry(trouble, changed_at) for trouble in troubles}
        for entry in entries.values():
            entry.keys[key] = None
        for entry in before:
            if entry.id not in entries:
                del entry.keys[key]
                if not entry.keys:
                    del self._by_kind[entry.kind][entry.id]
        if entries:
            self._by_key[key] = tuple(entries.values())

    def _entry(self, trouble: Trouble, changed_at: float | None) -> Entry:
        entries = self._by_kind[trouble.kind]
        if trouble.id not in entries:
            entries[trouble.id] = Entry(trouble.id, trouble.kind, trouble.since or changed_at)
        return entries[trouble.id]

    def count(self, kind: Kind) -> int:
        """The number of troubles of a kind."""
        return len(self._by_kind[kind])

    def oldest(self, kind: Kind, limit: int) -> list[Entry]:
        """The troubles of a kind that were found first."""
        return list(islice(self._by_kind[kind].values(), limit))
