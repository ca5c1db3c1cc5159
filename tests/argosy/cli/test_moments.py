"""The times of ``--since`` and ``--until``."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from argosy.cli.moments import parse_moment, time_range

#: The afternoon on which Berlin's clocks went forward.
NOW = datetime.fromisoformat("2026-03-29T16:00+02:00").timestamp()


@pytest.fixture(autouse=True)
def in_berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("now", "03-29T16:00+02:00"),
        ("1h", "03-29T15:00+02:00"),
        ("-1h30min", "03-29T14:30+02:00"),
        (" 2  days ago", "03-27T15:00+01:00"),
        ("today", "03-29T00:00+01:00"),
        ("Yesterday", "03-28T00:00+01:00"),
        ("yesterday 23:30", "03-28T23:30+01:00"),
        ("03:00", "03-29T03:00+02:00"),
        ("1:30:05", "03-29T01:30:05+01:00"),
        ("23:00", "03-28T23:00+01:00"),
        ("03:00 UTC", "03-29T03:00Z"),
        ("2026-03-01", "03-01T00:00+01:00"),
        ("2026-03-01 08:00", "03-01T08:00+01:00"),
        ("2026-03-01T08:00:00.5Z", "03-01T08:00:00.5Z"),
        ("2026-03-01 08:00:00 UTC", "03-01T08:00Z"),
        ("2026-03-01 08:00 -0500", "03-01T13:00Z"),
        ("Mar 01 08:00:03", "03-01T08:00:03+01:00"),
        (f"@{NOW - 60}", "03-29T15:59+02:00"),
    ],
)
def test_a_time_is_read(text: str, meant: str) -> None:
    assert parse_moment(text, NOW) == datetime.fromisoformat(f"2026-{meant}").timestamp()


@pytest.mark.parametrize("text", [" ", "ago", "Z", "soon", "25:00", "2026-13-01", "@nan", "@1e99", "1 fortnight", "\0"])
def test_anything_else_is_refused_with_examples(text: str) -> None:
    with pytest.raises(ValueError, match="a time like 1h"):
        parse_moment(text, NOW)


def test_a_range_ends_after_it_begins(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(time, "time", lambda: NOW)
    assert time_range("15:00", "17:00") == (NOW - 3600, NOW + 3600)
    assert time_range("", "") == (0, 0) and time_range("infinity", "1h") == (0, NOW - 3600)
    with pytest.raises(SystemExit):
        time_range("1h", "2h")
    assert "--until '2h' is 2026-03-29 14:00:00, which is not after --since '1h'" in capsys.readouterr().err
