"""The current version of each key, in the order of the keys, whether it is in a set or not."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator

from sortedcontainers import SortedDict

from .records import Item
from .sets import Pair, Sets


class Live:
    """A sorted mapping.  A key is either ``loose`` or in one of the ``sets``; only the keyspace changes them."""

    def __init__(self) -> None:
        self.loose: SortedDict[bytes, Item] = SortedDict()
        self.sets = Sets()

    def get(self, key: bytes, default: Item | None = None) -> Item | None:
        """The version of a key."""
        item: Item | None = self.loose.get(key)
        if item is None and self.sets.count:
            item = self.sets.get(key)
        return default if item is None else item

    def __getitem__(self, key: bytes) -> Item:
        item = self.get(key)
        if item is None:
            raise KeyError(key)
        return item

    def __contains__(self, key: bytes) -> bool:
        return key in self.loose or (self.sets.count > 0 and self.sets.has(key))

    def __len__(self) -> int:
        return len(self.loose) + self.sets.count

    def __iter__(self) -> Iterator[bytes]:
        return self.irange()

    def keys(self) -> list[bytes]:
        """All keys."""
        return list(self.irange())

    def values(self) -> list[Item]:
        """All versions."""
        return [item for _, item in self.items()]

    def items(self) -> Iterator[Pair]:
        """All keys with their versions."""
        return self.pairs(b"", b"")

    def update(self, pairs: dict[bytes, Item] | Iterable[Pair]) -> None:
        """Add keys that are in no set, while a store is built."""
        self.loose.update(pairs)

    def irange(
        self,
        minimum: bytes | None = None,
        maximum: bytes | None = None,
        inclusive: tuple[bool, bool] = (True, True),
        reverse: bool = False,
    ) -> Iterator[bytes]:
        """The keys between two bounds, as of a ``SortedDict``; nothing may change while they are read."""
        loose: Iterator[bytes] = self.loose.irange(minimum, maximum, inclusive, reverse)
        if not self.sets.count or maximum == b"":
            return loose
        low = b"" if minimum is None else minimum if inclusive[0] else minimum + b"\0"
        high = b"" if maximum is None else maximum + b"\0" if inclusive[1] else maximum
        if not self.sets.may_overlap(low, high):
            return loose
        return iter(heapq.merge(loose, self.sets.keys(low, high, reverse), reverse=reverse))

    def pairs(self, low: bytes, high: bytes) -> Iterator[Pair]:
        """The keys in [low, high) with their versions, likewise; an empty ``high`` is no bound."""
        loose = self._loose_pairs(low, high)
        return iter(heapq.merge(loose, self.sets.pairs(low, high))) if self.sets.may_overlap(low, high) else loose

    def containing(self, low: bytes, high: bytes, mark: bytes) -> list[Pair]:
        """Those of them whose values contain ``mark``; most sets need not be unpacked for that."""
        pairs = [*self._loose_pairs(low, high), *self.sets.pairs(low, high, mark)]
        return sorted([pair for pair in pairs if mark in pair[1].value])

    def has_changed(self, low: bytes, high: bytes, revision: int) -> bool:
        """Whether one of them was written at a revision or later; most sets need not be unpacked for that, either."""
        for _, item in self._loose_pairs(low, high):
            if item.mod >= revision:
                return True
        return self.sets.has_changed(low, high, revision)

    def distinct_values(self, low: bytes, high: bytes) -> set[bytes]:
        """Their values, likewise."""
        return {item.value for _, item in self._loose_pairs(low, high)} | self.sets.distinct_values(low, high)

    def _loose_pairs(self, low: bytes, high: bytes) -> Iterator[Pair]:
        loose = self.loose
        for key in loose.irange(low, high or None, (True, False)):
            yield key, loose[key]

    def bisect_left(self, key: bytes) -> int:
        """The number of keys that are lower than this one."""
        lower: int = self.loose.bisect_left(key)
        return lower + self.sets.rank(key) if self.sets.count else lower
