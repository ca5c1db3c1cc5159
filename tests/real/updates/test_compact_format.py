"""A cluster leaves the compact format of snapshots, and the previous release reads the result."""

from __future__ import annotations

import json

from argosy.host.recovery.store import _ReadOnlyDisk
from argosy_core.rules.records import UNITS, Desired, UnitRecord, key_of
from argosy_core.rules.version import VERSION
from argosy_core.store import commands, snapshot
from argosy_core.store.journal import Journal
from argosy_core.store.keyspace import COMPACT, FORMAT, PLAIN_SAVED_MAX
from argosy_core.store.restore import replay

from ...waiting import wait_until
from ..cluster import request
from .test_upgrade import AGENT, VOTERS, MixedCluster, mixed

__all__ = ["mixed"]

PADDING_BYTES = 2**20


def make_compact(cluster: MixedCluster) -> None:
    """Stop the voters, and give each the snapshot of a fleet that is just large enough for the compact format."""
    for voter in VOTERS:
        cluster.stop_host(voter)
    states = [Journal(_ReadOnlyDisk(cluster.dir / voter / "raft")).open() for voter in VOTERS]
    newest = max(states, key=lambda opened: (opened.log.last_term, opened.log.last_index))
    store, config = replay(newest)
    record = json.loads(UnitRecord("[Service]\nExecStart=/bin/true\n", "hash", Desired.INACTIVE).dump())
    value = json.dumps({**record, "padding": "x" * PADDING_BYTES}).encode()
    for number in range(PLAIN_SAVED_MAX // PADDING_BYTES + 2):
        store.apply(0, commands.put(key_of(UNITS, f"u@{number}.service"), value))
    store.apply(0, commands.put(FORMAT, COMPACT))
    meta = snapshot.Meta(newest.log.last_index + 1_000, newest.log.last_term, config)
    for voter in VOTERS:
        (cluster.dir / voter / "raft" / snapshot.file_name(meta.index)).write_bytes(snapshot.dump(meta, store))


def is_compact(cluster: MixedCluster, voter: str) -> bool:
    with max((cluster.dir / voter / "raft").glob("*.snap")).open("rb") as file:
        return file.readline() == snapshot.COMPACT_MAGIC


def test_compact_snapshots_become_plain_again(mixed: MixedCluster) -> None:
    def has_key(voter: str) -> bool:
        return request(mixed.client_port(int(voter[1:])), "GET", "/v2/keys/kept?quorum=true").status == 200

    def upgraded() -> set[str]:
        return {row["name"] for row in mixed.ask("machine.list") if row["version"] == VERSION}

    assert mixed.http(1, "PUT", "/v2/keys/kept", {"value": "1"}).status == 201
    mixed.stop_host(AGENT)
    make_compact(mixed)

    for voter in VOTERS:
        mixed.local("boot", voter)
    # A real cluster becomes compact only after every member has registered a version that reads the format.
    wait_until("the voters to register", lambda: upgraded() == set(VOTERS))
    wait_until("the compact format", lambda: mixed.ask("cluster.format")["format"] == "compact")
    assert [is_compact(mixed, voter) for voter in VOTERS] == [True] * 3
    wait_until("plain files", lambda: mixed.ask("cluster.format", to="plain")["rewriting"] == [])
    assert [is_compact(mixed, voter) for voter in VOTERS] == [False] * 3

    for voter in VOTERS:
        mixed.stop_host(voter)
    for voter in VOTERS:
        mixed.by_previous("local", "boot", voter, "--dir", str(mixed.dir))
    wait_until("the key on every voter", lambda: all(map(has_key, VOTERS)))
