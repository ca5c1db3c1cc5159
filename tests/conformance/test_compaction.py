"""The program ``etcd`` compacts as it is told, and works with the data of version 0.2.0."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from .. import real_etcd
from ..previous import FORMAT_0_2, python_for, unpack_previous
from ..real.cluster import port_offset
from ..waiting import wait_until
from .environment import etcd_under_test
from .members import Member, b64

COMPACTED = "required revision has been compacted"


@pytest.fixture(scope="module")
def offset() -> Iterator[int]:
    with port_offset(3) as offset:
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


def test_a_store_that_is_full_of_keys_recovers_after_one_deletion(program: Path, tmp_path: Path, offset: int) -> None:
    member, numbers = Member(tmp_path, offset), count()
    with member.running(program, "--quota-backend-bytes=2000000"):
        value = b64(bytes(100_000))
        wait_until(
            "a full store", lambda: member.attempt("kv/put", key=b64(f"k{next(numbers)}"), value=value).status > 200
        )
        deleted = member.call("kv/deleterange", key=b64("k"), range_end=b64("l"))["revision"]
        for words in (["compact", "--physical", str(deleted)], ["defrag"], ["alarm", "disarm"]):
            assert member.etcdctl(*words).returncode == 0
        member.put("k", "again")


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """The command of ``etcd`` in version 0.2.0, which always compacted."""
    source = unpack_previous(tmp_path_factory.mktemp("previous"), FORMAT_0_2)
    return [python_for(source), "-c", f"import sys; sys.path.insert(0, '{source}'); import cli.etcd; cli.etcd.main()"]


def test_an_upgraded_store_still_compacts_by_itself(previous: list[str], tmp_path: Path, offset: int) -> None:
    member, quota = Member(tmp_path, offset), "--quota-backend-bytes=2000000"
    with member.started(*previous, *member.flags, quota):
        member.await_health()
        first = member.put("k", "first")
    with member.running(etcd_under_test(), quota):
        for _ in range(8):
            last = max(member.put("k", bytes(100_000)) for _ in range(5))
            wait_until("room", lambda: int(member.call("maintenance/status")["dbSize"]) < 1_200_000)
        assert COMPACTED in member.attempt("kv/range", key=b64("k"), revision=first).text
        assert member.everything(last - 3)["count"] == "1"
