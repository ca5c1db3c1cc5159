"""etcd's v3 API over gRPC, for etcdctl and other clients that use protobuf.

A call is the same request as at the JSON gateway, in another spelling: this translates and
decides nothing.  So a machine without a vote serves it as well, through its own HTTP door.
The protocol is that of grpc/doc/PROTOCOL-HTTP2.md: messages with a length before them, and
the outcome in trailers.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections import Counter
from typing import Any, Final
from urllib.parse import quote

import httptools
from google.protobuf.message import DecodeError, Message

from kernel.errors import Grpc

from ..http.connection import UNREAD_BYTES_MAX
from ..http.headers import Headers
from ..http.request import Request
from ..http.server import HttpServer
from ..http.stream import KEPT_BYTES_MAX, STREAM_WINDOW, Stream
from ..v3 import convert
from ..v3.convert import V3Error
from ..v3.encoding import BadMessage
from ..v3.messages import SERVICES, STREAMED, STREAMS, Method
from .protobuf import CLASSES, from_document, to_document, to_fields

logger = logging.getLogger("argosy.grpc")

#: Bytes of one request, as etcd has it, and of what is read at all before it is refused.
REQUEST_BYTES_MAX, RECEIVE_BYTES_MAX = 1536 * 1024, 2 * 1024 * 1024
#: Codes as metrics of gRPC servers write them.
CODE_NAMES: Final = ("OK", *(code.name.title().replace("_", "") for code in Grpc if code))
#: gRPC codes of answers that name none, by their HTTP status.
_CODES_OF_STATUS: Final = {
    403: Grpc.PERMISSION_DENIED,
    404: Grpc.UNIMPLEMENTED,
    413: Grpc.RESOURCE_EXHAUSTED,
    503: Grpc.UNAVAILABLE,
}
_UNITS: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}
_TIMEOUT: Final = re.compile(r"(\d{1,8})([HMSmun])")
_HEAD: Headers = [(b":status", b"200"), (b"content-type", b"application/grpc")]
_OK: Headers = [(b"grpc-status", b"0")]
_METHODS: dict[bytes, tuple[str, str, Method]] = {
    f"/{service}/{name}".encode(): (service, name, method)
    for service, methods in SERVICES.items()
    for name, method in methods.items()
}
_HEALTH: Final = Method("/health", "HealthCheckRequest", "HealthCheckResponse")
_METHODS[b"/grpc.health.v1.Health/Check"] = ("grpc.health.v1.Health", "Check", _HEALTH)


class GrpcServer:
    """Creates the handler of each new stream, and counts calls."""

    def __init__(self, server: HttpServer) -> None:
        """``server``: what answers at the HTTP door."""
        self.server = server
        #: Whether requests are answered from a store in this process, which need not get them as JSON.
        self.has_store = False
        #: Calls by (service, method), and those that ended by (service, method, code).
        self.started: Counter[tuple[str, str]] = Counter()
        self.handled: Counter[tuple[str, str, str]] = Counter()

    def __call__(self, stream: Stream) -> None:
        """Answer a stream."""
        path = stream.headers.get(b":path", b"")
        if stream.headers.get(b":method") != b"POST" or not stream.headers.get(b"content-type", b"").startswith(
            b"application/grpc"
        ):
            _Wrong(stream, [(b":status", b"415"), (b"content-length", b"0")])
        elif (known := _METHODS.get(path)) is None:
            _Wrong(stream, _outcome(Grpc.UNIMPLEMENTED, f"unknown method {path[:200].decode('latin-1')}"))
        else:
            _Call(self, stream, *known)


class _Wrong:
    """A request that is answered before it is read."""

    def __init__(self, stream: Stream, answer: Headers) -> None:
        self._stream = stream
        stream.handler = self
        asyncio.get_running_loop().call_soon(stream.begin, answer, True)

    def received(self, data: bytes) -> None:
        self._stream.taken(len(data))

    def ended(self) -> None:
        pass

    def drained(self) -> None:
        pass

    def gone(self) -> None:
        pass


class _Call:
    """One call: the handler of its stream, and in the place of the connection that a :class:`Request` has."""

    def __init__(self, door: GrpcServer, stream: Stream, service: str, name: str, method: Method) -> None:
        self._door = door
        self._stream = stream
        stream.handler = self
        self._name = (service, name)
        self._method = method
        self._in = bytearray()  # of the client, not yet a whole message
        self._asked: bytes | None = None  # the message of a call that has one
        self._client_streams = method.path in STREAMS
        self._streams = method.path in STREAMED
        stream.stays_open = self._client_streams
        self._parser: Any = None  # of an answer that comes as HTTP/1.1
        self._status = 0
        self._body = bytearray()  # of the answer
        self._whole = False  # the answer did not break off
        self._begun = False
        self._over = False
        self._held = 0  # bytes of the client's messages that were not taken yet
        self._received = 0  # bytes of a request that is one message
        self.caller = stream.caller
        self.client = stream.client
        self.request = Request(self)  # type: ignore[arg-type]
        self.request.message = self
        timeout = stream.headers.get(b"grpc-timeout")
        self._expiry = self._until(timeout.decode("latin-1")) if timeout else None
        door.started[self._name] += 1
        if self._client_streams:
            self._ask(self._prelude(), True)

    def _prelude(self) -> bytes:
        """Opens a watch stream before there is a watch: one that may not be is canceled then, as etcd does it."""
        if self._method.path != "/watch":
            return b""
        none = CLASSES["WatchRequest"](cancel_request={"watch_id": -1}).SerializeToString()
        return _framed(none) if self._door.has_store else self._document(none)

    def _until(self, timeout: str) -> asyncio.TimerHandle | None:
        found = _TIMEOUT.fullmatch(timeout)
        if found is None:
            return None
        seconds = int(found[1]) * _UNITS[found[2]]
        return asyncio.get_running_loop().call_later(
            seconds, self._finish, Grpc.DEADLINE_EXCEEDED, "context deadline exceeded"
        )

    # -- what the client says ------------------------------------------------------------------------

    def received(self, data: bytes) -> None:
        """Bytes of messages, each with a flag and its length before it."""
        self._in += data
        if not self._client_streams:
            self._received += len(data)
            self._stream.taken(len(data))
        try:
            self._split()
            self._weigh()
        except V3Error as refused:
            self._refuse(refused)

    def _weigh(self) -> None:
        """Count the buffered bytes of the request; raises :class:`V3Error` beyond the limit."""
        kept = len(self._in) + self.request.open_bytes if self._client_streams else self._received
        if not self._stream.keep(kept):
            raise V3Error(
                Grpc.RESOURCE_EXHAUSTED, f"kept_bytes_max: {KEPT_BYTES_MAX} bytes of requests wait on this connection"
            )

    def _split(self) -> None:
        while len(self._in) >= 5 and not self._over:
            size = int.from_bytes(self._in[1:5])
            if self._in[0]:
                raise V3Error(Grpc.UNIMPLEMENTED, "messages are taken without compression only")
            most = STREAM_WINDOW // 2 if self._client_streams else RECEIVE_BYTES_MAX
            if size > most:
                raise V3Error(
                    Grpc.RESOURCE_EXHAUSTED, f"receive_bytes_max: a message has at most {most} bytes here, not {size}"
                )
            if len(self._in) < 5 + size:
                return
            message = bytes(self._in[5 : 5 + size])
            del self._in[: 5 + size]
            if self._client_streams:
                self._feed(_framed(message) if self._door.has_store else self._document(message), True, 5 + size)
            elif self._asked is not None:
                raise V3Error(Grpc.INTERNAL, "this method takes one message")
            else:
                self._asked = message

    def ended(self) -> None:
        """The client has finished its request."""
        if self._over:
            return
        try:
            if self._in:
                raise V3Error(Grpc.INTERNAL, "the request ends within a message")
            if self._method.path == "/watch":  # etcd ends a watch stream with the client's half of it
                self._finish(Grpc.OK, "")
            elif self._client_streams:
                self._feed(b"", False, 0)
            elif self._asked is None:
                raise V3Error(Grpc.INTERNAL, "the request has no message")
            else:
                self._ask(self._asked if self._door.has_store else self._document(self._asked), False)
        except V3Error as refused:
            self._refuse(refused)

    def _message(self, message: bytes) -> Message:
        if len(message) > REQUEST_BYTES_MAX:
            raise convert.refusal("too_large")
        try:
            return CLASSES[self._method.request].FromString(message)
        except DecodeError as error:
            raise V3Error(Grpc.INTERNAL, f"the message cannot be read: {error}") from None

    def _document(self, message: bytes) -> bytes:
        """A message in the form of the JSON gateway; raises :class:`V3Error`."""
        try:
            return json.dumps(to_document(self._message(message)), separators=(",", ":")).encode()
        except BadMessage as error:
            raise V3Error(Grpc.INVALID_ARGUMENT, str(error)) from None

    def read(self, message: bytes) -> dict[str, Any]:
        """A message with all of its fields; raises :class:`V3Error`."""
        try:
            return to_fields(self._method.request, self._message(message))
        except BadMessage as error:
            raise V3Error(Grpc.INVALID_ARGUMENT, str(error)) from None

    def _ask(self, body: bytes, is_open: bool) -> None:
        """Pass the request to the gateway."""
        given = self._stream.headers
        token = given.get(b"token") or given.get(b"authorization")
        headers = {b"authorization": token} if token else {}
        is_health = self._method is _HEALTH
        path = self._method.path if is_health else f"/v3{self._method.path}"
        self.request.take_over(
            "GET" if is_health else "POST", path, "", headers, b"" if is_health else body, is_open, True
        )
        self._door.server.take(self.request)
        self._hand()

    def _feed(self, document: bytes, more: bool, size: int) -> None:
        """One more message of an open body; the client may send on when it is taken."""
        request = self.request
        if request.unread is None or request.done:
            self._stream.taken(size)
            return
        request.unread += document
        request.open = more
        self._held += size
        if len(request.unread) > UNREAD_BYTES_MAX * 4:
            raise V3Error(
                Grpc.RESOURCE_EXHAUSTED,
                f"unread_bytes_max: more than {UNREAD_BYTES_MAX * 4} bytes of requests wait to be taken",
            )
        self._hand()

    def _hand(self) -> None:
        request = self.request
        if request.held or request.on_body is None or request.unread is None:
            return
        data, more = bytes(request.unread), request.open
        if data or not more:
            request.unread.clear()
            held, self._held = self._held, 0
            if held:
                self._stream.taken(held)
            self._door.server.hand(request, data, more)

    # -- as the connection of a request --------------------------------------------------------------

    @property
    def link(self) -> object:
        """The connection."""
        return self._stream.link

    @property
    def full(self) -> bool:
        """Whether the client is behind."""
        return self._stream.full

    def write(self, request: Request, data: bytes) -> bool:
        """A part of the answer."""
        if self._over:
            return False
        self._parse(data)
        return not self._over

    def _parse(self, data: bytes) -> None:
        if self._parser is None:
            self._parser = httptools.HttpResponseParser(self)
        self._parser.feed_data(data)

    def finish(self, request: Request, data: bytes) -> None:
        """The last part."""
        if self._over:
            return
        if data:
            self._parse(data)
        if not self._over:
            self._conclude()

    def hold(self, request: Request, waits: bool) -> None:
        """Whether messages of the client are buffered."""
        request.held = waits
        if not waits:
            self._hand()
        try:
            self._weigh()
        except V3Error as refused:
            self._refuse(refused)

    def on_headers_complete(self) -> None:
        """The parser's."""
        self._status = self._parser.get_status_code()

    def on_body(self, body: bytes) -> None:
        """The parser's: a stream has a line for each message."""
        self._body += body
        if self._streams and self._status == 200:
            *lines, rest = self._body.split(b"\n")
            self._body = rest
            for line in filter(None, lines):
                if not self._over:
                    self._pass_on(json.loads(line))

    def on_message_complete(self) -> None:
        """The parser's: the answer is whole."""
        self._whole = True

    # -- what the client is told -----------------------------------------------------------------------

    def _pass_on(self, said: dict[str, Any]) -> None:
        if "error" in said:
            self._refuse(V3Error(int(said["error"]["grpc_code"]), str(said["error"]["message"])))
        else:
            self._send(said["result"])

    def _send(self, document: dict[str, Any]) -> None:
        self._write(self.encode(document))

    def encode(self, document: dict[str, Any]) -> bytes:
        """Some fields of the answer; parts of a message are a message."""
        return from_document(self._method.response, document).SerializeToString()  # type: ignore[no-any-return]

    def answer(self, fields: dict[str, Any]) -> None:
        """The whole answer, with bytes and numbers as they are."""
        self.send([CLASSES[self._method.response](**fields).SerializeToString()])

    def part(self, parts: list[bytes]) -> bool:
        """One message of a stream."""
        if not self._over and not self.request.done:
            self._write(b"".join(parts))
        return not self._over

    def send(self, parts: list[bytes]) -> None:
        """The whole answer."""
        if not self._over:
            self._end(Grpc.OK)
            self._stream.answer(_HEAD, _framed(b"".join(parts)), _OK)

    def _write(self, data: bytes) -> None:
        self._begin()
        self._stream.write(_framed(data))

    def _begin(self) -> None:
        if not self._begun:
            self._begun = True
            self._stream.begin(_HEAD)

    def _conclude(self) -> None:
        try:
            if not self._whole:
                raise V3Error(Grpc.UNAVAILABLE, "etcdserver: the answer broke off; ask again")
            if self._method is _HEALTH:
                self._send({"status": "SERVING" if self._status == 200 else "NOT_SERVING"})
            elif self._status != 200:
                raise self._refusal()
            elif not self._streams:
                self._send(json.loads(self._body))
        except V3Error as refused:
            self._refuse(refused)
            return
        self._finish(Grpc.OK, "")

    def _refusal(self) -> V3Error:
        try:
            said = json.loads(self._body)
            return V3Error(int(said["code"]), str(said["message"]))
        except (ValueError, TypeError, KeyError):
            text = self._body.decode(errors="replace").strip()
            return V3Error(
                _CODES_OF_STATUS.get(self._status, Grpc.INTERNAL), f"HTTP status {self._status}: {text[:500]}"
            )

    def _refuse(self, refused: V3Error) -> None:
        self._finish(refused.grpc, str(refused))

    def _finish(self, code: int, text: str) -> None:
        """Send the status to the client and cancel the request."""
        if self._over:
            return
        self._end(code)
        if self._begun:
            self._stream.end(_outcome(code, text)[2:])
        else:
            self._begun = True
            self._stream.begin(_outcome(code, text), True)

    def _end(self, code: int) -> None:
        self._over = True
        if self._expiry is not None:
            self._expiry.cancel()
        self._door.handled[(*self._name, CODE_NAMES[code] if code < len(CODE_NAMES) else "Unknown")] += 1
        if not self.request.done and self.request.on_close is not None:
            self.request.on_close()

    def drained(self) -> None:
        """The client has caught up."""
        if not self._over and self.request.on_drain is not None:
            self.request.on_drain()

    def gone(self) -> None:
        """The client has hung up, or has its answer."""
        if not self._over:
            self._end(Grpc.CANCELED)


def _framed(message: bytes) -> bytes:
    """A message with what precedes it: no compression, and its length."""
    return b"\0" + len(message).to_bytes(4) + message


def _outcome(code: int, text: str) -> Headers:
    """Head and trailers of an answer without messages; the text as the protocol wants it."""
    out = [*_HEAD, (b"grpc-status", str(code).encode())]
    if text:
        out.append((b"grpc-message", quote(text, safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~").encode()))
    return out
