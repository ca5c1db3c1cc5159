"""HTTP/2 for gRPC (RFC 9113): reads and writes the frames of a connection, and each stream gets a handler.

What a client may make this hold is bounded: streams, headers, what was not taken yet, and what it
does not read.  So is the work for frames without a request, and what is done in one turn of the
loop.  Everything of one turn leaves in one write.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from time import monotonic
from typing import Final

from . import frames
from .caller import Caller, client_of
from .clients import Clients
from .frames import Code, Http2Error, frame
from .headers import HEADERS_BYTES_MAX, NO_TABLE, FixedHeaders, HeaderDecoder, Headers, encode
from .stream import (
    NO_HANDLER,
    STREAM_BYTES,
    STREAM_WINDOW,
    WAITING_BYTES_FULL,
    WAITING_BYTES_MAX,
    Link,
    Stream,
    too_slow,
)

#: Streams that a client may have open on one connection.
STREAMS_MAX: Final = 10_000
#: Headers of one request: each takes some 200 bytes besides its own.
HEADERS_MAX: Final = 200
#: Bytes that a client may send on all streams before they are taken.
CONNECTION_WINDOW: Final = 16 * 1024 * 1024
#: Bytes that are taken before a window update: a part of the window, so that there is always room for a message.
STREAM_TAKEN = STREAM_WINDOW // 4
CONNECTION_TAKEN = CONNECTION_WINDOW // 4
#: Seconds in which a client may read the last bytes of a closed connection, and the reason for a protocol error.
LEAVE_S_MAX = 10.0
LINGER_S_MAX = 2.0
#: Credit of a connection for frames without a request: its maximum, its gain per second, and per message or so many
#: bytes that are sent.  Beyond it the connection is closed with ENHANCE_YOUR_CALM.
CREDIT_MAX = 4000.0
CREDIT_PER_S = 400.0
CREDIT_PER_MESSAGE = 4.0
MESSAGE_BYTES = 1024
#: What a stream costs that the client resets: 1000 at once, and 100 a second (CVE-2023-44487).
RESET_COST: Final = 4.0
#: What SETTINGS cost for each open stream, whose window they may change.
SETTINGS_COST_PER_STREAM: Final = 0.1
#: Frames that are read in one turn of the loop, where so many bytes of headers count as one more.
FRAMES_PER_TURN = 100
HEADER_BYTES_PER_FRAME = 64
#: Frames that are read, and streams that are canceled, in a turn however long that takes.
FRAMES_MIN: Final = 8
#: The shortest gRPC message: DATA that carry less are not worth a frame.
_DATA_BYTES_MIN: Final = 5
_SETTINGS: Final = {
    frames.MAX_CONCURRENT_STREAMS: STREAMS_MAX,
    frames.INITIAL_WINDOW_SIZE: STREAM_WINDOW,
    frames.MAX_HEADER_LIST_SIZE: HEADERS_BYTES_MAX,
}


class Http2(Link):
    """One connection, taken over from HTTP/1.1 when its first bytes were the preface."""

    def __init__(
        self, transport: asyncio.Transport, caller: Caller, serve: Callable[[Stream], None], clients: Clients
    ) -> None:
        """``serve`` gives a new stream its handler, before anything else."""
        super().__init__(caller, caller.placed.service if caller.placed else client_of(transport), clients.bytes)
        self._transport = transport
        self._serve = serve
        self._clients = clients
        self._unfinished = clients.unfinished
        self._idle = clients.idle
        self._backlog = clients.backlog
        self._is_lost = False
        self._loop = asyncio.get_running_loop()
        self._unread = b""  # frames that wait for another turn, or for their end
        self._is_behind = False  # the client reads more slowly than it is answered
        self._counted = 0  # bytes counted in the server's budget, besides those of streams
        self._resting = False
        self._refused = False
        self._credit, self._credit_at = CREDIT_MAX, self._loop.time()
        self._left_in_turn = 0  # frames
        self._decoder = HeaderDecoder()
        self._owes_table_size = False  # the next header block must begin with it (RFC 9113, section 4.3.1)
        self._head = bytearray()  # of a request whose headers continue in another frame
        self._head_of = self._head_flags = self._head_bytes = 0  # its stream and flags, and what its frames take
        self._last = 0  # the newest stream of the client
        self._streams: dict[int, Stream] = {}
        self._new: list[Stream] = []  # of this turn
        self._behind: OrderedDict[int, Stream] = OrderedDict()  # wait for the connection's window or the socket
        # as of a stream
        self._room = CONNECTION_WINDOW
        self._unannounced = 0
        self._window = self._first_window = frames.WINDOW  # of the connection, and of a new stream
        self._payload_max = frames.PAYLOAD_BYTES_MAX
        self._out: list[bytes] = []  # frames of this turn
        self._flushing = False
        self._pending = 0  # bytes of bodies since the last flush
        self._idle.begin(self, self._loop.time())
        grown = (CONNECTION_WINDOW - frames.WINDOW).to_bytes(4)
        self._send(frames.settings(_SETTINGS) + frame(frames.WINDOW_UPDATE, 0, 0, grown))

    # -- asyncio -----------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        """Frames of the client, after the preface."""
        if self._refused:
            return
        self._unread = self._unread + data if self._unread else data
        if self._resting:
            return
        if self._clients.reads.admits():
            self._read()
        else:
            self._clients.reads.wait(self._read)
            self._rest(True)

    def _read(self) -> None:
        """Take a turn's share of whole frames; the socket waits while there are more."""
        if self._refused or self._transport.is_closing():
            return
        now = self._loop.time()
        self._credit = min(CREDIT_MAX, self._credit + (now - self._credit_at) * CREDIT_PER_S)
        self._credit_at = now
        self._left_in_turn = FRAMES_PER_TURN
        try:
            is_more = self._take_frames()
        except Http2Error as error:
            self._refuse(error.code)
            return
        for stream in self._new:
            if not (stream.is_whole or stream.stays_open or stream.closed):
                self._unfinished.begin(stream, now)
        self._new.clear()
        if is_more:
            self._backlog.add(self._read)
        self._rest(is_more)

    def _take_frames(self) -> bool:
        """Whether there is another one for the next turn."""
        data = self._unread
        at = 0
        until = self._backlog.deadline()
        while len(data) - at >= frames.HEAD_BYTES:
            size, kind, flags, number = frames.head_at(data, at)
            end = at + frames.HEAD_BYTES + size
            if end > len(data):
                break
            if self._left_in_turn <= 0 or (self._left_in_turn <= FRAMES_PER_TURN - FRAMES_MIN and monotonic() >= until):
                self._unread = data[at:]
                return True
            self._left_in_turn -= 1
            self._take(kind, flags, number, data[at + frames.HEAD_BYTES : end])
            if self._credit < 0:
                raise Http2Error(Code.ENHANCE_YOUR_CALM, "too many frames without a request")
            at = end
        self._unread = data[at:]
        return False

    def _rest(self, is_more: bool) -> None:
        """Pause reading while frames wait for another turn of the event loop."""
        if is_more and not self._resting:
            self._transport.pause_reading()
        elif self._resting and not is_more:
            self._transport.resume_reading()
        self._resting = is_more
        self._count()

    def _count(self) -> None:
        """Report the bytes that this connection buffers in addition to those of its streams."""
        if self._is_lost:
            return
        unsent = self._transport.get_write_buffer_size() if self._is_behind else 0
        stays = self._head_bytes + unsent  # until the client continues
        kept = len(self._unread) + stays
        if kept != self._counted:
            self.bytes.add(self.client, kept - self._counted)
            self._counted = kept
        if stays and self.bytes.is_spent(self.client, stays):
            self.bytes.cut_off(self.client)
            self._loop.call_soon(self._transport.abort)

    def _refuse(self, code: int) -> None:
        """Send the reason, and discard further input; closing now could reset the connection and lose the reason."""
        self._send_goaway(code)
        self._refused = True
        self._unread = b""
        self._head_bytes = 0
        self._new.clear()
        self._cancel(list(self._streams.values())[::-1])
        if self._transport.is_closing():
            return
        if self._resting:
            self._transport.resume_reading()
        self._transport.write_eof()
        self._loop.call_later(LINGER_S_MAX, self.close)

    def _cancel(self, streams: list[Stream]) -> None:
        """End streams, from the last one on; thousands take several turns."""
        until = self._backlog.deadline()
        later = len(streams) - FRAMES_MIN
        while streams and (len(streams) > later or monotonic() < until):
            self._forget(streams.pop())
        if streams:
            self._backlog.add(partial(self._cancel, streams))

    def _send_goaway(self, code: int) -> None:
        self._out.append(frame(frames.GOAWAY, 0, 0, self._last.to_bytes(4) + code.to_bytes(4)))
        self.flush()

    def pause_writing(self) -> None:
        """The client does not read its answers."""
        self._is_behind = True
        self._count()

    def resume_writing(self) -> None:
        """The socket takes more."""
        self._is_behind = False
        self._count()
        self._catch_up()

    def eof_received(self) -> None:
        """The client has closed its half: asyncio closes the connection."""

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel all streams."""
        self._clients.left(self)
        self._is_lost = True
        self._cancel(list(self._streams.values())[::-1])
        self._idle.end(self)
        self.bytes.add(self.client, -self._counted)
        self._counted = 0

    def close(self) -> None:
        """Close the connection once everything was sent."""
        if not self._transport.is_closing():
            self._transport.close()
            self._loop.call_later(LEAVE_S_MAX, self._transport.abort)

    def expire(self) -> None:
        """It has been idle for too long: the client may ask again on another connection."""
        if not self._refused:
            self._send_goaway(Code.NO_ERROR)
        self.close()

    # -- frames ------------------------------------------------------------------------------------

    def _take(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """One frame; raises :class:`Http2Error`.  Frames without a request cost credit."""
        if self._head_of and (kind != frames.CONTINUATION or number != self._head_of):
            raise Http2Error(Code.PROTOCOL_ERROR, "a frame between those of one request's headers")
        if kind == frames.DATA:
            self._on_data(flags, number, payload)
        elif kind in (frames.HEADERS, frames.CONTINUATION):
            self._left_in_turn -= len(payload) // HEADER_BYTES_PER_FRAME
            self._on_headers(kind, flags, number, payload)
        elif kind == frames.RST_STREAM:
            self._credit -= RESET_COST
            stream = self._known(number)
            if stream is not None:
                self._forget(stream)
        elif kind == frames.WINDOW_UPDATE:
            self._credit -= 1.0
            self._on_window(number, int.from_bytes(payload) & frames.WINDOW_MAX)
        else:
            self._credit -= 1.0
            self._on_connection(kind, flags, number, payload)

    def _known(self, number: int) -> Stream | None:
        """An open stream, None for one that has ended; raises for one that was never opened."""
        stream = self._streams.get(number)
        if stream is None and (number > self._last or not number & 1):
            raise Http2Error(Code.PROTOCOL_ERROR, f"stream {number} was not opened")
        return stream

    def _on_data(self, flags: int, number: int, payload: bytes) -> None:
        size = len(payload)
        if size < _DATA_BYTES_MIN and not flags & frames.END_STREAM:
            self._credit -= 1.0
        stream = self._known(number)
        self._room -= size
        if self._room < 0:
            raise Http2Error(Code.FLOW_CONTROL_ERROR, "more bytes than the connection's window")
        if stream is None:  # answered already, or reset
            self._credit -= 1.0
            self._make_room(size)
            return
        stream.room -= size
        if stream.room < 0:
            raise Http2Error(Code.FLOW_CONTROL_ERROR, "more bytes than the stream's window")
        if stream.is_whole:
            raise Http2Error(Code.STREAM_CLOSED, "data after the end of a stream")
        payload = frames.unpadded(flags, payload)
        if len(payload) < size:
            self.acknowledge(stream, size - len(payload))
        if payload:
            stream.handler.received(payload)
        if flags & frames.END_STREAM:
            self._end(stream)

    def _on_headers(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """Headers, which may continue in other frames."""
        if kind == frames.HEADERS:
            payload = frames.unpadded(flags, payload)
            if flags & frames.WITH_PRIORITY:
                payload = payload[5:]
            if flags & frames.END_HEADERS:
                self._on_block(number, bool(flags & frames.END_STREAM), payload)
                return
            self._head_of = number
            self._head_flags = flags
        elif not self._head_of:
            raise Http2Error(Code.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        else:
            self._credit -= 1.0
        self._head += payload
        self._head_bytes += frames.HEAD_BYTES + len(payload)
        if self._head_bytes > HEADERS_BYTES_MAX:
            raise Http2Error(Code.ENHANCE_YOUR_CALM, f"headers_bytes_max: {HEADERS_BYTES_MAX} bytes of headers")
        if flags & frames.END_HEADERS:
            block = bytes(self._head)
            self._head = bytearray()
            self._head_of = self._head_bytes = 0
            self._on_block(number, bool(self._head_flags & frames.END_STREAM), block)

    def _on_block(self, number: int, is_end: bool, block: bytes) -> None:
        """All headers of a request, or its trailers."""
        if number > self._last and number & 1:
            self._last = number
            self._begin(number, is_end, block)
            return
        stream = self._known(number)
        trailers = self._decoder.fields(block)
        if stream is None:  # answered already, or reset
            self._credit -= RESET_COST
        elif not is_end or stream.is_whole or any(name.startswith(b":") for name, _ in trailers):
            raise Http2Error(Code.PROTOCOL_ERROR, "headers that are not trailers, in the middle of a request")
        else:
            self._end(stream)

    def _begin(self, number: int, is_end: bool, block: bytes) -> None:
        head = self._decoder.request(block)
        is_spent = self.bytes.is_spent(self.client, len(self._streams) * STREAM_BYTES)
        if (
            len(self._streams) >= STREAMS_MAX
            or is_spent
            or head.entries > HEADERS_MAX
            or not self._clients.begin_call(self.caller)
        ):
            self._send(frame(frames.RST_STREAM, 0, number, Code.REFUSED_STREAM.to_bytes(4)))
            return
        if not self._streams:
            self._idle.end(self)
        stream = self._streams[number] = Stream(self, number, head.fields, head.size, self._first_window)
        self.bytes.add(self.client, stream.least)
        self._serve(stream)
        if is_end:
            self._end(stream)
        else:
            self._new.append(stream)

    def _end(self, stream: Stream) -> None:
        """The client has sent all of a request."""
        stream.is_whole = True
        if not stream.closed:
            self._unfinished.end(stream)
            stream.handler.ended()

    def _on_window(self, number: int, grown: int) -> None:
        """The client takes more bytes, of one stream or of all."""
        if not grown:
            raise Http2Error(Code.PROTOCOL_ERROR, "a window update of zero")
        if not number:
            self._window += grown
            if self._window > frames.WINDOW_MAX:
                raise Http2Error(Code.FLOW_CONTROL_ERROR, "the connection's window is too large")
            self._catch_up()
        elif (stream := self._known(number)) is not None:
            self._widen(stream, grown)

    def _widen(self, stream: Stream, grown: int) -> None:
        stream.window += grown
        if stream.window > frames.WINDOW_MAX:
            raise Http2Error(Code.FLOW_CONTROL_ERROR, "the window of a stream is too large")
        if stream.waiting:
            self.pump(stream)

    def _on_connection(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """Frames that are not about one stream; those of other types are ignored."""
        if kind == frames.PUSH_PROMISE or (number and kind in (frames.SETTINGS, frames.PING, frames.GOAWAY)):
            raise Http2Error(Code.PROTOCOL_ERROR, f"a frame of type {kind} that a client may not send")
        if kind == frames.PING and not flags & frames.ACK:
            self._send(frame(frames.PING, frames.ACK, 0, payload))
        elif kind == frames.SETTINGS and flags & frames.ACK:
            if payload:
                raise Http2Error(Code.FRAME_SIZE_ERROR, "settings in an acknowledgement")
        elif kind == frames.SETTINGS:
            self._credit -= SETTINGS_COST_PER_STREAM * len(self._streams)
            given = frames.read_settings(payload)
            self._payload_max = given.get(frames.MAX_FRAME_SIZE, self._payload_max)
            self._send(frame(frames.SETTINGS, frames.ACK, 0, b""))
            self._owes_table_size |= frames.HEADER_TABLE_SIZE in given
            window = given.get(frames.INITIAL_WINDOW_SIZE, self._first_window)
            grown = window - self._first_window
            self._first_window = window
            if grown:
                for stream in list(self._streams.values()):
                    self._widen(stream, grown)

    # -- for streams ----------------------------------------------------------------------------------

    def send_headers(self, stream: Stream, headers: Headers, end: bool) -> None:
        """Headers or trailers."""
        self._credit += CREDIT_PER_MESSAGE
        self._send(frames.header_frames(stream.number, self._block(encode(headers)), end, self._payload_max))
        if end:
            if not stream.is_whole:  # the client need not send the rest (RFC 9113, section 8.1)
                self._send(frame(frames.RST_STREAM, 0, stream.number, Code.NO_ERROR.to_bytes(4)))
            self._forget(stream)

    def _block(self, encoded: bytes) -> bytes:
        if not self._owes_table_size:
            return encoded
        self._owes_table_size = False
        return NO_TABLE + encoded

    def send_at_once(self, stream: Stream, headers: FixedHeaders, data: bytes, trailers: FixedHeaders) -> bool:
        """Send a whole answer if it is short and the client takes it now."""
        size = len(data)
        if size > min(stream.window, self._window, self._payload_max) or not stream.is_whole or not self._has_room():
            return False
        self._window -= size
        self._pending += size
        self._credit += 3 * CREDIT_PER_MESSAGE  # as much as in parts
        self._send(frames.whole_answer(stream.number, self._block(headers.block), data, trailers.block))
        self._forget(stream)
        return True

    def pump(self, stream: Stream) -> None:
        """Send what the windows and the socket have room for."""
        was_full = stream.full
        while stream.waiting:
            if not self._has_room():
                self._behind[stream.number] = stream
                break
            room = min(stream.window, self._window, self._payload_max)
            data = stream.next_piece(room) if room > 0 else None
            if data is None:
                break
            self._pending += len(data)
            if not stream.waiting or len(data) >= MESSAGE_BYTES:  # not for a window that is opened byte by byte
                self._credit += CREDIT_PER_MESSAGE
            self._window -= len(data)
            stream.window -= len(data)
            self._send(frame(frames.DATA, 0, stream.number, data))
        trailers = stream.trailers
        if trailers is not None:
            self.send_headers(stream, trailers, True)
        elif was_full and not stream.full:
            stream.handler.drained()

    def _has_room(self) -> bool:
        """Whether the connection's window and the socket take more, of whichever stream."""
        queued = self._pending + self._transport.get_write_buffer_size()
        return queued <= WAITING_BYTES_FULL and self._window > 0

    def _catch_up(self) -> None:
        """Continue streams that waited for the window, oldest first."""
        while self._behind and self._has_room():
            self.pump(self._behind.popitem(last=False)[1])

    def reset(self, stream: Stream, code: int) -> None:
        """End a stream without an answer, or without the rest of one."""
        self._send(frame(frames.RST_STREAM, 0, stream.number, code.to_bytes(4)))
        self._forget(stream)

    def acknowledge(self, stream: Stream, size: int) -> None:
        """Let the client send as much again."""
        if stream.closed:  # then this was done for all of it
            return
        self._make_room(size)
        stream.unannounced += size
        if stream.unannounced >= STREAM_TAKEN and not stream.is_whole:
            self._send(frame(frames.WINDOW_UPDATE, 0, stream.number, stream.unannounced.to_bytes(4)))
            stream.room += stream.unannounced
            stream.unannounced = 0

    def _make_room(self, size: int) -> None:
        self._unannounced += size
        if self._unannounced >= CONNECTION_TAKEN:
            self._send(frame(frames.WINDOW_UPDATE, 0, 0, self._unannounced.to_bytes(4)))
            self._room += self._unannounced
            self._unannounced = 0

    def _forget(self, stream: Stream) -> None:
        if not stream.closed:
            stream.closed = True
            self._make_room(STREAM_WINDOW - stream.room - stream.unannounced)  # what nobody has taken
            self._clients.end_call(self.caller)
            self.kept -= stream.kept
            self.bytes.add(self.client, -(stream.least + stream.kept + stream.waiting))
            self._streams.pop(stream.number, None)
            if self._behind:
                self._behind.pop(stream.number, None)
            self._unfinished.end(stream)
            if not self._streams and not self._is_lost:
                self._idle.begin(self, self._loop.time())
            # it refers to its stream
            handler = stream.handler
            stream.handler = NO_HANDLER
            handler.gone()

    def _send(self, data: bytes) -> None:
        """Write at the end of this turn of the loop."""
        self._out.append(data)
        if not self._flushing:
            self._flushing = True
            self._clients.flush_soon(self, self._loop)

    def flush(self) -> None:
        """Write the frames of this turn."""
        self._flushing = False
        self._pending = 0
        data = b"".join(self._out)
        self._out.clear()
        if not data or self._refused or self._transport.is_closing():
            return
        if self._transport.get_write_buffer_size() > WAITING_BYTES_MAX:  # it asks and does not read
            self.bytes.cut_off(self.client, too_slow())
            self._transport.abort()
            return
        self._transport.write(data)
        if self._is_behind:
            self._count()
        if self._behind and self._has_room():
            self._loop.call_soon(self._catch_up)
