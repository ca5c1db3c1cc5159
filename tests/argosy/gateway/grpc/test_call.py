"""A gRPC call as its handler sees it, and how each way of ending it reaches the client."""

from __future__ import annotations

import pytest

from argosy.gateway.grpc.call import GrpcCall
from argosy.gateway.grpc.server import GrpcServer
from argosy.gateway.v3.convert import V3Error
from argosy.gateway.v3.exchange import Header
from kernel.errors import Grpc

from ..server import Server, until, with_server
from .client import KEEPALIVE, PUT, WATCH, GrpcClient, message


def collect_calls(server: Server) -> list[GrpcCall]:
    calls: list[GrpcCall] = []
    server.http.streams_of_http2 = GrpcServer(calls.append)
    return calls


@with_server
async def test_an_error_reaches_the_client_unchanged_and_does_not_cancel_the_handler(server: Server) -> None:
    calls, canceled, client = collect_calls(server), list[bool](), GrpcClient(server)
    await client.call(PUT, message("PutRequest", key=b"k"), token="secret")
    await until(lambda: calls, "the call")
    (call,) = calls
    assert (call.message()["key"], call.authorization, call.path) == (b"k", "secret", "/v3/kv/put")
    call.on_close(lambda: canceled.append(True))
    call.refuse(V3Error(Grpc.OUT_OF_RANGE, 'a "text"\nof 100%'))
    call.answer(Header(1, 1, 1, 1), {})
    assert await client.outcome() == (b"", Grpc.OUT_OF_RANGE, 'a "text"\nof 100%')
    assert (canceled, server.requests) == ([], [])


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b"", "the request has no message"),
        (message("PutRequest") * 2, "this method takes one message"),
        (message("PutRequest", key=b"k")[:-1], "the request ends within a message"),
    ],
)
@with_server
async def test_a_unary_call_needs_exactly_one_message(server: Server, body: bytes, text: str) -> None:
    calls, client = collect_calls(server), GrpcClient(server)
    await client.call(PUT, body)
    assert (await client.outcome(), calls) == ((b"", Grpc.INTERNAL, text), [])


@with_server
async def test_the_deadline_cancels_the_handler(server: Server) -> None:
    canceled, client = list[bool](), GrpcClient(server)
    server.http.streams_of_http2 = GrpcServer(lambda call: call.on_close(lambda: canceled.append(True)))
    await client.call(WATCH, b"", end=False, grpc_timeout="1m")
    assert (await client.outcome(), canceled) == ((b"", Grpc.DEADLINE_EXCEEDED, "context deadline exceeded"), [True])


@with_server
async def test_a_defect_in_a_handler_fails_only_its_call(server: Server) -> None:
    def serve(call: GrpcCall) -> None:
        raise KeyError("a detail that is not for clients")

    server.http.streams_of_http2 = GrpcServer(serve)
    client = GrpcClient(server)
    await client.call(PUT, message("PutRequest"))
    assert await client.outcome() == (b"", Grpc.INTERNAL, "the request could not be answered; the host's log says why")
    assert len(server.http.connections) == 1


@with_server
async def test_held_messages_keep_the_window_closed(server: Server) -> None:
    calls, client = collect_calls(server), GrpcClient(server)
    await client.call(KEEPALIVE, b"", end=False)
    await until(lambda: calls, "the call")
    (call,) = calls
    call.hold(True)
    body = message("LeaseRequest", ID=1) + message("LeaseRequest", ID=2)
    client.write(body, end=True)
    await until(lambda: call._stream.is_whole, "the end of the request")
    assert (call._stream.unannounced, call.exhausted) == (0, False)
    call.hold(False)
    assert [m["ID"] for m in iter(call.next_message, None)] == [1, 2]
    assert (call._stream.unannounced, call.exhausted) == (len(body), True)
