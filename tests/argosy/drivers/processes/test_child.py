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

from argosy.drivers.shim import child
from argosy.drivers.shim.groups import Group

ROOT = Path(__file__).parents[4]
_BECOME = """
import json, os, sys
from argosy.drivers.shim.child import become
become(json.loads(sys.argv[1]), 0, None, 1, os.dup(2))
"""


def become(script: str, **setup: object) -> subprocess.CompletedProcess[bytes]:
    command = json.dumps({"argv": ["/bin/sh", "-c", script], "env": {"PATH": os.defpath}, **setup})
    return subprocess.run([sys.executable, "-Sc", _BECOME, command], cwd=ROOT, capture_output=True, check=False)


def run(script: str, **setup: object) -> str:
    done = become(script, **setup)
    assert not done.returncode, done.stderr
    return done.stdout.decode().strip()


def test_an_infinite_limit_of_open_files_is_the_highest_possible() -> None:
    """The kernel refuses infinity even to root."""
    assert int(run("ulimit -n", limits={"NOFILE": (-1, -1)})) >= resource.getrlimit(resource.RLIMIT_NOFILE)[1]


def test_a_limit_that_can_be_set_needs_no_file_in_proc(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every command has a limit of open files, and sandboxes hide ``/proc/sys``."""
    monkeypatch.setattr(child, "_NR_OPEN", "/no/such/file")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    child.set_closest_limit(resource.RLIMIT_NOFILE, *limits)
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == limits


@pytest.mark.parametrize("wanted", [None, False, True])
def test_sigpipe_is_ignored_on_request_and_sigxfsz_never(wanted: bool | None) -> None:
    mask = int(run("exec grep SigIgn /proc/self/status", ignore_sigpipe=wanted).split()[1], 16)
    assert [mask >> (number - 1) & 1 for number in (signal.SIGPIPE, signal.SIGXFSZ)] == [bool(wanted), False]


@pytest.mark.skipif(os.getuid() != 0, reason="only root can give a directory to another user")
def test_a_privileged_command_creates_directories_for_the_user_of_its_unit(tmp_path: Path) -> None:
    said = run("echo $(id -u) $USER", owner=("nobody", ""), directories=[(str(tmp_path), "d", 0o700, True)])
    assert said == "0 nobody"
    assert (tmp_path / "d").stat().st_uid == pwd.getpwnam("nobody").pw_uid


@pytest.mark.parametrize(
    ("setup", "report"),
    [
        ({"cwd": "/none"}, "200 /none: No such file"),
        ({"argv": ["/none"]}, "203 No such file"),
        ({"limits": {"CORE": (2, 1)}}, "205 LimitCORE"),
        ({"stdout": ("file", "/none/out")}, "209 /none/out"),
        ({"group": "no-such-group"}, "216 no such group"),
        ({"user": "no-such-user"}, "217 no such user"),
        ({"directories": [("/etc", "passwd", 0o755, True)]}, "233 /etc/passwd"),
    ],
)
def test_a_failed_setup_reports_the_exit_status_of_systemd(setup: dict[str, object], report: str) -> None:
    assert become("true", **setup).stderr.decode().startswith(report)


@pytest.mark.parametrize(("kind", "text"), [("file", "newold"), ("append", "oldoldnew"), ("truncate", "new")])
def test_output_goes_to_a_file(tmp_path: Path, kind: str, text: str) -> None:
    (tmp_path / "out").write_text("oldold")
    run("printf new", stdout=(kind, str(tmp_path / "out")))
    assert (tmp_path / "out").read_text() == text


@pytest.mark.skipif(os.getuid() != 0, reason="only root can be somebody else")
def test_a_user_has_its_variables_and_its_home() -> None:
    user = pwd.getpwnam("daemon")
    said = run("echo $USER $LOGNAME $HOME $SHELL $(pwd -P)", user="daemon", cwd="~")
    assert said.split() == ["daemon", "daemon", user.pw_dir, user.pw_shell, os.path.realpath(user.pw_dir)]


def test_limits_are_written_to_the_control_group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Group, "ROOT", str(tmp_path))
    with pytest.raises(OSError, match="memory_swap_max needs the unified hierarchy"):
        Group("u").make({"memory_swap_max": 0})
    (tmp_path / "cgroup.controllers").touch()
    Group("u").make({"memory_high": 5.0, "memory_swap_max": 0.0, "cpu_weight": 200, "cpu_quota": 0.5})
    written = {path.name: path.read_text() for path in (tmp_path / "u").iterdir()}
    assert written == {"memory.high": "5", "memory.swap.max": "0", "cpu.weight": "200", "cpu.max": "50000 100000"}
