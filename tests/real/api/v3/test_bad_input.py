"""Malformed and oversized requests, and edge cases in which etcd's answer is imitated."""

from __future__ import annotations

import json
from http.client import HTTPConnection, HTTPException
from typing import Any

import pytest

from argosy.gateway.v3.messages import STREAMS
from argosy.gateway.v3.request import PATHS

from ....waiting import wait_until
from ...peers import ALL, ANSWER_S, Background, Peers, b64, create, prefix, text

before_merge = pytest.mark.slow("It checks a guard, and adds little to the merge check.")
#: Bodies that are invalid on every path.
BAD = (b"nope", b"[]", b'"text"', b"7", b"{", b'{"key":}', b"\xff\xfe", b"[" * 2000, b'{"x":' * 400 + b"1", b"NaN")
#: Fields with values of a wrong type; a path ignores the fields that it does not have.
WRONG: tuple[dict[str, Any], ...] = (
    {"key": 7},
    {"key": "a"},
    {"key": "===="},
    {"key": {}},
    {"range_end": []},
    {"limit": "x"},
    {"limit": 1.5},
    {"revision": 1e400},
    {"sort_order": "UP"},
    {"sort_order": 9},
    {"compare": {}},
    {"success": [[]]},
    {"success": [1]},
    {"create_request": []},
    {"ID": "zz"},
    {"peerURLs": "x"},
    {"peerURLs": [1]},
    {"name": 1},
    {"perm": 1},
    {"leader": "x"},
    {"TTL": {}},
    {"lease": True},
    {"ignore_value": "true"},
    {"revision": 2**80},
    {"targetID": "x"},
    {"action": "NO"},
)


@before_merge
@pytest.mark.parametrize("path", sorted(PATHS))
def test_bad_bodies_are_refused_with_a_message(peers: Peers, path: str) -> None:
    """No request hangs or breaks a peer; the JSON of an error gives its code in three ways."""
    connection = HTTPConnection("127.0.0.1", peers.client_ports[0], timeout=ANSWER_S)
    try:
        for body in BAD:
            connection.request("POST", f"/v3{path}", body)
            answer = connection.getresponse()
            said = json.loads(answer.read())
            expected = (500, 2) if path in STREAMS else (400, 3)
            assert (answer.status, said["code"]) == expected and said["error"] == said["message"], (body[:20], said)
    finally:
        connection.close()


@before_merge
@pytest.mark.parametrize(
    "path",
    [
        "kv/range",
        "kv/put",
        "kv/deleterange",
        "kv/txn",
        "kv/compaction",
        "lease/revoke",
        "lease/timetolive",
        "lock/unlock",
        "election/proclaim",
        "election/resign",
        "cluster/member/add",
        "cluster/member/remove",
        "cluster/member/update",
        "cluster/member/promote",
        "maintenance/transfer-leadership",
        "maintenance/hashkv",
        "auth/authenticate",
        "auth/user/add",
        "auth/user/delete",
        "auth/role/grant",
        "auth/role/revoke",
        "auth/role/get",
    ],
)
def test_fields_of_a_wrong_type_are_refused(peers: Peers, path: str) -> None:
    """An invalid request changes nothing and breaks nothing."""
    for message in WRONG:
        answer = peers.v3(0, path, message)
        assert answer.status in (200, 400, 404, 412), (message, answer.text)
        if answer.status != 200:
            assert set(answer.json()) == {"error", "message", "code"}
    assert peers.ask(0, "GET", "/health").status == 200


@before_merge
@pytest.mark.parametrize(
    ("path", "good", "bad"),
    [
        ("watch", '{"create_request":{"key":"YQ=="}}', ('{"create_request":1}', '{"cancel_request":{"watch_id":[]}}')),
        ("lease/keepalive", '{"ID":"7"}', ('{"ID":[]}', '{"ID":"x"}')),
    ],
)
def test_streams_refuse_a_bad_document_among_good_ones(
    peers: Peers, path: str, good: str, bad: tuple[str, ...]
) -> None:
    """The whole request is refused before any part of it takes effect."""
    for wrong in ("[]", "{", "1", *bad):
        answer = peers.v3(0, path, f"{good} {wrong}".encode())
        assert (answer.status, answer.json()["code"]) == (500, 2), (wrong, answer.text)


