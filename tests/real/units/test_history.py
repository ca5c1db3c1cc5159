"""What an operator finds out afterwards, with ``events`` and ``logs``."""

from __future__ import annotations

import os
import shutil
import signal
import time
from pathlib import Path

from ...waiting import wait_until
from ..cluster import STAYS, Cluster

WEB = f"[Service]\nExecStart=/bin/sleep 1000\nRestart=always\n[X-Argosy]\nUpdate=monitor 0s\n{STAYS}\n"
MIGRATE = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo adding; echo ERROR: column exists; exit 3'\n"


def test_a_restart_and_a_failed_migration_are_explained_after_a_power_cut(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "web.service").write_text(WEB)
    (tmp_path / "migrate.service").write_text(f"{MIGRATE}RemainAfterExit=yes\n")
    assert cluster.argosy("app", "deploy", str(tmp_path), "--name", "shop").returncode == 1
    (tmp_path / "migrate.service").unlink()
    cluster.ok("app", "deploy", str(tmp_path), "--name", "shop")
    three = time.time()
    os.kill(int(cluster.row("shop-web")["pid_or_container"]), signal.SIGKILL)
    wait_until("its restart", lambda: cluster.ask("events", kinds=["restarted"])["rows"])
    for machine in cluster.names():
        cluster.local("kill", machine)
    shutil.rmtree(cluster.admin_socket(1).parent / "events")
    for machine in cluster.names():
        cluster.local("boot", machine)
    cluster.await_whole()
    wait_until("the events", lambda: not cluster.ask("events")["notices"])

    rows = cluster.json("events", "--since", "1h", "--app", "shop", "--trouble")
    assert [row["reason"] for row in rows if row["kind"] == "release"] == [
        "shop-migrate.service: it has failed, exit status 3"
    ]
    assert "restarts: killed by SIGKILL" in cluster.ok("events", "--since", f"@{three}", "--unit", "shop-web")
    earlier = cluster.ok("events", "--until", f"@{three}")
    assert "SIGKILL" not in earlier and "(app deploy by administrator)" in earlier

    assert cluster.ok("app", "logs", "shop", "--grep", "^error", "-i").endswith(" ERROR: column exists\n")
    assert [row["text"] for row in cluster.json("unit", "logs", "shop-migrate", "--until", "now")] == [
        "adding",
        "ERROR: column exists",
    ]
    assert cluster.json("app", "logs", "shop", "migrate", "--since", "2h", "--until", "1h") == []
    wrong = cluster.argosy("unit", "logs", "shop-migrate", "--grep", "(")
    assert wrong.returncode == 2 and "missing closing parenthesis" in wrong.stderr
