"""Watches: order, history, progress, and changes of the leader."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import pytest

from ....waiting import wait_until
from ...peers import Peers, b64, create, text

before_merge = pytest.mark.slow("It adds little to the merge check.")


@before_merge
def test_several_watches_on_one_stream(peers: Peers) -> None:
    """Each has its own id, filters and previous values; one can end without the others."""
    watched = (
        create("w/", watch_id=7, prev_kv=True),
        create("w/", filters=["NOPUT"]),
        create("w/", filters=["NODELETE"]),
        {"create_request": {"key": b64("w/a")}},
        create("w/", watch_id=7),
        {"cancel_request": {"watch_id": 2}},
        {"cancel_request": {"watch_id": 99}},
    )
    with peers.watch(1, *watched) as watch:
        heads: list[dict[str, Any]] = []
        stands: set[str] = set()
        while not {"7", "0", "1"} <= stands or len([h for h in heads if h.get("canceled")]) < 2:
            heads.append(watch.message())
            if not heads[-1].get("canceled"):
                stands.add(heads[-1].get("watch_id", "0"))
        peers.put(0, "w/a", "1")
        peers.put(0, "w/a", "2")
        peers.did(0, "kv/deleterange", {"key": b64("w/a")})
        peers.put(2, "w/end", "")
        got: dict[str, list[dict[str, Any]]] = {}
        while len(got.get("7", [])) < 4 or len(got.get("1", [])) < 3:
            message = watch.message()
            got.setdefault(message.get("watch_id", "0"), []).extend(message.get("events", []))
    assert {h.get("watch_id", "0") for h in heads if h.get("canceled")} == {"-1", "2"}
    assert "2" not in got
    assert [e.get("type", "PUT") for e in got["7"]] == ["PUT", "PUT", "DELETE", "PUT"]
    assert [text(e["prev_kv"]["value"]) for e in got["7"][1:3]] == ["1", "2"]
    assert [e.get("type", "PUT") for e in got["0"]] == ["DELETE"]
    assert [e.get("type", "PUT") for e in got["1"]] == ["PUT", "PUT", "PUT"]
    assert not any("prev_kv" in e for e in got["0"] + got["1"])


@before_merge
def test_watches_are_created_in_the_order_of_the_requests(peers: Peers) -> None:
    """etcd answers each request of a stream before the next; its own client counts on that."""
    at = peers.put(0, "order/a")
    requests = [create("order/"), create("order/", start_revision=at), create("order/"), {"cancel_request": {}}]
    with peers.watch(1, *requests) as watch:
        said: list[tuple[str, str]] = []
        while ("0", "canceled") not in said or len([w for w in said if w[1] == "created"]) < 3:
            message = watch.message(3)
            for word in ("created", "canceled"):
                said += [(message.get("watch_id", "0"), word)] if message.get(word) else []
    assert said == [("0", "created"), ("1", "created"), ("2", "created"), ("0", "canceled")]


@before_merge
def test_a_watch_starts_in_the_past_and_in_the_future(peers: Peers) -> None:
    """From the first revision asked for, in order; from a later one nothing before it."""
    made = [peers.put(n % 3, f"x/{n}", str(n)) for n in range(20)]
    with peers.watch(2, create("x/", start_revision=made[5])) as watch:
        watch.created()
        assert [int(e["kv"]["mod_revision"]) for e in watch.events(15)] == made[5:]
        peers.put(0, "x/live")
        assert text(watch.events(1)[0]["kv"]["key"]) == "x/live"
    ahead = int(peers.did(0, "kv/range", {"key": "eA=="})["header"]["revision"]) + 3
    with peers.watch(1, create("x/", start_revision=ahead)) as watch:
        watch.created()
        later = [peers.put(0, "x/ahead", str(n)) for n in range(4)]
        assert [int(e["kv"]["mod_revision"]) for e in watch.events(2)] == later[2:] == [ahead, ahead + 1]


@before_merge
def test_a_watch_of_a_compacted_revision_says_so(peers: Peers) -> None:
    """It is created, then canceled with the first available revision; reads report compaction too."""
    old = peers.put(0, "y/a", "1")
    now = peers.put(0, "y/a", "2")
    peers.did(0, "kv/compaction", {"revision": str(now)})
    assert peers.v3(0, "kv/compaction", {"revision": str(now)}).json()["code"] == 11
    assert peers.v3(0, "kv/range", {"key": b64("y/a"), "revision": old}).json()["code"] == 11
    with peers.watch(0, create("y/", start_revision=old)) as watch:
        watch.created()
        ended = watch.message()
    assert ended["canceled"] and int(ended["compact_revision"]) == now
    assert peers.v2(0, "GET", f"/y/a?wait=true&waitIndex={old}").json()["errorCode"] == 401


@before_merge
def test_progress_is_reported_on_request(peers: Peers) -> None:
    """The notification has a revision that the store has reached, and belongs to no single watch."""
    now = peers.put(0, "z/a")
    with peers.watch(0, create("z/"), {"progress_request": {}}) as watch:
        first, second = watch.message(), watch.message()
    progress = first if first.get("watch_id") == "-1" else second
    assert progress["watch_id"] == "-1" and int(progress["header"]["revision"]) >= now


@before_merge
def test_progress_follows_the_events_that_it_covers(peers: Peers) -> None:
    """etcd's guarantee (bookmarkable): no event up to that revision arrives afterwards."""
    made = [peers.put(0, f"p/{n}") for n in range(5)]
    with peers.watch(0, create("p/", start_revision=made[0]), {"progress_request": {}}) as watch:
        reached, late = 0, []
        seen = 0
        while seen < len(made) or not reached:
            message = watch.message()
            if message.get("watch_id") == "-1":
                reached = int(message["header"]["revision"])
            events = message.get("events", [])
            seen += len(events)
            late += [int(e["kv"]["mod_revision"]) for e in events if int(e["kv"]["mod_revision"]) <= reached]
    assert late == []


