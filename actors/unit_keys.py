"""The keys of placements or states by unit, for actors that hold many of them and ask about one unit at a time."""

from __future__ import annotations

from collections.abc import Iterator


class UnitKeys:
    """A multimap from units to the machines in their keys.  Nearly every unit has one, which needs no collection."""

    def __init__(self) -> None:
        self._keys: dict[str, str | dict[str, None]] = {}

    def add(self, unit: str, machine: str) -> bool:
        """Add the key of a unit on a machine; returns whether it is new."""
        known = self._keys.get(unit)
        if known is None:
            self._keys[unit] = machine
        elif isinstance(known, dict) and machine not in known:
            known[machine] = None
        elif isinstance(known, str) and known != machine:
            self._keys[unit] = {known: None, machine: None}
        else:
            return False
        return True

    def remove(self, unit: str, machine: str) -> bool:
        """Remove a key; returns whether it was known."""
        known = self._keys.get(unit)
        if isinstance(known, dict) and machine in known:
            del known[machine]
            if len(known) == 1:
                self._keys[unit] = next(iter(known))
        elif known == machine:
            del self._keys[unit]
        else:
            return False
        return True

    def of(self, unit: str) -> tuple[str, ...]:
        """The machines of a unit, in the order in which they were added."""
        known = self._keys.get(unit, ())
        return (known,) if isinstance(known, str) else tuple(known)

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)
