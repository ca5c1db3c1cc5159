"""Translates the schedules of crontab(5) into systemd's calendar events.  Pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

from . import calendar

_DAYS = "sun mon tue wed thu fri sat".split()
_MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split()
#: The name of each field, its least and greatest value, and the names of the values from the least on.
_FIELDS: tuple[tuple[str, int, int, list[str]], ...] = (
    ("minute", 0, 59, []),
    ("hour", 0, 23, []),
    ("day", 1, 31, []),
    ("month", 1, 12, _MONTHS),
    ("weekday", 0, 7, _DAYS),
)
_NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
#: A year with the rules that time zones have today.
_SAMPLE_YEAR = 2035
_ENTRY = re.compile(r"(?:\*|(\w{1,3})(?:-(\w{1,3}))?)(?:/0*([1-9][0-9]?))?", re.ASCII)
_LEADING_ZONE = re.compile(r"\s*((CRON_)?TZ=|UTC\s|[A-Za-z]+/[A-Za-z])")


def events(schedule: str) -> list[str]:
    """The values of ``OnCalendar=`` for a schedule in either syntax, which may end with a time zone; by default UTC.

    Raises ``ValueError``.
    """
    if _LEADING_ZONE.match(schedule):
        raise ValueError("the time zone goes last, as in '0 3 * * * Europe/Paris'")
    words = [part for word in schedule.split() for part in _NICKNAMES.get(word, word).split()]
    if len(words) > 6 or (len(words) == 6 and (not words[5][0].isalpha() or words[5][:3].lower() in _DAYS)):
        raise ValueError("cron has five fields, without seconds or years")
    found = [" ".join([event, *words[5:]]) for event in _of_cron(words[:5])] if len(words) >= 5 else [" ".join(words)]
    found = [event if calendar.parse(event).zone else f"{event} UTC" for event in found]
    if all(calendar.parse(event).next_after(0) is None for event in found):
        raise ValueError("there is no such date")
    return found


def is_skipped_in_spring(event: str) -> bool:
    """Whether one of :func:`events` names a time of day that its zone skips.  Cron makes that up; a timer does not."""
    parsed = calendar.parse(event)
    if parsed.is_periodic or not parsed.zone or parsed.zone == "UTC":
        return False
    on_the_wall = calendar.parse(f"{event.rpartition(' ')[0]} UTC")
    new_year = datetime(_SAMPLE_YEAR, 1, 1, tzinfo=calendar.zone_named(parsed.zone))
    for hour in (new_year + timedelta(hours=number) for number in range(365 * 24)):
        if (gap := hour.timestamp() - hour.replace(fold=1).timestamp()) > 0:
            start = hour.replace(tzinfo=UTC).timestamp()
            return start <= (on_the_wall.next_after(start - 1) or 0) < start + gap
    return False


def _of_cron(words: list[str]) -> list[str]:
    """If neither the day nor the weekday begins with a star, either suffices for cron; systemd always needs both."""
    values = [_values(word, *field) for word, field in zip(words, _FIELDS, strict=True)]
    minute, hour, day, month = (_listed(own, *field[1:3]) for own, field in zip(values[:4], _FIELDS, strict=False))
    weekdays = ",".join(_DAYS[number].title() for number in sorted({number % 7 for number in values[4]}))
    if words[2].startswith("*") or words[4].startswith("*"):
        event = f"*-{month}-{day} {hour}:{minute}"
        return [event if words[4] == "*" else f"{weekdays} {event}"]
    return [f"*-{month}-{day} {hour}:{minute}", f"{weekdays} *-{month}-* {hour}:{minute}"]


def _listed(values: list[int], low: int, high: int) -> str:
    if len(values) == high - low + 1:
        return "*"
    if len(values) > 2 and values == [*range(values[0], high + 1, values[1] - values[0])]:
        return f"{values[0]:02}/{values[1] - values[0]}"
    return ",".join(f"{value:02}" for value in values)


def _values(word: str, field: str, low: int, high: int, names: list[str]) -> list[int]:
    def number(text: str) -> int:
        return low + names.index(text) if text in names else int(text) if text.isdigit() else -1

    found: set[int] = set()
    for entry in word.lower().split(","):
        match = _ENTRY.fullmatch(entry)
        start, end, step = match.groups("") if match else ("?", "", "")
        first = number(start) if start else low
        last = number(end) if end else high if step or not start else first
        if end == "sun" and last == 0 < first:
            last = 7
        if not low <= first <= last <= high:
            raise ValueError(f"the {field} {entry[:20]!r} is not *, a number or a range from {low} to {high}")
        found.update(range(first, last + 1, int(step or 1)))
    return sorted(found)
