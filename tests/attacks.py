"""What hostile clients do to the listeners of a host: for the tests, and for the benchmark beside a normal client."""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from contextlib import ExitStack, suppress

from hypothesis import HealthCheck, Phase, given, settings

from argosy.gateway.http.frames import PREFACE
from argosy.gateway.v3.watch import CONNECTION_WATCHES_MAX
from transport.frames import frame

from .fuzz.apis import http2_frame, request_head
from .fuzz.inputs import strategy
from .transport.nets import GUEST_HELLO, bare_context

#: Connections that one attack keeps open.
CONNECTIONS = 200
#: Inputs made by Hypothesis, for each protocol.
INPUTS = 50
_SETTINGS, _WINDOW_UPDATE, _PING, _RESET = 4, 8, 6, 3


class Attacker:
    """Connections to the listeners of one machine, all of which stay open."""

    def __init__(self, http: int, transport: int) -> None:
        """The ports of both."""
        self.http = http
        self.transport = transport
        self._open = ExitStack()

    def send(self, port: int, *pieces: bytes) -> None:
        """What the other side refuses to read is nobody's loss."""
        with suppress(OSError):
            connection = self._open.enter_context(socket.create_connection(("127.0.0.1", port), timeout=5))
            for piece in pieces:
                connection.sendall(piece)

    def close(self) -> None:
        """Hang up."""
        self._open.close()


def half_requests(attacker: Attacker) -> None:
    """Heads and bodies that never end, and connections without a word."""
    for half in (
        b"",
        b"GET / HT",
        b"PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999999\r\n\r\n" + bytes(60_000),
    ):
        for _ in range(CONNECTIONS):
            attacker.send(attacker.http, half)


def bodies_behind_a_long_poll(attacker: Attacker) -> None:
    """Finding 7: 400 MB."""
    poll = b"GET /v2/keys/never?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n"
    body = b"PUT /v2/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n" + bytes(9_000_000)
    for _ in range(4):
        attacker.send(attacker.http, poll, *[body] * 10)


def window_updates(attacker: Attacker) -> None:
    """Finding 3: 3,000 of them beside 2,000 open streams stopped a host."""
    opened = [http2_frame(1, 4, 2 * n + 1, request_head("/etcdserverpb.Watch/Watch")) for n in range(2000)]
    start = PREFACE + http2_frame(_SETTINGS, 0, 0, b"")
    attacker.send(attacker.http, start, *opened, http2_frame(_WINDOW_UPDATE, 0, 0, (1).to_bytes(4)) * 3000)


def floods(attacker: Attacker) -> None:
    """Frames that ask for nothing, and streams that are taken back at once."""
    start = PREFACE + http2_frame(_SETTINGS, 0, 0, b"")
    head = request_head("/etcdserverpb.KV/Range")
    resets = [http2_frame(1, 4, n, head) + http2_frame(_RESET, 0, n, bytes(4)) for n in range(1, 20_001, 2)]
    for flood in (
        http2_frame(_PING, 0, 0, bytes(8)) * 50_000,
        http2_frame(_SETTINGS, 0, 0, struct.pack(">HI", 4, 65_535)) * 50_000,
        b"".join(resets),
    ):
        attacker.send(attacker.http, start, flood)


def watch_request(count: int, create: bytes = b'{"create_request":{"key":"YQ=="}}') -> bytes:
    """As many watches of one range."""
    body = create * count
    return b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(body) + body


def watches(attacker: Attacker) -> None:
    """Finding 9: 30,000 of them slowed each write to 0.66 s; whoever has them reads nothing."""
    attacker.send(attacker.http, watch_request(CONNECTION_WATCHES_MAX))


def watched_writes(attacker: Attacker) -> None:
    """Finding 9: as many watches on one prefix as a connection may have, and a burst of writes below it."""
    create = b'{"create_request":{"key":"L3c=","range_end":"L3g="}}'  # /w to /x
    write = b"PUT /v2/keys/w HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
    with socket.create_connection(("127.0.0.1", attacker.http), timeout=120) as connection:
        connection.sendall(watch_request(CONNECTION_WATCHES_MAX, create))
        _await_text(connection, b'"created":true', CONNECTION_WATCHES_MAX)
        for _ in range(10):
            attacker.send(attacker.http, write * 10)
        _await_text(connection, b'"mod_revision"', 100 * CONNECTION_WATCHES_MAX)


def _await_text(connection: socket.socket, text: bytes, times: int) -> None:
    """Read until a text has come so many times."""
    rest = b""
    while times > 0:
        data = connection.recv(1_000_000)
        assert data, "the host has hung up"
        times -= (rest + data).count(text)
        rest = (rest + data)[-len(text) + 1 :]


def guests(attacker: Attacker) -> None:
    """Finding 7: large frames of peers without a certificate, and peers that never say hello."""
    context = bare_context(None)
    for _ in range(CONNECTIONS):
        attacker.send(attacker.transport)
    for _ in range(12):
        with (
            suppress(OSError),
            socket.create_connection(("127.0.0.1", attacker.transport), timeout=5) as connection,
            context.wrap_socket(connection) as guest,
        ):
            guest.sendall(frame(GUEST_HELLO) + struct.pack(">I", 16_000_000) + bytes(1_000_000))


def garbage(attacker: Attacker) -> None:
    """What Hypothesis makes of HTTP/1.1, HTTP/2 and CBOR frames."""
    for name, port in (("http1", attacker.http), ("http2", attacker.http), ("frames", attacker.transport)):

        def send(data: bytes, port: int = port) -> None:
            attacker.send(port, data)

        some = settings(
            max_examples=INPUTS,
            deadline=None,
            database=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        some(given(data=strategy(name))(lambda data: send(data)))()


#: All of them.
ATTACKS: tuple[Callable[[Attacker], None], ...] = (
    half_requests,
    bodies_behind_a_long_poll,
    window_updates,
    floods,
    watches,
    guests,
    garbage,
)
