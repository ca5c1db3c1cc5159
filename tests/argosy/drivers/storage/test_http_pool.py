"""Connections are reused for as long as the server keeps them open."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socket import create_server, socket

import pytest

from argosy.drivers.storage.http_pool import HttpPool


class Handler(BaseHTTPRequestHandler):
    """Answers with the client's port.  After ``/hang-up`` it closes the connection without announcing that."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(self.client_address[1].to_bytes(2))
        self.close_connection = self.path == "/hang-up"


class Server(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.endpoint = f"127.0.0.1:{self.server_port}"
        self.has_hung_up = threading.Event()

    def shutdown_request(self, request: socket) -> None:
        super().shutdown_request(request)
        self.has_hung_up.set()


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_a_connection_is_reused_until_the_server_closes_it(server: Server) -> None:
    with closing(HttpPool(60, 60, None)) as pool:
        first = pool.post(server.endpoint, "/", b"", {})
        assert pool.post(server.endpoint, "/hang-up", b"", {}) == first
        assert server.has_hung_up.wait(60)
        assert pool.post(server.endpoint, "/", b"", {})[0] == 200


def test_closing_the_pool_closes_its_connections(server: Server) -> None:
    pool = HttpPool(60, 60, None)
    pool.post(server.endpoint, "/", b"", {})
    pool.close()
    assert server.has_hung_up.wait(60)


def test_a_server_that_does_not_answer_times_out() -> None:
    with create_server(("127.0.0.1", 0)) as silent, pytest.raises(TimeoutError):
        HttpPool(60, 0.01, None).post(f"127.0.0.1:{silent.getsockname()[1]}", "/", b"", {})
