"""Delays the start of a unit while another one on this machine is still giving up its storage.

The scheduler waits for such units, too, but knows them only by their states, and those end with the machine's lease.
After a partition or a restart of the host, only the machine knows what still runs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from fleet.records import StateRecord
from fleet.volumes import writes

from ..unit.messages import Placement

#: Seconds after a host has found its units for which one whose file is unknown may be writing anywhere.  Such a unit is
#: killed as soon as its shim or the engine answers; the limit keeps a silent engine from blocking all processes.
UNKNOWN_S = 30.0


def must_wait(
    placement: Placement,
    supervised: Collection[str],
    placements: Mapping[str, Placement],
    state_of: Callable[[str], StateRecord | None],
    found_for: float,
) -> bool:
    """Whether a unit may not start yet; ``found_for``: seconds since all units on the machine got a supervisor."""
    for unit in supervised:
        theirs, state = placements.get(unit), state_of(unit)
        if unit == placement.unit:
            continue
        if state is None or not state.hash:
            if found_for < UNKNOWN_S and (theirs is None or not theirs.launched):
                return True
        elif state.writes and (theirs is None or not theirs.launched or theirs.hash != state.hash):
            given_up = writes.beyond(state.writes, theirs.writes if theirs is not None else ())
            if writes.common(placement.writes, given_up):
                return True
    return False
