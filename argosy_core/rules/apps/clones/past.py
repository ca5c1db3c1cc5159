"""What the store remembers of clones that are gone, or were never made.  Pure.

Times are in seconds since 1970.

Logs and deployments find their target by name, so a name that is used twice could connect two applications. An expired
or refused clone keeps its name for a week. Otherwise a late ``app deploy --name trial`` would create an unsealed
application with real credentials. Old logs are hidden by their time instead of being deleted, which would destroy
evidence, and would have to wait for machines that are off.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from ...records import Record
from .records import ENDED_MAX, ENDED_S

#: The key of :class:`PastClones`.
PAST_CLONES = b"/_argosy/past-clones"
#: How many names of removed clones are kept, in addition to those that an application has taken.
_ENDS_MAX = 1_000
#: The maximum length of the reason for a refusal.
_REASON_CHARS_MAX = 200


class RefusedClone(Record, frozen=True):
    """When and why the cluster has refused to make a clone."""

    time: float
    reason: str


class PastClones(Record, frozen=True, omit_defaults=True):
    """Both tables are by the name of the clone."""

    #: when the last clone of that name was removed
    ends: dict[str, float] = {}
    refusals: dict[str, RefusedClone] = {}

    def with_end(self, name: str, now: float, applications: Collection[str]) -> PastClones:
        """Record the removal of a clone.  ``applications``: the names that must not be forgotten."""
        ends = self.ends | {name: now}
        unused = sorted((other for other in ends if other not in applications), key=ends.__getitem__)
        for oldest in unused[:-_ENDS_MAX]:
            del ends[oldest]
        return replace(self.without_refusal(name), ends=ends)

    def with_refusal(self, name: str, now: float, reason: str) -> PastClones:
        """Record that a clone was refused.  Refusals are kept like the records of expired clones."""
        refusals = self.refusals | {name: RefusedClone(now, reason.partition("\n")[0][:_REASON_CHARS_MAX])}
        newest = sorted(refusals.items(), key=lambda pair: pair[1].time)[-ENDED_MAX:]
        return replace(self, refusals=dict(newest))

    def without_refusal(self, name: str) -> PastClones:
        """Free the name of a clone that was refused."""
        return replace(self, refusals={other: found for other, found in self.refusals.items() if other != name})

    def refusal(self, name: str, now: float) -> RefusedClone | None:
        """The refusal of a clone with this name, if it is recent."""
        found = self.refusals.get(name)
        return found if found is not None and now < found.time + ENDED_S else None
