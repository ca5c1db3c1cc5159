"""Recursive listings of many keys: read in steps between other work, and encoded in a thread."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from brain import tree
from brain.image import View
from brain.kv import Pair

from ..backend import Backend
from ..http.request import Request
from ..large_reads import KEYS_PER_STEP
from .convert import large_body


class ListingRequest(Protocol):
    """What a listing needs of a request to ``/v2/keys``."""

    backend: Backend
    request: Request

    def head(self, revision: int) -> bytes:
        """The rendered headers of the answer."""

    def fail(self, error: BaseException) -> None:
        """Answer with an error."""


class LargeListing:
    """One answer to ``GET /v2/keys`` with ``recursive``."""

    def __init__(self, asked: ListingRequest, path: str) -> None:
        self._asked = asked
        self._path = path
        self._hung_up = False
        asked.request.on_close = self._gone

    def _gone(self) -> None:
        self._hung_up = True

    def steps(self) -> Iterator[None]:
        """Read the keys, then hand them to the thread."""
        if self._hung_up:
            return
        backend = self._asked.backend
        store = tree.frozen(backend.store(), self._path)
        view = View(backend.store(), *tree.bounds(self._path))
        pairs: list[Pair] = []
        try:
            while some := view.read(KEYS_PER_STEP):
                pairs += some
                yield
                if self._hung_up:
                    return
        finally:
            view.close()
        head, now_ms = self._asked.head(store.revision), backend.log_time_ms()

        def work() -> bytes:
            store.live.update(pairs)
            return large_body(tree.get(store, self._path, True), now_ms)

        def done(body: bytes | None) -> None:
            if body is None:
                self.fail(RuntimeError("the thread has failed"))
            else:
                self._asked.request.answer_with(200, head, body)

        backend.run_listing(work, done)

    def fail(self, error: Exception) -> None:
        """Answer with an error."""
        self._asked.fail(error)
