"""A plugin of pytest: a defect or a crash of an actor fails the test during which it occurs.

Actors in the test's own process are seen by :data:`kernel.defects.witness`, and real hosts through their logs. A test
that causes such an error on purpose has the mark ``provokes("REGEX")``, which allows the errors that match.
"""

from __future__ import annotations

import re
from collections.abc import Generator

import pytest

from kernel.defects import witness

from .host_logs import HOST_LOGS

PROVOKES = "provokes"


class DefectsSeen(AssertionError):
    """An actor has met a defect, or has crashed."""


def pytest_configure() -> None:
    witness.is_on = True


def _watched(item: pytest.Item) -> Generator[None]:
    """Run one phase of a test, and fail it for the errors that the test has not announced."""
    patterns = [mark.args[0] for mark in item.iter_markers(PROVOKES)]
    first = len(witness.records)
    try:
        with witness.provoking(*patterns):
            yield
    except BaseException as failure:  # The defect is probably its cause.
        if found := _found(first, patterns):
            raise DefectsSeen(found) from failure
        raise
    if found := _found(first, patterns):
        raise DefectsSeen(found)


def _found(first: int, patterns: list[str]) -> str:
    logged = [text for text in HOST_LOGS.new_defects() if not any(re.search(one, text) for one in patterns)]
    found = witness.records[first:] + logged
    return f"{len(found)} defects or crashes of actors; the first is:\n{found[0]}" if found else ""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    yield from _watched(item)
