"""The keys of placements or states by unit, for actors that hold many of them and ask about one unit at a time."""

from __future__ import annotations

from collections.abc import Iterator


class UnitKeys:
    """A multimap from units to the machines in their keys.  Nearly every unit has one, which needs no collection."""

    def __init__(self) -> None:
        self._keys: dict[str, str | dict[str, None]] = {}

    def add(self, unit: str, machine: str) -> None:
        """Add the key of a unit on a machine."""
        known = self._keys.setdefault(unit, machine)
        if isinstance(known, dict):
            known[machine] = None
        elif known != machine:
            self._keys[unit] = {known: None, machine: None}

    def remove(self, unit: str, machine: str) -> None:
        """Remove a key; unknown ones are ignored."""
        known = self._keys.get(unit)
        if isinstance(known, dict):
            known.pop(machine, None)
            if len(known) == 1:
                self._keys[unit] = next(iter(known))
        elif known == machine:
            del self._keys[unit]

    def of(self, unit: str) -> tuple[str, ...]:
        """The machines of a unit, in the order in which they were added."""
        known = self._keys.get(unit, ())
        return (known,) if isinstance(known, str) else tuple(known)

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)
