"""Ranges of many keys: in steps, with the same answers as those that are read at once."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from brain import kv, tree
from brain.commands import Options
from brain.kv import SORT_TARGETS
from gateway.http.caller import Caller
from gateway.http.request import Request
from gateway.large_reads import LargeReads
from gateway.v2 import large_listing
from gateway.v2.convert import get_body
from gateway.v2.large_listing import LargeListing
from gateway.v3 import large_range
from gateway.v3.convert import SENTENCES, range_answer
from gateway.v3.encoding import body, lean
from gateway.v3.json_gateway import JsonExchange
from gateway.v3.large_range import LargeRange
from gateway.v3.messages import BY_PATH

from .test_subscriptions import FakeBackend


class Call:
    """A request whose answer the test reads."""

    caller, client, link = Caller(), "", None

    def __init__(self, backend: Any) -> None:
        self.backend = backend
        self.answers: list[bytes] = []
        self.request = Request(self)  # type: ignore[arg-type]
        self.exchange = JsonExchange(self.request, BY_PATH["/kv/range"], {}, {})

    def finish(self, request: Request, data: bytes) -> None:
        """As the request's connection: keep the body of the answer."""
        self.answers.append(data.partition(b"\r\n\r\n")[2])

    def header(self, revision: int) -> dict[str, Any]:
        return lean(revision=revision)


def filled(keys: int) -> Any:
    backend: Any = FakeBackend()
    for number in range(keys):
        key = b"/_argosy/x" if number == 5 else b"/%d" % (number * 7 % keys)
        backend.store().apply(0, ["put", key, b"%d" % (number % 3)])
    backend.large_reads = LargeReads(backend.turns)
    return backend


@given(
    st.builds(
        Options,
        revision=st.integers(0, 40),
        limit=st.integers(0, 40),
        order=st.sampled_from(["", "ascend", "descend"]),
        target=st.sampled_from(list(SORT_TARGETS)),
        count_only=st.booleans(),
        min_mod=st.integers(0, 20),
        max_create=st.integers(0, 50),
        outer=st.booleans(),
    ),
    st.booleans(),
)
@settings(max_examples=100, deadline=None)
def test_a_range_in_steps_has_the_same_answer(options: Options, keys_only: bool) -> None:
    """Byte for byte, though keys are written meanwhile."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(large_range, "KEYS_PER_STEP", 7)
        patch.setattr("gateway.subscriptions.STEPS_PER_TURN", 1)
        backend = filled(40)
        found = kv.find(backend.store(), b"/", b"0", options)
        header = {"header": lean(revision=backend.store().revision)}
        wanted = body({**header, **range_answer(found, keys_only)})
        call = Call(backend)
        backend.large_reads.add(LargeRange(call, b"/", b"0", options, keys_only))
        while backend.actions:
            backend.turn()
            backend.store().apply(0, ["put", b"/9", b"new"])
            backend.store().apply(0, ["delete", b"/8", b"/9"])
        assert call.answers == [wanted], (json.loads(call.answers[0]), json.loads(wanted))


def test_canceled_and_compacted_ranges_do_not_block_the_next() -> None:
    """The next one is served, and the store keeps nothing for them."""
    backend = filled(1000)
    backend.store().apply(0, ["compact", 900])
    gone, late, last = (Call(backend) for _ in range(3))
    for call, revision in ((gone, 0), (late, 5), (last, 0)):
        backend.large_reads.add(LargeRange(call, b"/", b"0", Options(revision), False))
    gone.request.on_close()
    backend.settle()
    assert (gone.answers, len(last.answers)) == ([], 1)
    assert [json.loads(answer)["error"] for answer in late.answers] == [SENTENCES["compacted"]]
    assert not backend.store().images


def test_only_ranges_of_many_keys_are_large(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a limit cuts off does not count, unless all keys must be looked at."""
    monkeypatch.setattr(kv, "KEYS_AT_ONCE_MAX", 10)
    store = filled(40).store()
    assert kv.is_large(store, b"/", b"0", Options())
    assert kv.is_large(store, b"/", b"0", Options(limit=1, order="ascend", target="mod"))
    assert not kv.is_large(store, b"/", b"0", Options(limit=10))
    assert not kv.is_large(store, b"/", b"0", Options(count_only=True))
    assert not kv.is_large(store, b"/1", None, Options())


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["put", "dir", "ttl"]),
            st.lists(st.sampled_from(["a", "a-b", "a0", "_h", "é"]), min_size=1, max_size=4),
        ),
        min_size=1,
    ),
    st.sampled_from(["/", "/a", "/a/a"]),
)
@settings(max_examples=100, deadline=None)
def test_a_large_listing_has_the_same_answer(writes: list[tuple[str, list[str]]], path: str) -> None:
    """Byte for byte, though keys are written meanwhile."""
    backend = filled(3)
    for kind, parts in writes:
        name = "/" + "/".join(parts)
        if kind == "put":
            backend.store().apply(0, ["put", name.encode(), b"<v>"])
        else:
            backend.store().apply(0, ["v2_set", name, b"", 5000 if kind == "ttl" else None, kind == "dir"])
    store = backend.store()
    if path != "/" and (path.encode() in store.live or not tree.is_dir(store, path)):
        return
    wanted = get_body(tree.get(store, path, True, True), lambda: 100)
    backend.log_time_ms = lambda: 100
    backend.run_listing = lambda work, then: then(work())
    answers: list[Any] = []
    request = SimpleNamespace(on_close=None, answer_with=lambda *answer: answers.append(answer))
    revision = store.revision
    backend.large_reads.add(
        LargeListing(SimpleNamespace(backend=backend, request=request, head=lambda revision: revision), path)
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(large_listing, "KEYS_PER_STEP", 1)
        patch.setattr("gateway.subscriptions.STEPS_PER_TURN", 1)
        while backend.actions:
            backend.turn()
            if not answers:
                store.apply(0, ["v2_set", "/a/new", b"", None, False])
                store.apply(0, ["delete", b"/a/a"])
    assert answers == [(200, revision, wanted)]
