"""The timers of backups.  Pure."""

from __future__ import annotations

import re
from datetime import UTC

from ..unitfile.timers import calendar

#: Daily backups start within this time after midnight, each at a time that follows from its timer's name.
DAILY_SPREAD = "4h"
_CALENDAR = re.compile(r"^OnCalendar=(.+)$", re.MULTILINE)
#: A schedule is frequent if its backups are at most so many seconds apart, on average.
FREQUENT_S = 12 * 3600.0
_SPAN = re.compile(r"(\d{1,6}) ?(m|min|minutes?|h|hours?|d|days?)")
_MINUTES = {"m": 1, "h": 60, "d": 1440}
#: The number of times from which the interval of a calendar is estimated.
_SAMPLES = 25


def as_calendar(when: str) -> str:
    """Translate an interval such as ``15m`` into a value of OnCalendar=, or raise ``ValueError``.

    Any other text is returned as it is.
    """
    found = _SPAN.fullmatch(when.strip())
    if found is None:
        return when
    minutes = int(found[1]) * _MINUTES[found[2][0]]
    if named := {60: "hourly", 1440: "daily", 7 * 1440: "weekly"}.get(minutes):
        return named
    if minutes and 60 % minutes == 0:
        return f"*:0/{minutes}"
    if minutes and minutes % 60 == 0 and 1440 % minutes == 0:
        return f"0/{minutes // 60}:00"
    raise ValueError(
        f"every {when.strip()}: an interval must be minutes that divide an hour, such as 15m, or hours that divide a "
        "day, such as 6h; for other times, give a value of OnCalendar="
    )


def interval_of(when: str, now: float) -> float:
    """Return the mean seconds between the next backups of a schedule; 0 if it is invalid or does not repeat."""
    try:
        schedule = calendar.parse(as_calendar(when))
    except ValueError:
        return 0.0
    times = [now]
    while len(times) <= _SAMPLES and (due := schedule.next_after(times[-1], UTC)) is not None:
        times.append(due)
    return (times[-1] - times[1]) / (len(times) - 2) if len(times) > 2 else 0.0


def is_frequent(when: str, stored: str, now: float) -> bool:
    """Return whether the schedule ``when``, or else that of the timer's file ``stored``, is frequent."""
    return 0 < interval_of(when or calendar_of(stored), now) <= FREQUENT_S


def timer_file(description: str, when: str, stored: str = "") -> str:
    """Return the file of a timer; raises ``ValueError``.

    ``when`` is an interval or a value of OnCalendar=.  ``stored`` is the timer's present file: if that has the same
    calendar, it stays as it is, so that an existing schedule keeps its time.
    """
    if not when.isprintable() or "\\" in when:
        raise ValueError(f"--every {when!r}: expected a value of OnCalendar=, such as daily")
    when = as_calendar(when)
    if stored and calendar_of(stored) == when.strip():
        return stored
    text = f"[Unit]\nDescription={description}\n[Timer]\nOnCalendar={when}\nPersistent=yes\n"
    if when.strip().lower() == "daily":
        text += f"RandomizedDelaySec={DAILY_SPREAD}\nFixedRandomDelay=yes\n"
    return text


def calendar_of(text: str) -> str:
    """Return the value of OnCalendar= in a timer's file; empty if it has none."""
    found = _CALENDAR.search(text)
    return found[1].strip() if found else ""
