"""What ``app deploy`` shows of a release of real processes, in a pipe and in a terminal."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

from ..cluster import STAYS, argosy_command, environment, running

JOB = "[Service]\nType=oneshot\nExecStart=/bin/sh -c '{}'\n[X-Argosy]\n" + STAYS
WEB = (
    "[Unit]\nRequires=migrate.service\nAfter=migrate.service\n"
    "[Service]\nRestart=always\nExecStart=/bin/sh -c '{}'\n[X-Argosy]\nReplicas=1\n" + STAYS
)


def test_a_failure_is_shown_with_the_lines_of_its_own_release(tmp_path: Path) -> None:
    (shop := tmp_path / "shop").mkdir()
    (shop / "migrate.service").write_text(JOB.format("echo migrated"))
    (shop / "web@.service").write_text(WEB.format("echo no configuration; exit 3"))
    with running(tmp_path, 1) as cluster:
        failed = cluster.argosy("app", "deploy", str(shop))
        assert failed.returncode == 1 and "exit status 3" in failed.stderr and "\x1b" not in failed.stdout
        assert "  web@1: no configuration\n" in failed.stderr
        assert not cluster.ask("unit.files")
        assert "no configuration" in cluster.ok("app", "logs", "shop", "web")

        (shop / "web@.service").write_text(WEB.format("exec sleep 999"))
        command = shlex.join([argosy_command(), "--context", str(cluster.context), "app", "deploy", str(shop)])
        shown = subprocess.run(
            ["script", "--quiet", "--return", "--command", command, "/dev/null"],
            env=environment(tmp_path, TERM="xterm"),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=True,
        ).stdout
        assert "HEALTHY" in shown and "1/1" in shown and "release 2 of shop is live" in shown

        (shop / "migrate.service").write_text(JOB.format("echo no such column; exit 1"))
        failed = cluster.argosy("app", "deploy", str(shop))
        assert [line for line in failed.stderr.splitlines() if line.startswith(" ")] == ["  migrate: no such column"]
        assert "shop has release 2" in failed.stderr
