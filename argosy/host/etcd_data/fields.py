"""Reads the protobuf messages in etcd's files by the numbers of their fields, without generated code."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from .bolt import DamagedError


class Fields:
    """One message; a field that is missing has its zero value.  The constructor raises :class:`DamagedError`."""

    def __init__(self, data: bytes, what: str) -> None:
        """``what`` names the message in the error."""
        try:
            message = Empty.FromString(data)
        except DecodeError:
            raise DamagedError(f"{what} is damaged") from None
        self._fields: list[tuple[int, object]] = [(one.field_number, one.data) for one in UnknownFieldSet(message)]

    def numbers(self) -> set[int]:
        """The fields that it has."""
        return {number for number, _ in self._fields}

    def each(self, number: int) -> list[bytes]:
        """The items of a repeated field of bytes, strings or messages."""
        return [value for found, value in self._fields if found == number and isinstance(value, bytes)]

    def data(self, number: int) -> bytes:
        """A field of bytes, a string or a message."""
        values = self.each(number)
        return values[-1] if values else b""

    def integer(self, number: int) -> int:
        """A field of type ``int64``."""
        values = [value for found, value in self._fields if found == number and isinstance(value, int)]
        return (values[-1] + 2**63) % 2**64 - 2**63 if values else 0
