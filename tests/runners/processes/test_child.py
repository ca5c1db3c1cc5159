"""The setup of a process by the built-in supervisor, seen from inside the process."""

from __future__ import annotations

import json
import os
import pwd
import resource
import signal
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
_BECOME = "import json, sys; from runners.shim.child import become; become(json.loads(sys.argv[1]), 0, None, 1, 2)"


def run(script: str, **setup: object) -> str:
    command = json.dumps({"argv": ["/bin/sh", "-c", script], "env": {"PATH": os.defpath}, **setup})
    done = subprocess.run([sys.executable, "-Sc", _BECOME, command], cwd=ROOT, capture_output=True, check=False)
    assert not done.returncode, done.stderr
    return done.stdout.decode().strip()


def test_an_infinite_limit_of_open_files_is_the_highest_possible() -> None:
    """The kernel refuses infinity even to root."""
    assert int(run("ulimit -n", limits={"NOFILE": (-1, -1)})) >= resource.getrlimit(resource.RLIMIT_NOFILE)[1]


@pytest.mark.parametrize("wanted", [None, False, True])
def test_sigpipe_is_ignored_on_request_and_sigxfsz_never(wanted: bool | None) -> None:
    mask = int(run("exec grep SigIgn /proc/self/status", ignore_sigpipe=wanted).split()[1], 16)
    assert [mask >> (number - 1) & 1 for number in (signal.SIGPIPE, signal.SIGXFSZ)] == [bool(wanted), False]


@pytest.mark.skipif(os.getuid() != 0, reason="only root can give a directory to another user")
def test_a_privileged_command_creates_directories_for_the_user_of_its_unit(tmp_path: Path) -> None:
    said = run("echo $(id -u) $USER", owner=("nobody", ""), directories=[(str(tmp_path), "d", 0o700, True)])
    assert said == "0 nobody"
    assert (tmp_path / "d").stat().st_uid == pwd.getpwnam("nobody").pw_uid
