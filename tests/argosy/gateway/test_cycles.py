"""A client that has left leaves no cycle of objects: the collector pauses the host, and skips old objects for good."""

from __future__ import annotations

import gc
from collections.abc import Callable

import pytest

from argosy.gateway.grpc.framing import framed
from argosy.gateway.http.frames import DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, frame

from ...attacks import watch_request
from ...fuzz.apis import FuzzedGateway, request_head
from .grpc.client import PUT, message
from .test_shared_work import Client


def _call(path: str, body: bytes, flags: int) -> bytes:
    head = frame(HEADERS, END_HEADERS, 1, request_head(path))
    return PREFACE + frame(SETTINGS, 0, 0, b"") + head + frame(DATA, flags, 1, body)


_KEEPALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
_SENT = {
    "half a request": b"GET / HT",
    "a write": b"PUT /v2/keys/a?value=1 HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "a long poll": b"GET /v2/keys/a?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "watches": watch_request(40),
    "keepalives": watch_request(2, b'{"ID":7}').replace(b"/watch", b"/lease/keepalive"),
    "an open body": b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n",
    "a gRPC write": _call(PUT, message("PutRequest", key=b"k", value=b"v"), END_STREAM),
    "a gRPC watch": _call("/etcdserverpb.Watch/Watch", message("WatchRequest", create_request={"key": b"k"}), 0),
    "gRPC keepalives": _call(_KEEPALIVE, framed(b""), 0),
    "gRPC keepalives that end": _call(_KEEPALIVE, framed(b""), END_STREAM),
}


def _in_cycles(action: Callable[[], None]) -> set[str]:
    """The gateway's classes of which only the collector can free an object after an action."""
    gc.collect(0)
    gc.disable()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        action()
        gc.collect(0)
        return {
            type(found).__name__ for found in gc.garbage if str(type(found).__module__).startswith("argosy.gateway.")
        }
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()


@pytest.mark.parametrize("kind", _SENT)
def test_what_a_client_has_used_is_freed_when_it_leaves(kind: str) -> None:
    def visit(gateway: FuzzedGateway) -> None:
        client = Client(gateway)
        client.protocol.data_received(_SENT[kind])
        for _ in range(50):
            gateway.turns_of_loop.turn()
            gateway.turns_of_loop.elapse()
        assert client.written or kind in ("half a request", "an open body")
        client.leave()

    gateway = FuzzedGateway()
    gateway.backend.subscriptions.renew()
    assert _in_cycles(lambda: gateway.serve(visit)) == set()
