"""What a machine had before its packages were updated."""

from __future__ import annotations

from collections.abc import Collection
from heapq import nsmallest

from .base import Record

#: The most packages that are remembered.
_PACKAGES_MAX = 5000


class WayBack(Record, frozen=True, omit_defaults=True):
    """The versions that an update has replaced, each by its package."""

    #: Those that apt could still download at the time of the update, and the others.
    available: dict[str, str] = {}
    lost: dict[str, str] = {}

    def after(self, earlier: WayBack | None) -> WayBack:
        """Return the way back over this update and an earlier one."""
        if earlier is None:
            return self
        available = {name: old for name, old in self.available.items() if name not in earlier.lost} | earlier.available
        lost = {name: old for name, old in self.lost.items() if name not in earlier.available} | earlier.lost
        return WayBack(available, lost).of({*available, *lost})

    def of(self, packages: Collection[str]) -> WayBack:
        """Return the part that concerns these packages."""
        names = nsmallest(_PACKAGES_MAX, packages)
        return WayBack(
            available={name: self.available[name] for name in names if name in self.available},
            lost={name: self.lost[name] for name in names if name in self.lost},
        )
