"""The logs of a unit's two sides are read as one."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.units import kept_logs, logs, two_logs


@pytest.fixture
def sides(tmp_path: Path) -> list[two_logs.Log]:
    return [two_logs.Log(tmp_path / f"side{side}", tmp_path / f"kept{side}") for side in (0, 1)]


def write(side: two_logs.Log, *times: int) -> None:
    side.folder.mkdir(exist_ok=True)
    with (side.folder / "log").open("a") as log:
        log.writelines(f"{time}.0 line {time}\n" for time in times)


def test_the_last_lines_include_those_of_every_earlier_release(sides) -> None:
    write(sides[0], 1, 3)
    kept_logs.keep(*sides[0])
    write(sides[1], 2, 4, 6)
    write(sides[0], 5)
    assert [line.time for line in two_logs.last(sides, 5, 0.0, None).lines] == [2, 3, 4, 5, 6]


def test_a_follower_gets_each_line_once_and_in_order(sides, monkeypatch) -> None:
    monkeypatch.setattr(logs, "BYTES_MAX", 64)
    write(sides[0], *range(1, 40), 101)
    position = logs.START  # as from the time before the second side existed
    write(sides[1], 20, 100, 102)
    seen = []
    while (page := two_logs.following(sides, position, 0.0)).position != position:
        seen += [line.time for line in page.lines]
        position = page.position
    assert seen == sorted([*range(1, 40), 20, 100, 101, 102])
