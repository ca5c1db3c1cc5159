"""A directed graph between names, which is changed one source at a time and read in both directions."""

from __future__ import annotations

from collections.abc import Iterable
from collections.abc import Set as AbstractSet

from .members import Members, keep

_NOBODY: AbstractSet[str] = frozenset()


class Edges:
    """The names that each unit refers to, and the units that refer to each name."""

    def __init__(self) -> None:
        self._targets: dict[str, tuple[str, ...]] = {}
        self._sources: Members = {}
        #: The number of edges.  A target counts as often as it was given.
        self.count = 0

    def replace(self, source: str, targets: Iterable[str] = ()) -> tuple[str, ...]:
        """Replace the targets of a source, and return the previous ones."""
        before = self._targets.pop(source, ())
        for target in before:
            keep(self._sources, target, source, False)
        after = tuple(targets)
        if after:
            self._targets[source] = after
        for target in after:
            keep(self._sources, target, source, True)
        self.count += len(after) - len(before)
        return before

    def targets(self, source: str) -> tuple[str, ...]:
        """Return the names that a source refers to."""
        return self._targets.get(source, ())

    def sources(self, target: str) -> AbstractSet[str]:
        """Return the sources that refer to a name.  Callers must not change the result."""
        return self._sources.get(target, _NOBODY)
