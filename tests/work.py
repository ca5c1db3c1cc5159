"""Counts the work of a call in lines of Python, so that tests of cost do not depend on the machine's speed."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

#: By how much the cost of one more item may exceed that at a tenth of the size.
TOLERANCE = 1.25


class Compared(str):
    """A string whose comparisons count as work: searching a list for it takes no line of Python otherwise."""

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return str.__eq__(self, other)

    def __hash__(self) -> int:
        return str.__hash__(self)


def work(action: Callable[[], object]) -> int:
    """The lines and calls that an action takes."""
    steps = 0

    def trace(*_: object) -> Any:
        nonlocal steps
        steps += 1
        return trace

    outer = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(outer)
    return steps


def growth(prepare: Callable[[int], Callable[[], object]], size: int) -> float:
    """What one more item costs up to ten times a size, relative to its cost at that size; 1 if the work is linear."""
    prepare(1)()  # fills the caches that do not depend on the input
    once, twice, tenfold = (work(prepare(factor * size)) for factor in (1, 2, 10))
    return (tenfold - once) / 9 / max(twice - once, size)
