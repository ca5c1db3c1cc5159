"""etcd's JSON gateway: the v3 API as POST requests of HTTP/1.1, with streams in chunks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from kernel.errors import Grpc

from ..backend import Backend
from ..grpc.protobuf import from_document
from ..http.large_body import Body, HttpBody
from ..http.request import REASONS, Request
from ..settings import REQUEST_BYTES_MAX, ApiSettings
from ..v2.convert import dumps
from . import convert
from .convert import V3Error
from .encoding import BadMessage, body, documents, each_document, lean, line, read
from .exchange import GRPC_TYPE, Document, Exchange, Header, Message
from .messages import BY_PATH, STREAMS, Method
from .request import ALIASES, V3Request
from .splitter import Splitter

#: The header that stands for the gRPC metadata ``hasleader``.
HAS_LEADER: Final = "grpc-metadata-hasleader"


class JsonGateway:
    """Turns requests to ``/v3`` into calls."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._headers = {**backend.cors, "Grpc-Metadata-Content-Type": "application/grpc"}

    def answer(self, request: Request, path: str) -> None:
        """Answer a request; ``path`` is what follows ``/v3``."""
        backend = self._backend
        method = BY_PATH.get(ALIASES.get(path, path))
        if method is None:
            backend.plain(request, 404, "Not Found")
        elif request.method == "OPTIONS":
            request.answer(200, b"", "", backend.cors)
        elif request.method != "POST":
            backend.plain(request, 405, "Method Not Allowed", "")
        else:
            V3Request(backend, JsonExchange(request, method, self._headers, backend.cors, backend.settings)).run(
                method.path
            )


class JsonExchange(Exchange):
    """A call over HTTP/1.1.

    A body of known length is read whole, and one invalid document refuses it all.  A chunked body may stay open; its
    documents are delivered as they arrive.
    """

    def __init__(
        self,
        request: Request,
        method: Method,
        headers: dict[str, str],
        error_headers: dict[str, str],
        settings: ApiSettings = ApiSettings(),
    ) -> None:
        super().__init__(request.caller, request.client, request.link, request.authorization, lean)
        self._request = request
        self._method = method
        self._settings = settings
        self._headers = headers
        self._error_headers = error_headers
        self._splitter: Splitter | None = None  # of an open body
        self._ended = False  # the open body
        self._is_gone = False  # the client

    @property
    def path(self) -> str:
        return self._request.path

    @property
    def needs_leader(self) -> bool:
        return self._request.header(HAS_LEADER) == "true"

    def message(self) -> Message:
        messages = list(self._read_body())
        return messages[0] if messages else read(self._method.request, {})

    def all_messages(self) -> Iterator[Message] | None:
        return None if self._request.open else self._read_body()

    def _read_body(self) -> Iterator[Message]:
        name = self._method.request
        settings = self._settings
        size = len(self._request.body)
        if size > max(convert.REQUEST_BYTES_MAX, 2 * settings.request_bytes):
            raise convert.refusal("too_large")
        several = self._method.path in STREAMS
        is_measured = size > settings.request_bytes != REQUEST_BYTES_MAX  # the default leaves JSON its former room
        try:
            for document in each_document(self._request.body, several):
                message = read(name, document, settings.txn_operations)
                if is_measured and from_document(name, document).ByteSize() > settings.request_bytes:
                    raise convert.refusal("too_large")
                yield message
        except BadMessage as error:
            raise V3Error(Grpc.UNKNOWN if several else Grpc.INVALID_ARGUMENT, str(error)) from None

    def on_message(self, action: Callable[[], None]) -> None:
        splitter = Splitter()

        def received(data: bytes, more: bool) -> None:
            splitter.feed(data)
            self._ended = not more
            action()

        self._splitter = splitter
        self._request.on_body = received
        self._request.taken = splitter.data

    def next_message(self) -> Message | None:
        splitter = self._splitter
        assert splitter is not None
        try:
            document = splitter.next()
            if document is not None:
                return read(self._method.request, documents(document, False)[0])
        except BadMessage as error:
            raise V3Error(Grpc.UNKNOWN, str(error)) from None
        if self._ended and splitter.partial:
            raise V3Error(Grpc.UNKNOWN, "the body ends within a document")
        return None

    @property
    def exhausted(self) -> bool:
        return self._ended and not (self._splitter is not None and self._splitter.partial)

    def hold(self, waits: bool) -> None:
        self._request.hold(waits)

    def answer(self, header: Header, fields: dict[str, Any]) -> None:
        self.answer_document({"header": header.document(), **fields})

    def answer_document(self, document: Document) -> None:
        self._request.answer(200, body(document), headers=self._headers)

    def encode_items(self, field: str, items: list[Document]) -> bytes:
        return dumps(items)[1 : -len(b"]\n")]

    def large_body(self) -> Body:
        headers = {**self._headers, "Content-Type": GRPC_TYPE if self.protobuf_answer else "application/json"}
        head = "".join([f"{name}: {value}\r\n" for name, value in headers.items()]).encode("latin-1")
        return HttpBody(self._request, lambda: head)

    @property
    def protobuf_answer(self) -> str:
        """An agent asks for this: it could not convert JSON without holding all of it."""
        return self._method.response if self._request.header("accept") == GRPC_TYPE else ""

    def begin(self) -> None:
        self._request.begin(self._headers)

    @property
    def streaming(self) -> bool:
        return self._request.begun

    def send(self, document: Document, events: list[bytes] | None = None) -> bool:
        if not events:
            return self._request.chunk(line(document))
        return self._request.chunk(b'%b,"events":[%b]}}\n' % (line(document)[: -len(b"}}\n")], b",".join(events)))

    @property
    def full(self) -> bool:
        return self._request.full

    def on_drain(self, action: Callable[[], None] | None) -> None:
        self._request.on_drain = action

    def end(self) -> None:
        self._request.end()

    def refuse(self, error: V3Error) -> None:
        text = str(error)
        status = convert.STATUS.get(error.grpc, 500)
        if self.streaming:
            last = {"grpc_code": error.grpc, "http_code": status, "message": text, "http_status": REASONS[status]}
            self._request.chunk(body({"error": {**last, "code": error.grpc}}) + b"\n")
            self._request.end()
        else:
            answer = {"error": text, "message": text, "code": error.grpc}
            self._request.answer(status, body(answer), headers=self._error_headers)

    def cancel(self, code: int, text: str) -> None:
        if not self.done:
            closed = self._request.on_close
            self._request.on_close = None
            self.refuse(V3Error(code, text))
            if closed is not None:
                closed()

    def on_close(self, action: Callable[[], None] | None) -> None:
        def closed() -> None:
            self._is_gone = True
            if action is not None:
                action()

        self._request.on_close = closed

    @property
    def done(self) -> bool:
        return self._is_gone or self._request.done
