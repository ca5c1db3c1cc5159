"""Judges how far back a schedule's backups reach, and how often it could make them.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from ...backups import denser
from ...backups.history import BackupCost, BackupHistory
from ...backups.policy import KEEP_ALL, KEEP_DAILY, Policy
from ...backups.timers import interval_of
from ..report import Check, Problem
from ..trouble import argosy

_DAY_S = 86400.0
WEEK_DAYS = 7
#: Seconds by which seven nights may fall short of a week, because backups do not start on the dot.
_LATE_S = 6 * 3600.0
#: The largest shares of the time in which a backup may be running, units may be paused, and dumps may be running.
RUNNING_SHARE = 0.25
PAUSED_SHARE = 0.001
DUMPING_SHARE = 0.05
#: The values of ``--every`` that are suggested, the shortest first.
_SCHEDULES = ("15m", "30m", "hourly", "2h", "4h", "6h", "12h", "daily")
_NIGHTS = ("--keep-daily", str(KEEP_DAILY))


def _keeps_a_week(policy: Policy) -> bool:
    return policy.keep == KEEP_ALL or policy.daily >= WEEK_DAYS or max(policy.weekly, policy.monthly) > 1


def short_reach(policy: Policy, interval: float, history: BackupHistory | None) -> float | None:
    """Return the seconds that the last backups cover, if their count cuts the history below a week.

    ``interval`` is that of the schedule, or 0 without one.  Only ``history`` shows the backups of releases.
    """
    if _keeps_a_week(policy):
        return None
    spans = [policy.keep * interval] if 0 < policy.keep * interval < WEEK_DAYS * _DAY_S else []
    if history is not None and history.count >= policy.keep:
        span = history.noted - history.oldest + interval  # The oldest one stays until the next turn.
        if span < WEEK_DAYS * _DAY_S - _LATE_S:
            spans.append(span)
    return max(min(spans), policy.daily * _DAY_S) if spans else None


def short_history(unit: str, subject: str, policy: Policy, reach: float, command: Sequence[str]) -> Problem:
    """Describe the finding of :func:`short_reach`; ``command`` has the words that make such a backup."""
    return Problem(
        check=Check.BACKUPS,
        id=f"short-history/{unit}",
        summary=f"the backups of {subject} reach back less than a week",
        reason=f"only {policy.in_words()} are kept, which cover about {_in_words(reach)}, and each new one "
        "displaces the oldest",
        remedy=f"Also keep one backup for each of the last {KEEP_DAILY} days, with --keep-daily",
        fix=argosy(*command, *_NIGHTS),
    )


def suggestion(application: str, policy: Policy, interval: float, costs: Sequence[BackupCost], now: float) -> str:
    """Name the shortest schedule that fits the costliest of the last backups; empty if that is the present one."""
    if not costs:
        return ""
    seconds = max(cost.seconds for cost in costs)
    pause_s = max(cost.pause_s for cost in costs)
    dump_s = max(cost.dump_s for cost in costs)
    least = max(seconds / RUNNING_SHARE, pause_s / PAUSED_SHARE, dump_s / DUMPING_SHARE)
    every = next((name for name in _SCHEDULES if interval_of(name, now) >= least), _SCHEDULES[-1])
    fitting = interval_of(every, now)
    if min(least, fitting) <= interval <= fitting and interval:
        return ""
    effect = "would lose less data in a disaster" if not 0 < interval < fitting else "would burden it less"
    dumps = f" and dumps of {_in_words(dump_s)}" if dump_s else ""
    rules = denser.missing_rule(policy, interval, fitting)
    if not _keeps_a_week(policy):
        rules["daily"] = max(rules.get("daily", 0), KEEP_DAILY)
    command = argosy("app", "backup", application, "--every", every, *denser.options(rules))
    return (
        f"the last backups of {application} took up to {_in_words(seconds)}, with a pause of {pause_s:.2f} s{dumps}; "
        f"'{command}' fits that, and {effect}"
    )


def _in_words(seconds: float) -> str:
    for name, length in (("days", _DAY_S), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:.0f} {name}"
    return f"{seconds:.0f} s"
