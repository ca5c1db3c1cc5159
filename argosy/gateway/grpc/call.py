"""One gRPC call: the handler of an HTTP/2 stream, and the :class:`Exchange` of a v3 handler."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, Final

from google.protobuf.message import DecodeError
from google.protobuf.message import Message as Protobuf

from kernel.errors import Grpc

from ..http.frames import Code
from ..http.headers import FixedHeaders
from ..http.large_body import Body
from ..http.stream import KEPT_BYTES_MAX, STREAM_WINDOW, Stream
from ..settings import ApiSettings
from ..v3 import convert
from ..v3.convert import V3Error
from ..v3.encoding import BadMessage
from ..v3.exchange import Document, Exchange, Header, Message
from ..v3.messages import STREAMS, Method
from .framing import HEAD, Frames, framed, timeout_s, trailers
from .protobuf import CLASSES, AnswerEncoder, from_document, to_document, to_fields

logger = logging.getLogger("argosy.grpc")

#: A message that is too large by no more than this gets etcd's error, and a larger one that of gRPC.
_SLACK_BYTES: Final = 512 * 1024
#: Status codes as the metrics of gRPC servers name them.
CODE_NAMES: Final = ("OK", *(code.name.title().replace("_", "") for code in Grpc if code))
#: ``grpc.health.v1.Health/Check``, the only method that is not etcd's.
HEALTH: Final = Method("/health", "HealthCheckRequest", "HealthCheckResponse")
_HEAD: Final = FixedHeaders(HEAD)
_OK: Final = FixedHeaders(trailers(0))


class GrpcCall(Exchange):
    """Collects the client's messages, has the call served, and writes its answers and status."""

    def __init__(
        self,
        stream: Stream,
        service: str,
        name: str,
        method: Method,
        serve: Callable[[GrpcCall], None],
        handled: Counter[tuple[str, str, str]],
        settings: ApiSettings,
        encoder: AnswerEncoder,
    ) -> None:
        """``serve`` is called once, see :meth:`start`; ``handled`` counts calls by service, name and status."""
        token = stream.headers.get(b"token") or stream.headers.get(b"authorization", b"")
        super().__init__(stream.caller, stream.client, stream.link, token.decode("latin-1"), dict)
        self.method = method
        #: Whether the method takes a stream of messages.
        self.client_streams = method.path in STREAMS
        self._stream = stream
        self._service = service
        self._name = name
        self._serve = serve
        self._handled = handled
        self._settings = settings
        self._encoder = encoder
        self._frames = Frames(STREAM_WINDOW // 2 if self.client_streams else settings.request_bytes + _SLACK_BYTES)
        self._unacknowledged = 0  # bytes of complete messages for which the client has no new window yet
        self._is_held = False
        self._request_ended = False
        self._head_sent = False
        self._done = False
        self._deadline: asyncio.TimerHandle | None = None
        self._on_message: Callable[[], None] | None = None
        self._on_drain: Callable[[], None] | None = None
        self._on_close: Callable[[], None] | None = None

    def start(self) -> None:
        """Take over the stream.  A stream of messages is served at once, a single message when it is complete."""
        stream = self._stream
        stream.handler = self
        stream.stays_open = self.client_streams
        timeout = stream.headers.get(b"grpc-timeout")
        seconds = timeout_s(timeout) if timeout else None
        if seconds is not None:
            self._deadline = asyncio.get_running_loop().call_later(seconds, self._expire)
        if self.client_streams:
            self._dispatch()

    def _dispatch(self) -> None:
        try:
            self._serve(self)
        except Exception:
            self._crashed()

    def _wake(self) -> None:
        try:
            if self._on_message is not None and not self._is_held:
                self._on_message()
        except Exception:
            self._crashed()

    def _crashed(self) -> None:
        """A defect in a handler costs one call, not the connection."""
        logger.exception("%s/%s could not be answered", self._service, self._name)
        self.cancel(Grpc.INTERNAL, "the request could not be answered; the host's log says why")

    def _expire(self) -> None:
        self.cancel(Grpc.DEADLINE_EXCEEDED, "context deadline exceeded")

    # -- the handler of the stream -------------------------------------------------------------

    def received(self, data: bytes) -> None:
        if self._done:
            return
        try:
            completed = self._frames.feed(data)
        except V3Error as error:
            self.cancel(error.grpc, str(error))
            return
        if not self.client_streams:
            self._stream.taken(len(data))
            if self._frames.count > 1:
                self.cancel(Grpc.INTERNAL, "this method takes one message")
        elif completed:
            self._unacknowledged += completed
            self._acknowledge()
            self._wake()
        self._count_buffered()

    def _acknowledge(self) -> None:
        if self._unacknowledged and not self._is_held:
            self._stream.taken(self._unacknowledged)
            self._unacknowledged = 0

    def _count_buffered(self) -> None:
        if not self._stream.keep(self._frames.size):
            text = f"kept_bytes_max: {KEPT_BYTES_MAX} bytes of requests wait on this connection"
            self.cancel(Grpc.RESOURCE_EXHAUSTED, text)

    def ended(self) -> None:
        if self._done:
            return
        self._request_ended = True
        if self._frames.partial:
            self.cancel(Grpc.INTERNAL, "the request ends within a message")
        elif self.client_streams:
            self._wake()
        elif not self._frames.count:
            self.cancel(Grpc.INTERNAL, "the request has no message")
        else:
            self._dispatch()

    def drained(self) -> None:
        if not self._done and self._on_drain is not None:
            self._on_drain()

    def gone(self) -> None:
        closed = self._on_close
        self._on_close = None  # the handler refers to this call, and old cycles are never collected
        self._on_drain = None
        self._on_message = None
        if not self._done:
            self._conclude(Grpc.CANCELED)
            if closed is not None:
                closed()

    # -- the request ---------------------------------------------------------------------------

    @property
    def path(self) -> str:
        return f"/v3{self.method.path}"

    @property
    def needs_leader(self) -> bool:
        return self._stream.headers.get(b"hasleader") == b"true"

    def message(self) -> Message:
        message = self.next_message()
        assert message is not None  # the call is not served without one
        return message

    def all_messages(self) -> Iterator[Message] | None:
        return None

    def on_message(self, action: Callable[[], None]) -> None:
        self._on_message = action

    def next_message(self) -> Message | None:
        data = self._frames.next()
        try:
            return (
                None
                if data is None
                else to_fields(self.method.request, self._parse(data), self._settings.txn_operations)
            )
        except BadMessage as error:
            raise V3Error(Grpc.INVALID_ARGUMENT, str(error)) from None

    def next_document(self) -> Document | None:
        """As :meth:`next_message`, in the JSON gateway's spelling."""
        data = self._frames.next()
        try:
            return None if data is None else to_document(self._parse(data))
        except BadMessage as error:
            raise V3Error(Grpc.INVALID_ARGUMENT, str(error)) from None

    def _parse(self, data: bytes) -> Protobuf:
        if len(data) > self._settings.request_bytes:
            raise convert.refusal("too_large")
        try:
            return CLASSES[self.method.request].FromString(data)
        except DecodeError as error:
            raise V3Error(Grpc.INTERNAL, f"the message cannot be read: {error}") from None

    @property
    def exhausted(self) -> bool:
        return self._request_ended and not self._frames.count

    def hold(self, waits: bool) -> None:
        if waits != self._is_held and not self._done:
            self._is_held = waits
            self._acknowledge()
            self._count_buffered()

    # -- answers -------------------------------------------------------------------------------

    def answer(self, header: Header, fields: dict[str, Any]) -> None:
        self._answer(self._encoder.encode(self.method.response, header, fields))

    def answer_document(self, document: Document) -> None:
        self._answer(self._encode(document))

    def answer_health(self, is_healthy: bool) -> None:
        """Answer a call of :data:`HEALTH`."""
        self.answer_document({"status": "SERVING" if is_healthy else "NOT_SERVING"})

    def encode_items(self, field: str, items: list[Document]) -> bytes:
        return self._encode({field: items})

    def large_body(self) -> Body:
        return self

    @property
    def protobuf_answer(self) -> str:
        return self.method.response

    def write(self, data: bytes) -> None:
        """Send bytes of messages, with their prefixes."""
        if self._done:
            return
        if not self._head_sent:
            self._head_sent = True
            self._stream.begin(HEAD)
        self._stream.write(data)

    def abort(self) -> None:
        """Reset the stream: trailers would wait behind what the client does not read."""
        self._stream.cancel(Code.ENHANCE_YOUR_CALM)

    def _encode(self, document: Document) -> bytes:
        """Some fields of the answer; in protobuf, concatenated parts of a message are that message."""
        data: bytes = from_document(self.method.response, document).SerializeToString()
        return data

    def _answer(self, message: bytes) -> None:
        if not self._done:
            self._conclude(Grpc.OK)
            self._stream.answer(_HEAD, framed(message), _OK)

    def begin(self) -> None:
        """The headers are sent with the first message."""

    @property
    def streaming(self) -> bool:
        """Always: an error is in the trailers, whether or not messages precede it."""
        return True

    def send(self, document: Document, events: list[bytes] | None = None) -> bool:
        if self._done:
            return False
        message = self._encode(document)
        self.write(framed(b"".join([message, *events]) if events else message))
        return not self._done

    @property
    def full(self) -> bool:
        return self._stream.full

    def on_drain(self, action: Callable[[], None] | None) -> None:
        self._on_drain = action

    # -- the end -------------------------------------------------------------------------------

    def end(self) -> None:
        self._finish(Grpc.OK, "")

    def refuse(self, error: V3Error) -> None:
        self._finish(error.grpc, str(error))

    def cancel(self, code: int, text: str) -> None:
        if not self._done:
            closed = self._on_close
            self._finish(code, text)
            if closed is not None:
                closed()

    def _finish(self, code: int, text: str) -> None:
        if self._done:
            return
        self._conclude(code)
        if self._head_sent:
            self._stream.end(trailers(code, text))
        else:
            self._stream.begin(HEAD + trailers(code, text), True)

    def _conclude(self, code: int) -> None:
        self._done = True
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        self._handled[self._service, self._name, CODE_NAMES[code] if code < len(CODE_NAMES) else "Unknown"] += 1

    def on_close(self, action: Callable[[], None] | None) -> None:
        self._on_close = action

    @property
    def done(self) -> bool:
        return self._done