def test_oversized_requests_are_refused_with_the_limit(peers: Peers) -> None:
    """A body beyond the limits is refused; one below them is stored."""
    value = b64(b"x" * 1_500_000)
    peers.did(0, "kv/put", {"key": b64("large"), "value": value})
    assert len(peers.did(1, "kv/range", {"key": b64("large")})["kvs"][0]["value"]) == len(value)
    answer = peers.v3(0, "kv/put", {"key": b64("large"), "value": b64(b"x" * 3_000_000)})
    assert (answer.status, answer.json()["error"]) == (400, "etcdserver: request is too large")
    try:
        assert peers.ask(0, "POST", "/v3/kv/put", b"x" * (11 * 1024 * 1024)).status == 413
    except BrokenPipeError, ConnectionResetError:
        pass  # refused while it was still being sent
    puts = [{"request_put": {"key": b64(f"many/{n}"), "value": ""}} for n in range(129)]
    answer = peers.v3(0, "kv/txn", {"success": puts})
    assert (answer.status, answer.json()["error"]) == (400, "etcdserver: too many operations in txn request")
    peers.did(0, "kv/deleterange", {"key": b64("large")})


@before_merge
def test_methods_and_paths_that_do_not_exist(peers: Peers) -> None:
    """The answers are plain text, as from etcd's gateway, and have no other effect."""
    for method in ("GET", "PUT", "DELETE", "HEAD"):
        answer = peers.ask(0, method, "/v3/kv/range", b"{}" if method == "PUT" else None)
        assert answer.status == 405, method
    for path in ("/v3/", "/v3/kv", "/v3/kv/range/", "/v3/kv/nope", "/v3/%6Bv/range", "/v4/kv/range"):
        answer = peers.ask(0, "POST", path, b"{}")
        assert answer.status == 404 and "Not Found" in answer.text.title(), path
    assert peers.ask(0, "POST", "/v3", b"{}").headers["location"] == "/v3/"
    assert peers.ask(0, "OPTIONS", "/v3/kv/range").status == 200
    assert peers.ask(0, "POST", "/v3beta/kv/range", b'{"key":"YQ=="}').status == 200
    upgrade = {"Connection": "Upgrade", "Upgrade": "websocket"}
    assert peers.ask(0, "GET", "/v3/watch", None, upgrade).status in (400, 405, 501)


def test_a_limit_beyond_int64_is_harmless(lone: Peers) -> None:
    """The number is refused, and the peer does not restart."""
    lone.put(0, "a")
    answer = lone.v3(0, "kv/range", {**ALL, "limit": str(2**63)})
    assert answer.status == 400, answer.text
    assert lone.complaints() == []


def test_no_transaction_crashes_the_cluster(lone: Peers) -> None:
    """Whatever is committed can be applied."""
    read = {"request_range": {**ALL, "limit": str(2**63)}}
    try:
        lone.v3(0, "kv/txn", {"success": [{"request_put": {"key": b64("a"), "value": ""}}, read]})
    except OSError, HTTPException:
        pass  # what counts is whether anybody is served afterwards
    lone.kill(0)
    lone.start(0)
    wait_until("the peer to serve", lambda: lone.v3(0, "kv/put", {"key": b64("b")}, seconds=1).status == 200)


def test_a_deep_path_can_be_listed(lone: Peers) -> None:
    """v2 lists every path that it accepts. It refuses deeper paths, and ignores those that v3 has written."""
    assert lone.v2(0, "PUT", "/a" * 100, {"value": "1"}).status == 201
    refused = lone.v2(0, "PUT", "/a" * 101, {"value": "1"})
    assert (refused.status, "100 elements" in refused.text) == (400, True)
    lone.put(0, "/b" * 700)
    assert lone.v2(0, "GET", "/?recursive=true").status == 200
    assert lone.v2(0, "GET", "/?recursive=true&quorum=true").status == 200
    assert lone.complaints() == []


def test_the_memory_of_a_key_is_proportional_to_its_size(lone: Peers) -> None:
    """A key of 16 kB, all slashes."""
    before = lone.rss_mb(0)
    lone.put(0, "/b" * 8000)
    assert lone.rss_mb(0) - before < 20


def test_no_transaction_stalls_the_cluster(lone: Peers) -> None:
    """Others are answered while a large one is decided."""

    def inner(n: int, verb: str) -> dict[str, Any]:
        return {"request_txn": {"success": [{verb: {"key": b64(f"{verb[8:11]}{n}/{m}")}} for m in range(127)]}}

    large = {"success": [inner(n, v) for v in ("request_delete_range", "request_put") for n in range(64)]}
    body = json.dumps(large).encode()
    work = Background(lambda: lone.v3(0, "kv/txn", body, seconds=30))
    while work.waits:
        lone.put(0, "other")
    assert work.join().status == 400, "there is a limit to what one transaction holds on all its levels"


@before_merge
def test_a_number_of_many_digits_is_refused_as_json(peers: Peers) -> None:
    """With the gateway's error."""
    answer = peers.v3(0, "kv/range", b'{"key":"YQ==","limit":%b}' % (b"1" * 5000))
    assert answer.json()["code"] == 3


