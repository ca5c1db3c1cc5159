"""Which rule by age keeps the history that a denser schedule would displace.  Pure."""

from __future__ import annotations

import math

from .policy import KEEP_ALL, Policy
from .timers import calendar_of, interval_of

_DAY_S = 86400
#: The seconds that one backup of each rule by age stands for.
_PERIODS = {"daily": _DAY_S, "weekly": 7 * _DAY_S, "monthly": 30 * _DAY_S}
#: Spans count as equal down to this ratio, because calendars such as ``Mon..Fri`` are uneven.
_TOLERANCE = 0.9


def missing_rule(policy: Policy, before: float, after: float) -> dict[str, int]:
    """Return the rule that a policy needs if its backups become ``after`` seconds apart, instead of ``before``."""
    if policy.keep == KEEP_ALL or not 0 < after < before * _TOLERANCE:
        return {}
    name = next((name for name, period in _PERIODS.items() if period >= before * _TOLERANCE), "monthly")
    period = _PERIODS[name]
    reach = policy.keep * before
    by_age = max(getattr(policy, rule) * length for rule, length in _PERIODS.items() if length <= period)
    return {} if by_age >= reach * _TOLERANCE else {name: math.ceil(round(reach / period, 1))}


def options(rules: dict[str, int]) -> list[str]:
    """Return the words that set these rules in a command."""
    return [word for name in _PERIODS if name in rules for word in (f"--keep-{name}", str(rules[name]))]


def warnings(policy: Policy, stored_timer: str, every: str, now: float) -> list[str]:
    """Warn if ``--every`` shortens the history of the schedule whose timer has the file ``stored_timer``."""
    rule = missing_rule(policy, interval_of(calendar_of(stored_timer), now), interval_of(every, now))
    if not rule:
        return []
    return [
        f"only {policy.in_words()} are kept, so the more frequent ones will soon displace the present history; "
        f"to keep it, repeat this command now and add {' '.join(options(rule))}"
    ]
