"""TLS in front of HTTP: handshakes, certificates as users, and the limits that apply without TLS, too."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from pathlib import Path
from typing import Any

import pytest

from argosy.gateway.http.clients import HEAD_S_MAX
from argosy.gateway.http.frames import PREFACE
from argosy.gateway.http.gate import Gate
from argosy.gateway.http.tls import PROTOCOLS, ClientTls
from transport import ca
from transport.user_tls import TlsSettings, UserTls

from ....outside.etcd_pki import Authority, Files, client_context
from ..server import PATIENCE_S, Server, read_nothing, until, with_server

GET = b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n"


class Secure:
    """An address with TLS of the test's server."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.files = self.authority.issue("server", "127.0.0.1")
        self.alice = self.authority.issue("alice")

    async def open(self, server: Server, names_users: bool = True, **more: Any) -> None:
        paths = map(str, (self.files.certificate, self.files.key, self.authority.file))
        tls = ClientTls(UserTls(TlsSettings(*paths, protocols=PROTOCOLS, **more)), names_users)
        await server.http.listen("127.0.0.1", 0, tls)
        self._server = server
        self.port = server.http._servers[-1].sockets[0].getsockname()[1]

    async def connect(self, own: Files | None, *protocols: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = client_context(self.authority.file, own, *protocols)
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=context)
        self._server._writers.append(writer)
        return reader, writer

    async def answer(self, own: Files | None, data: bytes = GET) -> bytes:
        reader, writer = await self.connect(own)
        writer.write(data)
        return await asyncio.wait_for(reader.read(), PATIENCE_S)


@pytest.fixture
def secure(tmp_path: Path) -> Secure:
    return Secure(tmp_path)


@with_server
async def test_large_bodies_pass_in_both_directions(server: Server, secure: Secure) -> None:
    await secure.open(server)
    body = os.urandom(3_000_000)
    head = b"POST / HTTP/1.1\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % len(body)

    def ask() -> bytes:
        """The event loop's client would drop what it has not decrypted when the server closes."""
        context = client_context(secure.authority.file, secure.alice)
        plain = socket.create_connection(("127.0.0.1", secure.port), PATIENCE_S)
        with context.wrap_socket(plain, server_hostname="127.0.0.1", suppress_ragged_eofs=False) as connection:
            connection.sendall(head + body)
            return b"".join(iter(lambda: connection.recv(65536), b""))

    assert (await asyncio.to_thread(ask)).endswith(body)
    await until(lambda: not server.http.connections, "the end of the connection")
    assert (server.http.bytes.kept, server.http.clients.kept) == (0, 0)


@with_server
async def test_handshakes_that_arrive_together_take_turns(server: Server, secure: Secure) -> None:
    await secure.open(server)
    server.http.handshakes = Gate(1)
    answers = await asyncio.gather(*(secure.answer(secure.alice) for _ in range(6)))
    assert [answer[:12] for answer in answers] == [b"HTTP/1.1 200"] * 6


@with_server
async def test_one_port_negotiates_http_and_grpc(server: Server, secure: Secure) -> None:
    await secure.open(server)
    for offered, chosen in ((("h2", "http/1.1"), "http/1.1"), ((), None), (("grpc-exp", "h2"), "h2")):
        reader, writer = await secure.connect(secure.alice, *offered)
        assert writer.get_extra_info("ssl_object").selected_alpn_protocol() == chosen
    writer.write(PREFACE)
    assert (await reader.readexactly(9))[3] == 4  # SETTINGS
    writer.write(b"\0\0\0\5\0\0\0\0\1")  # a frame that no client may send
    assert (await asyncio.wait_for(reader.read(), PATIENCE_S))[-14] == 7  # GOAWAY, and then the end


@with_server
async def test_the_common_name_is_the_user_only_if_configured(server: Server, secure: Secure) -> None:
    for names_users, user in ((True, "alice"), (False, "")):
        await secure.open(server, names_users)
        await secure.answer(secure.alice)
        caller = server.requests[-1].caller
        assert (caller.certified, caller.has_tls, caller.administrator) == (user, True, False)


