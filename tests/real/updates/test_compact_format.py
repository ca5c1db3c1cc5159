"""Hosts of the previous version in a cluster whose snapshots have the compact format, which they cannot read."""

from __future__ import annotations

import json
import subprocess

import pytest

from brain import commands, snapshot
from brain.journal import Journal
from brain.keyspace import COMPACT, FORMAT, PLAIN_SAVED_MAX
from brain.restore import replay
from fleet.records import UNITS, Desired, UnitRecord, key_of
from host.repair import _ReadOnlyDisk

from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command, environment, request, run_argosy
from .test_upgrade import VOTERS, MixedCluster, mixed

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


@pytest.mark.thorough
def test_a_host_that_was_downgraded_too_early_is_repaired_and_the_next_is_prepared(mixed: MixedCluster) -> None:
    def has_key(number: int) -> bool:
        return request(mixed.client_port(number), "GET", "/v2/keys/kept?quorum=true").status == 200

    assert mixed.http(1, "PUT", "/v2/keys/kept", {"value": "1"}).status == 201
    make_compact(mixed)
    for voter in ("m1", "m2"):
        mixed.local("boot", voter)
    wait_until("the compact format", lambda: mixed.ask("cluster.format")["format"] == "compact")
    start, previous = ["start", "--config", str(mixed.dir / "m3" / "host.toml")], str(mixed.previous)
    refused = run_argosy(mixed.home, *start, PYTHONPATH=previous)
    assert refused.returncode == 1 and "one of another version" in refused.stderr
    with (mixed.dir / "m3" / "host.log").open("ab") as log:
        variables = environment(mixed.home, PYTHONPATH=previous, DOCKER_HOST=f"unix://{mixed.home}/no-engine")
        host = subprocess.Popen([argosy_command(), *start, "--resync"], env=variables, cwd=mixed.home, stderr=log)
    try:
        wait_until("the keys", lambda: has_key(3))
        wait_until(
            "its vote",
            lambda: [one["role"] != "learner" for one in mixed.ask("cluster.status")["members"]] == [True] * 3,
        )
        assert [is_compact(mixed, voter) for voter in VOTERS] == [True, True, False]
        wait_until("plain files", lambda: mixed.ask("cluster.format", to="plain")["rewriting"] == [])
        mixed.roll_back("m2")
        wait_until("the keys", lambda: has_key(2))
    finally:
        host.terminate()
        host.wait(PATIENCE_S)
