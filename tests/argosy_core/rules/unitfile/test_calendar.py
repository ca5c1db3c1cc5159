"""Calendar events: what is read, when they elapse, and a comparison with systemd."""

from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy_core.rules.unitfile.timers import calendar
from argosy_core.rules.unitfile.timers.calendar import Calendar, Span, parse

thorough = pytest.mark.thorough("It generates many expressions; the examples run before each merge.")
BERLIN = ZoneInfo("Europe/Berlin")
LORD_HOWE = ZoneInfo("Australia/Lord_Howe")


def at(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def show(moment: float | None, zone: timezone | ZoneInfo = UTC) -> str:
    return "never" if moment is None else datetime.fromtimestamp(moment, zone).isoformat()


# --- reading and writing

NORMALIZED = [  # the first block is systemd.time(7)'s own table
    ("Sat,Thu,Mon..Wed,Sat..Sun", "Mon..Thu,Sat,Sun *-*-* 00:00:00"),
    ("Mon,Sun 12-*-* 2,1:23", "Mon,Sun 2012-*-* 01,02:23:00"),
    ("Wed *-1", "Wed *-*-01 00:00:00"),
    ("Wed..Wed,Wed *-1", "Wed *-*-01 00:00:00"),
    ("Wed, 17:48", "Wed *-*-* 17:48:00"),
    ("Wed..Sat,Tue 12-10-15 1:2:3", "Tue..Sat 2012-10-15 01:02:03"),
    ("*-*-7 0:0:0", "*-*-07 00:00:00"),
    ("10-15", "*-10-15 00:00:00"),
    ("monday *-12-* 17:00", "Mon *-12-* 17:00:00"),
    ("Mon,Fri *-*-3,1,2 *:30:45", "Mon,Fri *-*-01,02,03 *:30:45"),
    ("12,14,13,12:20,10,30", "*-*-* 12,13,14:10,20,30:00"),
    ("12..14:10,20,30", "*-*-* 12..14:10,20,30:00"),
    ("mon,fri *-1/2-1,3 *:30:45", "Mon,Fri *-01/2-01,03 *:30:45"),
    ("03-05 08:05:40", "*-03-05 08:05:40"),
    ("08:05:40", "*-*-* 08:05:40"),
    ("05:40", "*-*-* 05:40:00"),
    ("Sat,Sun 12-05 08:05:40", "Sat,Sun *-12-05 08:05:40"),
    ("Sat,Sun 08:05:40", "Sat,Sun *-*-* 08:05:40"),
    ("2003-03-05 05:40", "2003-03-05 05:40:00"),
    ("05:40:23.4200004/3.1700005", "*-*-* 05:40:23.420000/3.170001"),
    ("2003-02..04-05", "2003-02..04-05 00:00:00"),
    ("2003-03-05 05:40 UTC", "2003-03-05 05:40:00 UTC"),
    ("2003-03-05", "2003-03-05 00:00:00"),
    ("03-05", "*-03-05 00:00:00"),
    ("hourly", "*-*-* *:00:00"),
    ("daily", "*-*-* 00:00:00"),
    ("daily UTC", "*-*-* 00:00:00 UTC"),
    ("monthly", "*-*-01 00:00:00"),
    ("weekly", "Mon *-*-* 00:00:00"),
    ("weekly Pacific/Auckland", "Mon *-*-* 00:00:00 Pacific/Auckland"),
    ("yearly", "*-01-01 00:00:00"),
    ("annually", "*-01-01 00:00:00"),
    ("*:2/3", "*-*-* *:02/3:00"),
    # what the table leaves out
    ("Minutely", "*-*-* *:*:00"),
    ("quarterly utc", "*-01,04,07,10-01 00:00:00 UTC"),
    ("semiannually", "*-01,07-01 00:00:00"),
    ("bi-annually", "*-01,07-01 00:00:00"),
    ("Mon-Fri", "Mon..Fri *-*-* 00:00:00"),
    ("Mon..Sun", "*-*-* 00:00:00"),
    ("mOn,TUESDAY,thu", "Mon,Tue,Thu *-*-* 00:00:00"),
    ("*-02~01", "*-02~01 00:00:00"),
    ("Mon *-05~07/1", "Mon *-05~07/1 00:00:00"),
    ("*-05~1..8/3", "*-05~01..07/3 00:00:00"),
    ("*-*~*", "*-*-* 00:00:00"),
    ("69-1-1", "2069-01-01 00:00:00"),
    ("70-1-1", "1970-01-01 00:00:00"),
    ("2024..2030/5-1-1", "2024..2029/5-01-01 00:00:00"),
    ("*:5..6/3", "*-*-* *:05:00"),
    ("*:*:0..3/1", "*-*-* *:*:00..03"),
    ("*:*:0.5..3.5/0.5", "*-*-* *:*:00.500000..03.500000/0.500000"),
    ("*:*:0/1", "*-*-* *:*:*"),
    ("*:*:*", "*-*-* *:*:*"),
    ("12:00:00.9999999", "*-*-* 12:00:01"),
    ("@5", "1970-01-01 00:00:05 UTC"),
    ("@1735689600 Europe/Berlin", "2025-01-01 00:00:00 UTC"),
    ("Mon @5", "Mon 1970-01-01 00:00:05 UTC"),
]


@pytest.mark.parametrize(("text", "form"), NORMALIZED)
def test_normalized_form(text: str, form: str) -> None:
    assert parse(text).normalized() == form
    assert parse(form) == parse(text)


REFUSED = [
    ("", "it is empty; an expression is [WEEKDAYS] [YYYY-MM-DD] [HH:MM[:SS]] [ZONE], @SECONDS"),
    ("   ", "it is empty"),
    ("UTC", "the weekday 'utc': Mon to Sun, Monday to Sunday and Mon..Fri are accepted"),
    ("fortnightly", "the weekday 'fortnightly'"),
    ("Mo 12:00", "the weekday 'mo'"),
    ("Mon..", "the weekday 'mon..'"),
    ("Mon,,", "the weekday ''"),
    ("Mon..Wed..Fri", "the weekday 'mon..wed..fri'"),
    ("Sat..Mon", "the weekday 'sat..mon' runs backwards: a week goes from Mon to Sun"),
    ("*", "the date '*' is invalid: use [YYYY-]MM-DD"),
    ("12", "the date '12'"),
    ("2024-01-01T12:00", "the hour '2024-01-01T12'"),
    ("2024~02-01", "the date '2024~02-01'"),
    ("1-2-3-4", "the date '1-2-3-4'"),
    ("1969-01-01", "the year '1969' is out of range: 1970 to 2199 are accepted"),
    ("100-01-01", "the year '100' is out of range"),
    ("2200-01-01", "the year '2200' is out of range"),
    ("69..71-1-1", "the year '69..71' runs backwards"),
    ("*-13-01", "the month '13' is out of range: 1 to 12 are accepted"),
    ("*-*-0", "the day '0' is out of range: 1 to 31 are accepted"),
    ("*-02~29", "the day '29' is out of range: 1 to 28 are accepted"),
    ("*-02~3/3", "the day '3/3' has a step that goes beyond the valid range"),
    ("*-*-1/31", "the day '1/31' has a step"),
    ("*-*-*/2", "the day '*/2': a number, a range A..B, a step A/N or A..B/N, or * is accepted"),
    ("24:00", "the hour '24' is out of range: 0 to 23 are accepted"),
    ("1,2,:00", "the hour ''"),
    ("5..7..9:00", "the hour '5..7..9'"),
    ("*,5:00", "the hour '*'"),
    ("*:0/60", "the minute '0/60' has a step"),
    ("*:0/0", "the minute '0/0' has an invalid step: 1 or more is accepted"),
    ("*:5..4", "the minute '5..4' runs backwards: the smaller number comes first"),
    ("*:" + ",".join(["5"] * 242), "the minute has 242 entries; at most 241 are accepted"),
    ("12:1.5", "the minute '1.5'"),
    ("12:٣", "the minute '٣'"),
    ("12:00:60", "the second '60' is out of range: 0 to 59.999999 are accepted"),
    ("12:00:59.9999999", "the second '59.9999999' is out of range"),
    ("12:00:00.", "the second '00.'"),
    ("*:*:*.5", "the second '*.5'"),
    ("*:*:0..5/2148", "the second '0..5/2148' has an invalid step"),
    ("1:2:3:4", "the time '1:2:3:4': HH:MM and HH:MM:SS are accepted"),
    ("@5.5", "the moment '@5.5': @ and whole seconds before the year 2200 are accepted"),
    ("@-5", "the moment '@-5'"),
    ("@7258118400", "the year '2200' is out of range"),
    ("@" + "9" * 30, "the moment"),
    ("daily Foo/Bar", "the time zone 'Foo/Bar' is not known: UTC or an IANA name like Europe/Berlin is"),
    ("daily Europe", "the time zone 'Europe' is not known"),
    ("daily a/../b", "the time zone 'a/../b' is not known"),
    ("12:00 2024-01-01", "'2024-01-01' is an extra word"),
    ("@5 12:00", "'12:00' is an extra word"),
    ("daily 12:00", "the weekday 'daily'"),
    ("x" * 5000, "at most 4096 characters"),
]


@pytest.mark.parametrize(("text", "complaint"), REFUSED)
def test_refused(text: str, complaint: str) -> None:
    with pytest.raises(ValueError, match="^calendar ") as caught:
        parse(text)
    assert complaint in str(caught.value)


def test_fields() -> None:
    assert parse("Mon..Wed 2024-1/2~3 4..9/2:*:1.5 Europe/Berlin") == Calendar(
        weekdays=(0, 1, 2),
        year=(Span(2024),),
        month=(Span(1, -1, 2),),
        day=(Span(3),),
        from_month_end=True,
        hour=(Span(4, 8, 2),),
        minute=(),
        microsecond=(Span(1_500_000),),
        zone="Europe/Berlin",
    )


# --- elapsing

NEXT = [
    # expression, moment, next elapse, both in UTC
    ("daily", "2024-02-28T00:00:00", "2024-02-29T00:00:00"),
    ("daily", "2024-02-27T23:59:59.999999", "2024-02-28T00:00:00"),
    ("weekly", "2024-05-01T10:00:00", "2024-05-06T00:00:00"),
    ("quarterly", "2024-10-01T00:00:00", "2025-01-01T00:00:00"),
    ("Mon..Fri 09:30", "2024-05-03T09:30:00", "2024-05-06T09:30:00"),
    ("*-02~01", "2024-02-01T00:00:00", "2024-02-29T00:00:00"),
    ("*-02~01", "2024-03-01T00:00:00", "2025-02-28T00:00:00"),
    ("Mon *-05~07/1", "2024-01-01T00:00:00", "2024-05-27T00:00:00"),  # Memorial Day
    ("*-05~1..7/3", "2024-05-25T00:00:00", "2024-05-28T00:00:00"),
    ("*-02-29", "2096-03-01T00:00:00", "2104-02-29T00:00:00"),
    ("Sat *-02-29", "2024-03-01T00:00:00", "2048-02-29T00:00:00"),
    ("*-*-31", "2024-03-31T00:00:00", "2024-05-31T00:00:00"),
    ("*:0/7", "2024-01-01T00:56:00", "2024-01-01T01:00:00"),
    ("*:*:0/0.25", "2024-01-01T00:00:00.250000", "2024-01-01T00:00:00.500000"),
    ("*:*:0/0.25", "2024-01-01T00:00:59.750000", "2024-01-01T00:01:00"),
    ("03-05", "2024-01-20T00:00:00", "2024-03-05T00:00:00"),
    ("2026-02-03", "2024-05-20T00:00:00", "2026-02-03T00:00:00"),
    ("05:10:20", "2024-01-20T03:40:50", "2024-01-20T05:10:20"),
    ("*:10:20", "2024-01-20T03:08:50", "2024-01-20T03:10:20"),
    ("*-*-13/13,1", "2024-12-31T00:00:00", "2025-01-01T00:00:00"),  # systemd 252 misses this one
    ("@1735689600", "2024-01-01T00:00:00", "2025-01-01T00:00:00"),
    ("@1735689600", "2025-01-01T00:00:00", "never"),
    ("2023-*-*", "2023-12-31T00:00:00", "never"),
    ("*-02-30", "2024-01-01T00:00:00", "never"),
    ("2199-12-31 23:59:59", "1970-01-01T00:00:00", "2199-12-31T23:59:59"),
    ("daily", "2199-12-31T00:00:00", "never"),
    ("12:00 America/New_York", "2024-07-01T00:00:00", "2024-07-01T16:00:00"),
    ("12:00 Asia/Kolkata", "2024-07-01T00:00:00", "2024-07-01T06:30:00"),
]


@pytest.mark.parametrize(("text", "moment", "expected"), NEXT)
def test_next_elapse(text: str, moment: str, expected: str) -> None:
    found = parse(text).next_after(at(moment + "+00:00"), UTC)
    assert show(found).removesuffix("+00:00") == expected


EDGES = [
    # Berlin 2024-03-31: 02:00 to 03:00 does not exist
    (BERLIN, "02:30", "2024-03-30T12:00:00+01:00", "2024-04-01T02:30:00+02:00"),
    (BERLIN, "*:30", "2024-03-31T01:30:00+01:00", "2024-03-31T03:30:00+02:00"),
    (BERLIN, "*:0/15", "2024-03-31T01:45:00+01:00", "2024-03-31T03:00:00+02:00"),
    (BERLIN, "2024-03-31 02:30", "2024-03-01T00:00:00+01:00", "never"),
    (BERLIN, "Sun *-03~07/1 02:30", "2024-03-01T00:00:00+01:00", "never"),  # each year's gap
    # Berlin 2024-10-27: 02:00 to 03:00 comes twice; the first pass counts
    (BERLIN, "02:30", "2024-10-26T12:00:00+02:00", "2024-10-27T02:30:00+02:00"),
    (BERLIN, "02:30", "2024-10-27T02:30:00+02:00", "2024-10-28T02:30:00+01:00"),
    (BERLIN, "*:30", "2024-10-27T02:30:00+02:00", "2024-10-27T03:30:00+01:00"),
    (BERLIN, "minutely", "2024-10-27T02:59:30+02:00", "2024-10-27T03:00:00+01:00"),
    # unless the moment lies in the second pass
    (BERLIN, "02:30", "2024-10-27T02:10:00+01:00", "2024-10-27T02:30:00+01:00"),
    (BERLIN, "minutely", "2024-10-27T02:59:59.999999+02:00", "2024-10-27T02:00:00+01:00"),
    # a change of half an hour
    (LORD_HOWE, "*:15", "2024-10-06T01:15:00+10:30", "2024-10-06T03:15:00+11:00"),
    (LORD_HOWE, "*:*", "2024-10-06T01:59:00+10:30", "2024-10-06T02:30:00+11:00"),
    (LORD_HOWE, "01:45", "2024-04-06T12:00:00+11:00", "2024-04-07T01:45:00+11:00"),
    # a gap at midnight, and a whole day left out
    (ZoneInfo("Asia/Beirut"), "daily", "2024-03-30T12:00:00+02:00", "2024-04-01T00:00:00+03:00"),
    (ZoneInfo("Pacific/Apia"), "12:00", "2011-12-29T12:00:00-10:00", "2011-12-31T12:00:00+14:00"),
]


@pytest.mark.parametrize(("zone", "text", "moment", "expected"), EDGES)
def test_next_elapse_at_clock_changes(zone: ZoneInfo, text: str, moment: str, expected: str) -> None:
    assert show(parse(text).next_after(at(moment), zone), zone) == expected
    assert show(parse(f"{text} {zone.key}").next_after(at(moment), UTC), zone) == expected


@pytest.fixture
def local_berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "Europe/Berlin")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.usefixtures("local_berlin")
@pytest.mark.parametrize(("text", "moment", "expected"), [edge[1:] for edge in EDGES if edge[0] is BERLIN])
def test_local_time_applies_without_a_zone(text: str, moment: str, expected: str) -> None:
    assert show(parse(text).next_after(at(moment)), BERLIN) == expected


