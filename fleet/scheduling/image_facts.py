"""What the ranking of machines needs to know about images."""

from __future__ import annotations

from collections.abc import Set as AbstractSet

from ..unitfile.spec import UnitSpec


class ImageFacts:
    """Knows of no image. Subclasses answer from an index, because each placement of a container asks."""

    def holders(self, spec: UnitSpec) -> AbstractSet[str]:
        """Return the ids of the machines that can start a unit without a download. They need not be alive."""
        return frozenset()

    def failed_pulls(self, spec: UnitSpec) -> AbstractSet[str]:
        """Return the ids of the machines on which the pull of a unit's image has failed lately."""
        return frozenset()
