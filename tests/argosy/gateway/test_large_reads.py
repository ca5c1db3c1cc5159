"""Large answers: in steps and at the reader's pace, and the same as those that are made at once."""

from __future__ import annotations

import json
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import httptools
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy.gateway import large_reads
from argosy.gateway.grpc.framing import framed
from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.http.caller import Caller
from argosy.gateway.http.request import Request
from argosy.gateway.large_reads import Gateway, LargeReads
from argosy.gateway.v2 import large_listing
from argosy.gateway.v2.convert import get_body
from argosy.gateway.v2.large_listing import LargeListing
from argosy.gateway.v3 import large_range
from argosy.gateway.v3.convert import SENTENCES, range_answer, txn_answer
from argosy.gateway.v3.encoding import body, lean, read
from argosy.gateway.v3.json_gateway import JsonExchange
from argosy.gateway.v3.large_range import LargeAnswer, LargeRange, deferred
from argosy.gateway.v3.messages import BY_PATH
from argosy_core.store import commands, kv, tree
from argosy_core.store.commands import Options
from argosy_core.store.kv import SORT_TARGETS, Found
from argosy_core.store.store import Item

from .test_subscriptions import FakeBackend


class Call:
    """A request and its connection, whose client reads unless it is ``full``."""

    caller, link = Caller(), None

    def __init__(self, backend: Any, path: str = "/kv/range", accept: bytes = b"", client: str = "a") -> None:
        self.backend, self.client = backend, client
        self.full = self.is_complete = self.has_ended = False
        self.body = b""
        self._parser = httptools.HttpResponseParser(self)
        self.request = Request(self)  # type: ignore[arg-type]
        self.request.take_over("POST", path, "", {b"accept": accept}, b"", False, True)
        self.exchange = JsonExchange(self.request, BY_PATH[path], {}, {})

    def write(self, request: Request, data: bytes) -> bool:
        self._parser.feed_data(data)
        return True

    def finish(self, request: Request, data: bytes) -> None:
        self.has_ended = self.write(request, data)

    def on_body(self, data: bytes) -> None:
        self.body += data

    def on_message_complete(self) -> None:
        self.is_complete = True

    def header(self, revision: int) -> dict[str, Any]:
        return lean(revision=revision)

    def list_all(self, revision: int = 0) -> Call:
        self.backend.large_reads.add(LargeRange(self, b"/", b"0", Options(revision), False))
        return self

    def catch_up(self) -> None:
        self.full = False
        self.request.on_drain()
        self.backend.settle()


class Backend(FakeBackend):
    """With large reads, a clock, and the reasons for which they were cut off."""

    def __init__(self) -> None:
        super().__init__()
        self._now = 0.0
        self._timers: list[Callable[[], None]] = []
        self.cut_offs: list[str] = []
        self.large_reads = LargeReads(
            Gateway(
                self.turns,
                self.store,
                lambda: self._now,
                lambda _, action: self._timers.append(action),
                lambda _, reason: self.cut_offs.append(reason.partition(":")[0]),
            )
        )

    def wait(self, seconds: float) -> None:
        self.settle()
        self._now += seconds
        self._timers.pop()()
        self.settle()


def filled(keys: int) -> Any:
    backend = Backend()
    for number in range(keys):
        key = b"/_argosy/x" if number == 5 else b"/%d" % (number * 7 % keys)
        backend.store().apply(0, ["put", key, b"%d" % (number % 3)])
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
        patch.setattr("argosy.gateway.subscriptions.STEPS_PER_TURN", 1)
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
        assert (call.body, call.is_complete) == (wanted, True)


_NUMBERS = st.sampled_from([1, 127, 128, 16_383, 16_384, 2**63 - 1])
_BYTES = st.sampled_from([0, 1, 110, 127, 128, 17_000]).map(bytes)
_PAIRS = st.lists(
    st.tuples(_BYTES, st.builds(Item, _BYTES, *[_NUMBERS] * 3, st.just(0) | _NUMBERS, st.just(0))), max_size=3
)


@given(_PAIRS, _PAIRS, st.booleans())
@settings(max_examples=40, deadline=None)
def test_a_transaction_in_pieces_has_the_same_answer(found: list[Any], deleted: list[Any], keys_only: bool) -> None:
    """In JSON and in protobuf, where each nested message begins with its length."""
    reads = {"request_range": {"keys_only": keys_only}}
    nested = {"request_txn": {"success": [{"request_put": {}}, reads]}}
    asked = read("TxnRequest", {"success": [reads, nested, {"request_delete_range": {"prev_kv": True}}]})
    got = Found(found, 7, True)
    result = {"succeeded": True, "responses": [got, {"succeeded": True, "responses": [None, got]}, deleted]}
    backend = filled(0)
    calls = [Call(backend, "/kv/txn", accept) for accept in (b"", b"application/grpc")]
    for call in calls:
        backend.large_reads.add(LargeAnswer(call, 9, txn_answer(asked, result, 9, lean, deferred)))
    backend.settle()
    assert calls[0].body == body({"header": lean(revision=9), **txn_answer(asked, result, 9, lean)})
    wanted = CLASSES["TxnResponse"](header={"revision": 9}, **txn_answer(asked, result, 9, dict))
    assert CLASSES["TxnResponse"].FromString(calls[1].body[5:]) == wanted
    assert calls[1].body == framed(calls[1].body[5:])


