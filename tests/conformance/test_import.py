"""Snapshots and data directories that etcd 3.4 and 3.5 wrote are imported, and answer as they did."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from .. import real_etcd
from ..real.cluster import port_offset, run_argosy
from .environment import etcd_under_test
from .members import SLOW_S, Member, ask, b64, initial_cluster
from .servers import Stream, debian_program

LEASE = 0x7000_0000_0000_0001
PASSWORD = "pässword"


@dataclass(frozen=True)
class Original:
    """A stopped etcd, its snapshot, and what it answered."""

    program: Path
    data: Path
    snapshot: Path
    compacted: int
    answers: dict[str, Any]


@pytest.fixture(scope="module")
def offset() -> Iterator[int]:
    with port_offset(3) as offset:
        yield offset


def fill(etcd: Member) -> int:
    """Enough for a tree of several levels, with pages that overflow; returns the revision of the compaction."""
    for batch in range(12):
        puts = [{"requestPut": {"key": b64(f"/registry/pods/{batch}/{n}"), "value": b64("x" * 900)}} for n in range(99)]
        etcd.call("kv/txn", success=puts)
    etcd.put("/counter", "0")
    etcd.call("kv/deleterange", key=b64("/registry/pods/1/"), range_end=b64("/registry/pods/10"))
    compacted = etcd.put("/counter", "1")
    etcd.call("kv/compaction", revision=compacted, physical=True)
    etcd.put("/counter", "2")
    etcd.put(b"\xff\0binary", bytes(range(256)) * 1000)
    etcd.put("empty", "")
    etcd.call("lease/grant", ID=LEASE, TTL=3600)
    etcd.call("lease/grant", ID=5, TTL=600)
    etcd.put("/leased", "v", lease=LEASE)
    etcd.call("kv/deleterange", key=b64("/registry/pods/2/"), range_end=b64("/registry/pods/20"))
    etcd.put("/registry/pods/2/0", "again")
    etcd.call("kv/deleterange", key=b64("/registry/pods/3/3"))
    for role in ("root", "reader"):
        etcd.call("auth/role/add", name=role)
    for kind, key, end in (("READ", "/registry/", "/registry0"), ("WRITE", "one", ""), ("READWRITE", "x", "\0")):
        etcd.call("auth/role/grant", name="reader", perm={"permType": kind, "key": b64(key), "range_end": b64(end)})
    etcd.call("auth/user/add", name="root", password="secret")
    etcd.call("auth/user/add", name="ann", password=PASSWORD)
    etcd.call("auth/user/add", name="certified", options={"no_password": True})
    etcd.call("auth/user/grant", user="root", role="root")
    etcd.call("auth/user/grant", user="ann", role="reader")
    etcd.call("auth/enable")
    return compacted


def answers_of(member: Member, compacted: int) -> dict[str, Any]:
    member.log_in("root", "secret")
    now = member.everything()
    watch = {"key": b64("\0"), "range_end": b64("\0"), "start_revision": compacted + 1, "prev_kv": True}
    body, events = json.dumps({"create_request": watch}).encode(), []
    with closing(Stream(member.port, "POST", "/v3/watch", body, {"Authorization": member.token})) as stream:
        while not events or int(events[-1]["kv"]["mod_revision"]) < now["revision"]:
            events += json.loads(stream.line(SLOW_S) or "")["result"].get("events", [])
    lease = member.call("lease/timetolive", ID=LEASE, keys=True)
    return {
        "now": now,
        "past": [member.everything(revision) for revision in (compacted, now["revision"] - 3)],
        "too old": member.attempt("kv/range", key=b64("a"), revision=compacted - 1).json()["code"],
        "events": events,
        "leases": sorted(int(one["ID"]) for one in member.call("lease/leases")["leases"]),
        "lease": (lease["grantedTTL"], lease["keys"]),
        "users": [member.call("auth/user/get", name=name).get("roles") for name in ("root", "ann", "certified")],
        "role": member.call("auth/role/get", role="reader")["perm"],
    }


@pytest.fixture(scope="module", params=["3.4", "3.5"])
def original(request: pytest.FixtureRequest, offset: int, tmp_path_factory: pytest.TempPathFactory) -> Original:
    program = debian_program("etcd") if request.param == "3.4" else real_etcd.program("etcd")
    etcd = Member(tmp_path_factory.mktemp("original"), offset)
    with etcd.running(program):
        compacted = fill(etcd)
        answers = answers_of(etcd, compacted)
        saved = etcd.etcdctl("--user=root:secret", "snapshot", "save", etcd.home / "snapshot.db")
        assert saved.returncode == 0, saved.stderr
    return Original(program, etcd.data, etcd.home / "snapshot.db", compacted, answers)


def restore(member: Member, source: Path, *options: str) -> subprocess.CompletedProcess[str]:
    where = ["--name", member.name, "--data-dir", str(member.data)]
    return run_argosy(member.home, "cluster", "snapshot", "restore", str(source), *where, *options)


def advice_of(member: Member, *flags: str) -> list[str]:
    """The arguments of the command that a refused start names."""
    command = [etcd_under_test(), *member.flags, *flags]
    refused = subprocess.run(command, capture_output=True, text=True, check=False, timeout=SLOW_S)
    assert refused.returncode == 1
    (words,) = [shlex.split(line) for line in refused.stderr.splitlines() if line.startswith("  argosy ")]
    return words[1:]


@pytest.mark.parametrize("entries", [5, 10_000], ids=["in a snapshot", "in the log"])
def test_keys_of_v2_are_not_left_behind_unasked(entries: int, offset: int, tmp_path: Path) -> None:
    """The log is in a directory of its own."""
    member, log = Member(tmp_path, offset), f"--wal-dir={tmp_path}/log"
    with member.running(real_etcd.program("etcd"), log, "--enable-v2", f"--snapshot-count={entries}"):
        assert ask(member.port, "PUT", "/v2/keys/service?value=old").status == 201
        revisions = [member.put("new", str(number)) for number in range(12)]
    advice = advice_of(member, log)
    refused = run_argosy(tmp_path, *advice)
    assert (refused.returncode, "v2 API, such as '/service'" in refused.stderr) == (1, True), refused.stderr
    done = run_argosy(tmp_path, *advice, "--skip-v2-keys")
    assert f"1 keys at revision {revisions[-1]}" in done.stdout, done.stderr


def test_a_data_directory_is_refused_and_the_command_in_the_error_imports_it(
    original: Original, offset: int, tmp_path: Path
) -> None:
    member = Member(tmp_path, offset)
    shutil.copytree(original.data, member.data)
    done = run_argosy(tmp_path, *advice_of(member))
    assert done.returncode == 0, done.stderr
    with member.running(etcd_under_test()):
        assert answers_of(member, original.compacted) == original.answers
        assert member.put("new", "v") == original.answers["now"]["revision"] + 1
        member.call("lease/revoke", ID=LEASE)
        assert "kvs" not in member.call("kv/range", key=b64("/leased"))
        member.log_in("ann", PASSWORD)
        assert member.attempt("kv/range", key=b64("/registry/pods/0/0")).status == 200
        assert member.attempt("kv/range", key=b64("/counter")).status == 403
        member.token = ""
        for name, password in (("ann", PASSWORD + "x"), ("certified", ""), ("certified", "none")):
            assert member.attempt("auth/authenticate", name=name, password=password).status == 400
        assert member.attempt("kv/range", key=b64("/counter")).status == 400


def test_a_host_serves_the_keys_of_a_snapshot(original: Original, offset: int, tmp_path: Path) -> None:
    member = Member(tmp_path, offset)
    addresses = ["--transport", member.peer_url.removeprefix("http://"), "--client", f"127.0.0.1:{member.port}"]
    done = restore(member, original.snapshot, *addresses)
    assert done.returncode == 0, done.stderr
    start = shlex.split(done.stdout.splitlines()[1])
    with member.started(etcd_under_test().with_name("argosy"), *start[1:], "--no-private-network"):
        member.await_health()
        member.log_in("root", "secret")
        assert member.everything()["kvs"] == original.answers["now"]["kvs"]
        listing = member.get("/v2/keys/registry/pods/2", Authorization=f"Basic {b64('root:secret')}")
        assert [node["value"] for node in listing.json()["node"]["nodes"]] == ["again"]


@pytest.mark.parametrize("original", ["3.5"], indirect=True)
def test_members_restore_one_snapshot_and_a_later_member_gets_its_data(
    original: Original, offset: int, tmp_path: Path
) -> None:
    *founders, late = members = [Member(tmp_path, offset, number) for number in (1, 2, 3)]
    with ExitStack() as stack:
        for member in founders:
            done = restore(member, original.snapshot, initial_cluster(founders))
            assert done.returncode == 0, done.stderr
            stack.enter_context(member.started(etcd_under_test(), *member.flags))
        for member in founders:
            member.await_health()
        assert answers_of(founders[0], original.compacted) == original.answers
        founders[1].token = late.token = founders[0].token
        assert founders[1].everything() == original.answers["now"]
        founders[0].call("cluster/member/add", peerURLs=[late.peer_url])
        stack.enter_context(
            late.running(etcd_under_test(), initial_cluster(members), "--initial-cluster-state=existing")
        )
        assert late.everything() == original.answers["now"]


@pytest.mark.parametrize("original", ["3.5"], indirect=True)
def test_a_directory_that_etcdutl_restored_with_a_higher_revision(
    original: Original, offset: int, tmp_path: Path
) -> None:
    command = [
        real_etcd.program("etcdutl"),
        "snapshot",
        "restore",
        original.snapshot,
        "--data-dir",
        tmp_path / "bumped",
    ]
    subprocess.run([*command, "--bump-revision=1000", "--mark-compacted"], check=True, capture_output=True)
    member = Member(tmp_path, offset)
    done = restore(member, tmp_path / "bumped", initial_cluster([member]), "--json")
    assert done.returncode == 0, done.stderr
    restored, now = json.loads(done.stdout), original.answers["now"]
    assert (restored["revision"], restored["keys"]) == (now["revision"] + 1000, len(now["kvs"]))


def test_a_directory_is_refused_while_etcd_runs_and_if_it_lacks_writes(
    original: Original, offset: int, tmp_path: Path
) -> None:
    etcd, member = Member(tmp_path / "theirs", offset), Member(tmp_path, offset)
    with etcd.running(original.program, "--backend-batch-interval=1h") as process:
        assert "is in use; stop etcd" in restore(member, etcd.data).stderr
        etcd.put("acknowledged", "v")
        process.kill()
    assert "may lack the last 1 writes" in restore(member, etcd.data).stderr
    assert not member.data.exists()
