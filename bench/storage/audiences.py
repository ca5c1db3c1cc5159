"""Visitors who read and post, never repeat a request, and afterwards compare their posts with the database."""

from __future__ import annotations

import json
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPException
from itertools import count
from urllib.parse import urlencode

from argosy.cli.demo.wordpress.blog import Blog, Post

#: Seconds between an answer and the same visitor's next request.
_THINK_S = 0.5
_POSTS = "/?rest_route=/wp/v2/posts"


class WordPress:
    """The demo's blog, with an author who is logged in."""

    name = "WordPress with MariaDB"

    def __init__(self, client: Blog, post: Post, password: str) -> None:
        self._client = client
        self._post = post
        self._author = client.log_in(password) | {"Content-Type": "application/x-www-form-urlencoded"}

    def read(self) -> None:
        """Load and check a page."""
        self._client.read_page(self._post)

    def post(self, text: str) -> None:
        """Publish a post with this title."""
        self._client.request(_POSTS, urlencode({"title": text, "status": "publish"}).encode(), self._author, 201)

    def stored(self) -> Iterator[str]:
        """Yield the titles of all posts."""
        for page in count(1):
            headers, body = self._client.request(f"{_POSTS}&_fields=title&orderby=id&per_page=100&page={page}")
            yield from (post["title"]["rendered"] for post in json.loads(body))
            if page >= int(headers["X-WP-TotalPages"]):
                return


class Guestbook:
    """The site in ``guestbook/``."""

    name = "a site on PostgreSQL"

    def __init__(self, client: Blog) -> None:
        self._client = client

    def read(self) -> None:
        """Load all entries."""
        self._client.request("/")

    def post(self, text: str) -> None:
        """Add an entry."""
        self._client.request("/", text.encode())

    def stored(self) -> Iterator[str]:
        """Yield all entries."""
        yield from self._client.request("/")[1].decode().split()


class Audience:
    """One reader and one author of a site."""

    def __init__(self, site: WordPress | Guestbook, say: Callable[[str], None]) -> None:
        self.site = site
        #: The duration of each request that has succeeded.
        self.seconds: list[float] = []
        self.failures: list[str] = []
        self.posted: list[str] = []
        self._say = say
        self._is_over = threading.Event()

    @property
    def tally(self) -> str:
        """The failures and the longest wait so far."""
        failed = len(self.failures)
        return f"{failed} of {failed + len(self.seconds):,} failed, longest wait {max(self.seconds, default=0):.1f} s"

    @contextmanager
    def visiting(self) -> Iterator[None]:
        """Send requests meanwhile, from the caller's network."""
        visitors = [threading.Thread(target=self._repeat, args=(action,)) for action in (self.site.read, self._post)]
        for visitor in visitors:
            visitor.start()
        try:
            yield
        finally:
            self._is_over.set()
            for visitor in visitors:
                visitor.join()

    def miscounted(self) -> tuple[int, int]:
        """Return the number of posts that are stored twice, and of acknowledged ones that are missing."""
        copies = Counter(self.site.stored())
        return sum(number > 1 for number in copies.values()), sum(text not in copies for text in self.posted)

    def _post(self) -> None:
        text = secrets.token_hex(8)
        self.site.post(text)
        self.posted.append(text)

    def _repeat(self, action: Callable[[], None]) -> None:
        while not self._is_over.wait(_THINK_S):
            begun = time.monotonic()
            try:
                action()
            except (OSError, HTTPException) as error:
                self.failures.append(f"{time.strftime('%T')}, after {time.monotonic() - begun:.1f} s: {error!r:.150}")
                self._say(f"{self.site.name}: {self.failures[-1]}")
            else:
                self.seconds.append(time.monotonic() - begun)
