"""Reads the times of ``--since`` and ``--until``."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from datetime import time as TimeOfDay

lazy from argosy_core.rules.unitfile import syntax

from .session import USAGE, die

FORMS = "1h, '2 days ago', yesterday, 03:00, 'yesterday 23:30', '2026-11-23 08:00' or 2026-11-23T08:00Z"
_DAYS = {"today": 0, "yesterday": 1}
_CLOCK = re.compile(r"(?:(today|yesterday) ?)?(\d\d?:\d\d\S*)?", re.IGNORECASE)
#: The last time that can be shown, in the year 9999.
_LATEST = 253_000_000_000


def parse_moment(text: str, now: float, after: float = 0.0) -> float:
    """The Unix time of a text; raises ``ValueError``.  A time without a zone is local.

    A time of day alone is the last one that has passed, unless that is before ``after``.
    """
    text = re.sub(r" ?(?:UTC|Z)$| (?=[+-]\d\d:?\d\d$)", _zone, " ".join(text.split()), flags=re.IGNORECASE)
    readers: list[Callable[[], float]] = [
        lambda: _span(text, now),
        lambda: _time_of_day(text, now, after),
        lambda: datetime.fromisoformat(text).timestamp(),
        lambda: _as_printed(text, now),
    ]
    for read in readers:
        try:
            moment = read()
        except ValueError, OverflowError, OSError:
            continue
        if moment < _LATEST:
            return max(moment, 0.0)
    raise ValueError(f"a time like {FORMS}")


def _zone(match: re.Match[str]) -> str:
    return "+00:00" if match[0].strip() else ""


def _span(text: str, now: float) -> float:
    if text.lower() == "now":
        return now
    if text.startswith("@") and math.isfinite(moment := float(text[1:])):
        return moment
    return now - syntax.duration(text.removesuffix("ago").removeprefix("-"))


def _time_of_day(text: str, now: float, after: float) -> float:
    match = _CLOCK.fullmatch(text)
    if match is None or not text:
        raise ValueError(text)
    day = match[1]
    written = match[2] or "00:00"
    clock = TimeOfDay.fromisoformat(written if written[1] != ":" else f"0{written}")
    today = datetime.fromtimestamp(now, UTC).astimezone(clock.tzinfo).date()
    moments = [datetime.combine(today - timedelta(days), clock).timestamp() for days in (0, 1)]
    if day:
        return moments[_DAYS[day.lower()]]
    return moments[0] if moments[0] <= now or moments[1] < after else moments[1]


def _as_printed(text: str, now: float) -> float:
    """``Nov 23 08:00:00``, as events and logs are printed."""
    year = time.localtime(now).tm_year
    seconds = ":%S" if text.count(":") == 2 else ""
    moment = datetime.strptime(f"{year} {text}", f"%Y %b %d %H:%M{seconds}")
    return (moment if moment.timestamp() <= now + 86400 else moment.replace(year=year - 1)).timestamp()


def time_range(since: str, until: str) -> tuple[float, float]:
    """The Unix times of both options, 0 for one that is not given; exits if they are invalid."""
    now = time.time()
    moments = [0.0]
    for option, text in (("--since", since), ("--until", until)):
        try:
            moments.append(parse_moment(text, now, moments[-1]) if text else 0.0)
        except ValueError as error:
            die(f"{option} {text[:80]!r}: {error}", USAGE)
    _, begin, end = moments
    if until and end <= begin:
        shown = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(end))
        die(f"--until {until!r} is {shown}, which is not after {f'--since {since!r}' if since else '1970'}", USAGE)
    return begin, end
