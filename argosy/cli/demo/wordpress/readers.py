"""The load on the site during a rollout."""

from __future__ import annotations

import threading
from collections import Counter
from http.client import HTTPException
from typing import Self

from .blog import Blog, Post

#: Seconds between two requests of a reader.
PAUSE_S = 0.05
#: A reader asks for the post once in so many requests, and otherwise for its picture: PHP would take the whole CPU.
PAGE_EVERY = 20


class Readers:
    """One reader for each ingress.  They repeat no request, and try no other machine."""

    def __init__(self, blogs: list[Blog], post: Post) -> None:
        self.failures: list[str] = []
        self._versions: list[str] = []
        self._post = post
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._read, args=(blog,), daemon=True) for blog in blogs]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self._stop.set()
        for thread in self._threads if error is None else ():
            thread.join()

    @property
    def answers(self) -> Counter[str]:
        """The number of correct answers from each version of the web servers."""
        return Counter(self._versions.copy())

    def _read(self, blog: Blog) -> None:
        turn = 0
        while not self._stop.wait(PAUSE_S):
            try:
                read = blog.read_picture if turn % PAGE_EVERY else blog.read_page
                self._versions.append(read(self._post))
            except (OSError, HTTPException) as error:
                self.failures.append(repr(error))
            turn += 1
