"""The keys with a prefix, read from this voter's replica instead of a copy.

The replica changes before an actor gets the events.  Until the actor has taken a change, the window shows the version
that the change has replaced: the actor sees exactly what a copy would show.

Read a window over several turns with :func:`scan`, never with ``list``.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, Mapping
from itertools import islice
from typing import Any

from argosy_core.store.keyspace import count_between
from argosy_core.store.store import Item, Store, prefix_end

from .messages import Watched

#: Keys that an iterator reads from the replica at a time.
PAGE_KEYS = 500
#: The same for an iterator that passes over most instances of a template.
_SAMPLE_KEYS = 16


class Window(Mapping[bytes, Item]):
    """It must be the subscriber of a watch of its prefix that starts right after :attr:`revision`."""

    def __init__(self, store: Store, prefix: bytes, subscriber: Any) -> None:
        """``subscriber`` gets the events, and calls :meth:`take` for each change."""
        self.store = store
        #: of the store, when the window was opened
        self.revision = store.revision
        self._live = store.live
        self._prefix = prefix
        self._end = prefix_end(prefix)
        self._subscriber = subscriber
        self._count = count_between(store.live, prefix, self._end)
        self._behind: dict[bytes, Item | None] = {}  # the versions to show of keys whose changes are not taken yet

    def offer(self, message: Watched) -> bool:
        """Pass events on; the Raft peer calls this in the turn in which it has applied them."""
        behind = self._behind
        for event in message.events:
            for change in event.changes:
                behind.setdefault(change.key, change.prev)
        return bool(self._subscriber.offer(message))

    def take(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Show the next change."""
        self._count += (item is not None) - (before is not None)
        if self._live.get(key) == item:
            self._behind.pop(key, None)
        else:
            self._behind[key] = item

    def get(self, key: bytes, default: Any = None) -> Any:
        """The item of a key, or ``default``."""
        if key in self._behind:
            item = self._behind[key]
        else:
            item = self._live.get(key) if key.startswith(self._prefix) else None
        return default if item is None else item

    def __getitem__(self, key: bytes) -> Item:
        item: Item | None = self.get(key)
        if item is None:
            raise KeyError(key)
        return item

    def __contains__(self, key: Any) -> bool:
        if key in self._behind:
            return self._behind[key] is not None
        return key in self._live and key.startswith(self._prefix)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[bytes]:
        return self.keys_below(self._prefix)

    def keys_below(self, prefix: bytes) -> Iterator[bytes]:
        """The keys with a longer prefix, in order.  The store may change meanwhile: see :func:`scan`."""
        yield from self.keys_in_pages(prefix, PAGE_KEYS)

    def keys_in_pages(self, prefix: bytes, size: int) -> Iterator[bytes]:
        """Yield the same keys, reading ``size`` of them at a time."""
        first = prefix
        end = prefix_end(prefix)
        while first != end:
            keys = list(islice(self._live.irange(first, end, inclusive=(True, False)), size))
            after = keys[-1] + b"\0" if len(keys) == size else end
            if changed := [key for key in self._behind if first <= key < after]:
                keys = sorted(key for key in {*keys, *changed} if self._behind.get(key, True) is not None)
            yield from keys
            first = after

    def items(self) -> ItemsView[bytes, Item]:
        """The keys with their items."""
        return _Pairs(self)

    def pairs(self) -> Iterator[tuple[bytes, Item]]:
        """The keys with their items, in order.  The store may change meanwhile: see :func:`scan_items`."""
        first = self._prefix
        while first != self._end:
            page, first = self._page(first, PAGE_KEYS)
            yield from page

    def _page(self, first: bytes, size: int) -> tuple[list[tuple[bytes, Item]], bytes]:
        """Return about ``size`` keys with their items, and the key at which the next page begins."""
        page = list(islice(self._live.pairs(first, self._end), size))
        after = page[-1][0] + b"\0" if len(page) == size else self._end
        if changed := {key: item for key, item in self._behind.items() if first <= key < after}:
            page = [(key, item) for key, item in sorted({**dict(page), **changed}.items()) if item is not None]
        return page, after

    def samples(self, needs_all: Callable[[bytes, Item], bool]) -> Iterator[tuple[bytes, Item]]:
        """Yield the pairs that :func:`scan_samples` describes."""
        first = self._prefix
        template = b""  # The keys of its instances begin with this.
        unseen: set[bytes] = set()  # The values of its remaining instances, for which no earlier one stands.
        while first != self._end:
            page, first = self._page(first, _SAMPLE_KEYS)
            yield from page
            stem, at, _ = first.partition(b"@")
            if not at:
                continue
            if template != stem + at:
                template = stem + at
                unseen = self._possible_values(first, prefix_end(template))
            unseen -= {item.value for key, item in page if key.startswith(template) and not needs_all(key, item)}
            if not unseen:
                first = prefix_end(template)

    def _possible_values(self, first: bytes, end: bytes) -> set[bytes]:
        """Return the values in a range of keys, both before and after the changes that are not taken yet."""
        shown = {item.value for key, item in self._behind.items() if item is not None and first <= key < end}
        return shown | self._live.distinct_values(first, end)


class _Pairs(ItemsView[bytes, Item]):
    """The items of a window, read in order: looking up each key of a packed store takes several times as long."""

    _mapping: Window

    def __iter__(self) -> Iterator[tuple[bytes, Item]]:
        return self._mapping.pairs()


def scan(items: Mapping[bytes, Item], prefix: bytes = b"") -> Iterator[bytes]:
    """The keys of a mirror, or those with a longer prefix, for a caller that reads them over several turns.

    Every key that exists all the time comes once.  One that is created or deleted meanwhile may come or not.
    """
    if isinstance(items, Window):
        yield from items.keys_below(prefix) if prefix else items
    else:
        yield from [key for key in items if key.startswith(prefix)]


def scan_items(items: Mapping[bytes, Item]) -> Iterator[tuple[bytes, Item]]:
    """As :func:`scan`, with the items; one that changes meanwhile may come in an earlier version."""
    yield from items.pairs() if isinstance(items, Window) else list(items.items())


def scan_samples(
    units: Mapping[bytes, Item], needs_all: Callable[[bytes, Item], bool] = lambda key, item: False
) -> Iterator[tuple[bytes, Item]]:
    """As :func:`scan_items`, but an instance may be left out if an earlier one of its template has the same value.

    A unit for which ``needs_all`` holds stands for no other.  Nothing is left out if the units fit into one page.
    """
    if isinstance(units, Window) and len(units) > PAGE_KEYS:
        return units.samples(needs_all)
    return scan_items(units)
