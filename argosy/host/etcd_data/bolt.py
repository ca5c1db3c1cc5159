"""Reads the buckets of a bbolt file, the B+tree in which etcd keeps its state.  Pure.

The file is untrusted: every offset is checked, and no byte belongs to two pages or two entries, so the work is linear.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

_MAGIC = struct.pack("<II", 0xED0CDAED, 2)
#: id, kind, number of entries, further pages that it covers
_PAGE = struct.Struct("<QHHI")
#: after magic and version: page size, root page, number of pages, transaction, checksum
_META = struct.Struct("<8xI4xQ8x8xQQQ")
#: flags, offset of the key from the entry, size of the key, size of the value
_LEAF_ENTRY = struct.Struct("<IIII")
#: offset of the key, its size, the page below
_BRANCH_ENTRY = struct.Struct("<8xQ")
#: the root page of a bucket, or 0 if its only page follows
_BUCKET = struct.Struct("<Q8x")
_BRANCH = 1
_LEAF = 2
_IS_BUCKET = 1


class DamagedError(ValueError):
    """A file of etcd that cannot be imported; the text says what is wrong, and where."""


def is_bolt(data: bytes) -> bool:
    """Whether a file begins like a bbolt file."""
    return data.startswith(_MAGIC, _PAGE.size)


def _fnv1a(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = ((value ^ byte) * 0x100000001B3) % 2**64
    return value


class Bolt:
    """The state after a file's last transaction.  All methods raise :class:`DamagedError`."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        first = self._meta(0)
        self._page_bytes = first[0]
        _, root, self._pages, _ = max(first, self._meta(self._page_bytes), key=lambda meta: meta[3])
        if self._pages * self._page_bytes > len(data):
            raise DamagedError(f"it is truncated: {len(data)} of {self._pages * self._page_bytes} bytes are there")
        self._seen: set[int] = set()
        self._buckets = {name: span for name, span, is_bucket in self._entries(self._page(root)) if is_bucket}

    def __contains__(self, bucket: bytes) -> bool:
        return bucket in self._buckets

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The keys and values of a bucket, in order; nothing if it does not exist.  A bucket is read only once."""
        span = self._buckets.get(bucket)
        if span is None:
            return
        (root,) = self._unpack(_BUCKET, span.start, span.stop)
        for key, value, _ in self._entries(self._page(root) if root else span[_BUCKET.size :]):
            yield key, self._data[value.start : value.stop]

    def _unpack(self, layout: struct.Struct, at: int, end: int) -> tuple[int, ...]:
        if at + layout.size > end:
            raise DamagedError(f"it is truncated or damaged at offset {at}")
        return layout.unpack_from(self._data, at)

    def _meta(self, page: int) -> tuple[int, ...]:
        at = page + _PAGE.size
        *meta, checksum = self._unpack(_META, at, len(self._data))
        if _fnv1a(self._data[at : at + _META.size - 8]) != checksum or meta[0] < 512:
            raise DamagedError(f"the meta page at offset {page} is damaged")
        return tuple(meta)

    def _page(self, number: int) -> range:
        """The offsets of a page."""
        if not 2 <= number < self._pages:
            raise DamagedError(f"it refers to page {number}, and has {self._pages}")
        start = number * self._page_bytes
        said, _, _, more = _PAGE.unpack_from(self._data, start)
        covered = range(number, number + more + 1)
        if said != number or covered.stop > self._pages or not self._seen.isdisjoint(covered):
            raise DamagedError(f"the page at offset {start} is damaged")
        self._seen.update(covered)
        return range(start, covered.stop * self._page_bytes)

    def _entries(self, root: range) -> Iterator[tuple[bytes, range, bool]]:
        """(key, offsets of the value, whether it is a bucket) of the tree below a page."""
        waiting = [root]
        last = b""
        while waiting:
            page = waiting.pop()
            _, kind, count, _ = self._unpack(_PAGE, page.start, page.stop)
            first = page.start + _PAGE.size
            entries = range(first, first + count * _LEAF_ENTRY.size, _LEAF_ENTRY.size)
            if kind not in (_BRANCH, _LEAF) or entries.stop > page.stop:
                raise DamagedError(f"the page at offset {page.start} is damaged")
            if kind == _BRANCH:
                waiting += [self._page(_BRANCH_ENTRY.unpack_from(self._data, at)[0]) for at in reversed(entries)]
                continue
            end = entries.stop
            for at in entries:
                flags, offset, key_bytes, value_bytes = _LEAF_ENTRY.unpack_from(self._data, at)
                value = range(end + key_bytes, end + key_bytes + value_bytes)
                if at + offset != end or value.stop > page.stop or (key := self._data[end : value.start]) <= last:
                    raise DamagedError(f"the entry at offset {at} is damaged")
                yield key, value, bool(flags & _IS_BUCKET)
                last = key
                end = value.stop
