"""Delays the start of a unit while another one on this machine is still giving up its storage.

The scheduler waits for such units, too, but knows them only by their states, and those end with the machine's lease.
After a partition or a restart of the host, only the machine knows what still runs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.sides import other_side
from argosy_core.rules.volumes import writes

from ..unit.messages import Placement

#: Seconds for which a unit that a new host process has found may be writing anywhere, unless its supervisor tells more.
#: The limit keeps a silent engine from blocking all processes.
UNKNOWN_S = 30.0


class Predecessors:
    """A part of the machine's actor; it is given the actor's own collections."""

    def __init__(
        self,
        supervised: Collection[str],
        placements: Mapping[str, Placement],
        state_of: Callable[[str], StateRecord | None],
    ) -> None:
        self._supervised = supervised
        self._placements = placements
        self._state_of = state_of
        self._found: set[str] = set()  # units that may have been running before this actor
        self._found_at: float | None = None

    def on_found(self, units: Iterable[str], now: float) -> None:
        """Note the units that have processes or containers; each has a supervisor now."""
        self._found = set(units)
        self._found_at = now

    def must_wait(self, placement: Placement, now: float) -> bool:
        """Whether a unit that asks to start may not yet."""
        name = placement.local_name
        self._found.discard(name)
        other = other_side(name)
        if other in self._supervised and other not in self._placements:
            return True  # Two runs of a unit overlap only if its placement says so.
        if not placement.writes:
            return False
        if self._found_at is None:
            return True
        if now - self._found_at > UNKNOWN_S:
            self._found.clear()
        return any(self._gives_up(unit, placement.writes) for unit in self._supervised if unit != name)

    def _gives_up(self, unit: str, storage: Collection[str]) -> bool:
        placement = self._placements.get(unit)
        state = self._state_of(unit)
        if state is None or not state.hash:
            return unit in self._found
        if not state.writes or (placement is not None and placement.launched and placement.hash == state.hash):
            return False
        return bool(
            writes.common(storage, writes.beyond(state.writes, placement.writes if placement is not None else ()))
        )
