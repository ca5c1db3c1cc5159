"""Finds the gRPC method that a new HTTP/2 stream calls."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable

from kernel.errors import Grpc

from ..http.headers import Headers
from ..http.stream import Stream
from ..settings import ApiSettings
from ..v3.messages import SERVICES, Method
from .call import HEALTH, GrpcCall
from .framing import HEAD, trailers
from .protobuf import AnswerEncoder

_METHODS: dict[bytes, tuple[str, str, Method]] = {
    f"/{service}/{name}".encode(): (service, name, method)
    for service, methods in SERVICES.items()
    for name, method in methods.items()
}
_METHODS[b"/grpc.health.v1.Health/Check"] = ("grpc.health.v1.Health", "Check", HEALTH)


class GrpcServer:
    """Creates the handler of each new stream, and counts calls."""

    def __init__(self, serve: Callable[[GrpcCall], None], settings: ApiSettings = ApiSettings()) -> None:
        """``serve`` answers a call."""
        self._serve = serve
        self._settings = settings
        self._encoder = AnswerEncoder()
        #: Calls by (service, method), and those that ended by (service, method, code).
        self.started: Counter[tuple[str, str]] = Counter()
        self.handled: Counter[tuple[str, str, str]] = Counter()

    def __call__(self, stream: Stream) -> None:
        """Answer a stream."""
        headers = stream.headers
        path = headers.get(b":path", b"")
        if headers.get(b":method") != b"POST" or not headers.get(b"content-type", b"").startswith(b"application/grpc"):
            _Rejected(stream, [(b":status", b"415"), (b"content-length", b"0")])
        elif (known := _METHODS.get(path)) is None:
            _Rejected(stream, HEAD + trailers(Grpc.UNIMPLEMENTED, f"unknown method {path[:200].decode('latin-1')}"))
        else:
            service, name, method = known
            self.started[service, name] += 1
            GrpcCall(stream, service, name, method, self._serve, self.handled, self._settings, self._encoder).start()


class _Rejected:
    """Answers a request without reading it."""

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
