"""Encodes an answer with many keys piece by piece, as JSON or as protobuf.

The result is the same message as if it were encoded at once.  A gRPC message begins with its length, and so does each
message within it, so the size of all keys is computed before the first one is encoded.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any

from argosy_core.store.kv import Pair
from argosy_core.store.store import Item

from ..grpc.protobuf import CLASSES, from_document
from ..large_reads import PIECE_BYTES
from ..v2.convert import dumps
from .convert import pair_answer
from .messages import MESSAGES, Many


class Run:
    """Keys that are encoded together.  Two lists take a quarter of the memory of a list of pairs."""

    def __init__(self) -> None:
        self.keys: list[bytes] = []
        self.items: list[Item] = []
        self.size = 0  # in protobuf


class Pairs:
    """Stands for a list of ``KeyValue`` in a document."""

    def __init__(self, given: list[Pair], keys_only: bool) -> None:
        #: Pairs that have yet to be added.
        self.given = given
        self.keys_only = keys_only
        self.runs: deque[Run] = deque()
        self.count = 0
        self.size = 0

    def add(self, pairs: list[Pair]) -> int:
        """Append pairs; returns their size in protobuf."""
        before = self.size
        run: Run | None = None
        for key, item in pairs:
            if run is None or run.size >= PIECE_BYTES:
                run = Run()
                self.runs.append(run)
            size = _delimited(_key_value_bytes(key, item, self.keys_only))
            run.keys.append(key)
            run.items.append(item)
            run.size += size
            self.size += size
        self.count += len(pairs)
        return self.size - before


def _varint_bytes(number: int) -> int:
    return 1 if number < 128 else (number.bit_length() + 6) // 7


def _delimited(size: int) -> int:
    """The size of a field whose content has this size: its tag, the length, and the content."""
    return 1 + _varint_bytes(size) + size


def _key_value_bytes(key: bytes, item: Item, keys_only: bool) -> int:
    """Fields that are zero are left out; revisions and versions never are."""
    size = 3 + _varint_bytes(item.create) + _varint_bytes(item.mod) + _varint_bytes(item.version)
    if key:
        size += _delimited(len(key))
    if item.value and not keys_only:
        size += _delimited(len(item.value))
    return size + 1 + _varint_bytes(item.lease) if item.lease else size


def pairs_in(value: Any) -> list[Pairs]:
    """The lists of keys in a document, in order."""
    if isinstance(value, Pairs):
        return [value]
    children = list(value.values()) if type(value) is dict else value if type(value) is list else []
    return [pairs for child in children for pairs in pairs_in(child)]


# -- JSON ------------------------------------------------------------------------------------------


def json_pieces(value: Any) -> Iterator[tuple[bytes, int]]:
    """The parts of a document, each with the size of the run that it uses up."""
    if isinstance(value, Pairs):
        separator = b"["
        while value.runs:
            run = value.runs.popleft()
            spelled = [pair_answer(key, item, value.keys_only) for key, item in zip(run.keys, run.items, strict=True)]
            yield separator + dumps(spelled)[1 : -len(b"]\n")], run.size
            separator = b","
        yield b"]", 0
    elif not pairs_in(value):
        yield dumps(value)[:-1], 0
    elif type(value) is list:
        for position, entry in enumerate(value):
            yield b"," if position else b"[", 0
            yield from json_pieces(entry)
        yield b"]", 0
    else:
        for position, (name, field) in enumerate(value.items()):
            yield b'%b"%b":' % (b"," if position else b"{", name.encode()), 0
            yield from json_pieces(field)
        yield b"}", 0


# -- protobuf --------------------------------------------------------------------------------------


class _Field:
    """A repeated field of a message."""

    def __init__(self, message: str, name: str, pairs: Pairs) -> None:
        self.message = message
        self.name = name
        self.pairs = pairs

    def encode(self, run: Run) -> bytes:
        keys_only = self.pairs.keys_only
        spelled = [pair_answer(key, item, keys_only, dict) for key, item in zip(run.keys, run.items, strict=True)]
        data: bytes = CLASSES[self.message](**{self.name: spelled}).SerializeToString()
        assert len(data) == run.size
        return data


def grpc_pieces(message: str, document: dict[str, Any]) -> Iterator[tuple[bytes, int]]:
    """The same for a message of gRPC, with its prefix."""
    parts = _parts(message, document)
    yield b"\0" + _size(parts).to_bytes(4), 0
    for part in parts:
        if isinstance(part, bytes):
            yield part, 0
            continue
        while part.pairs.runs:
            run = part.pairs.runs.popleft()
            yield part.encode(run), run.size


def _parts(message: str, document: dict[str, Any]) -> list[bytes | _Field]:
    """In protobuf, the concatenated fields of a message are that message."""
    large = [name for name, value in document.items() if pairs_in(value)]
    small = {name: value for name, value in document.items() if name not in large}
    parts: list[bytes | _Field] = [from_document(message, small).SerializeToString()]
    for name in large:
        value = document[name]
        (number, kind) = MESSAGES[message][name]
        if isinstance(value, Pairs):
            parts.append(_Field(message, name, value))
            continue
        for entry in value if isinstance(kind, Many) else [value]:
            inner = _parts(str(kind.of if isinstance(kind, Many) else kind), entry)
            parts += [_varint(number << 3 | 2) + _varint(_size(inner)), *inner]
    return parts


def _size(parts: list[bytes | _Field]) -> int:
    return sum(len(part) if isinstance(part, bytes) else part.pairs.size for part in parts)


def _varint(number: int) -> bytes:
    groups = [number >> shift & 127 for shift in range(0, 7 * _varint_bytes(number), 7)]
    return bytes([group | 128 for group in groups[:-1]] + groups[-1:])
