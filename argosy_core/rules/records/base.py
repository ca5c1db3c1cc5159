"""The base class of stored records, and their encoding."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Self

import msgspec


class Record(msgspec.Struct, frozen=True):
    """A stored value; equal records have equal bytes."""

    @classmethod
    def load(cls, value: bytes) -> Self:
        """The reverse of :meth:`dump`; raises ``msgspec.DecodeError`` for an invalid value."""
        return msgspec.json.decode(value, type=cls)

    def dump(self) -> bytes:
        """The stored form."""
        return msgspec.json.encode(self, order="sorted")


def dump_list(records: Sequence[Record]) -> bytes:
    """The stored form of a list of records."""
    return msgspec.json.encode(records, order="sorted")
