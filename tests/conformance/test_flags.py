"""The flags of the executable ``etcd`` do what they say."""

from __future__ import annotations

import json
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import grpc
import pytest

from argosy.cli.etcd_flags import table
from argosy.gateway.grpc.protobuf import CLASSES

from .. import real_etcd
from ..real.cluster import port_offset, run_argosy
from ..waiting import wait_until
from .environment import etcd_under_test
from .members import SLOW_S, Member, ask, b64, initial_cluster
from .servers import debian_program

TOO_MANY, TOO_LARGE = "too many operations in txn request", "request is too large"


@pytest.fixture(scope="module")
def offset() -> Iterator[int]:
    with port_offset(3) as offset:
        yield offset


def puts(count: int) -> list[dict[str, object]]:
    return [{"requestPut": {"key": b64(f"many/{n}"), "value": b64("v")}} for n in range(count)]


def put_over_grpc(member: Member, size: int) -> None:
    """``etcdctl`` sends no more than 2 MiB."""
    request = CLASSES["PutRequest"](key=b"large", value=bytes(size)).SerializeToString()
    with grpc.insecure_channel(f"127.0.0.1:{member.port}", [("grpc.enable_http_proxy", 0)]) as channel:
        channel.unary_unary("/etcdserverpb.KV/Put")(request, timeout=SLOW_S)


@pytest.mark.parametrize("version", ["3.4", "3.5"])
def test_every_flag_of_etcd_is_in_the_table(version: str) -> None:
    program = debian_program("etcd") if version == "3.4" else real_etcd.program("etcd")
    done = subprocess.run([program, "--help"], capture_output=True, text=True, check=True, timeout=SLOW_S)
    theirs = set(re.findall(r"^ +--([a-z0-9-]+)", done.stdout + done.stderr, re.MULTILINE))
    assert len(theirs) > 60
    assert theirs - {*table.FLAGS, *table.ALIASES} == set()


def test_a_member_with_a_configuration_file_and_low_limits(offset: int, tmp_path: Path) -> None:
    member, log = Member(tmp_path, offset), tmp_path / "json.log"
    settings = dict(flag.removeprefix("--").split("=", 1) for flag in member.flags)
    more = {"max-txn-ops": 3, "max-request-bytes": 2000, "enable-v2": False, "cors": "http://good.test", "max-wals": 5}
    more |= {"host-whitelist": "127.0.0.1", "log-outputs": [str(log)], "log-format": "json"}
    (tmp_path / "etcd.yml").write_text(json.dumps(settings | more))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, ExitStack() as stack:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(SLOW_S)
        notify = f"NOTIFY_SOCKET={tmp_path}/notify"
        stack.enter_context(member.started("env", notify, etcd_under_test(), "--config-file", tmp_path / "etcd.yml"))
        assert systemd.recv(100) == b"READY=1"
        member.await_health()
        member.call("kv/txn", success=puts(3))
        assert TOO_MANY in member.attempt("kv/txn", success=puts(4)).text
        member.put("fits", "x" * 1900)
        assert TOO_LARGE in member.attempt("kv/put", key=b64("k"), value=b64("x" * 2000)).text
        assert TOO_LARGE.encode() in member.etcdctl("put", "k", "x" * 2000).stderr
        assert member.get("/v2/keys/").status == 404
        assert member.get("/version", Host="other.test").status == 421
        for origin, allowed in (("http://good.test", "http://good.test"), ("http://other.test", None)):
            for answer in (
                member.get("/health", Origin=origin),
                ask(member.port, "POST", "/v3/kv/range", Origin=origin),
            ):
                assert answer.headers.get("access-control-allow-origin") == allowed
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    assert any(line["level"] == "warn" and line["msg"].startswith("--max-wals has no effect") for line in lines)


def test_high_limits_probes_and_a_new_cluster_from_the_last_member(offset: int, tmp_path: Path) -> None:
    first, second = members = [Member(tmp_path, offset, number) for number in (1, 2)]
    flags = [initial_cluster(members), "--max-txn-ops=3000", "--max-request-bytes=10485760"]
    own = [*flags, f"--listen-metrics-urls=http://127.0.0.1:{first.spare_port}"]

    def probe(target: str) -> tuple[int, str]:
        answer = ask(first.spare_port, "GET", target)
        return answer.status, answer.text

    with first.started(etcd_under_test(), *first.flags, *own):
        wait_until("life without a quorum", lambda: probe("/livez") == (200, "ok\n"))
        assert probe("/health?exclude=NOSPACE&serializable=true")[0] == 200
        status, text = probe("/readyz")
        assert (status, text.count("[+]"), text.count("[-]linearizable_read failed")) == (503, 3, 1)
        assert probe("/readyz?exclude=linearizable_read") == (200, "ok\n")
        with second.running(etcd_under_test(), *flags):
            wait_until("readiness", lambda: probe("/readyz")[0] == 200)
            assert second.get("/readyz/non_learner?verbose").text == "[+]non_learner ok\nok\n"
            assert "etcd_server_has_leader 1" in probe("/metrics")[1]
            assert probe("/v2/keys/")[0] == ask(first.spare_port, "POST", "/v3/kv/range", b"{}").status == 404
            wait_until("a long transaction", lambda: first.attempt("kv/txn", success=puts(3000)).status == 200)
            assert TOO_MANY in first.attempt("kv/txn", success=puts(3001)).text
            for member in members:  # one of them forwards it
                put_over_grpc(member, 10_400_000)
            with pytest.raises(grpc.RpcError, match=TOO_LARGE):
                put_over_grpc(first, 10_500_000)
            first.call("kv/deleterange", key=b64("large"))
            before = second.everything()
            assert before == first.everything()
        assert probe("/livez")[0] == 200

    for _ in range(2):  # the flag is often left in place
        with first.running(etcd_under_test(), *own, "--force-new-cluster"):
            assert first.everything()["kvs"] == before["kvs"]
            assert [one["name"] for one in first.call("cluster/member/list")["members"]] == [first.name]
            assert first.etcdctl("snapshot", "save", tmp_path / "snapshot").returncode == 0
    assert len(list(first.data.glob("raft.*"))) == 1

    restored = Member(tmp_path, offset, 3)
    where = ["--name", restored.name, "--data-dir", str(restored.data), initial_cluster([restored])]
    done = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(tmp_path / "snapshot"), *where)
    assert done.returncode == 0, done.stderr
    with restored.running(etcd_under_test()):
        assert restored.everything()["kvs"] == before["kvs"]


def test_a_member_that_has_lost_its_directory_is_told_to_be_added_again(offset: int, tmp_path: Path) -> None:
    """It would wait for ever for entries that the leader believes it has."""
    first, second = members = [Member(tmp_path, offset, number) for number in (1, 2)]
    joining = [initial_cluster(members), "--initial-cluster-state=existing"]
    with first.running(etcd_under_test()):
        first.call("cluster/member/add", peerURLs=[second.peer_url], isLearner=True)
        with second.running(etcd_under_test(), *joining):
            assert second.call("maintenance/status")["isLearner"]
        shutil.rmtree(second.data)
        command = [etcd_under_test(), *second.flags, *joining]
        refused = subprocess.run(command, capture_output=True, text=True, check=False, timeout=SLOW_S)
    assert (refused.returncode, "must be removed and added again" in refused.stderr) == (1, True), refused.stderr
    assert "units" not in first.log.read_text().replace(str(tmp_path), "")
