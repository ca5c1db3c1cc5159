"""Reads a range that may have a key for each unit in parts, each in a turn of its own."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from itertools import islice
from typing import Any

from argosy_core.store.store import Store, prefix_end
from kernel.turns import Turns

#: The keys of one part.
PART_KEYS = 5_000

#: Gets what a function returns for this host's replica.
Read = Callable[[Callable[[Store], Any]], Awaitable[Any]]


async def in_parts[T](
    turns: Turns, read: Read, prefix: bytes, find: Callable[[Store, bytes, bytes], list[T]]
) -> list[T]:
    """What ``find(store, low, high)`` returns for all keys with a prefix; the store may change between the parts."""
    found: list[T] = []
    low = prefix
    end = prefix_end(prefix)

    def part(first: bytes, store: Store) -> tuple[list[T], bytes]:
        after = next(islice(store.live.irange(first, end, inclusive=(True, False)), PART_KEYS, None), end)
        return find(store, first, after), after

    while True:
        some, low = await read(partial(part, low))
        found += some
        if low == end:
            return found
        await turns.sleep(0)
