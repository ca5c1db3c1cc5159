"""Endpoints that answer, but not as etcd's gateway does."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from argosy.drivers.storage.etcd import EtcdAccess, EtcdClient
from kernel.ports.protocols import EtcdChange, EtcdError

from .test_etcd_client import answer

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
CHANGE = EtcdChange((), ((b"/argosy/a", b"1", 0),))
CHANGED = b'{"header": {"revision": "7"}, "succeeded": true}'
#: Status and body of an answer, and what the error says about it.
UNUSABLE = [
    (503, b"<html><h1>503 Service Unavailable</h1>\nNo server</html>", '"503 Service Unavailable No server"'),
    (404, b"404 page not found\n", "--enable-grpc-gateway"),
    (200, b"", 'not in etcd\'s JSON: ""'),
    (200, b'{"status": "ok"}', "not in etcd's JSON"),
    (403, b'{"code": 403, "message": "blocked by policy"}', "blocked by policy"),
    (307, b"moved", '"moved"'),
    (502, b"\xff\x1b[2Jbad" + b"x" * 100_000, "[2Jbad"),
    (503, b'{"code": 14, "message": "etcdserver: no leader"}', "etcdserver: no leader"),
]


@contextmanager
def endpoint(status: int, body: bytes) -> Iterator[str]:
    """A server on loopback that gives one answer to every request."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def error_of(*endpoints: str) -> str:
    """The error with which a write fails."""
    with closing(EtcdClient(EtcdAccess(endpoints))) as client, pytest.raises(EtcdError) as raised:
        answer(client.change, CHANGE)
    return str(raised.value)


@pytest.mark.parametrize(("status", "body", "said"), UNUSABLE, ids=range(len(UNUSABLE)))
def test_an_unusable_answer_is_named_and_the_next_endpoint_is_tried(status: int, body: bytes, said: str) -> None:
    with endpoint(status, body) as bad, endpoint(200, CHANGED) as good:
        with closing(EtcdClient(EtcdAccess((bad, good)))) as client:
            assert answer(client.change, CHANGE) == 7
        text = error_of(bad)
    assert f"{bad} answers HTTP {status}" in text and said in text
    assert text.isprintable() and len(text) < 300


def test_a_refusal_of_etcd_is_not_repeated_at_another_endpoint() -> None:
    full = b'{"code": 8, "message": "etcdserver: mvcc: database space exceeded"}'
    with endpoint(429, full) as first, endpoint(200, CHANGED) as second:
        assert "space exceeded (run etcdctl compact" in error_of(first, second)


def test_the_same_fault_gives_the_same_error() -> None:
    """The text becomes a problem of the machine, which is logged whenever it changes."""
    with endpoint(200, CHANGED) as closed:
        pass
    assert error_of(closed) == f"no endpoint of etcd works: {closed} does not answer ([Errno 111] Connection refused)"
