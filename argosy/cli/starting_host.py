"""Lets a command wait for this machine's host while that is starting."""

from __future__ import annotations

import fcntl
import socket
import time
from pathlib import Path
lazy import subprocess

from transport.local import MACHINE_SOCKET, short_path

_DATA_DIRECTORY = Path("/var/lib/argosy")
#: It exists on a machine that systemd runs, see sd_booted(3).
_SYSTEMD = Path("/run/systemd/system")
#: The most seconds that a command waits, and between two looks.
WAIT_S = 60.0
_LOOK_S = 0.2
_SYSTEMCTL_S = 5.0


def await_host(path: Path, seconds: float) -> None:
    """Return when a Unix socket accepts connections, when no host is about to open it, or after ``seconds``."""
    deadline = time.monotonic() + min(seconds, WAIT_S)
    while _is_closed(path) and _has_host(path) and time.monotonic() < deadline:
        time.sleep(_LOOK_S)


def _is_closed(path: Path) -> bool:
    try:
        with short_path(path) as address, socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            probe.connect(address)
    except OSError as error:  # No waiting helps a user who may not connect.
        return isinstance(error, FileNotFoundError | ConnectionRefusedError)
    return False


def _has_host(path: Path) -> bool:
    """A host locks its data directory, but only once it has loaded its code."""
    folder = _DATA_DIRECTORY if path == MACHINE_SOCKET else path.parent
    return _is_locked(folder) or (folder == _DATA_DIRECTORY and _is_service_new())


def _is_locked(folder: Path) -> bool:
    try:
        with (folder / "lock").open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _is_service_new() -> bool:
    """Return whether systemd has just started the host, or is restarting one that has ended in order."""
    if not _SYSTEMD.exists():
        return False
    command = ["systemctl", "show", "argosy.service", "--property=SubState,Result,ExecMainStartTimestampMonotonic"]
    try:
        shown = subprocess.run(command, capture_output=True, text=True, timeout=_SYSTEMCTL_S, check=True).stdout
    except OSError, subprocess.SubprocessError:
        return False
    match dict(line.partition("=")[::2] for line in shown.splitlines()):
        case {"SubState": "running", "ExecMainStartTimestampMonotonic": microseconds}:
            return time.monotonic() - int(microseconds) / 1e6 < WAIT_S
        case {"SubState": "start-pre" | "start" | "auto-restart", "Result": "success"}:
            return True
    return False
