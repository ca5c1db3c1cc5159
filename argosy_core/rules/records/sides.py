"""The two *sides* on which a machine can run a unit, so that a new run can start before the previous one stops.

Each side has its own container, folder, address and endpoint record, which go by its *local name*. On side 0, where
every unit begins, that is the unit's name. See docs/decisions/releases.md#a-unit-has-two-sides.
"""

from __future__ import annotations

#: Ends the local names of side 1. No unit may have such a name, but it has the syntax of one.
SIDE_SUFFIX = ":side-1.service"
_SERVICE = ".service"


def name_on_side(unit: str, side: int) -> str:
    """Return the local name of a service on one of its sides."""
    return unit.removesuffix(_SERVICE) + SIDE_SUFFIX if side else unit


def local_names(unit: str) -> tuple[str, str]:
    """Return the local names of a service on both sides."""
    return unit, name_on_side(unit, 1)


def side_of(local_name: str) -> int:
    """Return the side that a local name stands for."""
    return 1 if local_name.endswith(SIDE_SUFFIX) else 0


def unit_of(local_name: str) -> str:
    """Return the unit that a local name belongs to."""
    return local_name.removesuffix(SIDE_SUFFIX) + _SERVICE if side_of(local_name) else local_name


def other_side(local_name: str) -> str:
    """Return the local name of the same unit on its other side."""
    return name_on_side(unit_of(local_name), 1 - side_of(local_name))
