"""Header blocks of HTTP/2: HPACK (RFC 7541), and what the headers of a request must be (RFC 9113, section 8).

Clients of gRPC send nearly the same headers with each call.  A block that refers to nothing but known headers is
looked up as a whole; where one header differs, such as the deadline, only that one is decoded and checked.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final, NamedTuple

from hpack import HPACKError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from .frames import Code, Http2Error

Headers = list[tuple[bytes, bytes]]

#: Bytes of the headers of one request.
HEADERS_BYTES_MAX: Final = 64 * 1024
#: A dynamic table size update to 0 (RFC 7541, section 6.3), which is within every limit that a client can set.
NO_TABLE: Final = b"\x20"
#: What each header counts besides its name and value (RFC 9113, section 6.5.2).
_FIELD_BYTES: Final = 32
#: Blocks that are remembered of one connection, and the bytes of each.
_KNOWN_MAX: Final = 8
_KNOWN_BYTES_MAX: Final = 64
_TABLE_BYTES_MAX: Final = HeaderTable.DEFAULT_SIZE
#: The name of a field, with a colon before it if it is a pseudo-header, and its value.
_NAME: Final = re.compile(rb":?[!-9;-@\[-~]+")
_VALUE: Final = re.compile(rb"(?:[^\0\n\r\t ](?:[^\0\n\r]*[^\0\n\r\t ])?)?")
_OF_CONNECTION: Final = frozenset({b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade"})
_PSEUDO: Final = frozenset({b":method", b":scheme", b":path", b":authority"})


class Head(NamedTuple):
    """The headers of one request; read only, because requests with the same headers share them."""

    fields: dict[bytes, bytes]
    entries: int
    size: int


class HeaderDecoder:
    """Reads the blocks of one connection, in order."""

    def __init__(self) -> None:
        self._table = HeaderTable()
        self._has_changed = False  # the table, by the last block
        self._size = 0  # of the headers in it
        self._known: dict[bytes, Head] = {}  # as long as the table stays as it is

    def request(self, block: bytes) -> Head:
        """The headers of a request; raises :class:`Http2Error`."""
        head = self._known.get(block)
        if head is None:
            fields = self.fields(block)
            head = Head(_checked(fields), len(fields), self._size)
            if not self._has_changed and len(self._known) < _KNOWN_MAX and len(block) <= _KNOWN_BYTES_MAX:
                self._known[block] = head
        return head

    def fields(self, block: bytes) -> Headers:
        """The headers of a block; raises :class:`Http2Error`."""
        try:
            fields = self._fields(block)
        except (HPACKError, IndexError) as error:
            raise Http2Error(Code.COMPRESSION_ERROR, f"the headers cannot be read: {error}") from None
        if self._has_changed:  # trailers may change the table, too
            self._known.clear()
        return fields

    def _fields(self, block: bytes) -> Headers:
        out: Headers = []
        at = size = 0
        self._has_changed = False
        while at < len(block):
            first = block[at]
            if first & 0x80:
                index, at = (first & 0x7F, at + 1) if first < 0xFF else _integer(block, at, 0x7F)
                field = self._table.get_by_index(index)
            elif first & 0x40:
                field, at = self._literal(block, at, 0x3F)
                self._table.add(*field)
                self._has_changed = True
            elif first & 0x20:
                at = self._resize(block, at, bool(out))
                continue
            else:
                field, at = self._literal(block, at, 0x0F)
            size += len(field[0]) + len(field[1]) + _FIELD_BYTES
            if size > HEADERS_BYTES_MAX:
                raise Http2Error(Code.ENHANCE_YOUR_CALM, f"headers_bytes_max: {HEADERS_BYTES_MAX} bytes of headers")
            out.append(field)
        self._size = size
        return out

    def _literal(self, block: bytes, at: int, most: int) -> tuple[tuple[bytes, bytes], int]:
        """A header whose value is here, and perhaps its name; what is in the table was checked on its way there."""
        index, at = _integer(block, at, most)
        if index:
            name = self._table.get_by_index(index)[0]
        else:
            name, at = _string(block, at)
            if _NAME.fullmatch(name) is None:
                raise Http2Error(Code.PROTOCOL_ERROR, f"invalid header name {name[:80]!r}")
        value, at = _string(block, at)
        if _VALUE.fullmatch(value) is None:
            raise Http2Error(Code.PROTOCOL_ERROR, f"invalid header value {value[:80]!r}")
        return (name, value), at

    def _resize(self, block: bytes, at: int, is_late: bool) -> int:
        size, at = _integer(block, at, 0x1F)
        if is_late or size > _TABLE_BYTES_MAX:
            raise Http2Error(Code.COMPRESSION_ERROR, "invalid dynamic table size update")
        self._table.maxsize = size
        self._has_changed = True
        return at


def _integer(block: bytes, at: int, most: int) -> tuple[int, int]:
    """A number that begins in the last bits of a byte (section 5.1), and where it ends."""
    number = block[at] & most
    at += 1
    if number < most:
        return number, at
    for shift in (0, 7, 14, 21):
        byte = block[at]
        at += 1
        number += (byte & 0x7F) << shift
        if byte < 0x80:
            return number, at
    raise Http2Error(Code.COMPRESSION_ERROR, "a number in the headers is too large")


def _string(block: bytes, at: int) -> tuple[bytes, int]:
    """A string (section 5.2), and where it ends."""
    is_huffman = block[at] & 0x80
    size, at = _integer(block, at, 0x7F)
    end = at + size
    if end > len(block):
        raise Http2Error(Code.COMPRESSION_ERROR, "the headers end within a string")
    text = block[at:end]
    return (decode_huffman(text) if is_huffman else text), end


def _checked(headers: Headers) -> dict[bytes, bytes]:
    """The headers of a request by their names; raises :class:`Http2Error`."""
    fields = dict(headers)
    pseudo = 0
    for at, (name, _) in enumerate(headers):
        if name.startswith(b":"):
            if at != pseudo or name not in _PSEUDO:
                raise Http2Error(Code.PROTOCOL_ERROR, f"{name!r} is not allowed here")
            pseudo += 1
        elif name in _OF_CONNECTION:
            raise Http2Error(Code.PROTOCOL_ERROR, f"HTTP/2 does not allow {name!r}")
    if pseudo != sum(name in fields for name in _PSEUDO):
        raise Http2Error(Code.PROTOCOL_ERROR, "a pseudo-header is given twice")
    is_connect = fields.get(b":method") == b"CONNECT"
    if b":method" not in fields or is_connect == (b":scheme" in fields) or is_connect == bool(fields.get(b":path")):
        raise Http2Error(Code.PROTOCOL_ERROR, "a request must have a method, a scheme and a path")
    hosts = {value for name, value in headers if name in (b":authority", b"host")}
    if len(hosts) != 1:
        raise Http2Error(Code.PROTOCOL_ERROR, "a request must name exactly one host")
    if fields.get(b"te", b"trailers").lower() != b"trailers":
        raise Http2Error(Code.PROTOCOL_ERROR, "te can only be trailers")
    return fields


class FixedHeaders:
    """Headers that many answers have, encoded once."""

    def __init__(self, fields: Headers) -> None:
        self.fields = fields
        self.block = encode(fields)


def encode(headers: Headers) -> bytes:
    """A block that does not depend on the connection: its headers enter no table."""
    return _encode(tuple(headers))


@lru_cache(maxsize=64)  # most answers have the same headers
def _encode(headers: tuple[tuple[bytes, bytes], ...]) -> bytes:
    out = bytearray()
    for name, value in headers:
        out.append(0)
        out += _length(len(name))
        out += name
        out += _length(len(value))
        out += value
    return bytes(out)


def _length(size: int) -> bytes:
    if size < 0x7F:
        return bytes((size,))
    size -= 0x7F
    out = bytearray((0x7F,))
    while size >= 0x80:
        out.append(size & 0x7F | 0x80)
        size >>= 7
    out.append(size)
    return bytes(out)
