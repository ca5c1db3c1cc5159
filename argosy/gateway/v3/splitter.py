"""Splits a request body that arrives in pieces into JSON documents."""

from __future__ import annotations

import re

from kernel.errors import Grpc

from .convert import REQUEST_BYTES_MAX, V3Error
from .encoding import JSON_DEPTH_MAX, BadMessage

#: Bytes of one document of an open body.
DOCUMENT_BYTES_MAX = REQUEST_BYTES_MAX
_BLANK = re.compile(rb"[ \t\r\n]*")
_OUTSIDE_STRING = re.compile(rb'["{}\[\]]')
_INSIDE_STRING = re.compile(rb'["\\]')


class Splitter:
    """Splits bytes into JSON documents, each an object or null, and reads every byte once."""

    def __init__(self) -> None:
        self.data = bytearray()  # documents that were not taken yet
        self._seen = 0
        self._depth = 0
        self._in_string = False

    def feed(self, data: bytes) -> None:
        """More bytes."""
        self.data += data

    def next(self) -> bytes | None:
        """The next document, None until it is complete; raises :class:`BadMessage` and :class:`V3Error`."""
        data = self.data
        if not self._depth:
            blank = _BLANK.match(data)
            del data[: blank.end() if blank else 0]
            if not data.startswith(b"{"):
                return self._null()
        while (found := (_INSIDE_STRING if self._in_string else _OUTSIDE_STRING).search(data, self._seen)) is not None:
            self._seen = found.end()
            self._step(bytes(data[found.start() : found.end()]))
            if not self._depth:
                return self._cut(self._seen)
        self._seen = max(self._seen, len(data))
        self._check(len(data))
        return None

    def _step(self, sign: bytes) -> None:
        if sign == b'"':
            self._in_string = not self._in_string
        elif sign == b"\\":
            self._seen += 1  # skip the escaped character
        elif sign in (b"{", b"["):
            self._depth += 1
            if self._depth > JSON_DEPTH_MAX:
                raise BadMessage(f"the message nests deeper than {JSON_DEPTH_MAX}")
        else:
            self._depth -= 1

    def _null(self) -> bytes | None:
        start = bytes(self.data[:4])
        if not b"null".startswith(start):
            raise BadMessage(f"the body is not JSON objects: {start!r}")
        return self._cut(4) if len(start) == 4 else None

    def _cut(self, size: int) -> bytes:
        self._check(size)
        document = bytes(self.data[:size])
        del self.data[:size]
        self._seen = 0
        return document

    def _check(self, size: int) -> None:
        if size > DOCUMENT_BYTES_MAX:
            text = f"etcdserver: request is too large: document_bytes_max is {DOCUMENT_BYTES_MAX} bytes"
            raise V3Error(Grpc.RESOURCE_EXHAUSTED, text)

    @property
    def partial(self) -> bool:
        """Whether a document has begun."""
        return bool(self.data)
