"""Answers with many keys: read, sorted and encoded a little at a time, between other work."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import islice
from typing import Any

from argosy_core.store import kv
from argosy_core.store.commands import Options
from argosy_core.store.image import View
from argosy_core.store.keyspace import UNLIMITED
from argosy_core.store.kv import Found, Pair
from argosy_core.store.store import OWN_PREFIX, Store, StoreError
from kernel.errors import Grpc

from .. import large_reads
from ..large_reads import KEYS_PER_STEP, PIECE_BYTES, LargeRead, Steps
from .call import Call
from .convert import V3Error, error_of
from .encoding import lean
from .pieces import Pairs, grpc_pieces, json_pieces, pairs_in

logger = logging.getLogger("argosy.gateway")

#: Memory of a key in the list of an answer, and of one that is sorted or was read at once.
LISTED_BYTES = 18
PAIR_BYTES = 100
#: Bytes of the longest message of gRPC that clients accept.
MESSAGE_BYTES_MAX = 2**31 - 1


def is_large(pairs: list[Pair], keys_only: bool = False) -> bool:
    """Whether pairs that were read at once are too large to be encoded at once."""
    return len(pairs) > kv.KEYS_AT_ONCE_MAX or _bytes_of(pairs, keys_only) > large_reads.AT_ONCE_BYTES_MAX


def _bytes_of(pairs: list[Pair], keys_only: bool) -> int:
    size = 0
    for key, item in pairs:
        size += len(key) if keys_only else len(key) + len(item.value)
    return size


def is_large_txn(responses: list[Any]) -> bool:
    """The same for all that the operations of a transaction have read or deleted."""
    return is_large(_pairs_of(responses))


def _pairs_of(responses: list[Any]) -> list[Pair]:
    pairs: list[Pair] = []
    for response in responses:
        if isinstance(response, Found):
            pairs += response.items
        elif type(response) is list:
            pairs += response
        elif type(response) is dict:
            pairs += _pairs_of(response["responses"])
    return pairs


def deferred(pairs: list[Pair], keys_only: bool) -> Pairs | None:
    """Lists pairs in the fields of a :class:`LargeAnswer`."""
    return Pairs(pairs, keys_only) if pairs else None


class _V3Read(LargeRead):
    """Sends a document whose lists of keys are :class:`Pairs`."""

    def __init__(self, call: Call, listed_bytes: int, revision: int) -> None:
        super().__init__(call.exchange.large_body(), listed_bytes, revision)
        self._call = call

    def _answer(self, revision: int, fields: dict[str, Any]) -> Steps:
        exchange = self._call.exchange
        document = {"header": self._call.header(revision), **fields}
        if not exchange.protobuf_answer:
            pieces = json_pieces(document)
        elif self.unsent + PIECE_BYTES <= MESSAGE_BYTES_MAX:
            pieces = grpc_pieces(exchange.protobuf_answer, document)
        else:
            text = f"message_bytes_max: the answer has {self.unsent} bytes, over {MESSAGE_BYTES_MAX}; read it in pages"
            self._call.backend.large_reads.refuse(self, text)
            raise V3Error(Grpc.RESOURCE_EXHAUSTED, text)
        ready: list[bytes] = []
        for data, used in pieces:
            ready.append(data)
            if used:
                self.unsent -= used
                self.send(b"".join(ready))
                ready.clear()
                yield False
        if rest := b"".join(ready):
            self.send(rest)

    def fail(self, error: Exception) -> None:
        """Answer with an error."""
        if not isinstance(error, StoreError | V3Error):
            logger.error("a range could not be read", exc_info=error)
            error = V3Error(Grpc.INTERNAL, "etcdserver: the request could not be answered")
        self._call.exchange.refuse(error_of(error))


class LargeAnswer(_V3Read):
    """An answer whose keys were read already; its ``fields`` were made with ``lean`` and :func:`deferred`."""

    def __init__(self, call: Call, revision: int, fields: dict[str, Any], oldest: int = 0) -> None:
        """``oldest``: the earliest revision that was read, if that is known."""
        super().__init__(call, sum(len(pairs.given) for pairs in pairs_in(fields)) * PAIR_BYTES, oldest)
        self.held = self.reserved - large_reads.BUFFER_BYTES
        self._revision = revision
        self._fields = fields

    def steps(self, wake: Callable[[], None]) -> Steps:
        """Measure the keys, then send them."""
        for pairs in pairs_in(self._fields):
            for at in range(0, len(pairs.given), KEYS_PER_STEP):
                self.unsent += pairs.add(pairs.given[at : at + KEYS_PER_STEP])
                yield False
            pairs.given = []
        yield from self._answer(self._revision, self._fields)


class LargeRange(_V3Read):
    """An answer to ``/kv/range`` whose keys are read in steps."""

    def __init__(self, call: Call, key: bytes, end: bytes, options: Options, keys_only: bool) -> None:
        store = call.backend.store()
        keys = 0 if options.count_only else kv.count_known(store, key, end)
        listed_bytes = min(keys, options.limit or keys) * LISTED_BYTES if kv.is_plain(options) else keys * PAIR_BYTES
        super().__init__(call, listed_bytes, options.revision or store.revision)
        self._key = key
        self._end = end
        self._options = options
        self._pairs = Pairs([], keys_only)
        self._count = 0  # of the keys in the range
        self._is_more = False

    def steps(self, wake: Callable[[], None]) -> Steps:
        """Read the keys, then send them."""
        store = self._call.backend.store()
        now = store.revision
        with closing(View(store, self._key, self._end, self._options.revision)) as view:
            self.revision = view.revision
            yield from self._read_first(store, view) if kv.is_plain(self._options) else self._read_sorted(view)
        kvs = self._pairs if self._pairs.count else None
        yield from self._answer(now, lean(kvs=kvs, more=self._is_more, count=self._count))

    def _slices(self, view: View) -> Iterator[list[Pair]]:
        while not view.is_over:
            pairs = view.step(KEYS_PER_STEP)
            yield [pair for pair in pairs if not pair[0].startswith(OWN_PREFIX)] if self._options.outer else pairs

    def _read_first(self, store: Store, view: View) -> Steps:
        """Read the keys up to the limit; the others only if there is no quicker way to count them."""
        options = self._options
        is_counted = False
        while kv.is_countable(store, self._key, self._end, view.revision) and store.compacted < view.revision:
            if store.behind(view.revision) <= KEYS_PER_STEP:
                self._count = kv.count_keys(store, self._key, self._end, options)
                is_counted = True
                break
            store.difference(view.revision, KEYS_PER_STEP)
            yield False
        room = 0 if options.count_only else options.limit or UNLIMITED
        for pairs in self._slices(view):
            self.unsent += self._pairs.add(pairs[:room])
            room = max(0, room - len(pairs))
            if not is_counted:
                self._count += len(pairs)
            elif not room:
                break
            yield False
        self._is_more = not options.count_only and self._pairs.count < self._count

    def _read_sorted(self, view: View) -> Steps:
        options = self._options
        runs: list[Found] = []
        for pairs in self._slices(view):
            runs.append(kv.pick(pairs, len(pairs), options))
            yield False
        self._count = sum(run.count for run in runs)
        self._is_more = any(run.more for run in runs) or 0 < options.limit < sum(len(run.items) for run in runs)
        found = kv.merge(runs, options)
        while some := list(islice(found, KEYS_PER_STEP)):
            self.unsent += self._pairs.add(some)
            yield False
