"""HTTP/2 connections: the cost of a frame does not depend on what is open, and floods end."""

from __future__ import annotations

import asyncio
from itertools import pairwise

import h2.config
import h2.connection
import h2.events
import h2.settings
import pytest
from hyperframe.frame import (
    ContinuationFrame,
    DataFrame,
    Frame,
    HeadersFrame,
    PingFrame,
    SettingsFrame,
    WindowUpdateFrame,
)

from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.grpc.server import GrpcServer
from argosy.gateway.http import budget, http2
from argosy.gateway.http.frames import PREFACE, Code, frame
from argosy.gateway.http.headers import FixedHeaders, encode
from argosy.gateway.http.http2 import Http2
from argosy.gateway.http.stream import STREAM_BYTES, Stream

from ..http2_client import HEAD, Client
from ..server import PATIENCE_S, Server, read_nothing, until, with_server


@with_server
async def test_a_window_update_visits_only_the_streams_that_it_unblocks(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If each one visited all open streams, 39 KB of them would stall a host for seconds."""
    client = Client(server)
    await client.connect()
    for _ in range(500):
        client.request("/watch", end=False)
    await until(lambda: len(server.streams) == 500, "all streams")
    for stream in server.streams:
        stream.begin([(b":status", b"200")])
        stream.write(bytes(1000))  # the connection's window ends after 65 of them
    pumped: list[int] = []
    pump = Http2.pump
    monkeypatch.setattr(Http2, "pump", lambda self, stream: (pumped.append(stream.number), pump(self, stream)))
    client.send(WindowUpdateFrame(0, window_increment=1), 1000)
    left = 500_000 - 65_535 - 1000
    await until(lambda: sum(stream.waiting for stream in server.streams) == left, "what the updates let through")
    assert len(pumped) <= 1100


@with_server
async def test_streams_blocked_by_the_connection_window_resume_in_order(server: Server) -> None:
    """Nothing is lost in the queue, and the end comes after the last byte."""
    client = Client(server)
    await client.connect()
    numbers = [client.request("/watch", end=False) for _ in range(50)]
    await until(lambda: len(server.streams) == 50, "all streams")
    for stream in server.streams:
        stream.begin([(b":status", b"200")])
        stream.write(bytes(30_000))
        stream.end([(b"grpc-status", b"0")])
    got = dict.fromkeys(numbers, 0)
    ended: set[int] = set()
    while len(ended) < 50:
        for event in client.h2.receive_data(await asyncio.wait_for(client.reader.read(65536), PATIENCE_S)):
            if isinstance(event, h2.events.DataReceived):
                got[event.stream_id] += len(event.data)
                client.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, h2.events.StreamEnded):
                ended.add(event.stream_id)
        client.flush()
    assert set(got.values()) == {30_000}
    assert server.http.bytes.kept == 0


@with_server
async def test_windows_that_open_byte_by_byte_have_a_budget(server: Server) -> None:
    """Each update makes the server send a frame, which gives no credit for the next."""
    client = Client(server)
    await client.connect()
    client.request("/watch", end=False)
    await until(lambda: server.streams, "a stream")
    server.streams[0].begin([(b":status", b"200")])
    server.streams[0].write(bytes(200_000))
    await until(lambda: server.streams[0].waiting < 200_000 - 65_000, "the window to be used up")
    client.writer.write(
        (WindowUpdateFrame(0, window_increment=1).serialize() + WindowUpdateFrame(1, window_increment=1).serialize())
        * 20_000
    )
    answer = await asyncio.wait_for(client.reader.read(), PATIENCE_S)
    assert answer.endswith(int(h2.errors.ErrorCodes.ENHANCE_YOUR_CALM).to_bytes(4))  # of GOAWAY, the last frame


@with_server
async def test_all_streams_of_a_server_have_a_budget(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Beyond it a client may have two."""
    monkeypatch.setattr(budget, "GATEWAY_BYTES_MAX", 50 * STREAM_BYTES)
    greedy, modest = Client(server), Client(server)
    await greedy.connect()
    for _ in range(60):
        greedy.request("/watch", end=False)
    share = 47  # more than 16 times what is left
    assert (await greedy.until(h2.events.StreamReset)).error_code == h2.errors.ErrorCodes.REFUSED_STREAM
    await modest.connect()
    modest.request("/watch", end=False)
    await until(lambda: len(server.streams) == share + 1, "a stream of the other client")


FLOODS: dict[str, list[Frame]] = {
    "ping": [PingFrame(0, bytes(8))],
    "settings": [SettingsFrame(0, {4: 65_535}), SettingsFrame(0, {4: 65_536})],
    "window updates": [WindowUpdateFrame(0, window_increment=1)],
    "empty data": [DataFrame(1, b"")],
    "one byte of data": [DataFrame(1, b"a")],
}


@pytest.mark.parametrize("kind", FLOODS)
@with_server
async def test_control_frames_have_a_budget(server: Server, kind: str) -> None:
    """Beyond it the client is told to calm down, and disconnected."""
    client = Client(server)
    await client.connect()
    client.request("/watch", end=False)
    await until(lambda: server.streams, "a stream")
    client.writer.write(b"".join(frame.serialize() for frame in FLOODS[kind]) * 20_000)
    ended = await client.until(h2.events.ConnectionTerminated)
    assert ended.error_code == h2.errors.ErrorCodes.ENHANCE_YOUR_CALM
    await until(lambda: not server.http.connections, "the end of the connection")


@with_server
async def test_rapid_resets_have_a_budget(server: Server) -> None:
    """CVE-2023-44487."""
    client = Client(server)
    await client.connect()
    for _ in range(3000):
        client.h2.reset_stream(client.request(end=False))
        client.flush()
    ended = await client.until(h2.events.ConnectionTerminated)
    assert ended.error_code == h2.errors.ErrorCodes.ENHANCE_YOUR_CALM
    assert len(server.streams) < 2000


@with_server
async def test_headers_without_an_end_are_refused(server: Server) -> None:
    """CVE-2024-27316: CONTINUATION frames for ever."""
    client = Client(server)
    await client.connect()
    client.send(HeadersFrame(1, b"\x82"))
    client.send(ContinuationFrame(1, b""), 10_000)
    await client.until(h2.events.ConnectionTerminated)
    assert server.streams == []


@with_server
async def test_continuation_frames_are_counted_and_time_out(server: Server) -> None:
    """h2 keeps 64 frames of them, which may be 1 MB."""
    client = Client(server)
    await client.connect()
    client.send(HeadersFrame(1, bytes(16_000)))
    client.send(ContinuationFrame(1, bytes(16_000)), 2)
    await until(lambda: server.http.bytes.kept >= 48_000, "three frames")
    client.send(ContinuationFrame(1, bytes(16_000)), 2)
    ended = await client.until(h2.events.ConnectionTerminated)
    assert ended.error_code == h2.errors.ErrorCodes.ENHANCE_YOUR_CALM
    await until(lambda: not server.http.connections, "the end of the connection")
    assert server.http.bytes.kept == 0


@with_server
async def test_headers_of_requests_that_wait_are_counted(server: Server) -> None:
    """10,000 streams with 60 KB each would be 600 MB on one connection."""
    client = Client(server)
    await client.connect()
    number = client.h2.get_next_available_stream_id()
    client.h2.send_headers(number, [*HEAD, ("a", "a" * 60_000)])
    client.flush()
    await until(lambda: server.streams, "the request")
    assert server.http.bytes.kept >= 60_000 + STREAM_BYTES
    many = client.h2.get_next_available_stream_id()
    client.h2.send_headers(many, [*HEAD, *((f"a{n}", "") for n in range(http2.HEADERS_MAX))])
    client.flush()
    assert (await client.until(h2.events.StreamReset)).stream_id == many


@with_server
async def test_messages_that_nobody_takes_are_counted(server: Server) -> None:
    """Of a gRPC stream of the client: whole ones, and one that has begun."""
    server.http.streams_of_http2 = GrpcServer(lambda call: None)
    client = Client(server)
    await client.connect()
    number = client.h2.get_next_available_stream_id()
    path = (":path", "/etcdserverpb.Watch/Watch")
    client.h2.send_headers(number, [HEAD[0], path, *HEAD[2:], ("content-type", "application/grpc")])
    message = CLASSES["WatchRequest"](create_request={"key": bytes(15_000)}).SerializeToString()
    client.h2.send_data(number, b"\0" + len(message).to_bytes(4) + message)
    client.h2.send_data(number, b"\0" + len(message).to_bytes(4) + message[:10_000])
    client.flush()
    await until(lambda: server.http.bytes.kept >= 15_000 + 10_000, "both messages")
    client.writer.close()
    await until(lambda: not server.http.connections, "the end of the connection")
    assert server.http.bytes.kept == 0


@with_server
async def test_answers_in_the_socket_are_counted(server: Server) -> None:
    """A window of the client's choice lets them leave the stream."""
    client = Client(server)
    await client.connect()
    number = client.request("/watch", end=False)
    client.h2.increment_flow_control_window(2**30)
    client.h2.increment_flow_control_window(2**30, number)
    client.flush()
    await until(lambda: server.streams, "a stream")
    read_nothing(server, client.writer)
    server.streams[0].begin([(b":status", b"200")])
    server.streams[0].write(bytes(900_000))
    await until(lambda: not server.streams[0].waiting, "all of it to leave the stream")
    await until(lambda: server.http.bytes.kept > 100_000, "what the socket does not take")


@with_server
async def test_a_busy_client_never_runs_out_of_credit(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """What is sent gives credit for the window updates that it causes."""
    monkeypatch.setattr(http2, "CREDIT_MAX", 50.0)
    monkeypatch.setattr(http2, "CREDIT_PER_S", 0.0)

    def answer(stream: Stream) -> None:
        serve(stream)
        asyncio.get_running_loop().call_soon(stream.begin, [(b":status", b"200")])
        asyncio.get_running_loop().call_soon(stream.write, bytes(100))
        asyncio.get_running_loop().call_soon(stream.end, [(b"grpc-status", b"0")])

    serve = server._serve
    server.http.streams_of_http2 = answer
    client = Client(server)
    await client.connect()
    for _ in range(200):
        number = client.request()
        assert (await client.until(h2.events.StreamEnded)).stream_id == number
        client.h2.increment_flow_control_window(100)
        client.h2.ping(bytes(8))


@with_server
async def test_a_chunk_of_requests_is_read_in_several_turns(server: Server) -> None:
    """Others have their turn between them."""
    loop, seen = asyncio.get_running_loop(), [0]

    def turn() -> None:
        seen.append(len(server.streams))
        if seen[-1] < 1000:
            loop.call_soon(turn)

    client = Client(server)
    for _ in range(1000):
        client.h2.send_headers(client.h2.get_next_available_stream_id(), HEAD)
    turn()
    await client.connect()
    await until(lambda: seen[-1] == 1000, "all requests")
    assert max(after - before for before, after in pairwise(seen)) <= http2.FRAMES_PER_TURN


@with_server
async def test_incomplete_requests_and_idle_connections_time_out(server: Server) -> None:
    """A watch stays; a call whose message does not come is given up, and so is a connection without any."""
    client = Client(server)
    await client.connect()
    client.request("/watch", end=False)
    half = client.request("/call", end=False)
    await until(lambda: len(server.streams) == 2, "both streams")
    server.http.unfinished.seconds = server.http.idle.seconds = 0.0
    assert (await client.until(h2.events.StreamReset)).stream_id == half
    assert not server.streams[0].closed
    server.streams[0].cancel(h2.errors.ErrorCodes.CANCEL)
    assert (await client.until(h2.events.ConnectionTerminated)).error_code == h2.errors.ErrorCodes.NO_ERROR


_OPEN = HeadersFrame(1, encode([(name.encode(), value.encode()) for name, value in HEAD]), flags=["END_HEADERS"])
_WHOLE = HeadersFrame(1, _OPEN.data, flags=["END_HEADERS", "END_STREAM"])
WRONG: dict[str, tuple[Code, list[bytes]]] = {
    "data of no stream": (Code.PROTOCOL_ERROR, [frame(0, 0, 0, b"a")]),
    "data of a stream that is not open": (Code.PROTOCOL_ERROR, [frame(0, 0, 1, b"a")]),
    "data after the end": (Code.STREAM_CLOSED, [_WHOLE.serialize(), frame(0, 0, 1, b"a")]),
    "padding without an end": (Code.PROTOCOL_ERROR, [_OPEN.serialize(), frame(0, 8, 1, b"\5abc")]),
    "more than the window": (Code.FLOW_CONTROL_ERROR, [_OPEN.serialize(), *[frame(0, 0, 1, bytes(16_384))] * 65]),
    "a stream of the server": (Code.PROTOCOL_ERROR, [frame(1, 5, 2, _OPEN.data)]),
    "headers of no stream": (Code.PROTOCOL_ERROR, [frame(1, 5, 0, _OPEN.data)]),
    "trailers without an end": (Code.PROTOCOL_ERROR, [_OPEN.serialize(), frame(1, 4, 1, encode([(b"a", b"b")]))]),
    "a frame between headers": (Code.PROTOCOL_ERROR, [frame(1, 0, 1, b""), frame(6, 0, 0, bytes(8))]),
    "headers that go on without a beginning": (Code.PROTOCOL_ERROR, [frame(9, 4, 1, b"")]),
    "a promise": (Code.PROTOCOL_ERROR, [frame(5, 4, 1, bytes(4))]),
    "settings of a stream": (Code.PROTOCOL_ERROR, [frame(4, 0, 1, b"")]),
    "half a setting": (Code.FRAME_SIZE_ERROR, [frame(4, 0, 0, b"\0")]),
    "a window that is too large": (Code.FLOW_CONTROL_ERROR, [frame(4, 0, 0, b"\0\4\xff\xff\xff\xff")]),
    "a window that becomes too large": (Code.FLOW_CONTROL_ERROR, [frame(8, 0, 0, b"\x7f\xff\xff\xff")]),
    "a window that does not grow": (Code.PROTOCOL_ERROR, [frame(8, 0, 0, bytes(4))]),
    "a small ping": (Code.FRAME_SIZE_ERROR, [frame(6, 0, 0, b"")]),
    "a large frame": (Code.FRAME_SIZE_ERROR, [frame(0, 0, 1, bytes(16_385))[:100]]),
}


@pytest.mark.parametrize("kind", WRONG)
@with_server
async def test_invalid_frames_end_the_connection(server: Server, kind: str) -> None:
    """The client is told which rule it broke, and the server keeps nothing."""
    code, sent = WRONG[kind]
    answer = await server.answer(PREFACE + frame(4, 0, 0, b"") + b"".join(sent))
    assert answer[-17:-8] == bytes([0, 0, 8, 7, 0, 0, 0, 0, 0])  # GOAWAY
    assert int.from_bytes(answer[-4:]) == code
    await until(lambda: not server.http.connections, "the end of the connection")
    assert server.http.bytes.kept == 0


@with_server
async def test_a_request_that_is_answered_early_need_not_be_sent(server: Server) -> None:
    """The rest of it is discarded, and the connection goes on."""
    client = Client(server)
    await client.connect()
    number = client.request(end=False)
    await until(lambda: server.streams, "a stream")
    server.streams[0].begin([(b":status", b"415"), (b"long", b"a" * 40_000)], True)  # in three frames
    assert (await client.until(h2.events.ResponseReceived)).headers[1][1] == b"a" * 40_000
    client.send(DataFrame(number, bytes(16_000)), 10)
    client.request()
    await until(lambda: len(server.streams) == 2, "another stream")


@with_server
async def test_unread_bytes_of_reset_streams_return_to_the_connection_window(server: Server) -> None:
    """Streams that are reset in the middle of a message, with 19 MB together."""
    client = Client(server)
    await client.connect()
    for _ in range(20):
        number = client.request("/watch", end=False)
        client.send(DataFrame(number, bytes(16_000)), 60)
        client.h2.reset_stream(number)
        client.flush()
    client.request("/last")
    await until(lambda: server.streams and server.streams[-1].headers[b":path"] == b"/last", "the last request")


@pytest.mark.parametrize("size", [0, 100])
@pytest.mark.parametrize("at_once", [False, True])
@with_server
async def test_a_smaller_header_table_is_acknowledged_in_the_next_block(
    server: Server, size: int, at_once: bool
) -> None:
    """RFC 9113, section 4.3.1; a client that follows it closes the connection otherwise."""
    client = Client(server)
    await client.connect()
    await client.until(h2.events.SettingsAcknowledged)
    client.h2.update_settings({h2.settings.SettingCodes.HEADER_TABLE_SIZE: size})
    for number in range(2):
        client.request()
        await until(lambda: len(server.streams) > number, "the request")
        if at_once:
            server.streams[number].answer(
                FixedHeaders([(b":status", b"200")]), b"body", FixedHeaders([(b"last", b"1")])
            )
        else:
            server.streams[number].begin([(b":status", b"200")], True)
        await client.until(h2.events.StreamEnded)
    assert client.h2.decoder.max_allowed_table_size == size >= client.h2.decoder.header_table_size