def test_a_watch_outlives_leaders_and_crashes_elsewhere(peers: Peers) -> None:
    """Kill -9 of the leader, its restart and a transfer: every write once, in order, on the same stream."""
    leader = peers.leader()
    here, other = [n for n in range(3) if n != leader]
    count = 0

    def write(number: int, many: int) -> None:
        nonlocal count
        for _ in range(many):
            count += 1
            wait_until("a write", lambda: peers.v3(number, "kv/put", {"key": b64(f"k/{count:04}")}).status == 200)

    with ExitStack() as stack:
        watch = stack.enter_context(peers.watch(here, create("k/")))
        watch.created()
        write(here, 10)
        peers.kill(leader)
        write(here, 10)
        peers.start(leader)
        write(other, 10)
        peers.await_whole()
        now = peers.leader()
        target = next(n for n in (here, other) if n != now)
        peers.move_leadership(now, target)
        write(leader, 10)
        final = peers.put(leader, "k/end")
        seen: list[tuple[int, str]] = []
        while not seen or seen[-1][0] < final:
            seen += [(int(e["kv"]["mod_revision"]), text(e["kv"]["key"])) for e in watch.message().get("events", [])]
    assert [revision for revision, _ in seen] == sorted({revision for revision, _ in seen})
    written = {text(kv["key"]): int(kv["mod_revision"]) for kv in peers.keys(here, "k/")}
    assert {key: revision for revision, key in seen} == written
    assert len(written) == count + 1


def test_a_watch_resumes_at_another_peer(peers: Peers) -> None:
    """After its peer is killed, another peer delivers the rest from the next revision on."""
    victim = next(n for n in range(3) if n != peers.leader())
    other = (victim + 1) % 3
    with peers.watch(victim, create("v/")) as watch:
        watch.created()
        first = [peers.put(other, f"v/{n}") for n in range(3)]
        got = [int(e["kv"]["mod_revision"]) for e in watch.events(3)]
        peers.kill(victim)
    rest = [peers.put(other, f"v/{n}") for n in range(3, 6)]
    with peers.watch(other, create("v/", start_revision=got[-1] + 1)) as watch:
        watch.created()
        got += [int(e["kv"]["mod_revision"]) for e in watch.events(3)]
    peers.start(victim)
    assert got == first + rest
    peers.await_whole()
    with peers.watch(victim, create("v/", start_revision=first[0])) as watch:
        watch.created()
        assert [int(e["kv"]["mod_revision"]) for e in watch.events(6)] == first + rest
