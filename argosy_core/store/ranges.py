"""Finds the ranges that contain a key, at a cost that depends on the result and not on the number of ranges.

An interval tree without nodes (Edelsbrunner 1980): every range belongs to the first point of a fixed grid
that it crosses, and the points that may have a key's ranges follow from the key alone.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from sortedcontainers import SortedList

#: Above every number of a range.
_LAST: Final = float("inf")
#: Halvings of the 257 ways in which a key may go on after a prefix: it ends, or has one of 256 bytes.
_LEVELS: Final = 9


def _center(low: bytes, high: bytes) -> bytes:
    """The point of the grid with low < point <= high."""
    at = 0
    while at < len(low) and low[at] == high[at]:
        at += 1
    below = low[at] + 1 if at < len(low) else 0
    above = high[at] + 1
    level = (below ^ above).bit_length() - 1
    return high[:at] + bytes([(above >> level << level) - 1])


class _Crossing:
    """The ranges of one point, by where they begin and by where they end."""

    __slots__ = ("by_high", "by_low")

    def __init__(self) -> None:
        self.by_low = SortedList()
        self.by_high = SortedList()


class Ranges:
    """Numbered ranges [low, high); an empty ``high`` is no bound."""

    def __init__(self) -> None:
        self._ranges: dict[int, tuple[bytes, bytes]] = {}
        self._endless = SortedList()
        self._crossing: dict[bytes, _Crossing] = {}
        self._lengths: dict[int, int] = {}  # the number of points of each length

    def __len__(self) -> int:
        return len(self._ranges)

    def add(self, number: int, low: bytes, high: bytes) -> None:
        """Add a range; an empty one contains no key."""
        self._ranges[number] = (low, high)
        if not high:
            self._endless.add((low, number))
        elif low < high:
            center = _center(low, high)
            found = self._crossing.get(center)
            if found is None:
                found = self._crossing[center] = _Crossing()
                self._lengths[len(center)] = self._lengths.get(len(center), 0) + 1
            found.by_low.add((low, number))
            found.by_high.add((high, number))

    def remove(self, number: int) -> None:
        """Forget a range; unknown numbers are ignored."""
        if number not in self._ranges:
            return
        low, high = self._ranges.pop(number)
        if not high:
            self._endless.remove((low, number))
        elif low < high:
            center = _center(low, high)
            found = self._crossing[center]
            found.by_low.remove((low, number))
            found.by_high.remove((high, number))
            if not found.by_low:
                del self._crossing[center]
                self._lengths[len(center)] -= 1
                if not self._lengths[len(center)]:
                    del self._lengths[len(center)]

    def containing(self, key: bytes) -> Iterator[int]:
        """The numbers of all ranges that the key is in."""
        for _, number in self._endless.irange(None, (key, _LAST)):
            yield number
        for length in lengths_within(self._lengths, len(key) + 1):
            prefix = key[: length - 1]
            step = key[length - 1] + 1 if length <= len(key) else 0
            for level in range(_LEVELS):
                point = (step >> level | 1) << level
                found = self._crossing.get(prefix + bytes([point - 1])) if point <= 256 else None
                if found is None:
                    continue
                if step < point:  # the key is below the point: it is in the ranges that begin early enough
                    yield from (number for _, number in found.by_low.irange(None, (key, _LAST)))
                else:
                    yield from (number for _, number in found.by_high.irange((key, _LAST), None))


def lengths_within(lengths: dict[int, int], most: int) -> list[int]:
    """The known lengths up to ``most``, found in at most that many steps."""
    if len(lengths) <= most:
        return [length for length in lengths if length <= most]
    return [length for length in range(most + 1) if length in lengths]
