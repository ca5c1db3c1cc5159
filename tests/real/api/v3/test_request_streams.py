"""Requests whose body is a stream of JSON documents."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy.gateway.v3.encoding import documents
from argosy.gateway.v3.splitter import Splitter

from ....waiting import wait_until
from ...peers import SOON_S, Background, OpenRequest, Peers, b64, create, text

before_merge = pytest.mark.slow("It adds little to the merge check.")


@pytest.fixture
def opened(peers: Peers) -> Iterator[Callable[..., OpenRequest]]:
    """Opens requests to the first peer."""
    with ExitStack() as stack:
        yield lambda path, *headers: stack.enter_context(OpenRequest(peers.client_ports[0], path, *headers))


Opened = Callable[..., OpenRequest]


@before_merge
def test_a_stream_of_requests_is_answered_as_it_comes(peers: Peers, opened: Opened) -> None:
    """A watch is created, gets an event and is canceled, all in one chunked body."""
    watch = opened("/v3/watch")
    watch.send(create("u/"))
    assert watch.message()["result"]["created"] and watch.status == 200
    peers.put(0, "u/a")
    assert text(watch.message()["result"]["events"][0]["kv"]["key"]) == "u/a"
    watch.send({"cancel_request": {"watch_id": 0}})
    assert watch.message()["result"]["canceled"]
    peers.put(0, "u/b")
    watch.send({"progress_request": {}})
    assert watch.message()["result"]["watch_id"] == "-1"


@before_merge
def test_documents_may_be_cut_anywhere(peers: Peers, opened: Opened) -> None:
    """Two creations, one byte a chunk, and then two in one: each is answered once."""
    watch = opened("/v3/watch")
    odd = create('odd"}{[\\/', filters=["NODELETE"]) | {"unknown": 'a "quoted" } \\'}
    for byte in json.dumps(odd).encode():
        watch.send(bytes([byte]))
    assert watch.message()["result"].get("watch_id", "0") == "0"
    watch.send(b" \r\n" + json.dumps(create("cut/")).encode() * 2 + b"\tnull{}")
    assert [watch.message()["result"]["watch_id"] for _ in range(2)] == ["1", "2"]
    peers.put(0, 'odd"}{[\\/x')
    event = watch.message()["result"]
    assert (event.get("watch_id", "0"), len(event["events"])) == ("0", 1)


_NESTED = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
)


@given(
    st.lists(st.none() | st.dictionaries(st.text(), _NESTED)),
    st.sampled_from(["", " ", "\r\n\t"]),
    st.booleans(),
    st.data(),
)
def test_documents_are_the_same_however_they_are_cut(
    said: list[Any], blank: str, ascii_only: bool, data: st.DataObject
) -> None:
    """The splitter agrees with a decoder of the whole body."""
    whole = blank.join(json.dumps(one, ensure_ascii=ascii_only) for one in said).encode()
    cuts = sorted(data.draw(st.sets(st.integers(0, len(whole)), max_size=20)))
    splitter, found = Splitter(), []
    for start, end in pairwise([0, *cuts, len(whole)]):
        splitter.feed(whole[start:end])
        while (document := splitter.next()) is not None:
            found.append(json.loads(document))
    assert found == said == documents(whole, True)
    assert not splitter.partial


@before_merge
def test_watches_outlive_the_request_body(peers: Peers, opened: Opened) -> None:
    """The last chunk ends the requests but not the responses; closing the connection ends both."""
    watch = opened("/v3/watch")
    watch.send(create("half/"))
    watch.end()
    assert watch.message()["result"]["created"]
    for n in range(2):
        peers.put(0, f"half/{n}")
        assert text(watch.message()["result"]["events"][0]["kv"]["key"]) == f"half/{n}"
    open_now = _watchers(peers)
    watch.close()
    wait_until("the watch to be let go", lambda: _watchers(peers) < open_now)


def _watchers(peers: Peers) -> int:
    return int(peers.ask(0, "GET", "/v2/stats/store").json()["watchers"])


@before_merge
@pytest.mark.parametrize(
    "broken", [b"nope", b"[]", b"7", b'"x"', b"{]}", b'{"create_request":1}', b"\xff", b'{"a":' * 40]
)
def test_a_broken_document_ends_an_open_stream(peers: Peers, opened: Opened, broken: bytes) -> None:
    """A broken first document gives etcd's status and code; a later one gives a final error message."""
    first = opened("/v3/watch")
    first.send(broken)
    assert first.message()["code"] == 2 and first.status == 500
    assert first.ended()
    open_now = _watchers(peers)
    later = opened("/v3/watch")
    later.send(create("broken/"))
    assert later.message()["result"]["created"]
    later.send(broken)
    error = later.message()["error"]
    assert (error["grpc_code"], error["http_code"]) == (2, 500) and later.status == 200
    assert later.ended()
    assert _watchers(peers) == open_now


