"""How the set of keys at a past revision differs from the present one.

A client that lists keys in pages reads one revision many times, and each answer counts the keys that are left.  The
difference gives that count without a scan, and it is brought up to date from the events since the previous page.  It
is a cache: no result depends on whether it exists.
"""

from __future__ import annotations

from collections.abc import Iterable

from sortedcontainers import SortedSet

from .records import Event


class Difference:
    """The keys that were created, and those that were deleted, between two revisions."""

    def __init__(self, revision: int) -> None:
        self.until = revision  # the later one of the two
        self.created: SortedSet[bytes] = SortedSet()
        self.deleted: SortedSet[bytes] = SortedSet()

    def advance(self, events: Iterable[Event]) -> None:
        """Include the events that follow :attr:`until`."""
        for event in events:
            self.until = event.revision
            for change in event.changes:
                if change.prev is None:
                    _move(change.key, self.deleted, self.created)
                elif change.item is None:
                    _move(change.key, self.created, self.deleted)


def _move(key: bytes, undone: SortedSet[bytes], done: SortedSet[bytes]) -> None:
    if key in undone:
        undone.remove(key)
    else:
        done.add(key)
