"""Open watches deliver the same events from etcd and from Argosy."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest

from ..answers import Answer
from ..waiting import wait_until
from .compare import differences, headers_view, v2_body, v3_body
from .differential import ALL_KEYS, PUT_A, PUT_B, example, play_v3, put_v3, same, unaccepted
from .lines import lines
from .requests import FORM, V2, V3, Key, Lease, Rev, World
from .servers import Pair


def _told_alike(pair: Pair, kind: type[V2 | V3], request: str, tell: Callable[[World], dict[str, Any]]) -> None:
    """Run ``tell`` on both servers at the same time, and fail if the results differ."""
    with example(pair, kind) as worlds, ThreadPoolExecutor(len(worlds)) as pool:
        told = list(pool.map(tell, worlds))
    left = unaccepted(request, differences(*told))
    assert not left, "\n" + "\n".join(map(str, left))


def _streamed(world: World, target: str, act: Callable[[World], None], last: str) -> dict[str, Any]:
    """The lines of a v2 stream up to the event for ``last``; ``act`` runs once the stream is open."""
    told: dict[str, Any] = {"lines": [], "told twice": []}
    with world.server.stream("GET", f"/v2/keys{world.folder}{target}") as stream:
        told["head"] = [stream.status, headers_view(Answer(stream.status, stream.headers, ""), world.base)]
        act(world)
        world.server.ask("PUT", f"/v2/keys{world.folder}{last}", b"value=the+end", FORM)
        while (line := stream.line(8.0)) is not None:
            event = v2_body(line, world.base)
            told["lines" if event not in told["lines"][-1:] else "told twice"].append(event)
            if "the end" in line:
                return told
    return told | {"ended": "before the last event"}


def _do(world: World, text: str) -> None:
    for line in lines(text):
        method, target, *fields = line.split()
        body = "&".join(fields).encode() or None
        world.server.ask(method, f"/v2/keys{world.folder}{target}", body, FORM if body else {})


_EVENTS = """
    PUT /s/a value=one
    PUT /s/a value=two
    PUT /s/a?prevExist=true ttl=100 refresh=true
    PUT /s/a?prevExist=true value=three
    PUT /s/a?prevValue=three value=four
    PUT /s/a?prevValue=none value=five
    PUT /s/_h value=hidden
    PUT /s/_d/x value=hidden
    PUT /s/d/_x value=hidden
    PUT /s/d/x value=1 ttl=1000
    PUT /s/d/y value=2
    PUT /s/e dir=true
    PUT /s/e?prevExist=true dir=true ttl=1000
    POST /s/q value=1
    POST /s/q dir=true
    DELETE /s/e?dir=true
    DELETE /s/d?recursive=true
    DELETE /s/a?prevValue=four
    PUT /t value=elsewhere
    PUT /s/f?prevExist=false value=1
    DELETE /s/f
    PUT /s/g/h/i value=1
    DELETE /s/g/h?recursive=true
