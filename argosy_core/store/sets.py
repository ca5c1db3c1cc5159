"""Sets: neighbouring keys of units, placements or states that are kept in one object.

As objects of its own, a key takes over 200 bytes beside its value.  In a set it takes the part of its name that differs
from its neighbours', and either the number of a version that it shares with them, or its part of their deflated values.
A set is only a representation: no command, read or hash depends on whether a key is in one, so each replica decides
that for itself (``argosy_core/store/packing.py``).

The states of a machine are deflated together, and only a few such sets stay inflated. Code that reads all states must
therefore do so in the order of their keys. In the order of units, it would inflate a set for each state.
"""

from __future__ import annotations

import re
import struct
import zlib
from binascii import hexlify, unhexlify
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

from .events import VERSION_BYTES
from .records import Item

Pair = tuple[bytes, Item]

#: Keys whose values contain a unit file, and all that may be in sets.
TEXT_PREFIXES: Final = (b"/_argosy/place/", b"/_argosy/units/")
SET_PREFIXES: Final = (b"/_argosy/place/", b"/_argosy/state/", b"/_argosy/units/")
#: Most keys in a set whose values are texts, and in one whose values are deflated: reading one of those inflates all.
MEMBERS_MAX = 256
DEFLATED_MEMBERS_MAX = 128
#: Longest key in a set, and longest value that is deflated.
KEY_BYTES_MAX: Final = 1024
DEFLATED_BYTES_MAX: Final = 4096
#: What a set costs beside its contents, and each reference to a text, in bytes (measured).
SET_BYTES: Final = 440
TEXT_BYTES: Final = 8
#: Sets whose values are kept inflated; one takes some 40 KB.
INFLATED_MAX: Final = 128
_SEPARATOR: Final = b"\0"
#: A version that keys share: the revisions of its creation and last change, its count, and the number of its text.
_NARROW: Final = struct.Struct("<IIIB")
_WIDE: Final = struct.Struct("<QQQB")
#: Deflated data has three parts, each with an entry for each key: a digest, the numbers of its version, and its value.
#: The digest is the hash of a unit's token, which takes less room as bytes; a mark has its place in the value.
_DIGEST_BYTES: Final = 32
_NUMBERS: Final = struct.Struct("<QQQ")
_FIXED_BYTES: Final = _DIGEST_BYTES + _NUMBERS.size
_DIGEST: Final = re.compile(rb'"token_hash":"([0-9a-f]{64})')
_MARK: Final = b"\1"


def fits(key: bytes, item: Item) -> bool:
    """Whether a key with one of :data:`SET_PREFIXES` can be in a set."""
    if item.expires or len(key) > KEY_BYTES_MAX or _SEPARATOR in key:
        return False
    value = item.value
    return key.startswith(TEXT_PREFIXES) or not (
        len(value) > DEFLATED_BYTES_MAX or _SEPARATOR in value or _MARK in value
    )


def members_max(key: bytes) -> int:
    """The most keys in the set of this one."""
    return MEMBERS_MAX if key.startswith(TEXT_PREFIXES) else DEFLATED_MEMBERS_MAX


