"""Tells whether a site answers again once a rollback has its containers up.  Pure.

Containers can look well while every page fails, or queues behind a statement that a stopped migration has left. Only
visitors show that. Where none comes, nothing is known against the site, and the containers decide alone.
"""

from __future__ import annotations

from enum import Enum, auto

from ...ingress.outages.hangs import REQUESTS_MIN, Visits

#: The seconds in which the ingresses report the first requests that have reached the containers.
_REPORT_S = 2.0
#: The seconds for which the only visitors of a quiet site may wait for their answers, as while a worker boots.
_ANSWER_S = 300.0


class Repair(Enum):
    """What the visitors show of a site."""

    OPEN = auto()
    #: They are served, or too few have come to tell.
    DONE = auto()
    #: Some are served, as with static files, while others keep failing or waiting. Or the few that came still wait.
    PARTIAL = auto()
    FAILED = auto()


def judge(visits: Visits, up_s: float) -> Repair:
    """Judge a site whose containers have been up for ``up_s`` seconds. What happened before then is no evidence."""
    if visits.is_unknown:
        return Repair.OPEN
    if not visits.patience_s:
        return Repair.DONE
    up_s = min(up_s, visits.watched_s)
    is_late = up_s >= 2 * visits.patience_s
    if visits.unserved_s < up_s:
        if not visits.is_hanging:
            return Repair.DONE
        if visits.unserved_s < visits.patience_s:
            # The failures of an outage that has just ended are still being counted.
            return Repair.PARTIAL if is_late and visits.resumed_s >= 2 * visits.patience_s else Repair.OPEN
    if min(up_s, visits.unserved_s) >= visits.patience_s and visits.unanswered >= REQUESTS_MIN:
        return Repair.FAILED
    if visits.waiting and visits.unserved_s >= up_s:
        return Repair.OPEN if up_s < _ANSWER_S else Repair.PARTIAL
    return Repair.DONE if is_late or (up_s >= _REPORT_S and not visits.unanswered) else Repair.OPEN


def has_recovered(visits: Visits) -> bool:
    """Return whether a site that was down has been seen to answer."""
    return visits.unserved_s < min(visits.watched_s, visits.patience_s) and not visits.is_hanging
