"""The door for HTTP/1.1: what clients may hold open, for how long, and which requests are none."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from itertools import pairwise
from unittest.mock import Mock

import pytest

from gateway.http import budget
from gateway.http.connection import HEADERS_MAX, READ_BYTES_PER_TURN
from gateway.v3.json_gateway import JsonExchange
from gateway.v3.messages import BY_PATH

from .door import PATIENCE_S, Door, read_nothing, until, with_door

POST = b"POST /x HTTP/1.1\r\nHost: a\r\n"
WAIT = b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.fixture
def addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each loopback address counts as a client of its own."""
    monkeypatch.setattr("gateway.http.caller.ip_address", lambda text: ip_address(text.replace("127.", "10.", 1)))


@with_door
async def test_trailers_do_not_become_headers(door: Door) -> None:
    """Finding 12: an empty Origin behind the body passed for the one in the head."""
    told = await door.answer(
        POST + b"Origin: http://evil\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
        b"1\r\na\r\n0\r\nOrigin:\r\nAuthorization: me\r\n\r\n"
    )
    assert b"origin=http://evil" in told and b"authorization" not in told and told.endswith(b"\na")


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
@with_door
async def test_requests_that_can_be_read_in_two_ways_are_refused(door: Door, request_: bytes, status: int) -> None:
    """RFC 9112, sections 3.2, 5.2, 6.1 and 6.3: nothing of them reaches who answers."""
    told = await door.answer(request_)
    assert told.startswith(b"HTTP/1.1 %d " % status), told
    assert door.requests == []


@with_door
async def test_bodies_behind_a_long_poll_stay_in_the_clients_socket(door: Door) -> None:
    """Finding 7: 400 MB were kept behind one request without an answer."""
    body = bytes(8 * 1024 * 1024)
    one = POST + b"Content-Length: %d\r\n\r\n" % len(body) + body
    reader, writer = await door.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n" + one * 4)
    answers = asyncio.ensure_future(reader.read())
    await until(lambda: len(door.server.paused) == 1, "the door to stop reading")
    assert door.server.bytes.kept < 1024 * 1024
    door.requests[0].answer(200, b"now")
    await until(lambda: len(door.requests) == 5, "the other requests")
    assert door.bodies[1:] == [body] * 4
    writer.close()
    await until(lambda: not door.server.connections, "the connection to end")
    assert door.server.bytes.kept == 0
    answers.cancel()


@with_door
async def test_a_client_that_is_not_read_can_hang_up(door: Door) -> None:
    """Whoever answers the request in front hears of it."""
    door.server.paused.seconds = 0.0
    _, writer = await door.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n" * 3)
    await until(lambda: len(door.server.paused) == 1, "the door to stop reading")
    gone: list[bool] = []
    door.requests[0].on_close = lambda: gone.append(True)
    writer.close()
    await until(lambda: gone, "the end of the connection")


@pytest.mark.parametrize("half", [b"G", b"P", b"GET / HTTP/1.1\r\nHost: a\r\n", POST + b"Content-Length: 5\r\n\r\nab"])
@with_door
async def test_half_sent_requests_end(door: Door, half: bytes) -> None:
    """Finding 6: they stayed open for ever."""
    door.server.heads.seconds = door.server.bodies.seconds = 0.0
    told = await door.answer(half)
    assert told.startswith(b"HTTP/1.1 408 "), told


@with_door
async def test_long_polls_stay_open_and_idle_connections_do_not(door: Door) -> None:
    """Time runs for what the client owes, not for what it waits for."""
    server = door.server
    for due in (server.heads, server.bodies, server.idle):
        due.seconds = 0.0
    waiting, _ = await door.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    chunked = b"POST /open HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n"
    await door.connect(chunked)
    await until(lambda: len(door.requests) == 2, "both requests")
    idle, _ = await door.connect()
    assert await asyncio.wait_for(idle.read(), PATIENCE_S) == b""
    assert len(server.connections) == 2
    door.requests[0].answer(200, b"event")
    assert (await asyncio.wait_for(waiting.read(), PATIENCE_S)).endswith(b"event")


