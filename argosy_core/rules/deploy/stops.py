"""How much longer an operation waits for units to stop, because a person has given them more time."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from contextlib import suppress

from ..unitfile import parser
from ..unitfile.spec import UnitSpec

#: The longest grace period that the usual wait allows for, in seconds. It is the default of ``TimeoutStopSec=``.
_USUAL_S = 90.0


def long_grace_periods(files: Iterable[tuple[str, str]]) -> float:
    """Return the sum of the long, finite grace periods in these pairs of a unit's name and file, with ``finish=``.

    They add up, because units that depend on each other stop one after the other.
    """
    specs = list(_specs(files))
    graces = (spec.timeout_stop_sec for spec in specs)
    return sum(grace_s for grace_s in graces if _USUAL_S < grace_s < math.inf) + sum(map(_finish_s, specs))


def finish_times(files: Iterable[tuple[str, str]]) -> float:
    """Return only the part of that sum which the routes' ``finish=`` contribute."""
    return sum(map(_finish_s, _specs(files)))


def _finish_s(spec: UnitSpec) -> float:
    return max((route.options.finish_s for route in spec.routes), default=0.0)


def _specs(files: Iterable[tuple[str, str]]) -> Iterator[UnitSpec]:
    for name, content in files:
        with suppress(ValueError):  # Only another version can read the file.
            if not name.endswith(".timer"):
                yield parser.load_shared(name.replace("@.", "@1."), content)
