"""``argosy kv watch-exec``: through the transport, as an operator, and through HTTP, as in a unit."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import Cluster, argosy_command, environment, running


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One machine."""
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made


@pytest.mark.parametrize("route", ["transport", "http"])
def test_the_command_runs_for_each_change(cluster: Cluster, tmp_path: Path, route: str) -> None:
    """Each change once and in order, also those made while a command ran; a failing command does not end the watch."""
    key, out = f"/watched/{route}", tmp_path / "out"
    script = f'sleep 0.05; echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE" >> {out}; exit 3'
    more = {"ARGOSY_ENDPOINT": f"http://127.0.0.1:{cluster.client_port(1)}"} if route == "http" else {}
    where = [] if more else ["--context", str(cluster.context)]
    first = cluster.json("kv", "put", f"{key}/first", "x")["revision"]
    watcher = subprocess.Popen(
        [
            argosy_command(),
            *where,
            "kv",
            "watch-exec",
            "--prefix",
            "--revision",
            str(first),
            key,
            "--",
            "/bin/sh",
            "-c",
            script,
        ],
        env=environment(cluster.home, **more),
        stderr=subprocess.PIPE,
        text=True,
    )
    wanted = [f"PUT {key}/first x", *(f"PUT {key}/a {number} \u00fc" for number in range(20)), f"DELETE {key}/a "]
    try:
        for number in range(20):
            cluster.ask("kv.put", key=f"{key}/a", value=f"{number} \u00fc".encode())
        cluster.ok("kv", "del", f"{key}/a")
        wait_until("all of it was seen", lambda: out.exists() and len(out.read_text().splitlines()) >= len(wanted))
        assert out.read_text().splitlines() == wanted
    finally:
        watcher.kill()
        said = watcher.communicate()[1]
    assert "exited with 3" in said


def test_the_command_gets_the_revision(cluster: Cluster) -> None:
    revision = str(cluster.json("kv", "put", "/revised", "x")["revision"])
    watch = ("kv", "watch-exec", "--revision", revision, "--count", "1", "/revised")
    assert cluster.ok(*watch, "--", "printenv", "ETCD_WATCH_REVISION").split() == [revision]


def test_watch_exec_ends_when_asked_to(cluster: Cluster) -> None:
    """It ends after the given number of changes, and reports a command that does not exist."""
    first = cluster.json("kv", "put", "/counted", "x")["revision"]
    done = cluster.argosy(
        "kv", "watch-exec", "--revision", str(first), "--count", "1", "/counted", "--", "no-such-program"
    )
    assert (done.returncode, "no-such-program: No such file" in done.stderr) == (0, True), done.stderr
    assert cluster.argosy("kv", "watch-exec", "/counted").returncode == 2
