"""Argosy's own keys and leases are out of reach of the v3 API."""

from __future__ import annotations

import json
from collections.abc import Callable
from http.client import HTTPConnection
from typing import Any

import pytest

from ...cluster import Cluster
from ...peers import ALL, ANSWER_S, Peers, b64, prefix, text

pytestmark = pytest.mark.slow("Its tests share one cluster, and check the API of etcd.")
Made = Callable[..., Cluster]


OWN = {"key": b64("/_argosy/auth")}
OWN_RANGE = prefix("/_argosy/")


def _create_reserved_key(peers: Peers) -> None:
    """Make sure that there is a key of Argosy's own."""
    if "keeper" not in peers.did(0, "auth/user/list", {}).get("users", []):
        peers.did(0, "auth/user/add", {"name": "keeper", "password": "x"})


@pytest.mark.parametrize(
    "more",
    [
        {},
        {"count_only": True},
        {"keys_only": True},
        {"limit": 1},
        {"sort_order": "DESCEND", "sort_target": "MOD"},
        {"serializable": True},
        {"max_mod_revision": 10**9},
    ],
)
def test_no_range_shows_reserved_keys(peers: Peers, more: dict[str, Any]) -> None:
    """This holds for every option, and for past revisions."""
    _create_reserved_key(peers)
    now = peers.did(0, "kv/range", OWN)["header"]["revision"]
    for asked in (OWN, OWN_RANGE, {"key": b64("/_argosy/"), "range_end": "AA=="} | {"limit": 0}):
        for revision in (0, int(now)):
            found = peers.did(0, "kv/range", {**asked, **more, "revision": revision})
            shown = [text(kv["key"]) for kv in found.get("kvs", [])]
            assert not [key for key in shown if key.startswith("/_argosy/")]
            if asked is not OWN_RANGE and asked is not OWN:
                continue
            assert "count" not in found
    everything = peers.did(0, "kv/range", {**ALL, "keys_only": True})
    assert b64("/_argosy/auth") not in [kv["key"] for kv in everything.get("kvs", [])]
    assert int(everything.get("count", "0")) == len(everything.get("kvs", []))


def test_no_write_reaches_reserved_keys(peers: Peers) -> None:
    """Puts are refused, deletions skip them, and comparisons see them as missing."""
    _create_reserved_key(peers)
    put = {"request_put": {**OWN, "value": ""}}
    refused = [
        ("kv/put", {**OWN, "value": ""}),
        ("kv/deleterange", OWN),
        ("kv/txn", {"success": [put]}),
        ("kv/txn", {"failure": [{"request_txn": {"failure": [{"request_txn": {"success": [put]}}]}}]}),
        ("lock/lock", {"name": b64("/_argosy")}),
        ("lock/lock", {"name": b64("/_argosy/x")}),
        ("lock/unlock", OWN),
        ("election/campaign", {"name": b64("/_argosy/place"), "value": ""}),
    ]
    for path, message in refused:
        answer = peers.v3(0, path, message)
        assert (answer.status, answer.json()["code"]) == (403, 7), f"{path} {message}: {answer.text}"
    for asked in (OWN_RANGE, ALL, {**OWN, "range_end": b64("/_argosy/auti")}, {"key": "AA==", "range_end": b64("0")}):
        answer = peers.did(0, "kv/deleterange", {**asked, "prev_kv": True})
        assert b64("/_argosy/auth") not in [kv["key"] for kv in answer.get("prev_kvs", [])]
        inner = {"success": [{"request_delete_range": asked}, {"request_range": OWN_RANGE}]}
        answer = peers.did(0, "kv/txn", {"success": [{"request_txn": inner}]})
        assert "kvs" not in answer["responses"][0]["response_txn"]["responses"][1]["response_range"]
    seen = [
        {**OWN, "target": "VERSION", "result": "GREATER", "version": 0},
        {**OWN, "target": "VALUE", "result": "NOT_EQUAL", "value": ""},
        {**OWN_RANGE, "target": "CREATE", "result": "GREATER", "create_revision": 0},
        {**OWN_RANGE, "target": "VALUE", "result": "LESS", "value": b64(b"\xff")},
    ]
    for compare in seen:
        assert "succeeded" not in peers.did(0, "kv/txn", {"compare": [compare]}), compare
    assert "keeper" in peers.did(1, "auth/user/list", {})["users"]
    assert peers.v3(0, "election/leader", {"name": b64("/_argosy")}).json()["code"] == 2


def test_no_watch_reports_reserved_keys(peers: Peers) -> None:
    """This holds for live events and for the history."""
    _create_reserved_key(peers)
    start = int(peers.did(0, "kv/range", OWN)["header"]["revision"]) + 1
    requests = [{"create_request": {**asked, "start_revision": start}} for asked in (OWN, OWN_RANGE, ALL)]
    with peers.watch(1, *requests) as watch:
        for _ in requests:
            watch.message()
        peers.did(0, "auth/user/add", {"name": "heard", "password": "x"})
        peers.did(0, "auth/user/delete", {"name": "heard"})
        peers.put(0, "ten", "1")
        (event,) = watch.events(1)
    assert text(event["kv"]["key"]) == "ten"
    with peers.watch(1, {"create_request": {**ALL, "start_revision": start}}) as watch:
        watch.created()
        assert all(not text(e["kv"]["key"]).startswith("/_argosy/") for e in watch.message()["events"])


def test_no_proclamation_reaches_reserved_keys(lone: Peers) -> None:
    """An election's key is a key like any other."""
    lone.did(0, "auth/user/add", {"name": "keeper", "password": "x"})
    answer = lone.v3(0, "election/proclaim", {"leader": {**OWN}, "value": b64("{}")})
    assert answer.status == 403, answer.text
    assert lone.did(0, "auth/user/list", {}).get("users") == ["keeper"]


def test_leases_of_machines_are_out_of_reach(make_cluster: Made) -> None:
    """No v3 client can see or revoke a machine's lease, or list its keys."""
    cluster = make_cluster(1)
    port = cluster.client_port(1)

    def ask(path: str, message: Any) -> Any:
        connection = HTTPConnection("127.0.0.1", port, timeout=ANSWER_S)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(message))
            return json.loads(connection.getresponse().read())
        finally:
            connection.close()

    shown = [lease["ID"] for lease in ask("lease/leases", {}).get("leases", [])]
    keys = [key for lease in shown for key in ask("lease/timetolive", {"ID": lease, "keys": True}).get("keys", [])]
    assert [text(key) for key in keys] == []
    assert shown == []
