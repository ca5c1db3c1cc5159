"""Callbacks that a part holds of its owner, without forming a cycle: hosts never collect old cycles."""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakMethod


def weakly[**P](method: Callable[P, object]) -> Callable[P, None]:
    """Call a bound method as long as its object exists."""
    reference = WeakMethod(method)

    def call(*arguments: P.args, **named: P.kwargs) -> None:
        if (alive := reference()) is not None:
            alive(*arguments, **named)

    return call
