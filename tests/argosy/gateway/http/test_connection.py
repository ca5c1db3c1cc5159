"""HTTP/1.1 connections: what clients may hold open, for how long, and which requests are invalid."""

from __future__ import annotations

import asyncio
import select
import socket
import struct
from ipaddress import ip_address
from itertools import pairwise
from unittest.mock import Mock

import pytest

from argosy.gateway.http import budget
from argosy.gateway.http.connection import HEADERS_MAX, READ_BYTES_PER_TURN
from argosy.gateway.v3.json_gateway import JsonExchange
from argosy.gateway.v3.messages import BY_PATH

from ..server import PATIENCE_S, Server, read_nothing, until, with_server

POST = b"POST /x HTTP/1.1\r\nHost: a\r\n"
WAIT = b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.fixture
def addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each loopback address counts as a client of its own."""
    monkeypatch.setattr(
        "argosy.gateway.http.caller.ip_address", lambda text: ip_address(text.replace("127.", "10.", 1))
    )


@with_server
async def test_trailers_do_not_become_headers(server: Server) -> None:
    """An empty Origin in the trailers must not replace the one in the headers."""
    answer = await server.answer(
        POST + b"Origin: http://evil\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
        b"1\r\na\r\n0\r\nOrigin:\r\nAuthorization: me\r\n\r\n"
    )
    assert b"origin=http://evil" in answer and b"authorization" not in answer and answer.endswith(b"\na")


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (POST + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
        (POST + b"Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n", 400),
        (POST + b"Content-Length: 5\r\nContent-Length: 6\r\n\r\nabcdef", 400),
        (POST + b"Content-Length: 5, 5\r\n\r\nabcde", 400),
        (POST + b"Content-Length: +5\r\n\r\nabcde", 400),
        (POST + b"Content-Length : 5\r\n\r\nabcde", 400),
        (POST + b"Content-Length:\r\n 5\r\n\r\nabcde", 400),
        (POST + b"X: a\r\n b\r\n\r\n", 400),
        (POST + b"Transfer-Encoding: identity\r\n\r\nabcde", 501),
        (POST + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 501),
        (POST + b"Transfer-Encoding: chunked, gzip\r\n\r\n0\r\n\r\n", 400),
        (POST + b"Host: b\r\n\r\n", 400),
        (b"POST /x HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
    ],
)
@with_server
async def test_ambiguous_requests_are_refused(server: Server, request_: bytes, status: int) -> None:
    """RFC 9112, sections 3.2, 5.2, 6.1 and 6.3: they never reach the handler."""
    answer = await server.answer(request_)
    assert answer.startswith(b"HTTP/1.1 %d " % status), answer
    assert server.requests == []


@with_server
async def test_bodies_behind_a_long_poll_stay_in_the_clients_socket(server: Server) -> None:
    """Otherwise 400 MB could be buffered behind one unanswered request."""
    body = bytes(8 * 1024 * 1024)
    one = POST + b"Content-Length: %d\r\n\r\n" % len(body) + body
    reader, writer = await server.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n" + one * 4)
    answers = asyncio.ensure_future(reader.read())
    await until(lambda: len(server.http.paused) == 1, "the server to stop reading")
    assert server.http.bytes.kept < 1024 * 1024
    server.requests[0].answer(200, b"now")
    await until(lambda: len(server.requests) == 5, "the other requests")
    assert server.bodies[1:] == [body] * 4
    writer.close()
    await until(lambda: not server.http.connections, "the connection to end")
    assert server.http.bytes.kept == 0
    answers.cancel()


@with_server
async def test_a_disconnect_is_noticed_while_reading_is_paused(server: Server) -> None:
    """The handler of the active request is notified."""
    server.http.paused.seconds = 0.0
    _, writer = await server.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n" * 3)
    await until(lambda: len(server.http.paused) == 1, "the server to stop reading")
    gone: list[bool] = []
    server.requests[0].on_close = lambda: gone.append(True)
    writer.close()
    await until(lambda: gone, "the end of the connection")


@with_server
async def test_a_paused_connection_can_be_polled_just_after_a_failed_write(server: Server) -> None:
    """The transport is closing, and keeps its socket until the connection has been answer."""
    _, writer = await server.connect(WAIT * 3)
    await until(lambda: len(server.http.paused) == 1, "the server to stop reading")
    (connection,) = server.http.connections
    transport = connection._transport
    with writer.get_extra_info("socket").dup() as client:
        writer.transport.abort()
        await writer.wait_closed()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # closing sends a reset
    reset = select.poll()
    reset.register(transport.get_extra_info("socket").fileno(), select.POLLHUP)
    assert reset.poll(PATIENCE_S * 1000)
    transport.write(bytes(100_000))
    assert transport.is_closing()
    server.http.end_late(asyncio.get_running_loop().time() + server.http.paused.seconds + 1)
    await until(lambda: not server.http.connections, "the end of the connection")


@pytest.mark.parametrize("half", [b"G", b"P", b"GET / HTTP/1.1\r\nHost: a\r\n", POST + b"Content-Length: 5\r\n\r\nab"])
@with_server
async def test_incomplete_requests_time_out(server: Server, half: bytes) -> None:
    """With status 408."""
    server.http.heads.seconds = server.http.bodies.seconds = 0.0
    answer = await server.answer(half)
    assert answer.startswith(b"HTTP/1.1 408 "), answer


@with_server
async def test_long_polls_stay_open_and_idle_connections_do_not(server: Server) -> None:
    """Time limits apply to what the client must send, not to what it waits for."""
    http = server.http
    for due in (http.heads, http.bodies, http.idle):
        due.seconds = 0.0
    waiting, _ = await server.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    chunked = b"POST /open HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n"
    await server.connect(chunked)
    await until(lambda: len(server.requests) == 2, "both requests")
    idle, _ = await server.connect()
    assert await asyncio.wait_for(idle.read(), PATIENCE_S) == b""
    assert len(http.connections) == 2
    server.requests[0].answer(200, b"event")
    assert (await asyncio.wait_for(waiting.read(), PATIENCE_S)).endswith(b"event")


@with_server
async def test_a_full_server_closes_the_longest_idle_connection(server: Server) -> None:
    """The server never takes the descriptors that the log and the units need."""
    server.http.connections_max = 3
    idle = [await server.connect() for _ in range(3)]
    await until(lambda: len(server.http.connections) == 3, "three connections")
    answer = await server.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
    assert answer.startswith(b"HTTP/1.1 200 ")
    assert await asyncio.wait_for(idle[0][0].read(), PATIENCE_S) == b""
    for _, writer in idle[1:]:
        writer.write(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    await server.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    await until(lambda: len(server.requests) == 4, "three that wait")
    answer = await server.answer(b"")
    assert answer.startswith(b"HTTP/1.1 503 ") and b"connections_max" in answer


@with_server
async def test_all_clients_together_have_a_budget_of_bytes(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Large bodies are refused beyond it; small requests are served all the same."""
    monkeypatch.setattr(budget, "GATEWAY_BYTES_MAX", 1024 * 1024)
    large = POST + b"Content-Length: 9000000\r\n\r\n" + bytes(700_000)
    await server.connect(large)
    await until(lambda: server.http.bytes.kept >= 700_000, "the first half body")
    answer = await server.answer(large)
    assert answer.startswith(b"HTTP/1.1 503 ") and b"gateway_bytes_max" in answer
    assert (await server.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")).startswith(b"HTTP/1.1 200 ")


@with_server
async def test_others_have_their_turn_beside_a_flood_of_requests(server: Server) -> None:
    """A chunk full of tiny requests is parsed in several turns of the loop."""
    loop, seen = asyncio.get_running_loop(), [0]

    def turn() -> None:
        seen.append(len(server.requests))
        if seen[-1] < 20_000:
            loop.call_soon(turn)

    turn()
    await server.connect(b"GET / HTTP/1.1\r\n\r\n" * 20_000)
    await until(lambda: seen[-1] == 20_000, "all requests")
    share = READ_BYTES_PER_TURN // 18 + 1
    assert max(after - before for before, after in pairwise(seen)) <= 2 * share  # one as it comes, and the next


@with_server
async def test_an_unfinished_document_of_an_open_body_is_counted(server: Server) -> None:
    """A stream of watches may keep 1.5 MB of one, before and after the handler has taken it."""
    _, writer = await server.connect(b"POST /open HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
    piece = b'7a120\r\n{"' + bytes(499_998) + b"\r\n"
    writer.write(piece)
    await until(lambda: server.http.bytes.kept >= 500_000, "a piece that nobody has taken")
    JsonExchange(server.requests[0], BY_PATH["/watch"], {}, {}).on_message(lambda: None)
    writer.write(piece)
    await until(lambda: server.http.bytes.kept >= 1_000_000, "both pieces")
    assert server.requests[0].unread == b""
    server.requests[0].answer(200)
    assert server.http.bytes.kept < 1000


@with_server
async def test_the_head_of_a_request_that_waits_is_counted(server: Server) -> None:
    """Whole or not, for it stays as long as the client wants."""
    head = b"GET /wait HTTP/1.1\r\nHost: a\r\nA: " + b"a" * 60_000
    _, writer = await server.connect(head)
    await until(lambda: server.http.bytes.kept >= 40_000, "half a head")
    writer.write(b"\r\n\r\n")
    await until(lambda: server.requests, "the request")
    assert 60_000 <= server.http.bytes.kept < 61_000
    server.requests[0].answer(200)
    assert server.http.bytes.kept == 0


@pytest.mark.parametrize(
    "start", [POST + b"A: ", POST + b"Transfer-Encoding: chunked\r\n\r\n0\r\nA: "], ids=["header", "trailer"]
)
@with_server
async def test_a_header_without_an_end_is_refused(server: Server, start: bytes) -> None:
    """The parser buffers it, and reports it only when it is complete."""
    answer = await server.answer(start + bytes([97]) * 1_000_000)
    assert answer.startswith(b"HTTP/1.1 431 ") and b"head_bytes_max" in answer


@with_server
async def test_headers_are_counted_by_number(server: Server) -> None:
    """13,000 of them fit in 64 KB, and would take 2 MB of memory."""
    answer = await server.answer(POST + b"".join(b"%d:\r\n" % n for n in range(HEADERS_MAX)) + b"\r\n")
    assert answer.startswith(b"HTTP/1.1 431 ") and b"headers_max" in answer


@with_server
async def test_an_idle_connection_keeps_nothing_of_its_last_request(server: Server) -> None:
    """In particular, not its body."""
    reader, _ = await server.connect(POST + b"Content-Length: 100000\r\n\r\n" + bytes(100_000))
    await asyncio.wait_for(reader.readuntil(bytes(100_000)), PATIENCE_S)
    assert (len(server.bodies[0]), server.requests[0].body, server.http.bytes.kept) == (100_000, b"", 0)


@with_server
async def test_an_answer_that_is_not_read_is_counted(server: Server) -> None:
    """Below the megabyte that makes a stream wait, too."""
    reader, writer = await server.connect(WAIT)
    await until(lambda: server.requests, "the request")
    read_nothing(server, writer)
    server.requests[0].answer(200, bytes(900_000))
    await until(lambda: 100_000 < server.http.bytes.kept < 900_000, "what the socket does not take")
    writer.transport.resume_reading()  # type: ignore[attr-defined]
    assert len(await asyncio.wait_for(reader.readuntil(bytes(50_000)), PATIENCE_S)) > 50_000


@with_server
async def test_a_flood_from_one_address_leaves_connections_to_others(server: Server, addresses: None) -> None:
    """Requests that wait keep the server's connections busy, all but a few."""
    server.http.connections_max = 50
    for _ in range(50):
        await server.connect(WAIT, "127.0.0.2")
    share = 48  # more than 16 times the 2 that are left
    await until(lambda: len(server.requests) == share, "those that are taken")
    assert (await server.answer(b"", "127.0.0.2")).startswith(b"HTTP/1.1 503 ")
    answer = await server.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n", "127.0.0.3")
    assert answer.startswith(b"HTTP/1.1 200 ")


@with_server
async def test_an_address_that_has_its_share_closes_its_own_idle_connections(server: Server, addresses: None) -> None:
    """And not those of others, which are older."""
    server.http.connections_max = 50
    modest, _ = await server.connect(b"", "127.0.0.3")
    greedy = [await server.connect(b"", "127.0.0.2") for _ in range(60)]
    assert await asyncio.wait_for(greedy[0][0].read(), PATIENCE_S) == b""
    await until(lambda: len(server.http.connections) < 50, "the others to be closed")
    assert not modest.at_eof()


@with_server
async def test_a_flood_from_one_address_leaves_bytes_to_others(
    server: Server, addresses: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A body of 80 KB is taken beside as many half ones as the server keeps."""
    monkeypatch.setattr(budget, "GATEWAY_BYTES_MAX", 1024 * 1024)
    half = POST + b"Content-Length: 100000\r\n\r\n" + bytes(50_000)
    refused = [asyncio.ensure_future(server.answer(half, "127.0.0.2")) for _ in range(30)]
    await until(lambda: any(task.done() for task in refused), "one that is refused")
    whole = POST + b"Connection: close\r\nContent-Length: 80000\r\n\r\n" + bytes(80_000)
    assert (await server.answer(whole, "127.0.0.3")).startswith(b"HTTP/1.1 200 ")
    for task in refused:
        task.cancel()


@with_server
async def test_answers_of_one_turn_leave_in_one_write(server: Server) -> None:
    reader, _ = await server.connect()
    await until(lambda: server.http.connections, "the connection")
    (connection,) = server.http.connections
    transport = connection._transport = Mock(wraps=connection._transport)
    connection.data_received(b"GET /x HTTP/1.1\r\nHost: a\r\n\r\n" * 10)
    for _ in range(10):
        await reader.readuntil(b"host=a\n")
    assert transport.write.call_count == 1


@with_server
async def test_a_client_that_closes_its_side_at_once_is_answered(server: Server) -> None:
    reader, writer = await server.connect(b"GET /x HTTP/1.1\r\nHost: a\r\n\r\n")
    writer.write_eof()
    assert (await reader.read()).startswith(b"HTTP/1.1 200")
