"""The console's HTTP server.  Whoever it answers acts with the caller's role, so it refuses other users and sites.

The kernel names the user of each connection, and the browser the site of each request. There is no cookie. On
request, a :class:`Ticket` admits one browser whose connections the kernel does not attribute to the console's user,
as under WSL.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import socket
from typing import cast

from argosy.gateway import page_files
from argosy.gateway.http.connection import Connection
from argosy.gateway.http.request import Request
from argosy.gateway.http.server import HttpServer
from argosy.gateway.page_calls import Reply

from . import libraries, peers
from .calls import Calls

ADDRESS = "127.0.0.1"
#: Connections of the console's own user.
CONNECTIONS_MAX = 128
#: Connections of other users that stay open so that they can read their refusal, and for how many seconds.
STRANGERS_MAX = 16
STRANGER_S = 1.0
_HEADERS = {**page_files.HEADERS, "Cross-Origin-Opener-Policy": "same-origin"}
_ANSWER_HEADERS = {**_HEADERS, "Cache-Control": "no-store"}  # logs and keys stay out of the browser's cache
_PROXY_HEADERS = ("forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip")
_REDEEM = "/ui/v1/redeem"
_STRANGER = (
    b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"
    b"this console belongs to another user of this machine; start your own with 'argosy console'\n"
    b"under WSL, where the user of a Windows browser is unknown, add --token\n"
)


class ConsoleServer:
    """Serves the page, and its calls, to ``users``."""

    def __init__(self, calls: Calls, users: frozenset[int], ticket: Ticket | None = None) -> None:
        self._calls = calls
        self._users = users
        self._http = HttpServer(self._dispatch)
        self._http.connections_max = min(self._http.connections_max, CONNECTIONS_MAX)
        self._ticket = ticket
        self._unidentified = HttpServer(self._dispatch_unidentified)
        self._unidentified.connections_max = STRANGERS_MAX
        self._strangers: set[asyncio.Transport] = set()

    async def serve(self, listening: socket.socket) -> None:
        """Accept connections at a bound socket."""
        await self._http.listen_with(listening, lambda: _Gate(self))

    def close(self) -> None:
        """Close the socket and all connections."""
        self._http.close()
        self._unidentified.close()
        for transport in list(self._strangers):
            self._dismiss(transport)

    def admit(self, transport: asyncio.Transport) -> None:
        """Speak HTTP on a new connection if it is one of our users', or if a token may admit it."""
        client = transport.get_extra_info("peername")
        server = transport.get_extra_info("sockname")
        is_own = client is not None and peers.owner_of(client, server) in self._users
        if is_own or self._ticket is not None:
            connection = Connection(self._http if is_own else self._unidentified)
            transport.set_protocol(connection)
            connection.connection_made(transport)
        elif len(self._strangers) >= STRANGERS_MAX:
            transport.abort()
        else:
            self._strangers.add(transport)
            transport.write(_STRANGER)
            asyncio.get_running_loop().call_later(STRANGER_S, self._dismiss, transport)

    def _dismiss(self, transport: asyncio.Transport) -> None:
        self._strangers.discard(transport)
        transport.abort()

    def _dispatch_unidentified(self, request: Request) -> None:
        """The page's files are no secret; its calls need the one that the token was exchanged for."""
        assert self._ticket is not None
        is_call = request.path.startswith("/ui/v1/") and request.path != _REDEEM
        if is_call and not self._ticket.admits(request.header("argosy-secret")):
            _text(request, 403, "open the link that 'argosy console --token' has printed; it works once")
        else:
            self._dispatch(request)

    def _redeem(self, request: Request) -> None:
        if secret := self._ticket.redeem(request.header("argosy-token")) if self._ticket is not None else "":
            request.answer(200, json.dumps({"secret": secret}).encode(), headers=_ANSWER_HEADERS)
        else:
            _text(request, 403, "this link has been used, or is of another console; run 'argosy console --token' again")

    def _dispatch(self, request: Request) -> None:
        def reply(answer: Reply) -> None:
            request.answer(answer.status, answer.body, headers=_ANSWER_HEADERS)

        path = request.path
        method = "POST" if path in ("/ui/v1/call", _REDEEM) else "GET"
        if reason := refusal(request):
            _text(request, 403, reason)
        elif request.method != method and (request.method, method) != ("HEAD", "GET"):
            _text(request, 405, f"only {method} is accepted here", {"Allow": method})
        elif path == _REDEEM:
            self._redeem(request)
        elif path == "/ui/v1/session":
            self._calls.session(reply)
        elif method == "POST" and request.header("content-type").partition(";")[0].strip() != "application/json":
            _text(request, 415, "a call has the type application/json")  # which no form can send
        elif method == "POST":
            self._calls.call(request.body, reply)
        elif file := page_files.find(path, "console.html") or libraries.find(path):
            page_files.serve(request, file, _HEADERS)
        else:
            _text(request, 404, "no such page; the console is at /")


class _Gate(asyncio.Protocol):
    """A connection whose user is not known yet, or is refused."""

    def __init__(self, server: ConsoleServer) -> None:
        self._server = server

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._server.admit(cast("asyncio.Transport", transport))


def refusal(request: Request) -> str:
    """Why a request is refused that the console's own page may not have sent; empty if it is accepted."""
    host = request.header("host")
    origin = request.header("origin")
    name, _, port = host.partition(":")  # any port, for ssh -L
    if name not in (ADDRESS, "localhost") or (port and not port.isdigit()):  # DNS rebinding
        return f"the console answers only as {ADDRESS} or localhost"
    if any(request.header(header) for header in _PROXY_HEADERS):
        return "the console does not answer through a proxy, which would give its role to the proxy's clients"
    if origin != f"http://{host}" and (origin or request.method == "POST"):
        return f"the console accepts calls only from its own page, with the header Origin: http://{host}"
    is_link = request.path == "/" and request.header("sec-fetch-dest") == "document"
    if request.header("sec-fetch-site") not in ("", "none", "same-origin") and not is_link:
        return "other sites may link to the console, and nothing else"
    return ""


def _text(request: Request, status: int, text: str, headers: dict[str, str] | None = None) -> None:
    request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8", {**_HEADERS, **(headers or {})})


class Ticket:
    """A token that works once.  It stays in the browser's history, so the page exchanges it for a secret."""

    def __init__(self) -> None:
        self.token = secrets.token_urlsafe(24)
        self._secret = ""

    def redeem(self, token: str) -> str:
        """The secret; empty if the token is wrong or used."""
        if self._secret or not secrets.compare_digest(token.encode(errors="replace"), self.token.encode()):
            return ""
        self._secret = secrets.token_urlsafe(24)
        return self._secret

    def admits(self, secret: str) -> bool:
        """Whether a request comes from the browser that has redeemed the token."""
        return bool(self._secret) and secrets.compare_digest(secret.encode(errors="replace"), self._secret.encode())
