"""Decides whether a unit that should run may start on its machine, or is held back.

A *hold* is the reason why a run may not start or stay up. It is stored in the placement, and lasts only until a pass
finds that the reason is gone. A placement has at most one hold. These are its causes, in order of precedence:

1. Another unit may still write to storage that this run needs; see ``handovers.py``.
2. A dependency is not in the phase that the unit requires; see ``relations.py``.
3. The unit is a new job, and would delay an automatic reboot; see ``new_jobs.py``.

The first has precedence because it also withholds the storage, which a placement with another hold lists.
"""

from __future__ import annotations

from typing import Final

from argosy_core.rules.records import PlaceRecord, UnitRecord
from argosy_core.rules.scheduling.ordering.dependencies import Hold
from argosy_core.rules.volumes.writes import beyond, written, written_by
from argosy_core.store.store import Item

from .new_jobs import reboot_hold
from .view import View


class Start:
    """The decision about the wanted run of a unit. Units share the most common ones, so it cannot be changed."""

    def __init__(
        self, is_allowed: bool, hold: Hold | None, held_since: float, writes: tuple[str, ...], awaits_storage: bool
    ) -> None:
        #: Whether the machine may run it. If not, it either has a hold or is not wanted.
        self.is_allowed: Final = is_allowed
        self.hold: Final = hold
        #: The Unix time at which a job began to wait for a reboot, or 0.
        self.held_since: Final = held_since
        #: The storage that the run may be started with. It is empty while the run awaits storage.
        self.writes: Final = writes
        #: Whether the hold is about storage that another unit has yet to give up.
        self.awaits_storage: Final = awaits_storage


#: The decision for a unit that is not launched, or whose run is skipped.
UNWANTED: Final = Start(False, None, 0.0, (), False)
_ALLOWED_WITHOUT_STORAGE: Final = Start(True, None, 0.0, (), False)


def decide_start(
    view: View, unit: str, machine: str, wanted: UnitRecord, item: Item | None, hold: Hold | None
) -> Start:
    """Decide about a unit that should run. ``item`` is its stored placement, and ``hold`` that of its dependencies."""
    held_since = 0.0
    if hold is None and view.departures.orders:
        hold, held_since = reboot_hold(view, unit, machine, item)
    writes = _storage_of(view, unit, wanted)
    if hold is None and not writes:
        return _ALLOWED_WITHOUT_STORAGE
    handover = _handover_hold(view, unit, machine, writes, item) if writes else None
    if handover is not None:
        return Start(False, handover, held_since, (), True)
    return Start(hold is None, hold, held_since, writes, False)


def _storage_of(view: View, unit: str, wanted: UnitRecord) -> tuple[str, ...]:
    """Return the storage that the wanted run writes to."""
    spec = view.specs.get(unit)
    if spec is None:
        return ()
    # While a global unit is updated machine by machine, its spec may not be that of this machine's file.
    return written(spec) if wanted.next is None else written_by(unit, wanted.content)


def _handover_hold(view: View, unit: str, machine: str, writes: tuple[str, ...], item: Item | None) -> Hold | None:
    """Why a unit cannot have its storage yet.  One that has it already shares it on purpose."""
    place = PlaceRecord.load(item.value) if item is not None else None
    if place is not None and place.launched and place.hash == view.units[unit].on(machine).hash:
        return None
    gained = beyond(writes, place.writes if place is not None else ())
    other = view.handovers.predecessor(unit, machine, gained, view.specs[unit].volumes, view.machines.alive)
    if other is None:
        return None
    view.this_pass.successors.add(unit)
    state = view.states(other.unit).get(other.machine)
    is_stopping = state is not None and state.active == "deactivating"
    return Hold(f"{other.unit} still writes to {other.storage}", awaits_stop=is_stopping)