@with_door
async def test_a_full_door_closes_who_has_been_idle_longest(door: Door) -> None:
    """Finding 6: the door never takes the descriptors that the log and the units need."""
    door.server.connections_max = 3
    idle = [await door.connect() for _ in range(3)]
    await until(lambda: len(door.server.connections) == 3, "three connections")
    told = await door.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
    assert told.startswith(b"HTTP/1.1 200 ")
    assert await asyncio.wait_for(idle[0][0].read(), PATIENCE_S) == b""
    for _, writer in idle[1:]:
        writer.write(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    await door.connect(b"GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
    await until(lambda: len(door.requests) == 4, "three that wait")
    told = await door.answer(b"")
    assert told.startswith(b"HTTP/1.1 503 ") and b"connections_max" in told


@with_door
async def test_all_clients_together_have_a_budget_of_bytes(door: Door, monkeypatch: pytest.MonkeyPatch) -> None:
    """Large bodies are refused beyond it; small requests are served all the same."""
    monkeypatch.setattr(budget, "DOOR_BYTES_MAX", 1024 * 1024)
    large = POST + b"Content-Length: 9000000\r\n\r\n" + bytes(700_000)
    await door.connect(large)
    await until(lambda: door.server.bytes.kept >= 700_000, "the first half body")
    told = await door.answer(large)
    assert told.startswith(b"HTTP/1.1 503 ") and b"door_bytes_max" in told
    assert (await door.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")).startswith(b"HTTP/1.1 200 ")


@with_door
async def test_others_have_their_turn_beside_a_flood_of_requests(door: Door) -> None:
    """A chunk full of tiny requests is parsed in several turns of the loop."""
    loop, seen = asyncio.get_running_loop(), [0]

    def turn() -> None:
        seen.append(len(door.requests))
        if seen[-1] < 20_000:
            loop.call_soon(turn)

    turn()
    await door.connect(b"GET / HTTP/1.1\r\n\r\n" * 20_000)
    await until(lambda: seen[-1] == 20_000, "all requests")
    share = READ_BYTES_PER_TURN // 18 + 1
    assert max(after - before for before, after in pairwise(seen)) <= 2 * share  # one as it comes, and the next


@with_door
async def test_an_unfinished_document_of_an_open_body_is_counted(door: Door) -> None:
    """A stream of watches may keep 1.5 MB of one, before and after whoever answers has taken it."""
    _, writer = await door.connect(b"POST /open HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
    piece = b'7a120\r\n{"' + bytes(499_998) + b"\r\n"
    writer.write(piece)
    await until(lambda: door.server.bytes.kept >= 500_000, "a piece that nobody has taken")
    JsonExchange(door.requests[0], BY_PATH["/watch"], {}, {}).on_message(lambda: None)
    writer.write(piece)
    await until(lambda: door.server.bytes.kept >= 1_000_000, "both pieces")
    assert door.requests[0].unread == b""
    door.requests[0].answer(200)
    assert door.server.bytes.kept < 1000


@with_door
async def test_the_head_of_a_request_that_waits_is_counted(door: Door) -> None:
    """Whole or not, for it stays as long as the client wants."""
    head = b"GET /wait HTTP/1.1\r\nHost: a\r\nA: " + b"a" * 60_000
    _, writer = await door.connect(head)
    await until(lambda: door.server.bytes.kept >= 40_000, "half a head")
    writer.write(b"\r\n\r\n")
    await until(lambda: door.requests, "the request")
    assert 60_000 <= door.server.bytes.kept < 61_000
    door.requests[0].answer(200)
    assert door.server.bytes.kept == 0


@pytest.mark.parametrize(
    "start", [POST + b"A: ", POST + b"Transfer-Encoding: chunked\r\n\r\n0\r\nA: "], ids=["header", "trailer"]
)
@with_door
async def test_a_header_without_an_end_is_refused(door: Door, start: bytes) -> None:
    """The parser keeps it, and says nothing of it before its end."""
    told = await door.answer(start + bytes([97]) * 1_000_000)
    assert told.startswith(b"HTTP/1.1 431 ") and b"head_bytes_max" in told


@with_door
async def test_headers_are_counted_by_number(door: Door) -> None:
    """13,000 of them took 2 MB in 64 KB."""
    told = await door.answer(POST + b"".join(b"%d:\r\n" % n for n in range(HEADERS_MAX)) + b"\r\n")
    assert told.startswith(b"HTTP/1.1 431 ") and b"headers_max" in told


@with_door
async def test_an_idle_connection_keeps_nothing_of_its_last_request(door: Door) -> None:
    """Its body stayed until the next request."""
    reader, _ = await door.connect(POST + b"Content-Length: 100000\r\n\r\n" + bytes(100_000))
    await asyncio.wait_for(reader.readuntil(bytes(100_000)), PATIENCE_S)
    assert (len(door.bodies[0]), door.requests[0].body, door.server.bytes.kept) == (100_000, b"", 0)


@with_door
async def test_an_answer_that_is_not_read_is_counted(door: Door) -> None:
    """Below the megabyte that makes a stream wait, too."""
    reader, writer = await door.connect(WAIT)
    await until(lambda: door.requests, "the request")
    read_nothing(door, writer)
    door.requests[0].answer(200, bytes(900_000))
    await until(lambda: 100_000 < door.server.bytes.kept < 900_000, "what the socket does not take")
    writer.transport.resume_reading()  # type: ignore[attr-defined]
    assert len(await asyncio.wait_for(reader.readuntil(bytes(50_000)), PATIENCE_S)) > 50_000


@with_door
async def test_a_flood_from_one_address_leaves_connections_to_others(door: Door, addresses: None) -> None:
    """Requests that wait keep the door's connections busy, all but a few."""
    door.server.connections_max = 50
    for _ in range(50):
        await door.connect(WAIT, "127.0.0.2")
    share = 48  # more than 16 times the 2 that are left
    await until(lambda: len(door.requests) == share, "those that are taken")
    assert (await door.answer(b"", "127.0.0.2")).startswith(b"HTTP/1.1 503 ")
    told = await door.answer(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n", "127.0.0.3")
    assert told.startswith(b"HTTP/1.1 200 ")


@with_door
async def test_an_address_that_has_its_share_closes_its_own_idle_connections(door: Door, addresses: None) -> None:
    """And not those of others, which are older."""
    door.server.connections_max = 50
    modest, _ = await door.connect(b"", "127.0.0.3")
    greedy = [await door.connect(b"", "127.0.0.2") for _ in range(60)]
    assert await asyncio.wait_for(greedy[0][0].read(), PATIENCE_S) == b""
    await until(lambda: len(door.server.connections) < 50, "the others to be closed")
    assert not modest.at_eof()


@with_door
async def test_a_flood_from_one_address_leaves_bytes_to_others(
    door: Door, addresses: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A body of 80 KB is taken beside as many half ones as the door keeps."""
    monkeypatch.setattr(budget, "DOOR_BYTES_MAX", 1024 * 1024)
    half = POST + b"Content-Length: 100000\r\n\r\n" + bytes(50_000)
    refused = [asyncio.ensure_future(door.answer(half, "127.0.0.2")) for _ in range(30)]
    await until(lambda: any(task.done() for task in refused), "one that is refused")
    whole = POST + b"Connection: close\r\nContent-Length: 80000\r\n\r\n" + bytes(80_000)
    assert (await door.answer(whole, "127.0.0.3")).startswith(b"HTTP/1.1 200 ")
    for task in refused:
        task.cancel()


@with_door
async def test_answers_of_one_turn_leave_in_one_write(door: Door) -> None:
    reader, _ = await door.connect()
    await until(lambda: door.server.connections, "the connection")
    (connection,) = door.server.connections
    transport = connection._transport = Mock(wraps=connection._transport)
    connection.data_received(b"GET /x HTTP/1.1\r\nHost: a\r\n\r\n" * 10)
    for _ in range(10):
        await reader.readuntil(b"host=a\n")
    assert transport.write.call_count == 1


@with_door
async def test_a_client_that_closes_its_side_at_once_is_answered(door: Door) -> None:
    reader, writer = await door.connect(b"GET /x HTTP/1.1\r\nHost: a\r\n\r\n")
    writer.write_eof()
    assert (await reader.read()).startswith(b"HTTP/1.1 200")
