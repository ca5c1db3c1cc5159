"""Ranges of many keys: read, sorted and encoded a little at a time, between other work."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from itertools import islice

from brain import kv
from brain.commands import Options
from brain.image import View
from brain.kv import Found, Pair
from brain.store import OWN_PREFIX, StoreError
from kernel.errors import Grpc

from ..large_reads import KEYS_PER_STEP
from .call import Call
from .convert import V3Error, error_of, pair_answer
from .encoding import lean

logger = logging.getLogger("argosy.gateway")


class LargeRange:
    """One answer to ``/kv/range``."""

    def __init__(self, call: Call, key: bytes, end: bytes, options: Options, keys_only: bool) -> None:
        self._call = call
        self._range = (key, end)
        self._options = options
        self._keys_only = keys_only
        self._hung_up = False
        call.exchange.on_close(self._gone)

    def _gone(self) -> None:
        self._hung_up = True

    def steps(self) -> Iterator[None]:
        """The work for one request; it ends when the client disconnects."""
        if self._hung_up:
            return
        store = self._call.backend.store()
        now = store.revision
        view = View(store, *self._range, self._options.revision)
        try:
            runs: list[Found] = []
            while pairs := view.read(KEYS_PER_STEP):
                if self._options.outer:
                    pairs = [pair for pair in pairs if not pair[0].startswith(OWN_PREFIX)]
                runs.append(kv.pick(pairs, len(pairs), self._options))
                yield
                if self._hung_up:
                    return
        finally:
            view.close()
        found = kv.merge(runs, self._options)
        parts: list[bytes] = []
        while some := list(islice(found, KEYS_PER_STEP)):
            parts.append(self._encode(some))
            yield
            if self._hung_up:
                return
        limit = self._options.limit
        more = any(run.more for run in runs) or 0 < limit < sum(len(run.items) for run in runs)
        rest = lean(more=more, count=sum(run.count for run in runs))
        self._call.exchange.answer_range(self._call.header(now), parts, rest)

    def _encode(self, pairs: list[Pair]) -> bytes:
        return self._call.exchange.encode_items("kvs", [pair_answer(key, item, self._keys_only) for key, item in pairs])

    def fail(self, error: Exception) -> None:
        """Answer with an error."""
        if not isinstance(error, StoreError):
            logger.error("a range could not be read", exc_info=error)
            error = V3Error(Grpc.INTERNAL, "etcdserver: the request could not be answered")
        self._call.exchange.refuse(error_of(error))
