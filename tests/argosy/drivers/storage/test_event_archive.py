"""The archive of events: selections, gaps, its size, and damage."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from argosy.drivers.storage import event_archive
from argosy.drivers.storage.event_archive import SqliteArchive
from argosy_core.rules.events.port import ArchiveError, Head, Stretch
from argosy_core.rules.events.rows import EventRow, Level, Selection, Why

ALL = Selection(100_000)
DAY = 86400.0


def row(revision: int, unit: str = "u.service", level: Level = Level.CHANGE, time: float = 0.0) -> EventRow:
    return EventRow(revision, time or float(revision), "failed", unit, "m1", "x" * 100, level=level)


def stretch(rows: list[EventRow]) -> Stretch:
    return Stretch(rows[0].revision, rows[-1].revision, rows[0].time, rows[-1].time, rows)


@pytest.fixture
def archive(tmp_path: Path) -> Iterator[SqliteArchive]:
    with closing(SqliteArchive(tmp_path / "events.db", "m1", 200_000)) as opened:
        yield opened


def test_the_database_selects_what_the_selection_does(archive: SqliteArchive) -> None:
    draw = random.Random(1).choice
    units, kinds = ["", "a.service", "b@.service", "b@1.service", "b@2.service"], ["failed", "command", "moved"]
    rows = [
        EventRow(n // 3 + 1, 1.8e9 + n // 3 + 0.123, draw(kinds), draw(units), draw("xy"), "'\"\\%…", n % 3)
        for n in range(90)
    ]
    for one in rows:
        one.level, one.app = draw(list(Level)), draw(["", "shop"])
    archive.add(stretch(rows))
    for _ in range(300):
        after = draw([None, 0, 7])
        wanted = Selection(
            draw([1, 4, 100]),
            after,
            draw([None, (20, 1)]) if after is None else None,
            draw([0.0, rows[12].time]),
            draw([0.0, rows[70].time]),
            draw(["", "shop"]),
            draw(units),
            draw(["", "", "x"]),
            draw([(), ("failed", "command")]),
            draw([False, False, True]),
            draw([False, True]),
        )
        selected, found = list(filter(wanted.has, rows)), archive.find(wanted)
        assert found.rows == wanted.page(selected)[0] and (found.more or found.rows == selected), wanted


def test_a_gap_shrinks_to_what_no_other_voter_has(
    archive: SqliteArchive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_archive, "COPIED_MAX", 4)
    rows = [row(revision) for revision in range(1, 41)]
    with closing(SqliteArchive(tmp_path / "other.db", "m2")) as other:
        for part in (rows[:10], rows[15:30]):
            other.add(stretch(part))
        for part in (rows[:2], rows[35:], rows[35:]):
            archive.add(stretch(part))
        ((gap),) = archive.gaps()
        last = gap.last
        while last >= gap.first and (copy := other.copy(gap.first, last)) is not None:
            archive.add(copy)
            last = copy.first - 1
    found = archive.find(ALL)
    assert found.rows == [*rows[:10], *rows[15:30], *rows[35:]] and found.head == Head(40, 40.0)
    assert [(gap.first, gap.last, gap.since, gap.until) for gap in archive.gaps()] == [
        (31, 35, 30, 36),
        (11, 15, 10, 16),
    ]


@pytest.mark.parametrize(
    ("flood", "why", "unit"),
    [
        (lambda n: row(n, "loop.service", Level.TROUBLE), Why.SPACE, "loop.service"),
        (lambda n: row(n, f"u@{n}.service", Level.ROUTINE), Why.ROUTINE, ""),
    ],
)
def test_a_flood_makes_room_at_its_own_cost(archive: SqliteArchive, tmp_path: Path, flood, why: Why, unit: str) -> None:  # type: ignore[no-untyped-def]
    archive.add(stretch([row(1, "quiet.service")]))
    for first in range(2, 2002, 100):
        archive.add(stretch([flood(n) for n in range(first, first + 100)]))
    found = archive.find(ALL)
    (loss,) = found.losses
    assert found.rows[0].unit == "quiet.service" and (loss.why, loss.unit) == (why, unit)
    assert [one.revision for one in found.rows[1:]] == list(range(loss.last + 1, 2002))
    archive.close()
    assert (tmp_path / "events.db").stat().st_size < 250_000


def test_events_of_more_than_eight_days_go_first(archive: SqliteArchive) -> None:
    archive.add(stretch([row(n, f"old@{n}.service", Level.TROUBLE, DAY) for n in range(1, 601)]))
    archive.add(stretch([row(n, "loop.service", Level.ROUTINE, 10 * DAY) for n in range(601, 1101)]))
    assert len(archive.find(Selection(1000, unit="loop.service")).rows) == 500
    assert [loss.text for loss in archive.find(ALL).losses] == [
        "events before 1970-01-02 00:00:00 UTC were deleted: the archive had reached its size"
    ]
    assert not archive.find(Selection(1000, since=3 * DAY)).losses


def test_a_damaged_file_and_that_of_another_machine_are_replaced(archive: SqliteArchive, tmp_path: Path) -> None:
    archive.add(stretch([row(1)]))
    archive.close()
    with closing(SqliteArchive(tmp_path / "events.db", "successor")) as other:
        assert other.head() == Head() and not other.find(ALL).rows
    (tmp_path / "events.db").write_bytes(b"damage" * 1000)
    with pytest.raises(ArchiveError, match=r"events\.db: file is not a database"):
        archive.head()
    archive.add(stretch([row(5)]))
    assert [(gap.first, gap.last) for gap in archive.gaps()] == [(1, 4)]
