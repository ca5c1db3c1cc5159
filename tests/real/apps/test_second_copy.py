"""The question before a second copy of a project, in a real terminal."""

from __future__ import annotations

import os
import pty
import subprocess
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S
from ..cluster import STAYS, argosy_command, environment, running

pytestmark = [pytest.mark.usefixtures("own_network")]


def test_only_a_terminal_with_a_keyboard_is_asked(tmp_path: Path) -> None:
    with running(tmp_path, machines=1) as cluster:
        folder = cluster.home / "billing"
        folder.mkdir()
        (folder / "worker.service").write_text(f"[Service]\nExecStart=/bin/sleep 1000\n[X-Argosy]\n{STAYS}\n")
        cluster.ok("app", "deploy", str(folder), "--name", "production")
        command = [argosy_command(), "--context", str(cluster.context), "app", "deploy", str(folder), "--no-block"]
        for has_keyboard in (True, False):
            screen, terminal = pty.openpty()
            os.write(screen, b"\n")
            done = subprocess.run(
                command,
                env=environment(cluster.home),
                stdin=terminal if has_keyboard else subprocess.DEVNULL,
                stdout=terminal,
                stderr=subprocess.PIPE,
                text=True,
                timeout=PATIENCE_S,
                check=False,
            )
            os.close(terminal)
            os.close(screen)
            assert done.returncode == 1 and "this project was deployed as production" in done.stderr, done.stderr
            assert ("[y/N]" in done.stderr) == has_keyboard
            assert ("a script must choose with --name" in done.stderr) != has_keyboard
            assert {row["app"] for row in cluster.ask("app.list")} == {"production"}
