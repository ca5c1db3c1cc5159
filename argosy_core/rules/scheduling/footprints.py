"""Estimates how much memory units need, from their measured use, their reservations and their limits."""

from __future__ import annotations

import math
from typing import Final

from ..unitfile.spec import UnitSpec

#: The least that a unit without a reservation claims. Otherwise one machine would get all units of unknown size.
NOMINAL_BYTES: Final = 128 * 1024**2
#: A machine with less than this share of its memory unused is short of memory.
SPARE_SHARE: Final = 0.1


def service_of(spec: UnitSpec) -> str:
    """Return the name under which a unit is measured, which is that of its template if it has one."""
    return spec.name.template or spec.name.full


def limit_of(spec: UnitSpec) -> int:
    """Return a unit's memory limit in bytes, or 0 if it has none."""
    if spec.container is not None:
        return spec.container.memory
    limit = spec.resources.memory_max
    return 0 if limit == math.inf else int(limit)


class Footprint:
    """The memory of some units, in bytes."""

    def __init__(self) -> None:
        #: What they are known to need: the measured use of each, or else its reservation.
        self.used = 0
        #: What they may need. This includes idle reservations, and the limits of units without any other figure.
        self.claimed = 0

    def count(self, spec: UnitSpec, measured: int, sign: int = 1, may_have_ended: bool = False) -> None:
        """Add (1) or subtract (-1) a unit. ``measured`` is 0 if its use is not known."""
        self.used += sign * (measured or spec.memory)
        if spec.memory:
            self.claimed += sign * max(measured, spec.memory)
        elif measured or may_have_ended:
            self.claimed += sign * max(measured, NOMINAL_BYTES)
        else:
            self.claimed += sign * max(limit_of(spec), NOMINAL_BYTES)
