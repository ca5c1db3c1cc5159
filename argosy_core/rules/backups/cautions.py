"""Decides how much of a volume is copied although it is unchanged, because its files keep spoiling backups.  Pure."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

#: Seconds after which a backup tries again to borrow all unchanged files.
KEPT_S = 7 * 86400.0


class Caution(IntEnum):
    """Which unchanged files are copied, if there is room for them."""

    NONE = 0
    #: The newest tenth of the bytes. Sessions, caches and temporary files are usually there.
    NEWEST = 1
    ALL = 2

    def raised(self) -> Caution:
        """Return the caution for the repetition of a spoiled attempt."""
        return Caution(min(self + 1, Caution.ALL))


class Experience(NamedTuple):
    """What the earlier backups of a volume have needed."""

    caution: Caution = Caution.NONE
    #: When that was found, in seconds since 1970.
    since: float = 0.0
    was_repeated: bool = False

    def at(self, now: float) -> Experience:
        """Return it without a caution that has expired. A single repetition then brings that back."""
        if self.caution and not 0 <= now - self.since < KEPT_S:
            return Experience(was_repeated=True)
        return self

    def after(self, needed: Caution, now: float) -> Experience:
        """Return it after a backup. A caution is kept only if two in a row needed more, since one may be chance."""
        is_repeated = needed > self.caution
        if is_repeated and self.was_repeated:
            return Experience(needed, now)
        return self._replace(was_repeated=is_repeated)
