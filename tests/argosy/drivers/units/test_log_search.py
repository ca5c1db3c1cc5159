"""Searching a unit's log by time and with a regular expression."""

from __future__ import annotations

import asyncio
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pytest

from argosy.drivers.processes.port import Processes
from argosy.drivers.units import log_search, logs
from argosy_core.rules.workloads import LogFilter, LogPage
from kernel.errors import BadRequest


def write(folder: Path, first: int, *texts: bytes) -> None:
    folder.mkdir(parents=True)
    (folder / "log").write_bytes(b"".join(b"%d.0 %s\n" % line for line in enumerate(texts, first)))


def search(base: Path, wanted: LogFilter, after: str = "", lines: int = 10) -> LogPage:
    loop, answers = asyncio.new_event_loop(), SimpleQueue[Any]()
    try:
        Processes(loop, base).search_log("u.service", lines, after, 0.0, wanted, lambda *both: answers.put(both))
        page, error = answers.get(timeout=60)
    finally:
        loop.close()
    if error is not None:
        raise error
    return page  # type: ignore[no-any-return]


@pytest.mark.parametrize("after", ["", logs.START])
@pytest.mark.parametrize(
    ("wanted", "times"),
    [
        (LogFilter(pattern="error"), [1, 5]),
        (LogFilter(pattern="ÄRGER|^ERROR", ignore_case=True), [1, 2, 5]),
        (LogFilter(pattern=r"\d{3}$"), [4]),
        (LogFilter(pattern="-v"), [3]),
        (LogFilter(pattern="^$"), [6]),
        (LogFilter(4.0, "error"), [1]),
        (LogFilter(2.0), [1, 2]),
    ],
)
def test_both_directions_find_the_lines_of_earlier_stays(
    tmp_path: Path, after: str, wanted: LogFilter, times: list[int]
) -> None:
    write(tmp_path / "logs" / "u.service", 1, b"error: one", "ärger".encode(), b"\xff\0 -v\r")
    write(tmp_path / "units" / "u.service", 4, b"12: status 500", b"error: two", b"")
    assert [line.time for line in search(tmp_path, wanted, after).lines] == times


@pytest.mark.parametrize(
    ("pattern", "times"), [("^ERROR: disk", [1]), ("31", [2]), (r"\e\[31m", [1]), (r"C:\\etc$", [3])]
)
def test_colours_are_searched_only_by_an_expression_that_names_them(
    tmp_path: Path, pattern: str, times: list[int]
) -> None:
    write(tmp_path / "units" / "u.service", 1, b"\x1b[31mERROR\x1b[0m: disk full", b"31", b"C:\\etc\x1b[0m")
    assert [line.time for line in search(tmp_path, LogFilter(pattern=pattern)).lines] == times


@pytest.mark.parametrize(("pattern", "times"), [("full$", [1, 2]), (r"full\r$", [1])])
def test_a_line_of_a_terminal_ends_before_its_carriage_return(tmp_path: Path, pattern: str, times: list[int]) -> None:
    write(tmp_path / "units" / "u.service", 1, b"disk full\r", b"disk full")
    assert [line.time for line in search(tmp_path, LogFilter(pattern=pattern)).lines] == times


def test_pages_without_a_match_are_passed_and_those_after_the_end_are_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "BYTES_MAX", 20)
    monkeypatch.setattr(log_search, "FORWARDS_S", 600)
    write(tmp_path / "units" / "u.service", 1, *[b"hay"] * 9, b"needle", *[b"hay"] * 30, b"needle")
    page = search(tmp_path, LogFilter(15.0, "needle"), logs.START)
    assert [line.time for line in page.lines] == [10]
    end = search(tmp_path, LogFilter(15.0, "needle"), page.position)
    assert search(tmp_path, LogFilter(15.0, "needle"), end.position) == end == LogPage(end.position, [])
    assert [line.time for line in search(tmp_path, LogFilter(pattern="needle"), lines=1).lines] == [41]


def test_a_search_that_gives_up_says_how_far_it_got(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_search, "BACKWARDS_S", 0)
    write(tmp_path / "units" / "u.service", 1, b"needle", *[b"hay" * 10_000] * 5)
    page = search(tmp_path, LogFilter(pattern="needle"))
    assert not page.lines and "before 1970-01-01 00:00:04 UTC were not searched" in page.notices[0]


def test_a_wrong_expression_is_named_even_without_a_log(tmp_path: Path) -> None:
    with pytest.raises(BadRequest, match="--grep: missing closing parenthesis"):
        search(tmp_path, LogFilter(pattern="(a"))


@pytest.mark.parametrize(("pattern", "line"), [("^(a+)+$", b"a" * 60 + b"!"), ("(a|aa)+$", b"a" * 24 + b"!")])
def test_an_expression_that_takes_exponential_time_is_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pattern: str, line: bytes
) -> None:
    """The first exceeds the limit of the library on one line, the second stays below it on each of many."""
    monkeypatch.setattr(log_search, "BATCH_S", 0.2)
    write(tmp_path / "units" / "u.service", 1, *[line] * 20_000)
    with pytest.raises(BadRequest, match="backtracking limit|simplify"):
        search(tmp_path, LogFilter(pattern=pattern), logs.START)