@before_merge
def test_a_body_that_ends_within_a_document_is_broken(opened: Opened) -> None:
    """The error is etcd's: unexpected end."""
    watch = opened("/v3/watch")
    watch.send(b'{"create_request":')
    watch.end()
    assert watch.message()["code"] == 2 and watch.status == 500


@before_merge
def test_a_document_that_is_too_large_is_refused(peers: Peers, opened: Opened) -> None:
    """It is refused before it is complete, with the name of the limit; a smaller one is served."""
    watch = opened("/v3/watch")
    watch.send({"create_request": {"key": b64(b"x" * 1_000_000)}})
    assert watch.message()["result"]["created"]
    before = peers.rss_mb(0)
    watch.send(b'{"create_request":{"key":"')
    try:
        for _ in range(40):
            watch.send(b"A" * 1024 * 1024)
    except OSError:
        pass  # it is not read to its end
    error = watch.message()["error"]
    assert error["grpc_code"] == 8 and "document_bytes_max" in error["message"]
    assert peers.rss_mb(0) - before < 30


def test_a_client_that_never_reads_is_not_read_either(peers: Peers, opened: Opened) -> None:
    """If a client sends endless requests and reads no answers, the peer stops reading and is not blocked."""
    watch = opened("/v3/watch")
    watch.send(create("deaf/"))
    assert watch.message()["result"]["created"]
    before = peers.rss_mb(0)
    watch._raw.settimeout(2)
    many = b'{"progress_request":{}}' * 40_000
    with pytest.raises(TimeoutError):
        for _ in range(100):
            watch.send(many)
    assert peers.rss_mb(0) - before < 40
    peers.put(0, "deaf/others")


@pytest.mark.parametrize("path", ["watch", "lease/keepalive"])
def test_no_request_body_monopolizes_a_peer(peers: Peers, opened: Opened, path: str) -> None:
    """Other clients are served during an endless stream of empty documents; a complete body has a size limit."""
    stream = opened(f"/v3/{path}")
    Background(lambda: [stream.send(b'{"ID":"7"}' * 20_000) for _ in range(10)])  # perhaps it is not read to its end
    for _ in range(40):
        peers.put(0, "other")
    stream.close()
    answer = peers.v3(0, path, b"{}" * 10_001)
    assert (answer.status, "documents_max" in answer.text) == (500, True)


@before_merge
def test_garbage_behind_an_open_watch_ends_it(peers: Peers, opened: Opened) -> None:
    """Bytes that are not HTTP close the connection and remove the watch."""
    open_now = _watchers(peers)
    for garbage in (b"zz\r\n", b"0\r\n\r\nnot HTTP\r\n\r\n"):
        watch = opened("/v3/watch")
        watch.send(create("garbage/"))
        assert watch.message()["result"]["created"]
        watch.send_raw(garbage)
        assert watch.ended()
        assert _watchers(peers) == open_now


@before_merge
def test_pipelined_requests(peers: Peers, opened: Opened) -> None:
    """A request with an open body waits for its turn, and later requests are answered after it."""
    raw = opened("/v3/lease/keepalive")
    raw.send({"ID": "7"})
    assert raw.message()["result"]["ID"] == "7"
    raw.end()
    raw.send_raw(b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\n" + b'{"key":"YQ=="}')
    body = json.dumps(create("behind/")).encode()
    raw.send_raw(
        b"POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n" % (len(body), body)
    )
    said = b""
    raw._raw.settimeout(SOON_S)
    while b'"created":true' not in said:
        said += raw._raw.recv(65536)
    assert said.count(b"HTTP/1.1 200") == 2


def test_keepalives_are_answered_as_they_come(peers: Peers, opened: Opened) -> None:
    """They are answered in order while the body stays open; the end of the body ends the response."""
    lease = peers.did(0, "lease/grant", {"TTL": 30})["ID"]
    alive = opened("/v3/lease/keepalive", "Connection: close")
    for _ in range(3):
        alive.send({"ID": lease})
        assert alive.message()["result"]["TTL"] == "30"
        alive.send({"ID": "12345"})
        assert "TTL" not in alive.message()["result"]
    many = [{"ID": str(n)} for n in range(1, 2501)]
    alive.send(b"".join(json.dumps(m).encode() for m in many))
    assert [alive.message()["result"]["ID"] for _ in many] == [m["ID"] for m in many]
    alive.end()
    assert alive.ended()
    wrong = opened("/v3/lease/keepalive")
    wrong.send(b'{"ID":"7"}{"ID":[]}')
    assert wrong.message()["result"]["ID"] == "7"
    assert wrong.message()["error"]["grpc_code"] == 2
