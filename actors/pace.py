"""Divides the work of a command into short turns, so that its host goes on renewing leases and voting."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from kernel.turns import Turns

#: The characters of unit files that are parsed in one turn, and how many each file counts for at least.
TURN_CHARS = 32 * 1024
FILE_CHARS_MIN = 256
#: The records that are looked at in one turn, the rows that are made, and the entries that are freed.
TURN_RECORDS = 1_000
TURN_ROWS = 100
TURN_FREED = 20_000


class Pace:
    """Counts the text that a command parses, and the records that it reads."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._spent = 0.0  # of a turn

    async def spend(self, chars: int) -> None:
        """Count a file that is parsed, and let the host do other work when a turn is used up."""
        await self._use(max(chars, FILE_CHARS_MIN) / TURN_CHARS)

    async def count(self, records: int = 1) -> None:
        """Likewise for records that are looked at."""
        await self._use(max(records, 1) / TURN_RECORDS)

    async def rows(self, rows: int = 1) -> None:
        """Likewise for rows, each of which takes several records."""
        await self._use(max(rows, 1) / TURN_ROWS)

    async def _use(self, share: float) -> None:
        self._spent += share
        if self._spent >= 1:
            self._spent = 0.0
            await self._turns.sleep(0)


def emptying(collections: Iterable[dict[Any, Any] | set[Any]]) -> Iterator[None]:
    """Empty collections, and yield after the work of each turn: freeing a million entries at once takes too long."""
    freed = 0
    for collection in collections:
        remove = collection.popitem if isinstance(collection, dict) else collection.pop
        while collection:
            remove()
            freed += 1
            if freed % TURN_FREED == 0:
                yield


def batches[T](items: Iterable[T], size_of: Callable[[T], int], count_max: int, size_max: int) -> Iterator[list[T]]:
    """Split items into batches within both limits; an item that is too large by itself is a batch of its own."""
    batch: list[T] = []
    total = 0
    for item in items:
        size = size_of(item)
        if batch and (len(batch) == count_max or total + size > size_max):
            yield batch
            batch = []
            total = 0
        batch.append(item)
        total += size
    if batch:
        yield batch