def begun(backend: Any, **options: Any) -> Call:
    """A list whose client has stopped reading after the first piece."""
    call = Call(backend, **options).list_all()
    while backend.actions and not call.body:
        backend.turn()
    call.full = True
    backend.settle()
    return call


@pytest.fixture
def stepwise(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.gateway.subscriptions.STEPS_PER_TURN", 1)


@pytest.mark.usefixtures("stepwise")
def test_a_reader_may_pause_until_its_time_is_over() -> None:
    """It holds up no other, and gets the keys of its revision even if that was compacted meanwhile."""
    backend = filled(1200)
    patient, gone = begun(backend), begun(backend)
    quick = Call(backend).list_all()
    backend.wait(large_reads.STALLED_S_MAX - 1)
    assert quick.is_complete and len(patient.body) < len(quick.body) / 2
    backend.store().apply(0, ["delete", b"/", b"0"])
    backend.store().apply(0, commands.compact(backend.store().revision, inclusive=True))
    patient.catch_up()
    assert patient.body == quick.body
    backend.wait(1)
    assert (gone.has_ended, gone.is_complete, backend.cut_offs) == (True, False, ["stalled_s_max"])


@pytest.mark.usefixtures("stepwise")
def test_answers_wait_for_memory_that_readers_who_have_stopped_give_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_reads, "READS_BYTES_MAX", large_reads.BUFFER_BYTES * 5 // 2)
    monkeypatch.setattr(large_reads, "WAITING_MAX", 1)
    backend = filled(1200)
    first = begun(backend)
    backend.wait(1)
    second = begun(backend, client="b")
    waiting, refused = Call(backend).list_all(), Call(backend).list_all()
    assert json.loads(refused.body)["error"] == SENTENCES["overloaded"]
    backend.wait(1)
    assert not waiting.body
    backend.wait(large_reads.CONTENDED_S_MAX)
    assert (first.has_ended, second.has_ended, waiting.is_complete) == (True, False, True)
    assert backend.cut_offs == ["large_reads_max", "stalled_s_max"]


@pytest.mark.usefixtures("stepwise")
def test_readers_keep_a_limited_amount_of_compacted_history(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_reads, "COMPACTED_BYTES_MAX", 1000)
    backend = filled(1200)
    call = begun(backend)
    backend.store().apply(0, ["delete", b"/", b"0"])
    backend.wait(1)
    assert not call.has_ended
    backend.store().apply(0, commands.compact(backend.store().revision, inclusive=True))
    backend.wait(1)
    assert (call.has_ended, backend.cut_offs) == (True, ["compacted_bytes_max"])


def test_a_client_of_http_1_0_gets_no_chunks() -> None:
    backend = filled(3)
    call, sent = Call(backend), []
    call.request.keep_alive = False
    call.write = lambda _, data: sent.append(data) or True
    call.list_all()
    backend.settle()
    head, _, content = b"".join(sent).partition(b"\r\n\r\n")
    assert head.endswith(b"Connection: close") and json.loads(content)["count"] == "3"


def test_canceled_and_compacted_ranges_do_not_block_the_next() -> None:
    """The next one is served, and the store keeps nothing for them."""
    backend = filled(1000)
    backend.store().apply(0, ["compact", 900])
    gone, late, last = (Call(backend).list_all(revision) for revision in (0, 5, 0))
    gone.request.on_close()
    backend.settle()
    assert (gone.body, last.is_complete) == (b"", True)
    assert json.loads(late.body)["error"] == SENTENCES["compacted"]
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


def test_a_directory_is_large_by_the_nodes_that_are_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tree, "KEYS_AT_ONCE_MAX", 10)
    store = filled(0).store()
    for number in range(11):
        store.apply(0, ["put", b"/a/b/%d" % number, b""])
    assert [tree.is_large(store, path, False) for path in ("/", "/a", "/a/b", "/a/b/1")] == [False, False, True, False]
    assert tree.is_large(store, "/a", True)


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
    call = Call(backend)
    asked = SimpleNamespace(backend=backend, request=call.request, head=lambda revision: b"")
    backend.large_reads.add(LargeListing(asked, path))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(large_listing, "KEYS_PER_STEP", 1)
        patch.setattr("argosy.gateway.subscriptions.STEPS_PER_TURN", 1)
        while backend.actions:
            backend.turn()
            if not call.is_complete:
                store.apply(0, ["v2_set", "/a/new", b"", None, False])
                store.apply(0, ["delete", b"/a/a"])
    assert (call.body, call.is_complete) == (wanted, True)