@pytest.mark.parametrize("role", ["machine", "agent", "client"])
@with_server
async def test_machines_and_operators_are_never_users(server: Server, secure: Secure, role: str) -> None:
    identity = ca.issue(*ca.make_authority("cluster"), "root", role)
    secure.alice.certificate.write_bytes(identity.certificate)
    secure.alice.key.write_bytes(identity.key)
    secure.authority.file.write_bytes(secure.authority.file.read_bytes() + identity.authority)
    await secure.open(server)
    assert (await secure.answer(secure.alice)).startswith(b"HTTP/1.1 200")
    assert server.requests[-1].caller.certified == ""


@with_server
async def test_refused_clients_are_told_why_and_reach_nothing(
    server: Server, secure: Secure, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    await secure.open(server, revocations=str(secure.authority.revoke(secure.alice)))
    with pytest.raises(ssl.SSLError, match="CERTIFICATE_REQUIRED"):
        await secure.answer(None)
    assert "TLS with 127.0.0.1 failed: peer did not return a certificate" in caplog.text
    with pytest.raises(ssl.SSLError, match="UNKNOWN_CA"):
        await secure.answer(Authority(tmp_path / "foreign", "foreign").issue("alice"))
    assert await secure.answer(secure.alice) == b""
    assert (await server.answer(GET)).endswith(b"use https://\n")
    assert server.requests == []


@with_server
async def test_a_certificate_may_be_optional(server: Server, secure: Secure) -> None:
    await secure.open(server, is_lenient=True)
    await secure.answer(None)
    await secure.answer(secure.alice)
    assert [request.caller.certified for request in server.requests] == ["", "alice"]


@with_server
async def test_new_connections_get_the_new_certificate_and_open_ones_go_on(server: Server, secure: Secure) -> None:
    await secure.open(server)
    reader, writer = await secure.connect(secure.alice)
    secure.files.replace_with(secure.authority.issue("renewed", "127.0.0.1"))
    _, second = await secure.connect(secure.alice)
    assert int(second.get_extra_info("peercert")["serialNumber"], 16) == secure.files.serial
    writer.write(GET)
    assert (await reader.read()).startswith(b"HTTP/1.1 200")


@with_server
async def test_handshakes_count_as_connections_and_have_a_time_limit(server: Server, secure: Secure) -> None:
    await secure.open(server)
    server.http.connections_max = 2
    silent = [await server.connect(b"\x16\3\1") for _ in range(2)]
    await until(lambda: len(server.http.heads) == 2, "both handshakes")
    assert (await secure.answer(secure.alice)).startswith(b"HTTP/1.1 200")  # the oldest has made room
    server.http.end_late(asyncio.get_running_loop().time() + HEAD_S_MAX)
    for reader, _ in silent:
        assert await asyncio.wait_for(reader.read(), PATIENCE_S) == b""
    await until(lambda: server.http.clients.kept == 0, "the end of all connections")


@with_server
async def test_what_a_client_does_not_read_is_counted(server: Server, secure: Secure) -> None:
    await secure.open(server)
    _, writer = await secure.connect(secure.alice)
    writer.write(b"GET /wait HTTP/1.1\r\n\r\n")
    await until(lambda: server.requests, "the request")
    read_nothing(server, writer)
    server.requests[0].answer(200, bytes(12_000_000))
    await until(lambda: server.http.bytes.kept > 2_000_000, "the unread answer in the budget")
    writer.transport.abort()
    await until(lambda: server.http.bytes.kept == 0, "an empty budget")


@with_server
async def test_a_request_that_breaks_a_limit_gets_its_answer(server: Server, secure: Secure) -> None:
    await secure.open(server)
    assert (await secure.answer(secure.alice, b"GET /" + b"x" * 70_000)).startswith(b"HTTP/1.1 431")
