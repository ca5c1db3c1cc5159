"""The client with what differs on macOS: Python lacks some names, and tar adds files."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from argosy.cli.files import imports

from ...mock_session import mock_session
from ...test_tidy import ROOT

WITHOUT_LINUX = """
import importlib, re, sys
for module, pattern in {
    "_signal": "SIG(RTM..|PWR|STKFLT|POLL|CLD)$|pidfd",
    "_socket": "SOCK_CLOEXEC|SOCK_NONBLOCK|SO_PEERCRED|SO_MARK|TCP_KEEPIDLE|TCP_USER_TIMEOUT|AF_NETLINK|AF_PACKET",
    "os": "O_PATH|O_TMPFILE|O_DIRECT$|pidfd|memfd|eventfd|splice|pipe2|fdatasync|sched_.etaff|.*xattr|posix_fa",
    "select": "epoll|EPOLL",
    "time": "CLOCK_BOOTTIME",
    "fcntl": "F_.ETPIPE_SZ",
}.items():
    for name in filter(re.compile(pattern).match, dir(importlib.import_module(module))):
        delattr(sys.modules[module], name)
assert not {"signal", "socket"} & sys.modules.keys()
"""


def run(code: str) -> list[str]:
    return subprocess.check_output([sys.executable, "-c", WITHOUT_LINUX + code], cwd=ROOT, text=True).split()


def test_every_command_loads() -> None:
    code = """
from argosy.cli.main import COMMANDS
for load in COMMANDS.values():
    print(load().name)
"""
    assert {"app", "console", "machine"} <= set(run(code))


def test_files_may_name_the_signals_of_linux() -> None:
    code = """
from argosy_core.rules.unitfile.container.values import stop_signal
from argosy_core.rules.unitfile.directives.values import exit_status, signal_number
print(stop_signal("SIGRTMIN+3"), signal_number("RTMAX-1"), signal_number("SIGPWR"), exit_status("PWR"))
"""
    assert run(code) == ["37", "63", "30", "SIGPWR"]


def test_tar_is_told_to_add_no_apple_double_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tar := tmp_path / "tar").write_text('#!/bin/sh\necho "disabled=$COPYFILE_DISABLE"\n')
    tar.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    session = mock_session(timeout=1.0, **{"try_call.return_value": "ticket"})
    imports._send(session, "import", tmp_path)
    assert "disabled=1" in str(session.try_call.call_args_list)
