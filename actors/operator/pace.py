"""Divides the work of a command into short turns, so that its host goes on renewing leases and voting."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from kernel.turns import Turns

#: The characters of unit files that are parsed in one turn, and how many each file counts for at least.
TURN_CHARS, FILE_CHARS_MIN = 32 * 1024, 256

T = TypeVar("T")


class Pace:
    """Counts the text that a command parses."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._spent = 0

    async def spend(self, chars: int) -> None:
        """Count a file that is parsed, and let the host do other work when a turn is used up."""
        self._spent += max(chars, FILE_CHARS_MIN)
        if self._spent >= TURN_CHARS:
            self._spent = 0
            await self._turns.sleep(0)


def batches(items: Iterable[T], size_of: Callable[[T], int], count_max: int, size_max: int) -> Iterator[list[T]]:
    """Split items into batches within both limits; an item that is too large by itself is a batch of its own."""
    batch: list[T] = []
    total = 0
    for item in items:
        size = size_of(item)
        if batch and (len(batch) == count_max or total + size > size_max):
            yield batch
            batch, total = [], 0
        batch.append(item)
        total += size
    if batch:
        yield batch