"""


@pytest.mark.parametrize(
    ("target", "last"),
    [
        ("/s?wait=true&recursive=true&stream=true", "/s/z"),
        ("/s/a?wait=true&stream=true", "/s/a"),
        ("/s/d/x?wait=true&stream=true", "/s/d/x"),
        ("/s/_d?wait=true&stream=true&recursive=true", "/s/_d/z"),
        ("/s/g/h/i?wait=true&stream=true", "/s/g/h/i"),
        ("/s/g?wait=true&stream=true&recursive=true", "/s/g/z"),
    ],
)
def test_v2_streams_match_etcd(pair: Pair, target: str, last: str) -> None:
    """Streams of a tree, of a key, of a key whose directory is deleted, and of hidden keys."""
    act = partial(_do, text=_EVENTS)
    _told_alike(pair, V2, f"GET {target}", lambda world: _streamed(world, target, act, last))


@pytest.mark.parametrize(
    ("target", "last"),
    [
        ("/s/a?wait=true&stream=true", "/s/a"),
        ("/s/d/x?wait=true&stream=true", "/s/d/x"),
        ("/s/d?wait=true&stream=true&recursive=true", "/s/d/z"),
    ],
)
def test_v2_watches_report_expiry_like_etcd(pair: Pair, target: str, last: str) -> None:
    """A key and a directory expire; watchers of the directory and of keys below it are notified."""

    def act(world: World) -> None:
        _do(world, "PUT /s/a value=one ttl=1\nPUT /s/d dir=true ttl=1\nPUT /s/d/x value=below")
        wait_until("all to expire", lambda: _is_gone(world, "/s/a") and _is_gone(world, "/s/d"))

    _told_alike(pair, V2, f"GET {target}", lambda world: _streamed(world, target, act, last))


def _is_gone(world: World, path: str) -> bool:
    return world.server.ask("GET", f"/v2/keys{world.folder}{path}").status == 404


#: The changes that a watch of all the example's keys sees; the last lease expires.
_EVENTS_V3 = (
    put_v3(b"a"),
    put_v3(b"a", "Mg=="),
    V3(
        "kv/txn",
        {
            "success": [
                {"request_put": {"key": Key(b"b"), "value": "MQ=="}},
                {"request_put": {"key": Key(b"c"), "value": "MQ=="}},
                {"request_delete_range": {"key": Key(b"a")}},
                {"request_range": {"key": Key(b"b")}},
            ]
        },
    ),
    V3("kv/deleterange", ALL_KEYS),
    V3("kv/deleterange", ALL_KEYS),
    V3("lease/grant", {"ID": Lease(1), "TTL": 100}),
    V3("kv/put", {"key": Key(b"l"), "lease": Lease(1)}),
    V3("kv/put", {"key": Key(b"m"), "lease": Lease(1)}),
    V3("lease/revoke", {"ID": Lease(1)}),
    V3("lease/grant", {"ID": Lease(2), "TTL": 1}),
    V3("kv/put", {"key": Key(b"n"), "lease": Lease(2)}),
)


def _watched(world: World, creation: dict[str, Any]) -> dict[str, Any]:
    """All messages of a v3 watch of ``_EVENTS_V3``, up to the key ``end``."""
    told: dict[str, Any] = {"messages": []}
    body = V3("watch", {"create_request": creation}).body(world)

    def leased() -> Any:
        return world.server.v3("kv/range", {"key": world.key(b"n")}).json()

    with world.server.stream("POST", "/v3/watch", body) as stream:
        while (line := stream.line(10.0)) is not None:
            message = v3_body(line, world.base)
            told["messages"].append(message)
            created = message.get("result", {}).get("created")
            message.get("result", {})["header"] = "of now"
            if created:
                for step in _EVENTS_V3:
                    world.server.outcome("POST", f"/v3/{step.path}", step.body(world))
                wait_until("the lease to run out", lambda: "kvs" not in leased())
                world.server.v3("kv/put", {"key": world.key(b"end")})
            if world.key(b"end") in line:
                return told
    return told | {"ended": "before the last event"}


@pytest.mark.parametrize("more", [{}, {"prev_kv": True, "filters": ["NODELETE"]}], ids=["all", "puts with what was"])
def test_v3_watches_match_etcd(pair_v3: Pair, more: dict[str, Any]) -> None:
    """Puts, a transaction, a range deletion, a revoked lease and an expired one."""
    _told_alike(pair_v3, V3, "POST /v3/watch", lambda world: _watched(world, ALL_KEYS | more))


@pytest.mark.parametrize("start", [1, 2, 3, 4])
def test_v3_history_is_compacted_like_etcd(pair_v3: Pair, start: int) -> None:
    """Watches and reads from just before, at and after the revision that was compacted."""
    steps = [PUT_A, PUT_A, PUT_A, PUT_B, V3("kv/compaction", {"revision": Rev(2)})]
    for key in (b"a", b"b"):
        steps.append(V3("kv/range", {"key": Key(key), "revision": Rev(start)}))
        steps.append(V3("watch", {"create_request": {"key": Key(key), "start_revision": Rev(start), "prev_kv": True}}))
    same(*play_v3(pair_v3, steps))


@pytest.mark.parametrize("end", [b"a", b"b"])
def test_v3_watches_of_an_empty_range_end_at_once(pair_v3: Pair, end: bytes) -> None:
    """A range that ends where it starts, or before."""
    same(*play_v3(pair_v3, [PUT_A, V3("watch", {"create_request": {"key": Key(b"b"), "range_end": Key(end)}})]))
