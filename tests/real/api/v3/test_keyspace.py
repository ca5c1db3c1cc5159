"""The v2 and v3 APIs show one keyspace."""

from __future__ import annotations

import json

import pytest

from ...peers import SOON_S, Peers, b64, create, text

pytestmark = pytest.mark.slow("Its tests share one cluster, and check the API of etcd.")


def test_v3_sees_what_v2_writes(peers: Peers) -> None:
    """A v2 write is a v3 event on another peer, with the index as its revision."""
    with peers.watch(1, create("/one/", prev_kv=True)) as watch:
        watch.created()
        put = peers.v2(0, "PUT", "/one/a", {"value": "1"}).json()["node"]["modifiedIndex"]
        gone = peers.v2(2, "DELETE", "/one/a").json()["node"]["modifiedIndex"]
        first, second = watch.events(2)
    assert "type" not in first
    assert (text(first["kv"]["key"]), text(first["kv"]["value"])) == ("/one/a", "1")
    assert first["kv"]["mod_revision"] == first["kv"]["create_revision"] == str(put)
    assert (second["type"], second["kv"]["mod_revision"]) == ("DELETE", str(gone))
    assert text(second["prev_kv"]["value"]) == "1"
    found = peers.did(2, "kv/range", {"key": b64("/one/a"), "revision": put})
    assert [text(kv["value"]) for kv in found["kvs"]] == ["1"]


def test_v2_sees_what_v3_writes(peers: Peers) -> None:
    """A v3 write is a v2 event on another peer, with the revision as its index."""
    with peers.stream(2, "/v2/keys/two?wait=true&stream=true&recursive=true") as stream:
        first = peers.put(0, "/two/a", "1")
        second = peers.put(1, "/two/a", "2")
        gone = int(peers.did(0, "kv/deleterange", {"key": b64("/two/a")})["header"]["revision"])
        events = [json.loads(stream.line(SOON_S) or "{}") for _ in range(3)]
    assert [e["action"] for e in events] == ["set", "set", "delete"]
    assert [e["node"]["modifiedIndex"] for e in events] == [first, second, gone]
    assert [e["node"]["key"] for e in events] == ["/two/a"] * 3
    assert [e.get("prevNode", {}).get("value") for e in events] == [None, "1", "2"]
    assert peers.v2(0, "GET", "/two/a?quorum=true").json()["errorCode"] == 100


def test_v3_does_not_show_directories(peers: Peers) -> None:
    """Directories take revisions but are not keys; the keys in one are deleted in one revision."""
    made = peers.v2(0, "PUT", "/three", {"dir": "true"}).json()["node"]["modifiedIndex"]
    found = peers.did(1, "kv/range", {"key": b64("/three")})
    assert "kvs" not in found and int(found["header"]["revision"]) >= made
    for name in ("a", "b/c", "b/d"):
        peers.v2(0, "PUT", f"/three/{name}", {"value": name})
    assert [text(kv["key"]) for kv in peers.keys(1, "/three")] == ["/three/a", "/three/b/c", "/three/b/d"]
    with peers.watch(1, create("/three")) as watch:
        watch.created()
        with peers.stream(2, "/v2/keys/three/b/c?wait=true") as below:
            gone = peers.v2(0, "DELETE", "/three?recursive=true").json()["node"]["modifiedIndex"]
            seen = json.loads(below.line(SOON_S) or "{}")
        events = watch.events(3)
    assert {(e["type"], e["kv"]["mod_revision"]) for e in events} == {("DELETE", str(gone))}
    assert (seen["action"], seen["node"]["key"], seen["node"]["modifiedIndex"]) == ("delete", "/three", gone)


def test_v3_keys_make_directories_for_v2(peers: Peers) -> None:
    """A v3 key implies its parent directories, which remain after it is deleted, as in v2."""
    peers.put(0, "/four/x/y", "1")
    found = peers.v2(1, "GET", "/four?recursive=true&quorum=true").json()["node"]
    assert found["dir"] and found["nodes"][0]["nodes"][0]["value"] == "1"
    peers.did(0, "kv/deleterange", {"key": b64("/four/x/y")})
    assert peers.v2(1, "GET", "/four/x?quorum=true").json()["node"]["dir"]
    assert peers.v2(1, "PUT", "/four/x", {"value": "2"}).json()["errorCode"] == 102


def test_keys_that_are_invalid_in_v2_do_not_break_it(peers: Peers) -> None:
    """With a file and a directory of one name, or empty path elements, v2 still lists and deletes."""
    odd = ("/five", "/five/a", "//five", "/", "/five//b", "/five/", "/five/../c", "/five/./", "five", "/_five/a")
    for key in odd:
        peers.put(0, key, "v")
    for target in ("/", "/?recursive=true", "/five", "/five/?recursive=true", "/five/a", "/_five?recursive=true"):
        assert peers.v2(1, "GET", f"{target}{'&' if '?' in target else '?'}quorum=true").status == 200, target
    assert peers.v2(1, "GET", "/five/a?quorum=true").json()["node"]["value"] == "v"
    for target in ("/five", "/five?recursive=true", "/_five?recursive=true"):
        assert peers.v2(2, "DELETE", target).status in (200, 404), target
    for key in odd:
        peers.did(0, "kv/deleterange", {"key": b64(key)})
    assert peers.v2(2, "GET", "/five?quorum=true").status in (200, 404)


