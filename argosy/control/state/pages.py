"""Reads many items of the store in short turns."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial

from actors.pace import TURN_RECORDS
from argosy_core.store.store import Item, Store, prefix_end

from ..call import Call

_Page = list[tuple[bytes, Item]]


def _page(first: bytes, end: bytes, store: Store) -> _Page:
    return store.range(first, end, 0, TURN_RECORDS)


async def pages(call: Call, prefix: bytes) -> AsyncIterator[_Page]:
    """The items below a prefix.  The pages do not show a single moment."""
    first = prefix
    end = prefix_end(prefix)
    while page := await call.read(partial(_page, first, end), linearizable=False):
        yield page
        first = page[-1][0] + b"\0"
