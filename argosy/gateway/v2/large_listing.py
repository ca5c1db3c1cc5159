"""Large directories: read in steps between other work, made a tree in a thread, and sent at the client's pace."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import closing
from typing import Protocol

from argosy_core.store import tree
from argosy_core.store.image import View
from argosy_core.store.kv import Pair
from argosy_core.store.records import Node

from .. import large_reads
from ..backend import Backend
from ..http.large_body import HttpBody
from ..http.request import Request
from ..large_reads import KEYS_PER_STEP, PIECE_BYTES, LargeRead, Steps
from .convert import listing_parts

#: Memory of a node besides its path, and what it adds to an answer besides its path and value.
NODE_BYTES = 140
FIELDS_BYTES = 60


class ListingRequest(Protocol):
    """What a listing needs of a request to ``/v2/keys``."""

    backend: Backend
    request: Request

    def head(self, revision: int) -> bytes:
        """The rendered headers of the answer."""

    def fail(self, error: BaseException) -> None:
        """Answer with an error."""


def is_large(node: Node) -> bool:
    """Whether a directory that was read at once is too large to be encoded at once."""
    return bool(node.nodes) and _bytes_of(node) > large_reads.AT_ONCE_BYTES_MAX


def _bytes_of(node: Node) -> int:
    return FIELDS_BYTES + len(node.path) + len(node.value or b"") + sum(map(_bytes_of, node.nodes or ()))


class LargeListing(LargeRead):
    """One answer to ``GET /v2/keys``."""

    def __init__(
        self, asked: ListingRequest, path: str, recursive: bool = True, found: tuple[int, Node] | None = None
    ) -> None:
        """``found``: a revision and the directory, if that was read already."""
        store = asked.backend.store()
        nodes = len(found[1].nodes or ()) if found else tree.count_below(store, path)
        body = HttpBody(asked.request, lambda: asked.head(self.revision))
        super().__init__(body, nodes * NODE_BYTES, found[0] if found else store.revision)
        self.held = nodes * NODE_BYTES if found else 0
        self._asked = asked
        self._path = path
        self._recursive = recursive
        self._node = found[1] if found else None

    def steps(self, wake: Callable[[], None]) -> Steps:
        """Read the directory, then send it."""
        node = self._node or (yield from self._read(wake))
        self.unsent = self.unsent or _bytes_of(node)
        ready: list[bytes] = []
        size = 0
        for part in listing_parts(node, self._asked.backend.log_time_ms()):
            ready.append(part)
            size += len(part)
            if size >= PIECE_BYTES or len(ready) >= KEYS_PER_STEP:
                self.send(b"".join(ready))
                ready = []
                size = 0
                yield False
        if ready:
            self.send(b"".join(ready))

    def _read(self, wake: Callable[[], None]) -> Generator[bool, None, Node]:
        backend = self._asked.backend
        store = tree.frozen(backend.store(), self._path)
        self.revision = store.revision
        pairs: list[Pair] = []
        with closing(View(backend.store(), *tree.bounds(self._path))) as view:
            while not view.is_over:
                some = view.step(KEYS_PER_STEP)
                pairs += some
                self.unsent += sum(len(item.value) for _, item in some)
                yield False
        made: list[Node | None] = []

        def work() -> Node:
            store.live.update(pairs)
            return tree.get(store, self._path, self._recursive)

        def done(node: Node | None) -> None:
            made.append(node)
            wake()

        backend.run_listing(work, done)
        while not made:
            yield True
        if made[0] is None:
            raise RuntimeError("the thread has failed")
        return made[0]

    def fail(self, error: Exception) -> None:
        """Answer with an error."""
        self._asked.fail(error)
