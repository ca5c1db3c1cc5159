"""An author and a reader of WordPress, who use its forms and its REST API over HTTPS."""

from __future__ import annotations

import json
import socket
import ssl
import struct
import zlib
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPMessage
from urllib.parse import urlencode, urlsplit

from ..stage import STEP_S

HOST = "blog.localhost"
USER = "admin"
TITLE = "Three machines, one command"
_FORM = {"Content-Type": "application/x-www-form-urlencoded"}


@dataclass(frozen=True, slots=True)
class Post:
    """The paths of a post and of its picture."""

    page: str
    picture: str


def picture(width: int = 480, height: int = 160) -> bytes:
    """A colour gradient as a PNG file."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    row = b"\0" + b"".join(bytes((x * 255 // width, 120, 255 - x * 255 // width)) for x in range(width))
    header = struct.pack(">IIBBBBB", width, height, 8, 2, 0, 0, 0)
    chunks = chunk(b"IHDR", header), chunk(b"IDAT", zlib.compress(row * height)), chunk(b"IEND", b"")
    return b"\x89PNG\r\n\x1a\n" + b"".join(chunks)


class Blog:
    """The site behind the ingress at one address.  No request is repeated; a wrong answer is an ``HTTPException``."""

    def __init__(self, address: str, trust: ssl.SSLContext, seconds: float = STEP_S, host: str = HOST) -> None:
        self._address = address
        self._trust = trust
        self._seconds = seconds
        self._host = host

    def request(
        self, path: str, body: bytes | None = None, headers: dict[str, str] | None = None, status: int = 200
    ) -> tuple[HTTPMessage, bytes]:
        """GET, or POST with a body, on a new connection; returns the headers and the body of the answer."""
        with closing(HTTPConnection(self._host)) as connection:
            plain = socket.create_connection((self._address, 443), self._seconds)
            connection.sock = self._trust.wrap_socket(plain, server_hostname=self._host)
            connection.request("GET" if body is None else "POST", path, body, headers or {})
            reply = connection.getresponse()
            content = reply.read()
        if reply.status != status:
            raise HTTPException(f"{path} at {self._address}: status {reply.status}: {content[:200]!r}")
        return reply.headers, content

    def install(self, password: str) -> None:
        """Fill in the form that a new site shows."""
        account = {"user_name": USER, "admin_password": password, "admin_password2": password}
        form = {"weblog_title": "Argosy", "admin_email": f"{USER}@{HOST}", **account}
        self.request("/wp-admin/install.php?step=2", urlencode(form).encode(), _FORM)

    def log_in(self, password: str) -> dict[str, str]:
        """Return the headers with which the author uses the REST API."""
        login, _ = self.request("/wp-login.php", urlencode({"log": USER, "pwd": password}).encode(), _FORM, 302)
        author = {"Cookie": "; ".join(cookie.partition(";")[0] for cookie in login.get_all("Set-Cookie", ()))}
        author["X-WP-Nonce"] = self.request("/wp-admin/admin-ajax.php?action=rest-nonce", None, author)[1].decode()
        return author

    def write(self, password: str) -> Post:
        """Log in, upload the picture, and publish a post that shows it."""
        author = self.log_in(password)
        file = {"Content-Type": "image/png", "Content-Disposition": "attachment; filename=picture.png"}
        _, stored = self.request("/?rest_route=/wp/v2/media", picture(), author | file, 201)
        path = urlsplit(json.loads(stored)["source_url"]).path
        form = {"title": TITLE, "status": "publish", "content": f'<img src="{path}" alt="A colour gradient">'}
        _, published = self.request("/?rest_route=/wp/v2/posts", urlencode(form).encode(), author | _FORM, 201)
        return Post(json.loads(published)["link"].removeprefix(f"https://{HOST}"), path)

    def read_page(self, post: Post) -> str:
        """Check the post; returns the version of the web server that answered."""
        headers, page = self.request(post.page)
        if TITLE.encode() not in page or post.picture.encode() not in page:
            raise HTTPException(f"{post.page} at {self._address} lacks the post")
        return headers["X-Web-Version"]

    def read_picture(self, post: Post, query: str = "") -> str:
        """The same for its picture; a new ``query`` gets past the web servers' caches."""
        headers, content = self.request(post.picture + query)
        if content != picture():
            raise HTTPException(f"{post.picture} at {self._address} is not the picture that was uploaded")
        return headers["X-Web-Version"]
