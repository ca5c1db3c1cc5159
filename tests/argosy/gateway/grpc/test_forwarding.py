"""gRPC at an agent: the relay's messages are those that voters of every release understand."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import h2.events
import pytest

from argosy.gateway.grpc.forwarding import ForwardedCall
from argosy.gateway.grpc.server import GrpcServer
from argosy.gateway.relay import RelayBody, RelayClose, RelayMore, RelayOpen
from kernel.errors import Grpc

from ..server import Server, until, with_server
from .client import KEEPALIVE, PUT, WATCH, GrpcClient, message

NO_UNIT = [b"x-argosy-unit", b""]
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def response(status: int, body: bytes) -> bytes:
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body)


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


class Voters:
    """Stands in for the agent's router: records the messages to voters, which the test answers."""

    def __init__(self, server: Server) -> None:
        self.asked: list[Any] = []
        self._callbacks: dict[int, Callable[[Any], None]] = {}
        router: Any = self
        server.http.streams_of_http2 = GrpcServer(lambda call: ForwardedCall(router, ["m1", "m2"], call).start())

    def ask(self, voter: str, channel: object, actor: str, question: object, timeout: float) -> Any:
        index = len(self.asked)
        self.asked.append(question)
        return SimpleNamespace(on_done=lambda then: self._callbacks.update({index: then}))

    async def answer(self, index: int, value: object, error: Exception | None = None) -> None:
        await until(lambda: index in self._callbacks, f"message {index}")
        self._callbacks.pop(index)(SimpleNamespace(value=value, error=error))


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        (response(200, b'{"header":{"revision":"7"}}'), (message("PutResponse", header={"revision": 7}), 0, "")),
        (response(400, b'{"error":"no","message":"no","code":11}'), (b"", Grpc.OUT_OF_RANGE, "no")),
        (response(403, b"forbidden\n"), (b"", Grpc.PERMISSION_DENIED, "HTTP status 403: forbidden")),
        (response(200, b"{}")[:-1], (b"", Grpc.UNAVAILABLE, "etcdserver: the answer broke off; ask again")),
    ],
)
@with_server
async def test_a_put_is_a_request_to_the_json_gateway(server: Server, answer: bytes, outcome: object) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call(PUT, message("PutRequest", key=b"k"), token="t")
    await voters.answer(0, [1, answer, True])
    headers = [[b"authorization", b"t"], [b"accept", b"application/grpc"], NO_UNIT]
    assert voters.asked == [RelayOpen("POST", "/v3/kv/put", "", headers, b'{"key":"aw=="}', False, True)]
    assert await client.outcome() == outcome


@with_server
async def test_a_large_answer_is_passed_on_as_it_arrives(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call("/etcdserverpb.KV/Range", message("RangeRequest", key=b"k"))
    answer = message("RangeResponse", count=7)
    head = CHUNKED.replace(b"OK\r\n", b"OK\r\nContent-Type: application/grpc\r\n")
    await voters.answer(0, [1, head + chunk(answer[:3]), False])
    assert (await client.until(h2.events.DataReceived)).data == answer[:3]
    await voters.answer(1, [1, chunk(answer[3:]) + chunk(b""), True])
    assert await client.outcome() == (answer[3:], 0, "")


@with_server
async def test_a_write_is_not_repeated_at_another_voter(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call(PUT, message("PutRequest", key=b"k"))
    await voters.answer(0, None, TimeoutError())
    assert await client.outcome() == (b"", Grpc.UNAVAILABLE, "the voter did not answer: TimeoutError")
    assert len(voters.asked) == 1


@with_server
async def test_a_health_check_tries_every_voter(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call("/grpc.health.v1.Health/Check", message("HealthCheckRequest"))
    for index in (0, 1):
        await voters.answer(index, None, TimeoutError())
    assert voters.asked == [RelayOpen("GET", "/health", "exclude=MACHINE", [NO_UNIT], b"", False, True)] * 2
    assert await client.outcome() == (message("HealthCheckResponse", status=2), Grpc.OK, "")


@with_server
async def test_a_watch_stream_ends_with_the_error_of_the_voter(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call(WATCH, b"", end=False)
    await voters.answer(0, [5, b"", False])
    lines = b'{"result":{"created":true}}\n{"error":{"grpc_code":16,"message":"expired"}}\n'
    await voters.answer(2, [5, CHUNKED + chunk(lines) + chunk(b""), True])
    assert voters.asked == [
        RelayOpen("POST", "/v3/watch", "", [NO_UNIT], b"", True, True),
        RelayBody(5, b'{"cancel_request":{"watch_id":-1}}', True),
        RelayMore(5, 20_000),
        RelayClose(5),
    ]
    assert await client.outcome() == (message("WatchResponse", created=True), Grpc.UNAUTHENTICATED, "expired")


@with_server
async def test_the_end_of_a_request_stream_is_forwarded(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call(KEEPALIVE, message("LeaseRequest", ID=1), end=False)
    await voters.answer(0, [5, b"", False])
    await until(lambda: RelayBody(5, b'{"ID":1}', True) in voters.asked, "the first message")
    client.write(b"", end=True)
    await voters.answer(voters.asked.index(RelayBody(5, b'{"ID":1}', True)), None)
    await until(lambda: RelayBody(5, b"", False) in voters.asked, "the end of the request")
    await voters.answer(voters.asked.index(RelayMore(5, 20_000)), [5, CHUNKED + chunk(b""), True])
    assert await client.outcome() == (b"", Grpc.OK, "")


@with_server
async def test_the_voter_learns_that_a_call_requires_a_leader(server: Server) -> None:
    voters, client = Voters(server), GrpcClient(server)
    await client.call(WATCH, b"", end=False, hasleader="true")
    await until(lambda: voters.asked, "the request")
    assert voters.asked[0].headers == [[b"grpc-metadata-hasleader", b"true"], NO_UNIT]
