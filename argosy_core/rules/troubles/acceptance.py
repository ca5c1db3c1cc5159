"""The advice that an administrator has accepted for good.  Pure.

An accepted id hides only advice, never a failure with the same id. ``one-server`` ends with a second machine, so that
an early decision does not hide a later cluster's lack of voters.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kernel.errors import BadRequest

from ..records import Record
from .costs import ADVICE, ONE_SERVER, Cost, cost_of, row_of
from .trouble import TEXT_CHARS_MAX

ACCEPTED = b"/_argosy/accepted-advice"  # AcceptedAdvice
#: The most ids that a cluster stores.
ACCEPTED_MAX = 200
#: The advice that only more servers can follow.  ``no-standby`` is left out, because it arises only after a takeover,
#: in a cluster that has had a second machine.
_FOR_MORE_SERVERS = ("quorum-margin", "no-storage", "not-replicated", "obstacle")


class AcceptedAdvice(Record, frozen=True):
    """Each id also stands for the longer ones that begin with it and a slash."""

    ids: tuple[str, ...] = ()

    def in_effect(self, is_one_machine: bool) -> set[str]:
        """Return the ids that apply now. A second machine shows that one is no longer thought to be enough."""
        if is_one_machine and ONE_SERVER in self.ids:
            return {*self.ids, *_FOR_MORE_SERVERS}
        return set(self.ids) - {ONE_SERVER}


def checked(ids: Iterable[str]) -> AcceptedAdvice:
    """Return the record of these ids, or raise :class:`BadRequest` if one is not that of advice."""
    unique = sorted(set(ids))
    if len(unique) > ACCEPTED_MAX:
        remedy = "the first part of an id, such as no-backup, stands for all that begin with it"
        raise BadRequest(f"accepted_max: at most {ACCEPTED_MAX} ids can be accepted; {remedy}")
    for one in unique:
        if cost_of(one, is_critical=False) is Cost.FAILING:
            raise BadRequest(f"{one[:80]!r} is a failure, and only advice can be accepted")
        is_advice = one == ONE_SERVER or row_of(one) in ADVICE
        if not is_advice or one.endswith("/") or len(one) > TEXT_CHARS_MAX:
            raise BadRequest(f"{one[:80]!r} is no id of advice; 'argosy doctor' shows the id of each piece")
    return AcceptedAdvice(tuple(unique))


def covers(accepted: Collection[str], finding_id: str) -> bool:
    """Return whether one of the accepted ids stands for a finding."""
    parts = finding_id.split("/")
    return any("/".join(parts[:count]) in accepted for count in range(1, len(parts) + 1))
