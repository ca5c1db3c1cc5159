"""What a member answers while it is cut off from the others."""

from __future__ import annotations

import json
from pathlib import Path

import grpc
import pytest

from ....waiting import wait_until
from ...peers import SOON_S, OpenRequest, Peers, b64, create, running
from ..test_grpc import client, watching

NO_LEADER = "etcdserver: no leader"


def test_calls_that_require_a_leader_end_and_the_others_go_on(peers: Peers) -> None:
    """Kubernetes sends ``hasleader`` with its watches, so that a cache does not stay stale."""
    required, stale = [("hasleader", "true")], {"key": b64("alone/"), "serializable": True}
    with (
        client(f"127.0.0.1:{peers.client_ports[0]}") as one,
        watching(one, create("alone/")) as (patient, _),
        OpenRequest(peers.client_ports[0], "/v3/watch", "Grpc-Metadata-Hasleader: true") as as_json,
    ):
        watch = one.call("etcdserverpb.Watch", "Watch")(iter([create("alone/")]), metadata=required, timeout=SOON_S)
        as_json.send(create("alone/"))
        assert (
            next(watch)["created"] and patient.get(timeout=SOON_S)["created"] and as_json.message()["result"]["created"]
        )
        peers.kill(1)
        peers.kill(2)
        try:
            with pytest.raises(grpc.RpcError) as ended:
                next(watch)
            assert (ended.value.code(), ended.value.details()) == (grpc.StatusCode.UNAVAILABLE, NO_LEADER)
            assert as_json.message()["error"]["message"] == NO_LEADER
            with pytest.raises(grpc.RpcError, match=NO_LEADER):
                one.call("etcdserverpb.KV", "Range")(stale, metadata=required, timeout=SOON_S)
            peers.did(0, "kv/range", stale)
            peers.did(0, "kv/txn", {"success": [{"request_range": stale}]})
            assert peers.status(0)["errors"] == [NO_LEADER] and len(peers.members(0)) == 3
            assert peers.v3(0, "cluster/member/list", {"linearizable": True}, seconds=SOON_S).status == 503
            assert "argosy_http_watches 1" in peers.ask(0, "GET", "/metrics").text
        finally:
            peers.start(1)
            peers.start(2)
        wait_until("a write", lambda: peers.v3(0, "kv/put", {"key": b64("alone/a")}).status == 200)
        assert b64("alone/a") in json.dumps(patient.get(timeout=SOON_S))


def test_a_user_logs_in_for_serializable_reads(tmp_path: Path) -> None:
    root, stale = {"name": "root", "password": "p"}, {"key": b64("k"), "serializable": True}
    with running(tmp_path, 2) as two:
        two.put(0, "k")
        two.did(0, "auth/user/add", root)
        two.did(0, "auth/user/grant", {"user": "root", "role": "root"})
        two.did(0, "auth/enable", {})
        two.kill(1)
        wait_until("the loss of the quorum", lambda: not two.is_healthy(0))
        token = two.did(0, "auth/authenticate", root)["token"]
        assert two.did(0, "kv/range", stale, token)["count"] == "1"
        assert two.did(0, "auth/user/list", {}, token)["users"] == ["root"]
        assert two.v3(0, "auth/authenticate", {**root, "password": "wrong"}).status == 400