@pytest.mark.parametrize("moment", [float("nan"), float("inf"), float("-inf")])
def test_a_moment_is_finite(moment: float) -> None:
    with pytest.raises(ValueError, match="is not a finite Unix time in seconds"):
        parse("daily").next_after(moment, UTC)


def test_moments_outside_the_years() -> None:
    assert parse("daily").next_after(-1e300, UTC) == 0
    assert parse("daily").next_after(1e300, UTC) is None


def test_a_float_between_two_microseconds_advances() -> None:
    """Floats late in the range are as coarse as microseconds."""
    every = parse("*:*:0/0.000001")
    moment = at("2198-06-01T00:00:00+00:00")
    for _ in range(1000):
        found = every.next_after(moment, UTC)
        assert found is not None and moment < found < moment + 2.5e-6
        moment = found


HARD = ["Sun *-02-30", "Sun *-03-25..31 02:0/1:0/0.000001 Europe/Berlin", "Mon *-*~28 0/5:0/59:59.999999"]


@pytest.mark.parametrize("text", HARD)
def test_work_is_bounded(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A search looks at fields, not at seconds: no more steps than months up to 2199 and a few each."""
    looks = 0
    plain = calendar._first

    def counting(*args: object) -> int | None:
        nonlocal looks
        looks += 1
        return plain(*args)  # type: ignore[arg-type]

    monkeypatch.setattr(calendar, "_first", counting)
    parse(text).next_after(0.0, UTC)
    assert looks < 230 * 12 * 8


# --- properties


def entries(low: int, high: int, year: bool = False) -> st.SearchStrategy[str]:
    """Lists, ranges and steps over a field, all acceptable."""

    def build(draw: st.DrawFn) -> str:
        start = draw(st.integers(low, high))
        out = f"{start:04}" if year else str(start)
        form = draw(st.sampled_from(["one", "one", "range", "step", "range step"]))
        if form.startswith("range") and start < high:
            out += f"..{draw(st.integers(start, high))}"
        if form == "range step" and ".." in out:
            out += f"/{draw(st.integers(1, high - low + 1))}"
        if form == "step" and start < high:
            out += f"/{draw(st.integers(1, high - start))}"
        return out

    some = st.lists(st.composite(build)(), min_size=1, max_size=3).map(",".join)
    return st.one_of(st.just("*"), some)


@st.composite
def days_from_end(draw: st.DrawFn) -> str:
    start = draw(st.integers(1, 28))
    form = draw(st.sampled_from(["one", "range", "step"]))
    if form == "range":
        return f"{start}..{draw(st.integers(start, 28))}/{draw(st.integers(1, 9))}"
    if form == "step" and start > 1:
        return f"{start}/{draw(st.integers(1, start - 1))}"
    return str(start)


@st.composite
def seconds(draw: st.DrawFn) -> str:
    fraction = st.sampled_from(["", "", ".5", ".25", ".000001"])
    start = draw(st.integers(0, 59))
    form = draw(st.sampled_from(["any", "one", "one", "range", "step"]))
    if form == "any":
        return "*"
    out = f"{start}{draw(fraction)}"
    if form == "range" and start < 58:
        out += f"..{draw(st.integers(start + 1, 59))}{draw(st.sampled_from(['', '/2', '/0.5', '/3.3']))}"
    if form == "step" and start < 50:
        out += f"/{draw(st.integers(1, 9))}{draw(fraction)}"
    return out


WEEKDAYS = ["Mon", "Tuesday", "wed", "Thu..Sat", "Mon..Fri", "SUN", "Fri,Sat"]


@st.composite
def expressions(draw: st.DrawFn) -> str:
    words: list[str] = []
    if draw(st.booleans()):
        words.append(",".join(draw(st.lists(st.sampled_from(WEEKDAYS), min_size=1, max_size=3))))
    if draw(st.booleans()):
        year = draw(st.one_of(st.just("*"), st.just("*"), entries(2020, 2040, True)))
        day = draw(st.one_of(entries(1, 31).map("-{}".format), days_from_end().map("~{}".format)))
        words.append(f"{year}-{draw(entries(1, 12))}{day}")
    if not words or draw(st.booleans()):
        hour = draw(st.one_of(entries(0, 23), st.just("2"), st.just("1..3")))
        words.append(f"{hour}:{draw(entries(0, 59))}:{draw(seconds())}")
    return " ".join(words)


@st.composite
def moments(draw: st.DrawFn) -> float:
    """Any moment of 2020 to 2039, biased towards Berlin's clock changes."""
    change = st.sampled_from([at("2024-03-31T01:00:00+00:00"), at("2024-10-27T01:00:00+00:00")])
    near = st.builds(lambda base, off: base + off, change, st.integers(-10_000, 10_000))
    whole = draw(st.one_of(near, st.integers(1_577_836_800, 2_208_988_799)))
    return whole + draw(st.sampled_from([0.0, 0.0, 0.25, 0.5, 0.999999]))


zones = st.sampled_from([UTC, BERLIN, LORD_HOWE, ZoneInfo("America/Havana")])


def names(spans: tuple[Span, ...], value: int) -> bool:
    """Membership by the definition, not by the search."""
    return not spans or any(
        value == s.start
        or (s.step and s.start <= value <= (s.stop if s.stop >= 0 else value) and (value - s.start) % s.step == 0)
        for s in spans
    )


def matches(event: Calendar, wall: datetime) -> bool:
    following = (wall.replace(day=1) + timedelta(days=31)).replace(day=1)
    length = (following - timedelta(days=1)).day
    if event.from_month_end:
        listed = set()
        for s in event.day:
            if s.stop >= 0:  # a closed range is counted from its end that is nearer to the month's beginning
                days = range(length + 1 - s.stop, length + 2 - s.start, s.step)
            elif s.step:
                days = range(length + 1 - s.start, length + 1, s.step)
            else:
                days = range(length + 1 - s.start, length + 2 - s.start)
            listed |= set(days)
        day = wall.day in listed
    else:
        day = names(event.day, wall.day)
    return (
        day
        and (not event.weekdays or wall.weekday() in event.weekdays)
        and names(event.year, wall.year)
        and names(event.month, wall.month)
        and names(event.hour, wall.hour)
        and names(event.minute, wall.minute)
        and names(event.microsecond, wall.second * 1_000_000 + wall.microsecond)
    )


def wall_of(moment: float, zone: timezone | ZoneInfo) -> datetime:
    """The clock at a moment, to the microsecond that was meant."""
    micros = round(moment * 1_000_000)
    whole = datetime.fromtimestamp(micros // 1_000_000, zone)
    return whole.replace(microsecond=micros % 1_000_000)


@given(text=expressions(), moment=moments(), zone=zones)
@settings(deadline=None, max_examples=400)
@thorough
def test_the_next_elapse_is_later_and_matches(text: str, moment: float, zone: timezone | ZoneInfo) -> None:
    event = parse(text)
    found = event.next_after(moment, zone)
    if found is not None:
        assert found > moment
        assert matches(event, wall_of(found, zone))


@given(text=expressions(), moment=moments(), zone=zones, seed=st.integers(0, 2**32))
@settings(deadline=None, max_examples=400)
@thorough
def test_no_elapse_is_skipped(text: str, moment: float, zone: timezone | ZoneInfo, seed: int) -> None:
    """Whole seconds: every one near both ends, and a sample of the rest."""
    event = parse(text)
    found = event.next_after(moment, zone)
    first = int(moment) + 1
    last = int(at("2041-01-01T00:00:00+00:00") if found is None else -(-found // 1)) - 1
    if last < first:
        return
    chance = random.Random(seed)
    between = {chance.randint(first, last) for _ in range(200)}
    between |= set(range(first, min(first + 300, last + 1))) | set(range(max(first, last - 300), last + 1))
    in_second_pass = wall_of(moment, zone).fold
    for second in between:
        wall = datetime.fromtimestamp(second, zone)
        if wall.fold == 0 or (in_second_pass and second - moment < 7200):
            assert not matches(event, wall), wall


@given(text=expressions(), moment=moments())
@settings(deadline=None, max_examples=200)
@thorough
def test_an_earlier_moment_never_gives_a_later_elapse(text: str, moment: float) -> None:
    event = parse(text)
    found = event.next_after(moment, UTC)
    earlier = event.next_after(moment - 12_345.5, UTC)
    if found is not None:
        assert earlier is not None and earlier <= found
        assert earlier == found or earlier <= moment


@given(text=expressions())
@settings(deadline=None, max_examples=300)
@thorough
def test_the_normalized_form_is_equivalent(text: str) -> None:
    event = parse(text)
    assert parse(event.normalized()) == event
    assert parse(event.normalized()).normalized() == event.normalized()


@given(text=st.text("Mon,..-~*/@:0123456789 UTC", max_size=25))
@settings(deadline=None, max_examples=300)
def test_any_string_is_parsed_or_refused_with_a_message(text: str) -> None:
    try:
        event = parse(text)
    except ValueError as error:
        assert str(error).startswith("calendar ")
    else:
        assert parse(event.normalized()) == event


# --- against systemd

ANALYZE = shutil.which("systemd-analyze")
needs_systemd = pytest.mark.skipif(
    ANALYZE is None, reason="systemd-analyze is missing: it comes with the Debian package systemd"
)
ITERATIONS = 5
EXPRESSIONS_PER_ZONE = 400

#: Differences from systemd 252 in what is read and written, and why they stay.
ACCEPTED = {
    "*:*:0/1,30.5": "its normalized form drops the rest of a list after 0/1 seconds; ours keeps the list,"
    " because a normalized form must mean what was written",
    " Mon": "blanks before, after and doubled between the parts are passed over in every place",
    "daily CEST": "abbreviations of the machine's own zone are refused unless they are IANA names: one file"
    " must mean the same on every machine of a fleet",
    "@ 5": "no blank or sign is accepted after the @",
}
#: Differences in when it elapses, and why they stay; each with an expression and a moment that show it.
MISSES = (
    "a step without a stop, added past the end of two fields at once, makes systemd miss elapses"
    " (its issue 40260, since closed); ours has them all"
)
GIVES_UP = "systemd fails with 'Infinite loop in calendar calculation'; ours answers"
SECOND_PASS = (
    "days counted from the end of the month make systemd take the second pass of a doubled local time, because"
    " the C library resolves it by the last date it converted; ours takes the first pass as everywhere else"
)
SHOWN_BY = {
    MISSES: ("*-*-13/13,1", at("2024-12-31T22:59:59+00:00")),
    GIVES_UP: ("1/9~28", at("2024-01-06T18:02:34+00:00")),
    SECOND_PASS: ("*-*~5 2:5:3,23", at("2024-10-26T23:50:00+00:00")),
}


@dataclass
class Answer:
    """What was said of one expression."""

    form: str = ""  # empty: refused
    elapses: list[int] = field(default_factory=list)
    gave_up: bool = False


def systemd(texts: list[str], base: int, zone: str) -> list[Answer]:
    assert ANALYZE is not None
    done = subprocess.run(
        [ANALYZE, "calendar", f"--iterations={ITERATIONS}", f"--base-time=@{base}", "--", *texts],
        env={**os.environ, "TZ": zone, "LC_ALL": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
    )
    answers: dict[str, Answer] = {}
    answer, original = Answer(), ""
    for line in done.stdout.splitlines():
        label, _, value = line.strip().partition(": ")
        if label == "Original form":
            original = value
        elif label == "Normalized form":
            answer = answers[original or value] = Answer(value)
            original = ""
        elif label == "(in UTC)":
            answer.elapses[-1] = _utc(value)
        elif label.startswith(("Next elapse", "Iter. #", "Iteration #")) and value != "never":
            answer.elapses.append(_utc(value))
    for text in re.findall(r"Failed to determine next elapse for '(.*)': Resource deadlock", done.stderr):
        answers.setdefault(text, Answer(parse(text).normalized())).gave_up = True
    return [answers.get(text, Answer()) for text in texts]


def _utc(stamp: str) -> int:
    """``Sun 2024-10-27 00:30:00 UTC``; other zones' stamps are overwritten by the line that follows."""
    return int(at(f"{stamp[4:14]}T{stamp[15:23]}+00:00"))


def ours(text: str, base: int, zone: str, until: int | None = None) -> Answer:
    """As many elapses as systemd was asked for, or all up to a moment."""
    event = parse(text)
    answer = Answer(event.normalized())
    moment: float | None = base
    while len(answer.elapses) < ITERATIONS if until is None else moment is not None and moment < until:
        moment = event.next_after(moment, ZoneInfo(zone)) if moment is not None else None
        if moment is None:
            break
        answer.elapses.append(int(moment))
    return answer


def accepted(text: str, base: int, zone: str, theirs: Answer) -> str:
    """Why a difference may stay; empty when it may not."""
    event = parse(text)
    if theirs.form != event.normalized():
        return ""
    until = theirs.elapses[-1] if theirs.elapses else base
    all_ours = set(ours(text, base, zone, until).elapses)
    extra = [moment for moment in theirs.elapses if moment not in all_ours]
    where = ZoneInfo(event.zone or zone)
    if theirs.gave_up and not extra:
        return GIVES_UP
    fields = (event.month, event.day, event.hour, event.minute, event.microsecond)
    open_step = any(span.step and span.stop < 0 for spans in fields for span in spans)
    if event.from_month_end and extra and all(wall_of(moment, where).fold for moment in extra):
        return SECOND_PASS
    return MISSES if open_step and theirs.elapses and not extra else ""


def generated(seed: int, count: int) -> list[str]:
    """Acceptable expressions from a seeded source, so that a difference shows up again."""
    chance = random.Random(seed)

    def entries_of(low: int, high: int, width: int = 1) -> str:
        if chance.random() < 0.35:
            return "*"
        out = []
        for _ in range(chance.choice([1, 1, 2, 3])):
            start = chance.randint(low, high)
            entry = f"{start:0{width}}"
            form = chance.random()
            if form < 0.25:
                entry += f"..{chance.randint(start, high)}"
                if chance.random() < 0.4:
                    entry += f"/{chance.randint(1, high)}"
            elif form < 0.45 and start < high:
                entry += f"/{chance.randint(1, high - start)}"
            out.append(entry)
        return ",".join(out)

    def end_days() -> str:
        start = chance.randint(1, 28)
        form = chance.random()
        if form < 0.3:
            return f"{start}..{chance.randint(start, 28)}/{chance.randint(1, 6)}"
        return f"{start}/{chance.randint(1, start - 1)}" if form < 0.6 and start > 1 else str(start)

    def second() -> str:
        whole = chance.randint(0, 50)
        return chance.choice(
            [
                "*",
                "0",
                "0",
                str(whole),
                f"{whole}.5",
                f"{whole}..{whole + 9}",
                f"{whole}.25/2.75",
                f"{whole}.1..{whole + 5}/0.7",
                f"{whole},3,{whole}/4",
            ]
        )

    def one() -> str:
        words = []
        if chance.random() < 0.4:
            words.append(",".join(chance.sample(WEEKDAYS, chance.choice([1, 1, 2]))))
        if chance.random() < 0.6:
            year = "*" if chance.random() < 0.8 else entries_of(2020, 2030, 4)
            day = f"~{end_days()}" if chance.random() < 0.4 else f"-{entries_of(1, 31)}"
            words.append(f"{year}-{entries_of(1, 12)}{day}" if chance.random() < 0.8 else f"{entries_of(1, 12)}{day}")
        if not words or chance.random() < 0.8:
            hour = chance.choice(["2", "1..3", "0/2", entries_of(0, 23), entries_of(0, 23)])
            words.append(f"{hour}:{entries_of(0, 59)}" + (f":{second()}" if chance.random() < 0.6 else ""))
        if chance.random() < 0.15:
            words.append(chance.choice(["UTC", "America/New_York", "Asia/Kolkata", "Europe/Berlin"]))
        return " ".join(words)

    return [one() for _ in range(count)]


BASES = [
    at("2024-05-01T10:00:00+00:00"),
    at("2024-12-31T22:59:59+00:00"),
    at("2024-03-31T00:20:00+00:00"),  # before Berlin's gap
    at("2024-03-30T12:00:00+00:00"),
    at("2024-10-26T23:50:00+00:00"),  # before the doubled hour
    at("2024-10-27T00:10:00+00:00"),  # in its first pass
    at("2024-10-27T01:10:00+00:00"),  # in its second
]


@pytest.mark.slow("It takes too long for `make test`.")
@needs_systemd
@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
def test_elapses_match_systemd(zone: str) -> None:
    fixed = [form[0] for form in NORMALIZED] + [case[0] for case in NEXT]
    texts = fixed + generated(252, EXPRESSIONS_PER_ZONE)
    compared, allowed, differences = 0, 0, []
    for number, base in enumerate(map(int, BASES)):
        some = list(dict.fromkeys(texts[number :: len(BASES)] + [edge[1] for edge in EDGES]))
        for text, theirs in zip(some, systemd(some, base, zone), strict=True):
            compared += 1
            mine = ours(text, base, zone)
            if theirs == mine:
                continue
            if accepted(text, base, zone, theirs):
                allowed += 1
            else:
                differences.append(f"{text!r} after {base}: systemd {theirs}, ours {mine}")
    assert not differences, "\n".join(differences)
    assert allowed < compared / 20, f"{allowed} accepted differences in {compared}"


@needs_systemd
@pytest.mark.parametrize("zone", ["Australia/Lord_Howe", "Asia/Beirut", "America/Havana", "Pacific/Apia"])
def test_elapses_match_systemd_at_unusual_clock_changes(zone: str) -> None:
    moves = {
        "Australia/Lord_Howe": ["2024-10-05T14:50:00", "2024-04-06T14:50:00", "2024-04-06T15:10:00"],
        "Asia/Beirut": ["2024-03-30T20:00:00", "2024-10-26T19:30:00"],
        "America/Havana": ["2024-03-10T03:00:00", "2024-11-03T03:30:00", "2024-11-03T04:30:00"],
        "Pacific/Apia": ["2011-12-30T08:00:00"],
    }
    texts = ["daily", "hourly", "*:30", "*:0/15", "00:30", "01:45", "02:15", "0..3:10,50", "12:00", "*:*:0/20"]
    for text in moves[zone]:
        base = int(at(text + "+00:00"))
        assert systemd(texts, base, zone) == [ours(one, base, zone) for one in texts]


@needs_systemd
def test_refusals_match_systemd() -> None:
    texts = [text for text, _ in REFUSED if text.strip() and len(text) < 4096]
    assert [text for text in texts if systemd([text], 0, "UTC") != [Answer()]] == []


def is_systemd_252() -> bool:
    assert ANALYZE is not None
    done = subprocess.run([ANALYZE, "--version"], capture_output=True, text=True, check=True)
    return done.stdout.startswith("systemd 252 ")


@needs_systemd
def test_each_accepted_difference_is_real() -> None:
    """A difference that went away leaves the list."""
    zone = "Europe/Berlin"
    theirs = {text: systemd([text], 0, zone)[0] for text in ACCEPTED}
    assert theirs["*:*:0/1,30.5"].form == "*-*-* *:*:*"
    assert parse("*:*:0/1,30.5").normalized() == "*-*-* *:*:00/1,30.500000"
    assert theirs[" Mon"] == Answer() and parse(" Mon").normalized() == "Mon *-*-* 00:00:00"
    for text in ("daily CEST", "@ 5"):
        assert theirs[text].form
        with pytest.raises(ValueError, match="^calendar "):
            parse(text)
    for reason, (text, moment) in SHOWN_BY.items():
        answer = systemd([text], int(moment), zone)[0]
        if answer == ours(text, int(moment), zone):
            assert not is_systemd_252(), reason  # A later version may have corrected it.
        else:
            assert accepted(text, int(moment), zone, answer) == reason