def test_v3_sees_an_expired_ttl_as_a_deletion(peers: Peers) -> None:
    """Both APIs report the same revision: v2 as an expiry, v3 as a deletion."""
    with peers.watch(1, create("/six/", prev_kv=True)) as watch:
        watch.created()
        with peers.stream(2, "/v2/keys/six?wait=true&stream=true&recursive=true") as stream:
            peers.v2(0, "PUT", "/six/k", {"value": "1", "ttl": "1"})
            peers.v2(0, "PUT", "/six/d", {"dir": "true", "ttl": "1"})
            peers.v2(0, "PUT", "/six/d/x", {"value": "2"})
            seen = [json.loads(stream.line(SOON_S) or "{}") for _ in range(5)]
        events = watch.events(4)
    gone = {text(e["kv"]["key"]): int(e["kv"]["mod_revision"]) for e in events if e.get("type") == "DELETE"}
    expired = {e["node"]["key"]: e["node"]["modifiedIndex"] for e in seen if e["action"] == "expire"}
    assert set(gone) == {"/six/k", "/six/d/x"} and set(expired) == {"/six/k", "/six/d"}
    assert (gone["/six/k"], gone["/six/d/x"]) == (expired["/six/k"], expired["/six/d"])


def test_v2_sees_an_expired_lease(peers: Peers) -> None:
    """The keys of a lease are deleted in one revision, and the events carry their previous values."""
    lease = peers.did(0, "lease/grant", {"TTL": 2})["ID"]
    with peers.stream(2, "/v2/keys/seven?wait=true&stream=true&recursive=true") as stream:
        peers.put(0, "/seven/a", "1", lease=lease)
        peers.put(0, "/seven/b", "2", lease=lease)
        seen = [json.loads(stream.line(SOON_S) or "{}") for _ in range(4)]
    assert [e["action"] for e in seen[2:]] == ["delete", "delete"]
    assert [e["prevNode"]["value"] for e in seen[2:]] == ["1", "2"]
    assert len({e["node"]["modifiedIndex"] for e in seen[2:]}) == 1


def test_a_long_poll_shows_the_first_key_of_a_transaction(peers: Peers) -> None:
    """A long poll has one event: a client that resumes at index + 1 skips the rest, while a stream shows all."""
    puts = [{"request_put": {"key": b64(f"/eight/{n}"), "value": ""}} for n in range(3)]
    first = at = int(peers.did(0, "kv/txn", {"success": puts})["header"]["revision"])
    peers.put(0, "/eight/last")
    seen: list[str] = []
    while "/eight/last" not in seen:
        found = peers.ask(0, "GET", f"/v2/keys/eight?wait=true&recursive=true&waitIndex={at}").json()
        seen.append(found["node"]["key"])
        at = found["node"]["modifiedIndex"] + 1
    assert seen == ["/eight/0", "/eight/last"]
    with peers.stream(0, f"/v2/keys/eight?wait=true&stream=true&recursive=true&waitIndex={first}") as stream:
        told = [json.loads(stream.line(SOON_S) or "{}")["node"] for _ in range(4)]
    assert [node["key"] for node in told] == ["/eight/0", "/eight/1", "/eight/2", "/eight/last"]
    assert [node["modifiedIndex"] for node in told] == [first] * 3 + [first + 1]


def test_v2_does_not_show_keys_that_are_not_text(peers: Peers) -> None:
    """Binary keys exist only in v3; v2 keeps working, and its watchers do not see them."""
    names = [b"\xff\xfe", b"/nine/\xff", b"nine", b"/nine/\x00", b"/\xff/nine"]
    with peers.stream(1, "/v2/keys/?wait=true&stream=true&recursive=true") as stream:
        for name in names:
            peers.did(0, "kv/put", {"key": b64(name), "value": b64(b"\xff")})
        peers.v2(0, "PUT", "/nine/text", {"value": "1"})
        seen: list[str] = []
        while "/nine/text" not in seen:
            seen.append(json.loads(stream.line(SOON_S) or "{}")["node"]["key"])
    assert seen == ["/nine/\x00", "/nine/text"]
    listed = peers.v2(2, "GET", "/nine?quorum=true").json()["node"]["nodes"]
    assert [n["key"] for n in listed] == ["/nine/\x00", "/nine/text"]
    assert peers.v2(2, "GET", "/nine/%FF").status == 400
    assert peers.v2(2, "GET", "/?recursive=true&quorum=true").status == 200
    for name in names:
        assert peers.did(1, "kv/deleterange", {"key": b64(name)})["deleted"] == "1"
