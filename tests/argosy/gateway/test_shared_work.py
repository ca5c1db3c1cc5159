"""Answers share rendered headers and one flush in each turn of the loop, and each client still gets its own."""

from __future__ import annotations

import json

import h2.connection
import h2.events
import h2.settings
import pytest

from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.http.caller import Caller
from argosy.gateway.http.connection import Connection
from argosy.gateway.http.frames import PREFACE
from argosy.gateway.http.gate import Gate

from ...fuzz.apis import FuzzedGateway, Wire, serve
from .grpc.client import PUT, message

_HEAD = [(":method", "POST"), (":scheme", "http"), (":authority", "a"), ("content-type", "application/grpc")]


class Client(Wire):
    """A connection that keeps what the gateway writes."""

    def __init__(self, gateway: FuzzedGateway, caller: Caller = Caller()) -> None:
        super().__init__()
        self.gateway = gateway
        self.written: list[bytes] = []
        self.set_protocol(Connection(gateway.server, caller))
        self.protocol.connection_made(self)

    def write(self, data: bytes) -> None:
        self.written.append(data)

    def ask(self, request: str, host: str = "localhost") -> tuple[int, dict[str, str], bytes]:
        """The status, headers and body of an answer over HTTP/1.1."""
        self.protocol.data_received(f"{request} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        self.gateway.turns_of_loop.turn()
        head, _, body = self.written.pop().partition(b"\r\n\r\n")
        status, *lines = head.decode().split("\r\n")
        return int(status.split()[1]), dict(line.split(": ", 1) for line in lines), body

    def leave(self) -> None:
        self.close()
        self.protocol.connection_lost(None)
        self.protocol = None


def test_the_headers_of_a_read_follow_the_store_and_raft() -> None:
    def read(gateway: FuzzedGateway) -> None:
        client, raft = Client(gateway), gateway.peer.view.raft

        def position() -> list[int]:
            _, headers, _ = client.ask("GET /v2/keys/a")
            return [int(headers[name]) for name in ("X-Etcd-Index", "X-Raft-Index", "X-Raft-Term")]

        client.ask("PUT /v2/keys/a?value=1")
        revision, index, term = position()
        client.ask("PUT /v2/keys/b?value=2")
        assert position() == [revision + 1, index, term]
        raft.log.applied += 1
        assert position() == [revision + 1, index + 1, term]
        raft.term += 1
        assert position() == position() == [revision + 1, index + 1, term + 1]
        client.leave()

    serve(read)


def test_a_request_without_a_form_has_nothing_of_the_one_before() -> None:
    def read(gateway: FuzzedGateway) -> None:
        client = Client(gateway)
        assert json.loads(client.ask("PUT /v2/keys/d/e/f?value=1&noValueOnSuccess=true")[2]) == {"action": "set"}
        deep = json.loads(client.ask("GET /v2/keys/d?recursive=true&quorum=true")[2])
        flat = json.loads(client.ask("GET /v2/keys/d")[2])
        assert ["nodes" in answer["node"]["nodes"][0] for answer in (deep, flat)] == [True, False]
        assert json.loads(client.ask("GET /v2/keys/d/e/f?quorum=true")[2])["node"]["value"] == "1"
        assert json.loads(client.ask("DELETE /v2/keys/d/e/f?quorum=maybe")[2])["errorCode"] == 209
        assert [client.ask(f"GET {path}", "example.org")[0] for path in ("/v2/keys/d", "/metrics")] == [403, 200]
        client.leave()

    serve(read)


@pytest.mark.parametrize("window", [65_535, 10])
def test_calls_of_one_turn_are_answered_with_one_write_to_each_client(window: int) -> None:
    """An answer that does not fit into the window follows in pieces."""

    def put(gateway: FuzzedGateway) -> None:
        clients = {Client(gateway): h2.connection.H2Connection() for _ in range(3)}
        first = gateway.peer.store.revision + 1
        for client, state in clients.items():
            state.initiate_connection()
            state.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: window})
            for stream in (1, 3):
                state.send_headers(stream, [(":path", PUT), *_HEAD])
                state.send_data(stream, message("PutRequest", key=b"k", value=b"v"), end_stream=True)
            client.protocol.data_received(state.data_to_send())
        gateway.turns_of_loop.turn()
        assert [len(client.written) for client in clients] == [1, 1, 1]
        revisions = []
        for client, state in clients.items():
            bodies, statuses = {1: b"", 3: b""}, []
            while client.written:
                for event in state.receive_data(client.written.pop()):
                    if isinstance(event, h2.events.DataReceived):
                        bodies[event.stream_id] += event.data
                        if len(bodies[event.stream_id]) == window:
                            state.increment_flow_control_window(100, event.stream_id)
                    elif isinstance(event, h2.events.TrailersReceived):
                        statuses.append(dict(event.headers)[b"grpc-status"])
                client.protocol.data_received(state.data_to_send())
                gateway.turns_of_loop.turn()
            assert statuses == [b"0", b"0"]
            revisions += [CLASSES["PutResponse"].FromString(body[5:]).header.revision for body in bodies.values()]
            client.leave()
        assert revisions == list(range(first, first + 6))

    serve(put)


def test_a_connection_that_cannot_be_written_does_not_keep_the_others_from_their_answers() -> None:
    class Broken(Client):
        def write(self, data: bytes) -> None:
            raise RuntimeError("the transport has failed")

    def read(gateway: FuzzedGateway) -> None:
        broken, other = Broken(gateway), Client(gateway)
        broken.protocol.data_received(b"GET /v2/keys/ HTTP/1.1\r\n\r\n")
        assert other.ask("GET /v2/keys/")[0] == 200
        assert "the transport has failed" in gateway.faults.found.pop()
        broken.leave()
        other.leave()

    serve(read)


def test_a_crowd_of_connections_is_read_and_closed_in_several_turns() -> None:
    """Those of HTTP/2 count, too."""

    def crowd(gateway: FuzzedGateway) -> None:
        one, two, three = clients = [Client(gateway) for _ in range(3)]
        state = h2.connection.H2Connection()
        state.initiate_connection()
        state.send_headers(1, [(":path", PUT), *_HEAD])
        state.send_data(1, message("PutRequest", key=b"k", value=b"v"), end_stream=True)
        two.protocol.data_received(PREFACE)
        gateway.turns_of_loop.turn()
        first, write = gateway.peer.store.revision, b"PUT /v2/keys/a HTTP/1.1\r\n\r\n"
        for client, data in zip(clients, (write, state.data_to_send().removeprefix(PREFACE), write), strict=True):
            client.protocol.data_received(data)
        assert gateway.peer.store.revision == first + 1
        gateway.turns_of_loop.turn()
        assert gateway.peer.store.revision == first + 3
        assert [client.protocol.eof_received() for client in (one, three)] == [False, True]
        assert not three.is_closed
        gateway.turns_of_loop.turn()
        assert three.is_closed
        for client in clients:
            client.leave()

    gateway = FuzzedGateway()
    gateway.server.reads, gateway.server.ends = Gate(1), Gate(1)
    gateway.serve(crowd)
