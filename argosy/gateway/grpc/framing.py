"""gRPC's messages and status in an HTTP/2 stream (grpc/doc/PROTOCOL-HTTP2.md)."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote

from kernel.errors import Grpc

from ..http.headers import Headers
from ..v3.convert import V3Error

#: Bytes of a message that are received at all; a longer one is refused as soon as its length is known.
RECEIVE_BYTES_MAX: Final = 2 * 1024 * 1024
#: The headers of every answer.
HEAD: Final[Headers] = [(b":status", b"200"), (b"content-type", b"application/grpc")]
#: Each message follows a flag for compression and four bytes of length.
_PREFIX_BYTES: Final = 5
_TIMEOUT: Final = re.compile(r"(\d{1,8})([HMSmun])")
_UNITS: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}


class Frames:
    """Splits the body of a request into messages."""

    def __init__(self, bytes_max: int = RECEIVE_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._first = b""  # a message that arrived alone and in one piece, as most do; with its prefix
        self._data = bytearray()  # what follows it
        self._complete = 0  # bytes of complete messages at the start of that
        #: The number of complete messages that were not taken yet.
        self.count = 0

    def feed(self, data: bytes) -> int:
        """Add bytes; returns the size of the messages that they complete.  Raises :class:`V3Error`."""
        if not self.count and not self._data and self._is_one_message(data):
            self._first = data
            self.count = 1
            return len(data)
        self._data += data
        before = at = self._complete
        while len(self._data) - at >= _PREFIX_BYTES:
            if self._data[at]:
                raise V3Error(Grpc.UNIMPLEMENTED, "compressed messages are not supported")
            size = int.from_bytes(self._data[at + 1 : at + _PREFIX_BYTES])
            if size > self._bytes_max:
                text = f"receive_bytes_max: a message has at most {self._bytes_max} bytes here, not {size}"
                raise V3Error(Grpc.RESOURCE_EXHAUSTED, text)
            if len(self._data) < at + _PREFIX_BYTES + size:
                break
            at += _PREFIX_BYTES + size
            self._complete = at
            self.count += 1
        return at - before

    def _is_one_message(self, data: bytes) -> bool:
        size = len(data) - _PREFIX_BYTES
        return 0 <= size <= self._bytes_max and data.startswith(size.to_bytes(_PREFIX_BYTES))

    def next(self) -> bytes | None:
        """Take the next complete message, if there is one."""
        if not self.count:
            return None
        self.count -= 1
        if self._first:
            first = self._first
            self._first = b""
            return first[_PREFIX_BYTES:]
        end = _PREFIX_BYTES + int.from_bytes(self._data[1:_PREFIX_BYTES])
        message = bytes(self._data[_PREFIX_BYTES:end])
        del self._data[:end]
        self._complete -= end
        return message

    @property
    def size(self) -> int:
        """Bytes that were received and not taken yet."""
        return len(self._first) + len(self._data)

    @property
    def partial(self) -> bool:
        """Whether the last message is incomplete."""
        return len(self._data) > self._complete


def framed(message: bytes) -> bytes:
    """A message with its prefix: no compression, and its length."""
    return b"\0" + len(message).to_bytes(4) + message


def trailers(code: int, text: str = "") -> Headers:
    """The status of a call."""
    out = [(b"grpc-status", b"%d" % code)]
    if text:
        encoded = quote(text, safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~", errors="replace")
        out.append((b"grpc-message", encoded.encode()))
    return out


def timeout_s(header: bytes) -> float | None:
    """The seconds in a ``grpc-timeout`` header; None if it is invalid."""
    found = _TIMEOUT.fullmatch(header.decode("latin-1"))
    return None if found is None else int(found[1]) * _UNITS[found[2]]
