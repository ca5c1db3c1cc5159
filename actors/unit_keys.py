"""The keys of placements or states by unit, for actors that hold many of them and ask about one unit at a time."""

from __future__ import annotations

from collections.abc import Iterator


class UnitKeys:
    """A multimap from units to keys.  Nearly every unit has one key, which is kept without a collection of its own."""

    def __init__(self) -> None:
        self._keys: dict[str, bytes | dict[bytes, None]] = {}

    def add(self, unit: str, key: bytes) -> None:
        """Add a key of a unit."""
        known = self._keys.setdefault(unit, key)
        if isinstance(known, dict):
            known[key] = None
        elif known != key:
            self._keys[unit] = {known: None, key: None}

    def remove(self, unit: str, key: bytes) -> None:
        """Remove a key; unknown ones are ignored."""
        known = self._keys.get(unit)
        if isinstance(known, dict):
            known.pop(key, None)
        if not known or known == key:
            self._keys.pop(unit, None)

    def of(self, unit: str) -> tuple[bytes, ...]:
        """The keys of a unit, in the order in which they were added."""
        known = self._keys.get(unit, ())
        return (known,) if isinstance(known, bytes) else tuple(known)

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)
