"""Requests with thousands of messages or streams: no turn of the loop handles all of them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from argosy.gateway.http.connection import PIPELINED_BYTES_PER_TURN, READ_BYTES_PER_TURN, Connection
from argosy.gateway.http.frames import PREFACE
from argosy.gateway.v3 import watch
from argosy.gateway.v3.stream import DOCUMENTS_PER_TURN

from ....attacks import watch_request
from ....fuzz import apis


@pytest.fixture
def gateway() -> apis.FuzzedGateway:
    made = apis.FuzzedGateway()
    made.backend.subscriptions.renew()
    return made


class Wire(apis.Wire):
    """Keeps the answer."""

    def __init__(self, gateway: apis.FuzzedGateway) -> None:
        super().__init__()
        self.answer = b""
        self.set_protocol(Connection(gateway.server))
        self.protocol.connection_made(self)

    def write(self, data: bytes) -> None:
        self.answer += data

    def hang_up(self) -> None:
        self.close()
        self.protocol.connection_lost(None)


def _changes(gateway: apis.FuzzedGateway, begin: Callable[[], None], measure: Callable[[], int]) -> list[int]:
    """By how much each callback changes a number, until none is left."""
    loop, changes, action = gateway.turns_of_loop, [], begin
    while True:
        before = measure()
        action()
        changes.append(abs(measure() - before))
        if loop._soon:
            callback, arguments = loop._soon.popleft()
            action = partial(callback, *arguments)
        elif loop._later:
            alarm = loop._later.pop(0)
            action = (lambda: None) if alarm.is_cancelled else partial(alarm.action, *alarm.args)
        else:
            return changes


def test_the_watches_of_one_request_begin_and_end_in_many_turns(gateway: apis.FuzzedGateway) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire, watches = Wire(gateway), partial(len, gateway.backend.subscriptions)
        begun = _changes(gateway, partial(wire.protocol.data_received, watch_request(450)), watches)
        assert wire.answer.count(b'"created":true') == sum(begun) == 450
        assert max(begun) <= DOCUMENTS_PER_TURN + 1
        assert max(_changes(gateway, wire.hang_up, watches)) == watch.CLOSES_PER_TURN

    gateway.serve(client)


@pytest.mark.parametrize(("body", "most"), [(0, PIPELINED_BYTES_PER_TURN), (464, READ_BYTES_PER_TURN)])
def test_pipelined_reads_are_answered_in_many_turns(gateway: apis.FuzzedGateway, body: int, most: int) -> None:
    """Also if each piece that is parsed ends within a body."""
    head = b"GET /v2/keys/a HTTP/1.1\r\nContent-Length: %03d\r\n\r\n"
    first, read = head % 100 + bytes(100), head % body + bytes(body)

    def client(gateway: apis.FuzzedGateway) -> None:
        wire = Wire(gateway)
        send = partial(wire.protocol.data_received, first + read * 150)
        taken = _changes(gateway, send, lambda: gateway._requests["GET"])
        assert sum(taken) == wire.answer.count(b"HTTP/1.1 404") == 151
        assert max(taken) <= most // len(read) + 2
        wire.hang_up()

    gateway.serve(client)


def test_a_long_body_is_read_in_the_backlog_and_refused_as_a_whole(gateway: apis.FuzzedGateway) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire = Wire(gateway)
        wire.protocol.data_received(watch_request(1, b'{"create_request":{}}' * 100 + b"{"))
        assert not wire.answer and gateway.server.backlog._steps
        gateway.turns_of_loop.turn()
        assert b"the body is not JSON" in wire.answer and b"created" not in wire.answer
        wire.hang_up()

    gateway.serve(client)


@pytest.mark.parametrize("before", [0, 100])
def test_one_forbidden_watch_refuses_the_whole_body(gateway: apis.FuzzedGateway, before: int) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire = Wire(gateway)
        gateway.backend.policy.allows = lambda exchange, user, what, key, end: key != b"b"
        body = b'{"create_request":{"key":"YQ=="}}' * before + b'{"create_request":{"key":"Yg=="}}'
        wire.protocol.data_received(watch_request(1, body))
        gateway.turns_of_loop.turn()
        assert wire.answer.startswith(b"HTTP/1.1 403") and b"created" not in wire.answer
        wire.hang_up()

    gateway.serve(client)


def test_a_defect_while_a_long_body_is_read_is_answered(gateway: apis.FuzzedGateway) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire = Wire(gateway)
        wire.protocol.data_received(watch_request(100))
        gateway.backend.policy.allows = lambda *_: 1 / 0
        gateway.turns_of_loop.turn()
        assert wire.answer.startswith(b"HTTP/1.1 500") and "ZeroDivisionError" in gateway.faults.found.pop()
        wire.hang_up()

    gateway.serve(client)


def test_a_client_that_leaves_while_its_body_is_read_gets_no_watch(gateway: apis.FuzzedGateway) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire = Wire(gateway)
        wire.protocol.data_received(watch_request(100))
        assert not any(_changes(gateway, wire.hang_up, partial(len, gateway.backend.subscriptions)))

    gateway.serve(client)


def test_all_streams_of_a_lost_connection_end(gateway: apis.FuzzedGateway) -> None:
    """However many turns that takes; the gateway checks that nothing is left of them."""

    def client(gateway: apis.FuzzedGateway) -> None:
        wire, head = Wire(gateway), apis.request_head("/etcdserverpb.Watch/Watch")
        opened = b"".join(apis.http2_frame(1, 4, 2 * number + 1, head) for number in range(500))
        wire.protocol.data_received(PREFACE + apis.http2_frame(4, 0, 0, b"") + opened)
        gateway.turns_of_loop.turn()
        assert len(wire.protocol._streams) == 500
        wire.hang_up()
        gateway.turns_of_loop.turn()
        assert not wire.protocol._streams

    gateway.serve(client)


@pytest.mark.parametrize("count", [DOCUMENTS_PER_TURN, 2 * DOCUMENTS_PER_TURN + 1])
def test_every_keepalive_of_a_long_body_is_answered(gateway: apis.FuzzedGateway, count: int) -> None:
    def client(gateway: apis.FuzzedGateway) -> None:
        wire, asked = Wire(gateway), watch_request(count, b'{"ID":7}').replace(b"/watch", b"/lease/keepalive")
        answered = _changes(gateway, partial(wire.protocol.data_received, asked), lambda: wire.answer.count(b'"ID"'))
        assert sum(answered) == max(answered) == count  # with one request to the leader
        assert wire.answer.endswith(b"0\r\n\r\n")
        wire.hang_up()

    gateway.serve(client)
