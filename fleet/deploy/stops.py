"""How much longer an operation waits for units to stop, because a person has given them a long grace period."""

from __future__ import annotations

import math
from collections.abc import Iterable
from contextlib import suppress

from ..unitfile import parser

#: The longest grace period that the usual wait allows for, in seconds. It is the default of ``TimeoutStopSec=``.
_USUAL_S = 90.0


def long_grace_periods(files: Iterable[tuple[str, str]]) -> float:
    """Return the sum of the long, finite grace periods in these pairs of a unit's name and file.

    They add up, because units that depend on each other stop one after the other.
    """
    total_s = 0.0
    for name, content in files:
        with suppress(ValueError):  # Only another version can read the file.
            if not name.endswith(".timer"):
                grace_s = parser.load_shared(name.replace("@.", "@1."), content).timeout_stop_sec
                total_s += grace_s if _USUAL_S < grace_s < math.inf else 0.0
    return total_s
