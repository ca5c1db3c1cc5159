"""Ranks the advice of ``argosy doctor`` by what it would cost to ignore it."""

from __future__ import annotations

from enum import IntEnum, auto


class Cost(IntEnum):
    """What is at stake, the worst first."""

    #: Something does not work.
    BROKEN = auto()
    #: Something has failed, or is about to.
    FAILING = auto()
    #: No backup can be made, so this precedes the advice to make one.
    NO_BACKUP_POSSIBLE = auto()
    LOST_DATA = auto()
    INTRUSION = auto()
    #: The data survives, but the cluster would have to be set up again by hand.
    LOST_CLUSTER = auto()
    #: The loss of one machine takes a site down.
    OUTAGE = auto()
    #: An outage lasts until somebody happens to look.
    UNNOTICED_OUTAGE = auto()
    #: One faulty service does more harm than it need.
    UNGUARDED_SERVICE = auto()
    #: A precaution has been taken, but never tested.
    UNTESTED = auto()
    #: Everything works, but more slowly than it could.
    SLOW = auto()


#: By the first part of its id, the cost of each problem that is only a risk so far.
_OF_RISKS = {
    "no-backup-password": Cost.NO_BACKUP_POSSIBLE,
    "in-memory": Cost.LOST_DATA,
    "no-backup": Cost.LOST_DATA,
    "unsafe-backup": Cost.LOST_DATA,
    "open-database": Cost.INTRUSION,
    "no-security-updates": Cost.INTRUSION,
    "no-cluster-backup": Cost.LOST_CLUSTER,
    "recovery-key": Cost.LOST_CLUSTER,
    "quorum-margin": Cost.OUTAGE,
    "no-storage": Cost.OUTAGE,
    "not-replicated": Cost.OUTAGE,
    "obstacle": Cost.OUTAGE,
    "no-notifications": Cost.UNNOTICED_OUTAGE,
    "no-heartbeat": Cost.UNNOTICED_OUTAGE,
    "stops-first": Cost.UNGUARDED_SERVICE,
    "no-restart": Cost.UNGUARDED_SERVICE,
    "no-health-check": Cost.UNGUARDED_SERVICE,
    "no-memory-limit": Cost.UNGUARDED_SERVICE,
    "low-memory-limit": Cost.UNGUARDED_SERVICE,
    "weak-health-check": Cost.UNGUARDED_SERVICE,
    "unverified-backups": Cost.UNTESTED,
    "site-labels": Cost.OUTAGE,
    "far-from-data": Cost.SLOW,
    "far-from-storage": Cost.SLOW,
    "unused-sites": Cost.SLOW,
    "many-standbys": Cost.SLOW,
}


def cost_of(problem_id: str, is_critical: bool) -> Cost:
    """Return what a problem costs."""
    return Cost.BROKEN if is_critical else _OF_RISKS.get(problem_id.partition("/")[0], Cost.FAILING)
