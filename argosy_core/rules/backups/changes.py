"""Tells whether the data that a backup has captured belongs to the release that it has saved.  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable

from msgspec import Struct

#: Seconds by which a capture must precede a change, because the clocks of different machines have timed them.
CLOCK_S = 5.0


class Changes(Struct, frozen=True):
    """What may have changed an application's data, each with the time at which it began."""

    #: The number of each release, with its time. They are pairs, because a number cannot be a key in an answer.
    releases: list[tuple[int, float]]
    #: The operations that restore its volumes, by their ids.
    restores: dict[str, float]
    is_restoring: bool
    #: The backups that a rollback with data can restore.
    ways_back: list[str]


def first_since(before: Changes, after: Changes) -> float:
    """Return when the first change between two readings began: infinite if none has, and 0 if that is not known."""
    newest, newest_began = max(before.releases)
    releases = dict(after.releases)
    later = [number for number in releases if number > newest]
    is_history_whole = min(later) == newest + 1 if later else releases.get(newest) == newest_began
    if not is_history_whole:
        return 0.0
    restores = (began for operation, began in after.restores.items() if operation not in before.restores)
    return min((*(releases[number] for number in later), *restores), default=math.inf)


def precede(instants: Iterable[float], change: float) -> bool:
    """Return whether all captures were made before a change.  One without a known instant is infinite."""
    return change == math.inf or all(instant + CLOCK_S < change for instant in instants)