@before_merge
@pytest.mark.parametrize("number", ["\N{FULLWIDTH DIGIT ONE}", "1_0", " 1 ", "01", "+1", "1e0", 1.0])
def test_numbers_must_consist_of_digits(peers: Peers, number: str) -> None:
    """As JSON's mapping to protobuf has it."""
    assert peers.v3(0, "kv/range", {"key": "YQ==", "limit": number}).status == 400


# -- edge cases of etcd ----------------------------------------------------------------------------


def test_a_fresh_store_may_be_compacted_to_nothing(lone: Peers) -> None:
    """etcd: revision 0, until anything is compacted."""
    lone.did(0, "kv/compaction", {})
    now = lone.put(0, "a")
    lone.did(0, "kv/compaction", {"revision": 0})
    lone.did(0, "kv/compaction", {"revision": now})
    for revision in (0, -1, now):
        assert lone.v3(0, "kv/compaction", {"revision": revision}).json()["code"] == 11


@before_merge
def test_leases_with_negative_ids_are_not_found(peers: Peers) -> None:
    """The id is returned as it was given; a negative id cannot be granted here."""
    assert peers.did(0, "lease/timetolive", {"ID": -6, "keys": True}) | {"header": {}} == {
        "header": {},
        "ID": "-6",
        "TTL": "-1",
    }
    kept = peers.did(0, "lease/keepalive", {"ID": -6})["result"]
    assert (kept["ID"], kept.get("TTL")) == ("-6", None)
    for path, message in (
        ("lease/revoke", {"ID": -6}),
        ("kv/put", {"key": b64("a"), "lease": -6}),
        ("lock/lock", {"name": b64("n"), "lease": -6}),
        ("election/campaign", {"name": b64("n"), "lease": -6}),
    ):
        answer = peers.v3(0, path, message)
        assert (answer.status, answer.json()["error"]) == (404, "etcdserver: requested lease not found"), path
    assert peers.v3(0, "lease/grant", {"ID": -5, "TTL": 60}).json()["code"] == 3


@before_merge
def test_unknown_enum_values(peers: Peers) -> None:
    """They are treated as in etcd, but refused where etcd would crash."""
    made = [peers.put(0, f"enum/{n}", value) for n, value in enumerate("ba")]
    for order in (3, 9, -1):
        for target in ("KEY", "VALUE"):
            found = peers.did(0, "kv/range", {**prefix("enum/"), "sort_order": order, "sort_target": target})
            assert [text(kv["key"]) for kv in found["kvs"]] == ["enum/0", "enum/1"]
    key = {"key": b64("enum/0")}
    holds: tuple[tuple[dict[str, Any], bool], ...] = (
        ({"target": 9}, True),
        ({"target": 9, "result": "GREATER"}, False),
        ({"target": -1, "result": "NOT_EQUAL"}, False),
        ({"result": 9}, True),
        ({"result": -1, "target": "MOD"}, True),
        ({"result": 9, "target": "VALUE"}, True),
        ({"result": 9, "target": "VALUE", "key": b64("enum/none")}, False),
        ({"result": 9, "key": b64("enum/none")}, True),
    )
    for compare, expected in holds:
        answer = peers.did(0, "kv/txn", {"compare": [{**key, **compare}]})
        assert answer.get("succeeded", False) is expected, compare
    with peers.watch(0, create("enum/", start_revision=made[0], filters=[7])) as watch:
        watch.created()
        watch.events(2)
    peers.did(0, "auth/role/add", {"name": "enum"})
    for path, message in (
        ("kv/range", {**key, "sort_target": 5}),
        ("maintenance/alarm", {"action": 3}),
        ("kv/range", {**key, "sort_order": 2**31}),
        ("auth/role/grant", {"name": "enum", "perm": {"permType": 3, **key}}),
    ):
        assert peers.v3(0, path, message).json()["code"] == 3, path
    peers.did(0, "auth/role/delete", {"role": "enum"})


@before_merge
def test_invalid_peer_urls(peers: Peers) -> None:
    """The messages are etcd's, which differ between v2 and v3."""
    for urls, sentence in (
        ([], "no valid URLs given"),
        (None, "no valid URLs given"),
        (["http://a:1/x"], "URL must not contain a path: http://a:1/x"),
        (["http://a"], 'URL address does not have the form "host:port": http://a'),
    ):
        body = json.dumps({"peerURLs": urls}).encode()
        for method, target in (("POST", "/v2/members"), ("PUT", f"/v2/members/{int(peers.members(0)[0]):x}")):
            answer = peers.ask(0, method, target, body, {"Content-Type": "application/json"})
            assert (answer.status, answer.json()) == (400, {"message": sentence}), (method, urls)
        answer = peers.v3(0, "cluster/member/add", {"peerURLs": urls})
        assert (answer.status, answer.json()["error"]) == (400, "etcdserver: given member URLs are invalid"), urls
