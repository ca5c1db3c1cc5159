"""The versions that a machine lacks, with their age, and when it has lacked one for too long.  Pure.

A version stays in the backlog when a newer one supersedes it, so a package that changes every week still grows old.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from .policy import DAY_S, Policy, window

#: By package, its missing versions, the oldest first, each with the time at which the machine first saw it.
Backlog = dict[str, dict[str, float]]
#: The most versions of one package in a backlog.
VERSIONS_MAX = 16
#: Seconds that updates get while they are allowed, and the most that they get whatever the windows are.
_ALLOWED_S = 6 * 3600.0
_OVERDUE_S_MAX = 35 * DAY_S
#: Seconds that a window must last beyond the soak, for all machines to be expected in the canary's window.
_TURNS_S = 3600.0


def after_search(backlog: Backlog, pending: Mapping[str, str], installed: Mapping[str, str], now: float) -> Backlog:
    """Add the pending versions, and drop those that are installed, or older than an installed one."""
    following = {}
    for package, newest in pending.items():
        seen = {newest: now} | backlog.get(package, {})
        versions = sorted(seen, key=seen.__getitem__)
        if installed.get(package) in versions and installed[package] != newest:
            del versions[: versions.index(installed[package]) + 1]
        del versions[1 : 1 - VERSIONS_MAX]
        following[package] = {version: seen[version] for version in versions}
    return following


def oldest(backlog: Backlog) -> tuple[float, str]:
    """Return since when an update has been missing, and its package. The time is 0 if none is missing."""
    return min(((min(seen.values()), package) for package, seen in backlog.items() if seen), default=(0.0, ""))


def overdue_at(since: float, policy: Policy) -> float:
    """Return the end of the first whole window after ``since``, or of its first six hours."""
    if not policy.windows:
        return since + _ALLOWED_S
    end = min(period.opens(since) + min(period.length, _ALLOWED_S) for period in map(window, policy.windows))
    return since + _ALLOWED_S if end == math.inf else min(end, since + _OVERDUE_S_MAX)


def late_at(seen: float, policy: Policy) -> float:
    """Return when every machine should have an update that appeared at ``seen``: by the first window after its soak."""
    periods = [window(text) for text in policy.windows]
    # The canary may be busy with earlier updates.
    is_soaking = not periods or any(period.opens(seen - policy.soak - period.length) <= seen for period in periods)
    canary_at = overdue_at(seen + policy.soak if is_soaking else seen, policy)
    if all(policy.soak + _TURNS_S <= period.length for period in periods):
        return canary_at + policy.soak
    return overdue_at(canary_at + policy.soak, policy)
