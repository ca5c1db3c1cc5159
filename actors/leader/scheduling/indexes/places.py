"""The scheduler's indexes of where units are: the placements that it writes, and the states that machines report."""

from __future__ import annotations

import re
from typing import Final

from argosy_core.rules.container.host_names import generate
from argosy_core.rules.records import PLACES, STATES, StateRecord, key_of
from argosy_core.rules.records.sides import name_on_side
from argosy_core.rules.scheduling.members import Members, keep
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.store.store import Item

from ..inventory import Items

_HOST_NAME: Final = re.compile(rb'"host_name":"([^"]+)')


class PlaceIndex:
    """The placements by machine and unit, without those that the current pass has removed.

    A unit is *placed* on a machine if it has a placement there, and *ending* there if it has only a state. The fields
    cover lost machines too. They agree with the store for each pair of a machine and a unit that is not ``stale``.
    """

    def __init__(self, items: Items, placements: Placements) -> None:
        self._items = items
        self._placements = placements
        #: By unit, the machines on which it is placed.
        self.placed: Members = {}
        #: By unit, the machines on which it is ending. None of them is among those on which it is placed.
        self.holders: Members = {}
        #: By machine, the units that are placed or ending there.
        self.by_machine: Members = {}
        #: The placed units that were changed or destroyed after their placements were written.
        self.outdated: set[str] = set()
        #: The (machine, unit) pairs that wait for :meth:`settle`, in order: their records have changed, or a pass has
        #: assumed that they will.
        self.stale: dict[tuple[str, str], None] = {}

    def __contains__(self, pair: tuple[str, str]) -> bool:
        return pair[0] in self.placed.get(pair[1], ())

    def __getitem__(self, pair: tuple[str, str]) -> Item:
        return self._items(PLACES)[key_of(PLACES, pair[0], pair[1])]

    def get(self, pair: tuple[str, str]) -> Item | None:
        """Return the placement of a unit on a machine, if it has one."""
        return self._items(PLACES).get(key_of(PLACES, pair[0], pair[1])) if pair in self else None

    def load_placement(self, machine: str, unit: str) -> None:
        """Add a stored placement to a new index."""
        keep(self.placed, unit, machine, True)
        keep(self.by_machine, machine, unit, True)

    def load_state(self, machine: str, unit: str) -> None:
        """Add a stored state to a new index, which must have all placements already."""
        keep(self.by_machine, machine, unit, True)
        if (machine, unit) not in self:
            keep(self.holders, unit, machine, True)

    def settle(self, machine: str, unit: str, is_alive: bool, unit_exists: bool) -> None:
        """Apply the stored placement and state of a unit on a machine. ``placements`` gets those of live machines."""
        name = f"{machine}/{unit}".encode()
        is_placed = PLACES + name in self._items(PLACES)
        is_ending = not is_placed and STATES + name in self._items(STATES)
        keep(self.by_machine, machine, unit, is_placed or is_ending)
        keep(self.placed, unit, machine, is_placed)
        keep(self.holders, unit, machine, is_ending)
        keep(self._placements.leaving, machine, unit, is_ending and is_alive)
        if is_placed and is_alive:
            self._placements.place(unit, machine)
        else:
            self._placements.remove(unit, machine)
        if unit not in self.placed:
            self.outdated.discard(unit)
        elif not unit_exists:
            self.outdated.add(unit)


def _has_foreign_host_name(unit: str, state: Item | None) -> bool:
    reported = _HOST_NAME.findall(state.value) if state is not None else []
    return any(
        name != generate(unit).encode() and name != generate(name_on_side(unit, 1)).encode() for name in reported
    )


class ReportIndex:
    """What the machines report about their units. States change often, so they are decoded only on demand."""

    def __init__(self) -> None:
        #: The states that ``View.states`` has decoded, by unit and machine. A unit's entry is dropped when a change
        #: of one of its states or placements is applied.
        self.decoded: dict[str, dict[str, StateRecord]] = {}
        #: By unit, the machines on which it reports a host name that was not generated for it.
        self.foreign_host_names: Members = {}
        #: The units that failed their checks in their last reports. A unit stays here when its state is deleted, as
        #: happens when its machine is lost.
        self.ailing: set[str] = set()

    def note_host_name(self, machine: str, unit: str, state: Item | None) -> None:
        """Take the host name from a unit's state on a machine. None means that the state was deleted."""
        keep(self.foreign_host_names, unit, machine, _has_foreign_host_name(unit, state))

    def note_health(self, unit: str, state: Item) -> None:
        """Take the health of a unit from its latest state."""
        if b'"health":"failing"' in state.value and b'"starting":true' not in state.value:
            self.ailing.add(unit)
        else:
            self.ailing.discard(unit)

    def forget(self, unit: str) -> None:
        """Forget a unit that was destroyed."""
        self.ailing.discard(unit)
        self.decoded.pop(unit, None)
