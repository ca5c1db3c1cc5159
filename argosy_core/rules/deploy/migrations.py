"""Tells from when a unit's failures count, since a migration in another unit may explain them.  Pure.

A program often exits, or fails its check, until the schema that it needs is there. Under Compose it comes up
afterwards. So while any unit of an application migrates, nothing counts against the others, and afterwards their
restarts, failed checks and deadlines count anew. The machines say what migrates; see
``argosy_core/rules/container/work.py``.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from .census import Target


class Migrations:
    """The migrations of one application, from the states of its units by name."""

    def __init__(self, units: Iterable[tuple[str, Target]]) -> None:
        self._ends = {unit: state.migration_end for unit, state in units if state.migration_end}

    @property
    def is_running(self) -> bool:
        """Whether any unit migrates now."""
        return math.inf in self._ends.values()

    def quiet_since(self, unit: str = "") -> float:
        """Return when the last migration of any other unit has ended: never while one runs, and 0 if there was none."""
        return max((end for other, end in self._ends.items() if other != unit), default=0.0)
