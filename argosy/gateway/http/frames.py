"""The frames of HTTP/2 as bytes (RFC 9113, sections 4 to 7)."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final

#: How every HTTP/2 connection begins (section 3.4).
PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#: Types of frames.
DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9
#: Flags of frames; ACK is of SETTINGS and PING.
END_STREAM: Final = 1
ACK: Final = 1
END_HEADERS: Final = 4
PADDED: Final = 8
WITH_PRIORITY: Final = 32
#: Settings that matter here.
HEADER_TABLE_SIZE: Final = 1
ENABLE_PUSH: Final = 2
MAX_CONCURRENT_STREAMS: Final = 3
INITIAL_WINDOW_SIZE: Final = 4
MAX_FRAME_SIZE: Final = 5
MAX_HEADER_LIST_SIZE: Final = 6
#: Bytes before the payload of a frame, and of the largest payload unless its receiver has said otherwise.
HEAD_BYTES: Final = 9
PAYLOAD_BYTES_MAX: Final = 16_384
#: Bytes that may be sent before a window grows, and how large a window may be.
WINDOW: Final = 65_535
WINDOW_MAX: Final = 2**31 - 1
#: Payloads with this size only.
_SIZES: Final = {PRIORITY: 5, RST_STREAM: 4, PING: 8, WINDOW_UPDATE: 4}
#: The size and the type share four bytes.
_HEAD: Final = struct.Struct(">IBI")
_SETTING: Final = struct.Struct(">HI")


class Code(IntEnum):
    """Why a stream or a connection ends (section 7)."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    FLOW_CONTROL_ERROR = 3
    SETTINGS_TIMEOUT = 4
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    CONNECT_ERROR = 10
    ENHANCE_YOUR_CALM = 11
    INADEQUATE_SECURITY = 12
    HTTP_1_1_REQUIRED = 13


class Http2Error(Exception):
    """The client broke a rule, and its connection ends with this code."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """One frame."""
    return _HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


def head_at(data: bytes, at: int) -> tuple[int, int, int, int]:
    """(bytes of the payload, type, flags, stream) of the frame that begins there; raises :class:`Http2Error`."""
    size_and_kind, flags, stream = _HEAD.unpack_from(data, at)
    size = size_and_kind >> 8
    kind = size_and_kind & 0xFF
    if size > PAYLOAD_BYTES_MAX or _SIZES.get(kind, size) != size:
        raise Http2Error(Code.FRAME_SIZE_ERROR, f"a frame of type {kind} with {size} bytes")
    return size, kind, flags, stream & 0x7FFF_FFFF


def header_frames(stream: int, block: bytes, end: bool, size_max: int) -> bytes:
    """A header block, in as many frames as it takes."""
    flags = END_STREAM if end else 0
    if len(block) <= size_max:
        return frame(HEADERS, flags | END_HEADERS, stream, block)
    out = [frame(HEADERS, flags, stream, block[:size_max])]
    for at in range(size_max, len(block), size_max):
        is_last = at + size_max >= len(block)
        out.append(frame(CONTINUATION, END_HEADERS if is_last else 0, stream, block[at : at + size_max]))
    return b"".join(out)


def whole_answer(stream: int, headers: bytes, body: bytes, trailers: bytes) -> bytes:
    """The three frames of an answer whose header blocks and body each fit into one."""
    first = _HEAD.pack(len(headers) << 8 | HEADERS, END_HEADERS, stream)
    second = _HEAD.pack(len(body) << 8 | DATA, 0, stream)
    third = _HEAD.pack(len(trailers) << 8 | HEADERS, END_HEADERS | END_STREAM, stream)
    return b"".join([first, headers, second, body, third, trailers])


def unpadded(flags: int, payload: bytes) -> bytes:
    """The payload of DATA or HEADERS without its padding; raises :class:`Http2Error`."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise Http2Error(Code.PROTOCOL_ERROR, "padding longer than the payload")
    return payload[1 : len(payload) - payload[0]]


def settings(values: dict[int, int]) -> bytes:
    """A frame with settings."""
    return frame(SETTINGS, 0, 0, b"".join(_SETTING.pack(name, value) for name, value in values.items()))


def read_settings(payload: bytes) -> dict[int, int]:
    """Settings by their numbers, the last value of each; raises :class:`Http2Error`."""
    if len(payload) % _SETTING.size:
        raise Http2Error(Code.FRAME_SIZE_ERROR, "truncated settings")
    given = dict(_SETTING.iter_unpack(payload))
    if given.get(INITIAL_WINDOW_SIZE, 0) > WINDOW_MAX:
        raise Http2Error(Code.FLOW_CONTROL_ERROR, "a window that is too large")
    if given.get(ENABLE_PUSH, 0) > 1 or not 2**14 <= given.get(MAX_FRAME_SIZE, 2**14) < 2**24:
        raise Http2Error(Code.PROTOCOL_ERROR, "a setting with an invalid value")
    return given
