"""Downloading a snapshot."""

from __future__ import annotations

import base64
import json

from argosy_core.store import snapshot

from ...peers import Peers


def test_a_snapshot_is_complete_and_needs_root(lone: Peers) -> None:
    """As with etcd, everybody is root while authentication is off."""
    lone.did(0, "auth/user/add", {"name": "root", "password": "snapshot"})
    lone.did(0, "auth/user/grant", {"user": "root", "role": "root"})
    pieces = [json.loads(line)["result"] for line in lone.v3(0, "maintenance/snapshot", {}).text.splitlines()]
    sizes = [len(base64.b64decode(piece["blob"])) for piece in pieces]
    assert [int(p.get("remaining_bytes", 0)) for p in pieces] == [sum(sizes[n + 1 :]) for n in range(len(sizes))]
    kept = b"".join(base64.b64decode(piece["blob"]) for piece in pieces)
    assert snapshot.load("kept", snapshot.unseal(kept))[1].revision == int(pieces[0]["header"]["revision"])
    lone.did(0, "auth/enable", {})
    assert lone.v3(0, "maintenance/snapshot", {}).status == 400  # anonymous
    token = lone.did(0, "auth/authenticate", {"name": "root", "password": "snapshot"})["token"]
    assert lone.v3(0, "maintenance/snapshot", {}, token).status == 200
