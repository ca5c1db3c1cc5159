"""Writes over gRPC by 500 clients, at the leaders of Argosy and of etcd 3.5 in turn."""

from __future__ import annotations

import json
import urllib.request
from dataclasses import replace

from argosy.gateway.grpc.framing import framed
from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.v3.encoding import b64
from tests import real_etcd

from ..lab import Lab, in_turns
from ..peers import EtcdCluster
from ..table import Row
from ..wrk import VALUE_BYTES, Load
from . import h2load
from .v2_api import compare

PEER = "etcd 3.5"
CLIENTS = 500
KEY = b"bench-v3"
#: Of etcd's rate.
RATE_GOAL = 2.0


def _version(url: str) -> int:
    """How often the key was written."""
    with urllib.request.urlopen(f"{url}/v3/kv/range", json.dumps({"key": b64(KEY)}).encode(), timeout=30) as answer:
        return sum(int(pair["version"]) for pair in json.load(answer).get("kvs", []))


def load(url: str, seconds: float, clients: int = CLIENTS) -> Load:
    """Write the key for some seconds; answers beyond the writes that the store has are errors."""
    message = framed(CLASSES["PutRequest"](key=KEY, value=b"v" * VALUE_BYTES).SerializeToString())
    before = _version(url)
    done = h2load.run(f"{url}/etcdserverpb.KV/Put", message, clients, seconds)
    refused = max(0, done.requests - (_version(url) - before))
    return replace(done, requests=done.requests - refused, status_errors=done.status_errors + refused)


def puts(lab: Lab) -> list[Row]:
    """Writes over gRPC at the leader."""
    lab.need("h2load")
    lab.say(f"starting three members of {PEER}")
    etcd = EtcdCluster(lab.folder / "etcd-3.5", str(real_etcd.program("etcd")))
    try:
        etcd.start()
        urls = {"argosy": lab.argosy.url(lab.argosy.leader()), PEER: etcd.url(etcd.leader())}
        loads = in_turns(lab.effort.rounds, urls, lambda name: load(urls[name], lab.effort.load_s))
    finally:
        etcd.stop()
    return [compare(f"v3 Put {VALUE_BYTES} B over gRPC, {CLIENTS} clients", loads, PEER, RATE_GOAL)]