class KeySet:
    """Keys with the same lease, in order.  It never changes, so snapshots can share it.

    Each key is ``prefix``, one of the ``names``, and ``suffix``; a separator is before and after each name.  With
    ``texts``, ``data`` has the number of each key's version among the ``rows``.  Without, it has the deflated versions.
    """

    __slots__ = ("data", "gone", "lease", "names", "newest", "prefix", "row", "rows", "suffix", "texts")

    def __init__(self, prefix: bytes, names: bytes, suffix: bytes, lease: int, items: list[Item], data: bytes) -> None:
        """``items``: the versions that its keys share; raises ``ValueError`` if they cannot be a store's."""
        self.prefix = prefix
        self.names = names
        self.suffix = suffix
        self.lease = lease
        self.data = data
        self.gone = 0  # a bit for each position whose key has left the set
        numbers: dict[bytes, int] = {}
        fields = [(item.create, item.mod, item.version, numbers.setdefault(item.value, len(numbers))) for item in items]
        self.texts: tuple[bytes, ...] = tuple(numbers)
        self.newest = max([item.mod for item in items], default=0)  # no shared version was written later
        self.row = _WIDE if any(max(row) >> 32 for row in fields) else _NARROW
        try:
            self.rows = b"".join([self.row.pack(*row) for row in fields])
        except struct.error as error:
            raise ValueError(f"a set has an impossible version: {error}") from None

    @property
    def first(self) -> bytes:
        """The lowest key that it has, or had."""
        return self.prefix + self.names[1 : self.names.index(_SEPARATOR, 1)] + self.suffix

    @property
    def last(self) -> bytes:
        """The highest key that it has, or had."""
        return self.prefix + self.names[self.names.rindex(_SEPARATOR, 0, -1) + 1 : -1] + self.suffix

    @property
    def positions(self) -> int:
        """The number of keys that it was made of."""
        return self.names.count(_SEPARATOR) - 1

    @property
    def size(self) -> int:
        """Its bytes, as counted against the quota; the values of shared versions are counted as texts."""
        own = 2 * (len(self.prefix) + len(self.suffix)) + len(self.names) + len(self.rows) + len(self.data)
        return SET_BYTES + own + TEXT_BYTES * len(self.texts)

    def shared(self, number: int) -> Item:
        """One of the versions that its keys share."""
        create, mod, version, text = self.row.unpack_from(self.rows, number * self.row.size)
        return Item(self.texts[text], create, mod, version, self.lease, 0)

    def all_shared(self) -> list[Item]:
        """All of them, in the order of their numbers."""
        texts = self.texts
        lease = self.lease
        return [Item(texts[row[3]], row[0], row[1], row[2], lease, 0) for row in self.row.iter_unpack(self.rows)]

    def position(self, key: bytes) -> int:
        """The position of a key; -1 if it is not in the set."""
        start = len(self.prefix)
        end = len(key) - len(self.suffix)
        if end < start or not key.startswith(self.prefix) or not key.endswith(self.suffix) or _SEPARATOR in key:
            return -1
        at = self.names.find(_SEPARATOR + key[start:end] + _SEPARATOR)
        if at < 0:
            return -1
        position = self.names.count(_SEPARATOR, 0, at)
        return -1 if self.gone and self.gone >> position & 1 else position

    def members(self) -> list[tuple[int, bytes]]:
        """The position of each key, and the key."""
        prefix = self.prefix
        suffix = self.suffix
        gone = self.gone
        names = self.names[1:-1].split(_SEPARATOR)
        return [(at, prefix + name + suffix) for at, name in enumerate(names) if not (gone and gone >> at & 1)]

    def _rank(self, names: list[bytes], key: bytes) -> int:
        """Return the number of positions whose keys are lower than this one."""
        low = 0
        high = len(names)
        while low < high:
            middle = (low + high) // 2
            if self.prefix + names[middle] + self.suffix < key:
                low = middle + 1
            else:
                high = middle
        return low

    def members_between(self, low: bytes, high: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the members in [low, high), without making the other keys.  An empty ``high`` is no bound."""
        names = self.names[1:-1].split(_SEPARATOR)
        gone = self.gone
        start = self._rank(names, low)
        stop = self._rank(names, high) if high else len(names)
        for at in range(start, stop):
            if not (gone and gone >> at & 1):
                yield at, self.prefix + names[at] + self.suffix

    def texts_between(self, low: bytes, high: bytes) -> set[bytes]:
        """Return the values of those members, in a set with ``texts``."""
        if self.gone:
            numbers = bytes([self.data[at] for at, _ in self.members_between(low, high)])
        else:
            names = self.names[1:-1].split(_SEPARATOR)
            stop = self._rank(names, high) if high else len(names)
            numbers = self.data[self._rank(names, low) : stop]
        return {self.shared(number).value for number in set(numbers)}

    def without(self, position: int) -> KeySet:
        """The same set without a key."""
        rest = KeySet(self.prefix, self.names, self.suffix, self.lease, [], self.data)
        rest.texts, rest.row, rest.rows, rest.newest = self.texts, self.row, self.rows, self.newest
        rest.gone = self.gone | 1 << position
        return rest


def make_set(pairs: list[Pair]) -> KeySet:
    """A set of sorted keys that :func:`fits` accepts, and that have the same directory and lease."""
    prefix = _common_start(pairs[0][0], pairs[-1][0])
    names = [key[len(prefix) :] for key, _ in pairs]
    backwards = [name[::-1] for name in names]
    suffix = _common_start(min(backwards), max(backwards))[::-1]
    joined = _SEPARATOR.join([b"", *[name.removesuffix(suffix) for name in names], b""])
    lease = pairs[0][1].lease
    if not prefix.startswith(TEXT_PREFIXES):
        return KeySet(prefix, joined, suffix, lease, [], _deflate([item for _, item in pairs]))
    numbers: dict[Item, int] = {}
    data = bytes([numbers.setdefault(item, len(numbers)) for _, item in pairs])
    return KeySet(prefix, joined, suffix, lease, list(numbers), data)


def _common_start(one: bytes, other: bytes) -> bytes:
    length = 0
    most = min(len(one), len(other))
    while length < most and one[length] == other[length]:
        length += 1
    return one[:length]


def _deflate(items: list[Item]) -> bytes:
    digests: list[bytes] = []
    values: list[bytes] = []
    for item in items:
        value = item.value
        found = _DIGEST.search(value)
        digests.append(unhexlify(found.group(1)) if found else bytes(_DIGEST_BYTES))
        values.append(value[: found.start(1)] + _MARK + value[found.end(1) :] if found else value)
    numbers = b"".join([_NUMBERS.pack(item.create, item.mod, item.version) for item in items])
    deflater = zlib.compressobj(1)
    head = deflater.compress(b"".join(digests)) + deflater.flush(
        zlib.Z_BLOCK
    )  # apart, they do not spoil the text's codes
    return head + deflater.compress(numbers + _SEPARATOR.join(values)) + deflater.flush()


class _Inflated:
    """The versions of a set whose values are deflated."""

    def __init__(self, of: KeySet) -> None:
        """Raises ``ValueError``: a snapshot's data may be anything."""
        inflater = zlib.decompressobj()
        count = of.positions
        try:
            data = inflater.decompress(of.data, count * (_FIXED_BYTES + DEFLATED_BYTES_MAX + 1))
        except zlib.error as error:
            raise ValueError(f"a set is damaged: {error}") from None
        self._digests = data[: count * _DIGEST_BYTES]
        self._numbers = data[count * _DIGEST_BYTES : count * _FIXED_BYTES]
        self._values = data[count * _FIXED_BYTES :].split(_SEPARATOR)
        if not inflater.eof or len(self._values) != count:
            raise ValueError("a set is damaged: it is incomplete or too long")

    def item(self, position: int, lease: int) -> Item:
        create, mod, version = _NUMBERS.unpack_from(self._numbers, position * _NUMBERS.size)
        digest = hexlify(self._digests[position * _DIGEST_BYTES : (position + 1) * _DIGEST_BYTES])
        return Item(self._values[position].replace(_MARK, digest), create, mod, version, lease, 0)


def _loose_weight(of: KeySet, key: bytes, item: Item) -> int:
    """What a key of a set would count outside it, without its text."""
    return len(key) + VERSION_BYTES + (0 if of.texts else len(item.value))


class Sets:
    """Sets whose ranges of keys do not overlap, in order."""

    def __init__(self) -> None:
        self._firsts: list[bytes] = []
        self._sets: list[KeySet] = []
        self._counts: list[int] = []  # of the keys in each
        self._leased: dict[int, list[bytes]] = {}  # by lease: the first keys of its sets
        self._inflated: dict[bytes, _Inflated] = {}  # by deflated data, the oldest first
        #: The number of keys in all sets.
        self.count = 0
        #: The bytes that these keys would take in addition if they were in no set.
        self.saved = 0

    def frozen(self) -> Sets:
        """The sets of this moment, for reading."""
        copy = Sets()
        copy._firsts, copy._sets, copy._counts, copy.count = self._firsts[:], self._sets[:], self._counts[:], self.count
        return copy

    def all(self) -> list[KeySet]:
        """The sets, in order; callers must not change the list."""
        return self._sets

    # -- reading ---------------------------------------------------------------------------

    def at_or_before(self, key: bytes) -> KeySet | None:
        """The last set that does not begin after a key."""
        at = bisect_right(self._firsts, key)
        return self._sets[at - 1] if at else None

    def first_after(self, key: bytes) -> bytes:
        """The key at which the next set begins; empty if there is none."""
        at = bisect_right(self._firsts, key)
        return self._firsts[at] if at < len(self._firsts) else b""

    def has(self, key: bytes) -> bool:
        """Whether a key is in a set."""
        found = self.at_or_before(key) if key.startswith(SET_PREFIXES) else None
        return found is not None and found.position(key) >= 0

    def get(self, key: bytes) -> Item | None:
        """The version of a key; None if it is in no set."""
        found = self.at_or_before(key) if key.startswith(SET_PREFIXES) else None
        if found is None:
            return None
        position = found.position(key)
        return self._item(found, position) if position >= 0 else None

    def _item(self, of: KeySet, position: int) -> Item:
        if of.texts:
            return of.shared(of.data[position])
        inflated = self._inflated.get(of.data)
        if inflated is None:
            if len(self._inflated) >= INFLATED_MAX:
                del self._inflated[next(iter(self._inflated))]
            inflated = self._inflated[of.data] = _Inflated(of)
        return inflated.item(position, of.lease)

    def pairs_of(self, one: KeySet) -> list[Pair]:
        """The keys of a set, with their versions."""
        if one.texts:
            items = one.all_shared()
            numbers = one.data
            return [(key, items[numbers[position]]) for position, key in one.members()]
        return [(key, self._item(one, position)) for position, key in one.members()]

    def may_overlap(self, low: bytes, high: bytes) -> bool:
        """False if no set has a key in [low, high); an empty ``high`` is no bound."""
        if not self.count or (high and high <= self._firsts[0]):
            return False
        at = bisect_right(self._firsts, low)
        if at and self._sets[at - 1].last >= low:
            return True
        return at < len(self._firsts) and (not high or self._firsts[at] < high)

    def _between(self, low: bytes, high: bytes) -> tuple[int, int]:
        """The first set that may have keys in [low, high), and the one after the last."""
        after = bisect_left(self._firsts, high) if high else len(self._firsts)
        return max(0, bisect_right(self._firsts, low) - 1), after

    def keys(self, low: bytes, high: bytes, reverse: bool = False) -> Iterator[bytes]:
        """The keys in [low, high), in order; the sets must not change while they are read."""
        first, after = self._between(low, high)
        for number in range(first, after):
            one = self._sets[first + after - 1 - number if reverse else number]
            if reverse:
                yield from [member[1] for member in one.members_between(low, high)][::-1]
            else:
                for _, key in one.members_between(low, high):
                    yield key

    def pairs(self, low: bytes, high: bytes, mark: bytes = b"") -> Iterator[Pair]:
        """The same, with their versions; sets are passed over if none of their shared values contains ``mark``."""
        first, after = self._between(low, high)
        unmarked: set[bytes] = set()  # a long text is searched once, not for each set
        for number in range(first, after):
            one = self._sets[number]
            if mark and one.texts and not any(text not in unmarked and mark in text for text in one.texts):
                unmarked.update(one.texts)
                continue
            for position, key in one.members_between(low, high):
                yield key, self._item(one, position)

    def has_changed(self, low: bytes, high: bytes, revision: int) -> bool:
        """Whether a key in [low, high) was written at a revision or later."""
        first, after = self._between(low, high)
        for one in self._sets[first:after]:
            if not one.texts or one.newest >= revision:
                for key, item in self.pairs_of(one):
                    if item.mod >= revision and low <= key and (not high or key < high):
                        return True
        return False

    def distinct_values(self, low: bytes, high: bytes) -> set[bytes]:
        """The values of the keys in [low, high)."""
        first, after = self._between(low, high)
        found: set[bytes] = set()
        for number in range(first, after):
            one = self._sets[number]
            if one.texts and (len(one.texts) == 1 or not one.gone) and first < number < after - 1:
                found.update(one.texts)
            elif one.texts:
                found.update(one.texts_between(low, high))
            else:
                found.update([self._item(one, position).value for position, _ in one.members_between(low, high)])
        return found

    def rank(self, key: bytes) -> int:
        """The number of keys that are lower than this one."""
        at = bisect_left(self._firsts, key) - 1
        if at < 0:
            return 0
        counts = self._counts
        one = self._sets[at]
        lower = counts[at] if one.last < key else len([member for member in one.members() if member[1] < key])
        return lower + (sum(counts[:at]) if 2 * at < len(counts) else self.count - sum(counts[at:]))

    def count_leased(self, lease: int) -> int:
        """The number of keys with a lease."""
        return sum([self._counts[bisect_left(self._firsts, first)] for first in self._leased.get(lease, [])])

    def leased(self, lease: int) -> list[KeySet]:
        """The sets with a lease."""
        return [self._sets[bisect_left(self._firsts, first)] for first in self._leased.get(lease, [])]

    # -- changing --------------------------------------------------------------------------

    def add(self, one: KeySet, pairs: list[Pair]) -> None:
        """Add a set, which has these keys; raises ``ValueError`` if it overlaps another."""
        first = one.first
        if self.may_overlap(first, one.last + _SEPARATOR):
            raise ValueError(f"the set of {first!r} overlaps another")
        at = bisect_right(self._firsts, first)
        self._firsts.insert(at, first)
        self._sets.insert(at, one)
        self._counts.insert(at, len(pairs))
        if one.lease:
            self._leased.setdefault(one.lease, []).append(first)
        self.count += len(pairs)
        self.saved += sum([_loose_weight(one, key, item) for key, item in pairs]) - one.size

    def remove(self, one: KeySet) -> list[Pair]:
        """Remove a set; returns its keys."""
        first = one.first
        pairs = self.pairs_of(one)
        at = bisect_left(self._firsts, first)
        del self._firsts[at]
        del self._sets[at]
        del self._counts[at]
        self._inflated.pop(one.data, None)
        if one.lease:
            self._leased[one.lease].remove(first)
            if not self._leased[one.lease]:
                del self._leased[one.lease]
        self.count -= len(pairs)
        self.saved -= sum([_loose_weight(one, key, item) for key, item in pairs]) - one.size
        return pairs

    def take(self, key: bytes) -> list[Pair]:
        """Take a key out of its set, if it is in one; returns all that have left, since a sparse set is dissolved."""
        at = bisect_right(self._firsts, key) - 1
        position = self._sets[at].position(key) if at >= 0 else -1
        if position < 0:
            return []
        one = self._sets[at]
        if self._counts[at] - 1 <= one.positions // 4:
            return self.remove(one)
        item = self._item(one, position)
        self._sets[at] = one.without(position)
        self._counts[at] -= 1
        self.count -= 1
        self.saved -= _loose_weight(one, key, item)
        return [(key, item)]


def check_set(one: KeySet) -> list[Pair]:
    """The keys of a set that was read from a snapshot; raises ``ValueError`` unless it could have been made here."""
    if not 0 < one.positions <= members_max(one.prefix) or not one.prefix.startswith(SET_PREFIXES):
        raise ValueError("a set has no keys, too many, or keys of another kind")
    try:
        pairs = Sets().pairs_of(one)
    except struct.error, IndexError:
        raise ValueError("a set lacks versions") from None
    keys = [key for key, _ in pairs]
    is_whole = one.names.startswith(_SEPARATOR) and one.names.endswith(_SEPARATOR)
    if not is_whole or keys != sorted(set(keys)) or bool(one.texts) != one.prefix.startswith(TEXT_PREFIXES):
        raise ValueError(f"the set of {keys[0]!r} is damaged")
    return pairs
