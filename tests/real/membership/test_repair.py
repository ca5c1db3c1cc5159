"""Backups, rebuilding a host, and recovering a cluster from its last host."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy_core.store import wal

from ...waiting import PATIENCE_S, wait_until
from ..cluster import Cluster, argosy_command, environment, port_offset, request, run_argosy

Made = Callable[..., Cluster]


@contextmanager
def host(folder: Path, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    """``argosy start`` in the foreground of a process of its own."""
    with (folder / "start.log").open("ab") as log:
        process = subprocess.Popen([argosy_command(), "start", *words], env=environment(folder), stdout=log, stderr=log)
        try:
            yield process
        finally:
            process.terminate()
            process.wait(PATIENCE_S)


def fill(cluster: Cluster, prefix: str, count: int = 20) -> dict[str, str]:
    """Write keys below a prefix."""
    written = {f"/{prefix}/{number}": str(number) for number in range(count)}
    for key, value in written.items():
        assert cluster.http(1, "PUT", f"/v2/keys{key}", {"value": value}).status == 201
    return written


def read_all(port: int, prefix: str) -> dict[str, str]:
    """The keys below a prefix, by a quorum read."""
    reply = request(port, "GET", f"/v2/keys/{prefix}?quorum=true")
    assert reply.status == 200, reply.text
    return {node["key"]: node["value"] for node in reply.json()["node"]["nodes"]}


def test_a_snapshot_is_saved_and_restored_elsewhere(cluster: Cluster, tmp_path: Path) -> None:
    """The new cluster has every key, at much higher revisions, and its watches reflect that."""
    cluster.await_whole()
    written = fill(cluster, "saved")
    index = cluster.http(1, "GET", "/v2/keys/saved?quorum=true").index
    cluster.ok("cluster", "name", "production")
    file = tmp_path / "backup.snap"
    assert str(file) in cluster.ok("cluster", "snapshot", "save", str(file))
    assert file.stat().st_mode & 0o077 == 0
    with port_offset(1) as offset:
        home = tmp_path / "new"
        where = [
            "--data-dir",
            str(home),
            "--name",
            "again",
            "--transport",
            f"127.0.0.1:{7001 + offset}",
            "--client",
            f"127.0.0.1:{4001 + offset}",
        ]
        done = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(file), *where, "--json")
        assert done.returncode == 0, done.stderr
        assert json.loads(done.stdout)["revision"] > index + 900_000
        again = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(file), *where)
        assert again.returncode == 1
        assert "belongs to a cluster already" in again.stderr
        with host(tmp_path, *where):
            assert wait_until("the keys", lambda: read_all(4001 + offset, "saved")) == written
            gone = request(4001 + offset, "GET", f"/v2/keys/saved?wait=true&recursive=true&waitIndex={index}")
            assert gone.json()["errorCode"] == 401
            put = request(4001 + offset, "PUT", "/v2/keys/saved/more", {"value": "1"})
            assert put.json()["node"]["modifiedIndex"] > index + 900_000
            named = run_argosy(tmp_path, "--context", str(home / "context.toml"), "cluster", "name")
            assert named.stdout == "production\n"


def test_a_restored_backup_brings_its_services_back(cluster: Cluster, tmp_path: Path) -> None:
    """No further command is needed although every machine of the backup is lost; unplaced units are reported."""
    cluster.await_whole()
    cluster.submit("web@", "[Service]\nExecStart=/bin/sleep 100000\n")
    cluster.submit("pinned", "[Service]\nExecStart=/bin/sleep 100000\n[X-Fleet]\nMachineID=m2\n")
    cluster.start("web@1", "web@2", "web@3", "pinned")
    file = tmp_path / "backup.snap"
    cluster.ok("cluster", "snapshot", "save", str(file))
    cluster.destroy_all()
    with port_offset(1) as offset:
        home = tmp_path / "new"
        where = ["--data-dir", str(home), "--name", "again", "--transport", f"127.0.0.1:{7001 + offset}"]
        where += ["--client", f"127.0.0.1:{4001 + offset}"]
        done = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(file), *where)
        assert done.returncode == 0, done.stderr
        context = ["--context", str(home / "context.toml")]

        def running() -> list[tuple[str, str]]:
            rows = json.loads(run_argosy(tmp_path, *context, "unit", "list", "--json").stdout or "[]")
            return [(row["unit"], row["machine"]) for row in rows if row["active"] == "active"]

        with host(tmp_path, *where):
            wait_until("the services", lambda: running() == [(f"web@{n}.service", "again") for n in (1, 2, 3)])
            machines = json.loads(run_argosy(tmp_path, *context, "machine", "list", "--json").stdout)
            assert [machine["name"] for machine in machines] == ["again"]
            log = (tmp_path / "start.log").read_text()
            assert "pinned.service: MachineID=m2 names another machine" in log
            assert run_argosy(tmp_path, *context, "unit", "destroy", "web@1", "web@2", "web@3").returncode == 0


def test_a_damaged_backup_is_refused(cluster: Cluster, tmp_path: Path) -> None:
    """The error names the file and the offset, and nothing is created."""
    cluster.await_whole()
    file = tmp_path / "backup.snap"
    cluster.ok("cluster", "snapshot", "save", str(file))
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 4
    file.write_bytes(data)
    home = tmp_path / "new"
    done = run_argosy(tmp_path, *"cluster snapshot restore".split(), str(file), "--data-dir", str(home), "--name", "x")
    assert done.returncode == 1
    assert str(file) in done.stderr
    assert "offset" in done.stderr
    assert not home.exists()


def test_a_host_with_a_damaged_log_is_rebuilt_from_the_others(cluster: Cluster) -> None:
    """It reports the damage; with ``--resync`` it gives up its vote, and gets the vote and all keys again."""
    cluster.await_whole()
    written = fill(cluster, "resync")
    cluster.local("kill", "m2")
    home = cluster.dir / "m2"
    segment = sorted((home / "raft").glob("wal-*.log"))[-1]
    data = bytearray(segment.read_bytes())
    data[wal.HEADER_BYTES + 40] ^= 1
    segment.write_bytes(data)
    text = (home / "host.toml").read_text()
    assert "127.0.0.1" in text
    config = ["--config", str(home / "host.toml")]
    refused = run_argosy(cluster.home, "start", *config)
    assert refused.returncode == 1
    assert segment.name in refused.stderr
    assert "offset" in refused.stderr
    with host(cluster.home, *config, "--resync"):
        port = cluster.client_port(2)
        wait_until("the keys", lambda: read_all(port, "resync") == written)
        wait_until(
            "its vote",
            lambda: (
                all(m["role"] != "learner" for m in cluster.ask("cluster.status")["members"])
                and len(cluster.ask("cluster.status")["members"]) == 3
            ),
        )
    assert list(home.glob("raft.*")), "the damaged state is kept"
    cluster.local("boot", "m2")
    cluster.await_whole()
    assert read_all(cluster.client_port(2), "resync") == written


def test_a_cluster_is_recovered_from_its_last_host(fresh_cluster: Cluster) -> None:
    """Recovery is refused while a majority is reachable, or without the host's name; it loses no known write."""
    cluster = fresh_cluster
    cluster.await_whole()
    written = fill(cluster, "kept")
    index = cluster.http(1, "GET", "/v2/keys/kept?quorum=true").index
    cluster.local("kill", "m1")
    words = ["cluster", "recover", "--data-dir", str(cluster.dir / "m1"), "--confirm"]
    alive = cluster.argosy(*words, "m1")
    assert alive.returncode == 1
    assert "can be reached" in alive.stderr
    for name in ("m2", "m3"):
        cluster.local("kill", name)
    unsure = cluster.argosy(*words, "yes")
    assert unsure.returncode == 1
    assert "--confirm" in unsure.stderr
    done = cluster.argosy(*words, "m1")
    assert done.returncode == 0, done.stderr
    cluster.local("boot", "m1")
    port = cluster.client_port(1)
    assert wait_until("the keys", lambda: read_all(port, "kept")) == written
    assert request(port, "GET", "/v2/keys/kept").index > index + 900_000
    wait_until("one voter", lambda: len(cluster.ask("cluster.status")["members"]) == 1)
    cluster.may_exit.update(("m2", "m3"))
    cluster.local("boot", "m2")  # a host of the lost majority is no member now
    cluster.local("boot", "m3")
    assert wait_until("a write", lambda: request(port, "PUT", "/v2/keys/kept/new", {"value": "1"})).status == 201
    assert len(cluster.ask("cluster.status")["members"]) == 1
