"""Servers on loopback that receive notifications: a webhook, and a mail server."""

from __future__ import annotations

import asyncio
import email
import email.policy
import json
import ssl
import threading
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from email.message import EmailMessage, Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # It imports typing.ByteString.
    from aiosmtpd.smtp import SMTP, AuthResult

#: In the URLs of tests, and nowhere else.
TOKEN = "s3cr3tT0ken"


@dataclass
class Post:
    path: str
    headers: Message
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass
class Webhook:
    """Answers with ``status`` and the request's path; with the status 0, a byte at a time and for ever."""

    address: str = ""
    status: int = 200
    posts: list[Post] = field(default_factory=list)
    gets: list[str] = field(default_factory=list)  # their paths
    answer: bytes = b"ok"
    closed: threading.Event = field(default_factory=threading.Event)

    @property
    def url(self) -> str:
        return f"json://{self.address}/{TOKEN}"

    @property
    def titles(self) -> list[str]:
        return [post.json["title"] for post in self.posts]


@contextmanager
def webhook(tls: ssl.SSLContext | None = None, host: str = "127.0.0.1") -> Iterator[Webhook]:
    hook = Webhook()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            hook.posts.append(Post(self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
            self._answer()

        def do_GET(self) -> None:
            hook.gets.append(self.path)
            self._answer()

        def _answer(self) -> None:
            body = hook.answer if hook.status == 200 else hook.answer + self.path.encode()
            self.send_response(hook.status or 200)
            self.send_header("Content-Length", str(len(body) if hook.status else 10**6))
            self.end_headers()
            with suppress(OSError):
                self.wfile.write(body)
                while not hook.status and not hook.closed.wait(0.2):
                    self.wfile.write(b".")

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer((host, 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        hook.address = f"{host}:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield hook
        finally:
            hook.closed.set()
            server.shutdown()


@dataclass
class Mailbox:
    """Accepts the user ``argosy`` with the password :data:`TOKEN`."""

    address: str = ""
    mails: list[EmailMessage] = field(default_factory=list)
    recipients: list[str] = field(default_factory=list)

    def url(self, scheme: str = "mailto", password: str = TOKEN) -> str:
        return f"{scheme}://argosy:{password}@{self.address}?smtp=127.0.0.1&from=argosy@a.test&to=ops@a.test"

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        self.recipients += envelope.rcpt_tos
        self.mails.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"


@contextmanager
def mailbox(tls: ssl.SSLContext | None = None, user: str = "argosy") -> Iterator[Mailbox]:
    """With ``tls``, it offers STARTTLS."""
    box, loop = Mailbox(), asyncio.new_event_loop()

    def check(server: Any, session: Any, envelope: Any, mechanism: str, login: Any) -> AuthResult:
        return AuthResult(success=login == (user.encode(), TOKEN.encode()), handled=False)

    def protocol() -> SMTP:
        return SMTP(box, hostname="a.test", tls_context=tls, authenticator=check, auth_require_tls=False, loop=loop)

    server = loop.run_until_complete(loop.create_server(protocol, "127.0.0.1", 0))
    box.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield box
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        server.close()
        if sessions := asyncio.all_tasks(loop):
            loop.run_until_complete(asyncio.wait(sessions, timeout=30))
        loop.run_until_complete(asyncio.sleep(0))
        loop.close()
