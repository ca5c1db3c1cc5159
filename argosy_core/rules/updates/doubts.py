"""Decides whether a service that has failed the second test is evidence against the update.  Pure.

It is, unless the service fails on an unchanged machine too.
See docs/decisions/upgrades.md#the-next-drain-is-the-second-test.
"""

from __future__ import annotations

from enum import Enum, auto

from ..records.clearances import Doubt


class Finding(Enum):
    """What follows from a service's return to the machine that it had left."""

    #: It was only taken back with others, and works.
    HARMLESS = auto()
    #: It fails without the update too, so the turn goes on without it.
    EXCUSED = auto()
    #: The update is not to blame, but the next drain would stop it for good.
    STUCK = auto()
    #: It has not been started on an unchanged machine yet.
    UNTRIED = auto()
    GUILTY = auto()


def after_return(doubt: Doubt, *, works: bool, has_started_unchanged: bool) -> Finding:
    """Judge a service that works again or has failed again. Its machine may have installed packages already."""
    if not doubt.suspects:
        if not works:
            return Finding.EXCUSED
        return Finding.STUCK if doubt.reason else Finding.HARMLESS
    if works:
        return Finding.UNTRIED if doubt.still_runs else Finding.GUILTY
    return Finding.EXCUSED if has_started_unchanged else Finding.UNTRIED
