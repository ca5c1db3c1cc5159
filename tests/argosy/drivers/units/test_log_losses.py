"""A log reports missing lines: after a full disk, a rotation, and a unit's return to a machine."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy.drivers.shim.log import Log, open_log
from argosy.drivers.units import kept_logs, logs
from argosy_core.rules.workloads import LogPage


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Of a unit whose log is rotated after ten lines."""
    monkeypatch.setattr("argosy.drivers.shim.log.LOG_BYTES_MAX", 10 * len(b"%.6f 0000\n" % time.time()))
    (tmp_path / "unit").mkdir()
    return tmp_path / "unit"


@contextmanager
def opened(folder: Path) -> Iterator[Log]:
    folder.mkdir(exist_ok=True)
    log = open_log(str(folder))
    try:
        yield log
    finally:
        os.close(log.fd)


def numbers(first: int, end: int) -> list[str]:
    return [f"{number:04}" for number in range(first, end)]


def write(folder: Path, first: int, end: int) -> None:
    with opened(folder) as log:
        for text in numbers(first, end):
            log.write([text.encode()])


@contextmanager
def room_for(log: Log, size: int) -> Iterator[None]:
    """The disk takes so many more bytes of the log."""
    real, end = os.write, os.fstat(log.fd).st_size + size

    def limited(fd: int, data: bytes) -> int:
        if fd != log.fd:
            return real(fd, data)
        if (room := end - os.fstat(fd).st_size) <= 0:
            raise OSError(errno.ENOSPC, "full")
        return real(fd, data[:room])

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "write", limited)
        yield


def texts(page: LogPage) -> list[str]:
    return [line.text for line in page.lines]


def test_a_marker_replaces_the_lines_that_a_full_disk_dropped(tmp_path: Path) -> None:
    with opened(tmp_path) as log:
        with room_for(log, 30):
            log.feed(b"fits\nis cut in two\nthird\n")
            log.feed(b"fourth\n")
        log.feed(b"room again\n")
    page = logs.last(tmp_path, 10)
    first, marker, after = texts(page)
    assert (first, after, page.notices) == ("fits", "room again", ())
    assert marker.startswith("argosy: 3 lines were dropped since ") and marker.endswith("No space left on device")


def test_readers_are_told_while_the_disk_is_full_and_followers_once(tmp_path: Path) -> None:
    with opened(tmp_path) as log, room_for(log, 0):
        log.feed(b"one\ntwo\n")
    assert logs.last(tmp_path, 10).notices[0].startswith("2 lines were dropped")
    page = logs.following(tmp_path, logs.START)
    assert page.notices[0].startswith("2 lines were dropped")
    assert logs.following(tmp_path, page.position) == LogPage(page.position, [])


def test_the_count_of_dropped_lines_outlives_the_writer_and_the_placement(folder: Path, tmp_path: Path) -> None:
    for _ in range(2):
        with opened(folder) as log, room_for(log, 0):
            log.feed(b"lost\n")
    kept_logs.keep(folder, tmp_path / "kept")
    assert logs.last(tmp_path / "kept", 10).notices[0].startswith("2 lines were dropped")


def test_only_a_log_that_has_lost_its_beginning_says_so(folder: Path) -> None:
    write(folder, 0, 40)
    page = logs.following(folder, logs.START)
    assert (texts(page), page.notices) == (numbers(0, 40), ())
    write(folder, 40, 41)
    page = logs.following(folder, logs.START)
    assert texts(page) == numbers(10, 41) and "were rotated away" in page.notices[0]
    assert logs.last(folder, 100).notices == page.notices
    assert logs.last(folder, 5).notices == logs.following(folder, logs.START, page.lines[5].time).notices == ()


def test_a_follower_is_notified_when_rotation_overtakes_it(folder: Path) -> None:
    write(folder, 0, 1)
    position = logs.last(folder, 1).position
    write(folder, 1, 60)
    page = logs.following(folder, position)
    assert (texts(page), page.notices) == (numbers(20, 60), (logs.OVERTAKEN,))


def test_an_empty_newest_file_does_not_make_a_follower_start_again(folder: Path) -> None:
    write(folder, 0, 5)
    (folder / "log").rename(folder / "log.1")
    (folder / "log").touch()
    assert logs.following(folder, logs.last(folder, 1).position).lines == []


def test_the_log_of_every_placement_is_kept(folder: Path, tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    for stay in range(6):
        write(folder, stay * 3, stay * 3 + 3)
        assert texts(logs.last(folder, 100, kept=kept)) == numbers(stay * 3, stay * 3 + 3)
        page = logs.following(folder, logs.START, kept=kept)
        assert (texts(page), page.notices) == (numbers(0, stay * 3 + 3), ())
        kept_logs.keep(folder, kept)
        assert logs.following(folder, page.position, kept=kept) == LogPage(page.position, [])


def test_the_logs_of_the_oldest_placements_are_rotated_away(
    folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "KEPT_FILES_MAX", 5)
    for stay in range(7):
        write(folder, stay, stay + 1)
        kept_logs.keep(folder, tmp_path / "kept")
    page = logs.following(folder, logs.START, kept=tmp_path / "kept")
    assert texts(page) == numbers(2, 7) and "were rotated away" in page.notices[0]


def test_more_lines_than_fit_into_an_answer_are_not_left_out_silently(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "LAST_BYTES_MAX", 12)
    write(folder, 0, 15)
    page = logs.last(folder, 10)
    assert (texts(page), page.notices) == (numbers(12, 15), (logs.only_the_last(3),))
