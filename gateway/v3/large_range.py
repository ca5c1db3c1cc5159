"""Ranges of many keys: read, sorted and encoded a little at a time, between other work."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import Any

from brain import kv, tree
from brain.image import View
from brain.kv import Found, Options, Pair
from brain.store import OWN_PREFIX, StoreError
from kernel.errors import Grpc

from ..subscriptions import Turns
from ..v2.convert import large_body
from .convert import V3Error, error_of, pair_answer
from .encoding import body, lean

logger = logging.getLogger("argosy.door")

#: Keys that are read, or encoded, in one step.
KEYS_PER_STEP = 200


class LargeRange:
    """One answer to ``/kv/range``."""

    def __init__(self, call: Any, key: bytes, end: bytes, options: Options, keys_only: bool) -> None:
        self._call = call
        self._range = (key, end)
        self._options = options
        self._keys_only = keys_only
        self._hung_up = False
        call.request.on_close = self._gone

    def _gone(self) -> None:
        self._hung_up = True

    def steps(self) -> Iterator[None]:
        """The work for one request; it ends when the client disconnects."""
        if self._hung_up:
            return
        store = self._call.door.store()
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
        self._send(now, parts, lean(more=more, count=sum(run.count for run in runs)))

    def _encode(self, pairs: list[Pair]) -> bytes:
        shown = [pair_answer(key, item, self._keys_only) for key, item in pairs]
        message = self._call.request.message
        return message.encode({"kvs": shown}) if message is not None else body({"kvs": shown})[len(b'{"kvs":[') : -2]

    def _send(self, revision: int, parts: list[bytes], rest: dict[str, Any]) -> None:
        call = self._call
        header = {"header": call.header(revision)}
        if call.request.message is not None:
            call.request.message.send([call.request.message.encode({**header, **rest}), *parts])
            return
        kvs = b'"kvs":[%b]' % b",".join(parts) if parts else b""
        fields = filter(None, (body(header)[1:-1], kvs, body(rest)[1:-1]))
        call.request.answer(200, b"{%b}" % b",".join(fields), headers=call.door.v3_headers)

    def fail(self, error: Exception) -> None:
        """The answer is an error."""
        if not isinstance(error, StoreError):
            logger.error("a range could not be read", exc_info=error)
            error = V3Error(Grpc.INTERNAL, "etcdserver: the request could not be answered")
        self._call.refuse(error_of(error))


class LargeListing:
    """One answer to ``GET /v2/keys`` with ``recursive``; a thread puts it together."""

    def __init__(self, asked: Any, path: str) -> None:
        self._asked = asked
        self._path = path
        self._hung_up = False
        asked.request.on_close = self._gone

    def _gone(self) -> None:
        self._hung_up = True

    def steps(self) -> Iterator[None]:
        """Read the keys, then wait for the thread."""
        if self._hung_up:
            return
        door = self._asked.door
        store = tree.frozen(door.store(), self._path)
        view = View(door.store(), *tree.bounds(self._path))
        pairs: list[Pair] = []
        try:
            while some := view.read(KEYS_PER_STEP):
                pairs += some
                yield
                if self._hung_up:
                    return
        finally:
            view.close()
        head, now_ms = door.keys.head(store.revision), door.log_time_ms()

        def work() -> bytes:
            store.live.update(pairs)
            return large_body(tree.get(store, self._path, True), now_ms)

        def done(body: bytes | None) -> None:
            if body is None:
                self.fail(RuntimeError("the thread has failed"))
            else:
                self._asked.request.answer_with(200, head, body)

        door.list_elsewhere(work, done)

    def fail(self, error: Exception) -> None:
        """The answer is an error."""
        self._asked.fail(error)


class LargeRanges:
    """Answers requests for large ranges one after the other, because each occupies memory until it is sent."""

    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._waiting: deque[tuple[LargeRange | LargeListing, Iterator[None]]] = deque()

    def add(self, asked: LargeRange | LargeListing) -> None:
        """It has its turn."""
        self._waiting.append((asked, asked.steps()))
        self._turns.add(self)

    def step(self) -> bool:
        """Continue the first request."""
        asked, steps = self._waiting[0]
        try:
            next(steps)
        except StopIteration:
            self._waiting.popleft()
        except Exception as error:  # the asker's fault, or ours: others are served all the same
            self._waiting.popleft()
            asked.fail(error)
        return bool(self._waiting)
