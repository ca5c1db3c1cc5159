"""Pauses that double up to a limit.  Pure: the caller waits, because an actor must not sleep."""

from __future__ import annotations


class Backoff:
    """The seconds between attempts, from ``first`` to ``last``."""

    __slots__ = ("_first", "_last", "_taken")

    def __init__(self, first: float, last: float) -> None:
        self._first = first
        self._last = last
        self._taken = 0

    def after(self, pauses: int) -> float:
        """Return the pause that follows a number of earlier ones, for callers that count by themselves."""
        return min(self._first * 2.0 ** min(pauses, 64), self._last)  # A larger power could overflow.

    def take(self) -> float:
        """Return the next pause."""
        self._taken += 1
        return self.after(self._taken - 1)

    def reset(self) -> None:
        """Begin with the first pause again."""
        self._taken = 0
