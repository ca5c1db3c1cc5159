"""A gRPC client of the test server."""

from __future__ import annotations

from typing import Any
from urllib.parse import unquote

import h2.events

from argosy.gateway.grpc.framing import framed
from argosy.gateway.grpc.protobuf import CLASSES

from ..http2_client import HEAD, Client

PUT, WATCH, KEEPALIVE = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"


def message(name: str, **fields: Any) -> bytes:
    """A message with its prefix."""
    return framed(CLASSES[name](**fields).SerializeToString())


class GrpcClient(Client):
    """Makes one call."""

    async def call(self, path: str, body: bytes, end: bool = True, **metadata: str) -> None:
        await self.connect()
        head = [HEAD[0], (":path", path), *HEAD[2:], ("content-type", "application/grpc")]
        self.h2.send_headers(1, [*head, *((name.replace("_", "-"), value) for name, value in metadata.items())])
        self.write(body, end)

    def write(self, body: bytes, end: bool = False) -> None:
        self.h2.send_data(1, body, end_stream=end)
        self.flush()

    async def outcome(self) -> tuple[bytes, int, str]:
        """The body of the answer, the status code and its text."""
        body = b""
        while True:
            event = await self.until(h2.events.DataReceived, h2.events.ResponseReceived, h2.events.TrailersReceived)
            if isinstance(event, h2.events.DataReceived):
                body += event.data
            elif b"grpc-status" in (headers := dict(event.headers)):
                return body, int(headers[b"grpc-status"]), unquote(headers.get(b"grpc-message", b""))
