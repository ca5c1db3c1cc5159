"""Lists of 100 MB, and a long history, in a real member."""

from __future__ import annotations

import json
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import grpc
import pytest

from argosy.gateway.grpc.protobuf import CLASSES

from ...waiting import PATIENCE_S
from ..peers import Peers, prefix, running, undisturbed

KEYS, VALUE = 20_000, b"x" * 5_000
RANGE = {"key": b"/big/", "range_end": b"/big0"}


class Member:
    """One member, and a connection for gRPC."""

    def __init__(self, peers: Peers) -> None:
        self.peers = peers
        address = f"127.0.0.1:{peers.client_ports[0]}"
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        self.channel = grpc.insecure_channel(address, options)

    def begin(self, method: str, **fields: Any) -> Any:
        """The future of a call of the KV service."""
        call = self.channel.unary_unary(
            f"/etcdserverpb.KV/{method}", response_deserializer=CLASSES[f"{method}Response"].FromString
        )
        request = CLASSES[f"{method}Request"](**fields).SerializeToString()
        return call.future(request, timeout=4 * PATIENCE_S, wait_for_ready=True)

    def peak_mb(self) -> float:
        """The highest resident memory since the last call."""
        process = Path(f"/proc/{self.peers.processes[0].pid}")
        lines = (process / "status").read_text().splitlines()
        (process / "clear_refs").write_text("5")
        return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM:"))


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with running(tmp_path_factory.mktemp("lists"), 1) as peers:
        member = Member(peers)
        with member.channel:
            for first in range(0, KEYS, 100):
                puts = [{"request_put": {"key": b"/big/%05d" % n, "value": VALUE}} for n in range(first, first + 100)]
                member.begin("Txn", success=puts).result()
            yield member


@pytest.fixture
def member(filled: Member) -> Iterator[Member]:
    """Its memory must grow by less than one answer."""
    with undisturbed(filled.peers):
        filled.peak_mb()
        before = filled.peers.rss_mb(0)
        yield filled
        assert filled.peak_mb() - before < 80
        assert "cut off" not in filled.peers.log(0).read_text()


def test_four_lists_at_once_over_grpc(member: Member) -> None:
    """One of them in a transaction, and one sorted."""
    lists = [member.begin("Range", **RANGE, sort_order=order) for order in (0, 0, 2)]
    in_txn = member.begin("Txn", success=[{"request_range": RANGE}])
    for answer in [*(future.result() for future in lists), in_txn.result().responses[0].response_range]:
        assert len(answer.kvs) == answer.count == KEYS and answer.kvs[-1].value == VALUE


def test_four_lists_at_once_over_http_1_wait_for_their_readers(member: Member) -> None:
    """Two of each API; meanwhile the member serves others."""
    connections = [HTTPConnection("127.0.0.1", member.peers.client_ports[0], timeout=PATIENCE_S) for _ in range(4)]
    for connection in connections[:2]:
        connection.request("POST", "/v3/kv/range", json.dumps(prefix("/big/")))
    for connection, query in zip(connections[2:], ("", "?recursive=true"), strict=True):
        connection.request("GET", f"/v2/keys/big{query}")
    responses = [connection.getresponse() for connection in connections]
    member.peers.put(0, "/other")
    for response in responses:
        answer = json.load(response)
        assert len(answer.get("kvs") or answer["node"]["nodes"]) == KEYS
    for connection in connections:
        connection.close()


def test_pages_of_one_revision_outlast_many_writes_and_a_restart(filled: Member) -> None:
    first = filled.begin("Range", **RANGE, limit=100).result()
    for _ in range(21):
        for future in [filled.begin("Put", key=b"/big/00100", value=b"new") for _ in range(500)]:
            future.result()
    filled.peers.kill(0)
    filled.peers.start(0)
    filled.peers.await_whole()
    asked = {**RANGE, "key": first.kvs[-1].key + b"\0", "limit": 100, "revision": first.header.revision}
    second = filled.begin("Range", **asked).result()
    assert (second.kvs[0].value, second.count, second.more) == (VALUE, KEYS - 100, True)
    assert second.header.revision - first.header.revision > 10_000
