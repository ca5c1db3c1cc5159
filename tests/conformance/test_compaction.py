"""The program ``etcd`` compacts as it is told, and agrees with members of the previous version on what it keeps."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from actors.operator.verbs import cluster as cluster_verbs
from brain import retention
from transport.client import Client, Credentials

from .. import real_etcd
from ..previous import unpack_previous
from ..real.cluster import port_offset
from ..waiting import wait_until
from .environment import etcd_under_test
from .members import SLOW_S, Member, b64, initial_cluster

pytestmark = pytest.mark.thorough

COMPACTED = "required revision has been compacted"


@pytest.fixture(scope="module")
def offset() -> Iterator[int]:
    with port_offset(2) as offset:
        yield offset


@pytest.fixture(params=["ours", "etcd"])
def program(request: pytest.FixtureRequest) -> Path:
    return etcd_under_test() if request.param == "ours" else real_etcd.program("etcd")


def test_a_full_store_keeps_its_history_and_recovers_by_etcds_procedure(
    program: Path, tmp_path: Path, offset: int
) -> None:
    member = Member(tmp_path, offset)
    with member.running(program, "--quota-backend-bytes=2000000"):
        first = member.put("k", "first")
        put = {"key": b64("k"), "value": b64(bytes(100_000))}
        wait_until("a full store", lambda: "database space exceeded" in member.attempt("kv/put", **put).text)
        wait_until("the alarm", lambda: b"alarm:NOSPACE" in member.etcdctl("alarm", "list").stdout)
        assert member.get("/health").status == 503
        found = member.everything(first)
        assert found["kvs"][0]["value"] == b64("first")
        for words in (["compact", "--physical", str(found["revision"])], ["defrag"], ["alarm", "disarm"]):
            assert member.etcdctl(*words).returncode == 0
        member.put("k", "again")
        assert not member.etcdctl("alarm", "list").stdout


def test_periodic_compaction_leaves_the_last_revision(program: Path, tmp_path: Path, offset: int) -> None:
    member = Member(tmp_path, offset)
    with member.running(program, "--auto-compaction-retention=1s"):
        _, earlier, last = (member.put("k", value) for value in "abc")
        wait_until("a compaction", lambda: COMPACTED in member.attempt("kv/range", key=b64("k"), revision=earlier).text)
        assert member.everything(last)["kvs"][0]["value"] == b64("c")


def test_history_is_unlimited_only_while_no_member_has_the_previous_version(tmp_path: Path, offset: int) -> None:
    """The second member is upgraded, and rolled back."""
    members = first, second = Member(tmp_path, offset, 1), Member(tmp_path, offset, 2)
    source = unpack_previous(tmp_path / "previous")
    previous = [sys.executable, "-c", f"import sys; sys.path.insert(0, '{source}'); import cli.etcd; cli.etcd.main()"]
    cluster = initial_cluster(list(members))

    def revisions_max(member: Member) -> int:
        with closing(Client([member.peer_url.removeprefix("http://")], Credentials())) as client:
            return int(client.ask(cluster_verbs.HISTORY(), SLOW_S)["revisions"])

    upgraded, rolled_back = ([etcd_under_test()], retention.NONE), (previous, retention.HIGHEST)
    with first.started(etcd_under_test(), *first.flags, cluster):
        for command, limits in (rolled_back, upgraded, rolled_back):
            with second.started(*command, *second.flags, cluster):
                second.await_health()
                wait_until(f"{limits}", lambda: {revisions_max(member) for member in members} == {limits.revisions})
