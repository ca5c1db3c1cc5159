"""Finds what has changed in a sequence, and ties scripts of nft to the state of the table that they change.  Pure."""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from itertools import compress, count
from operator import is_not


def difference[T: Hashable](before: Sequence[T], after: Sequence[T]) -> tuple[list[T], list[T]]:
    """Return the elements that were removed, and those that were added.  Repetitions count.

    The objects with which both sequences begin and end are neither compared nor hashed.
    """
    shorter = min(len(before), len(after))
    head = _shared(before, after, shorter)
    tail = _shared(reversed(before), reversed(after), shorter - head)
    removed = before[head : len(before) - tail]
    added = after[head : len(after) - tail]
    if not removed or not added or (len(removed) == len(added) == 1 and removed[0] != added[0]):
        return list(removed), list(added)
    old = Counter(removed)
    new = Counter(added)
    return list((old - new).elements()), list((new - old).elements())


def _shared(first: Iterable[object], second: Iterable[object], limit: int) -> int:
    """Return the number of identical objects with which both begin, up to a limit."""
    return min(next(compress(count(), map(is_not, first, second, strict=False)), limit), limit)


def element_changes(target: str, removed: Iterable[str], added: Iterable[str]) -> str:
    """Return the commands that change a set or a map.  ``target`` is its family, its table and its name."""
    script = ""
    for verb, elements in (("delete", removed), ("add", added)):
        if listed := ", ".join(elements):
            script += f"{verb} element {target} {{ {listed} }}\n"
    return script


class Stamp:
    """A checksum of a table's scripts, which is kept in that table.

    Each script deletes the previous checksum.  It therefore fails as a whole if the table is not the one that it was
    written for, such as after an administrator has restored a saved ruleset.
    """

    def __init__(self, table: str) -> None:
        """``table`` is the family and the name of a table that the first script creates."""
        self._set = f"{table} stamp"
        self._checksum: int | None = None

    def add_to(self, script: str) -> str:
        """Return the table's next script with the commands that check and replace the stamp."""
        if not script:
            return ""
        if self._checksum is None:
            script += f"add set {self._set} {{ type mark; }}\n"
        else:
            script += f"delete element {self._set} {{ {self._checksum} }}\n"
        self._checksum = zlib.crc32(script.encode())
        return f"{script}add element {self._set} {{ {self._checksum} }}\n"
