"""The problems that a host finds in itself."""

from __future__ import annotations

import pytest

from kernel.problems import PROBLEM_CHARS_MAX, Problems, ProblemsChanged


def test_only_changes_are_logged_and_published(caplog: pytest.LogCaptureFixture) -> None:
    published: list[ProblemsChanged] = []
    problems = Problems(published.append)
    for text in ("", "disk full: /data", "disk full: /data", "", ""):
        problems.report("disk", text)
    assert len(published) == 2
    assert caplog.messages == ["problem: disk full: /data", "problem resolved: disk full: /data"]


def test_each_source_clears_only_its_own_problem() -> None:
    problems = Problems(lambda _: None)
    problems.report("log", "disk stalled", cannot_write=True)
    problems.report("engine", "engine down")
    assert (problems.texts, problems.cannot_write) == (("engine down", "disk stalled"), True)
    problems.report("log", "", cannot_write=True)
    assert (problems.texts, problems.cannot_write) == (("engine down",), False)
    assert problems.sources() == {"engine": True, "log": False}


def test_a_problem_is_one_bounded_line_that_can_be_stored() -> None:
    problems = Problems(lambda _: None)
    problems.report("disk", "disk fault:\n/d\udcffta " + "x" * 10_000)
    (text,) = problems.texts
    assert text.encode().startswith(b"disk fault: /d?ta x") and len(text) == PROBLEM_CHARS_MAX
