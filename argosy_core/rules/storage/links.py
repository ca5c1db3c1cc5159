"""Finds the one broken link between two members, from what each member reports.  Pure.

See docs/decisions/storage.md#the-ends-of-a-broken-link-only-keep-copies.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ..records import Record
from .cluster import STORAGE, Member

#: :class:`Unreached` by member, bound to its lease, and only while it has something to report.
UNREACHED = STORAGE + b"unreached/"


class Unreached(Record, frozen=True):
    """The members that do not answer one member's pings."""

    machines: tuple[str, ...] = ()  # their ids


def broken_link(alive: Collection[Member], reports: Mapping[str, Unreached]) -> dict[Member, Member]:
    """Return the other end for each end of the broken link, or nothing.  ``reports`` are by machine.

    Both ends must report it, because a dead machine is silent too.  All other links must work, and some member must
    be left to serve both ends.
    """
    members = {member.machine: member for member in alive}
    silences = [
        (member, members[machine])
        for member in alive
        for machine in reports.get(member.machine, Unreached()).machines
        if machine in members
    ]
    if len(alive) > 2 and len(silences) == 2 and silences[0] == silences[1][::-1]:
        return dict(silences)
    return {}
