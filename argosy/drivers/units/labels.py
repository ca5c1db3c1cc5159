"""How the processes and the files of a unit are recognised on a machine."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

#: Variables in the environment of every process below a machine's directory, and of every process of a unit.
DIRECTORY_VARIABLE = "ARGOSY_HOST_DIR"
UNIT_VARIABLE = "ARGOSY_UNIT"


def folder_name(unit: str) -> str:
    """The name of a unit's directory (a unit name has no slash, but may have a backslash)."""
    return unit.replace("\\", "_x5c_")


def unit_name(folder: str) -> str:
    """The reverse of :func:`folder_name`."""
    return folder.replace("_x5c_", "\\")


def kill_marked(directory: str, unit: str = "", rounds: int = 50, also: str = "") -> int:
    """SIGKILL all processes of a machine's directory, or only those of one unit; returns how many there were.

    ``also``: a further ``NAME=value`` that they must have.  Repeated until none is found, because a process may fork
    while others are killed.
    """
    wanted = {f"{DIRECTORY_VARIABLE}={directory}".encode()}
    if unit:
        wanted.add(f"{UNIT_VARIABLE}={unit}".encode())
    if also:
        wanted.add(also.encode())
    killed = 0
    for _ in range(rounds):
        found = sum(_kill(int(name), wanted) for name in os.listdir("/proc") if name.isdigit())
        if not found:
            break
        killed += found
        time.sleep(0.01)
    return killed


def _kill(pid: int, wanted: set[bytes]) -> bool:
    """Kill a process if it has these variables; returns whether it was alive."""
    try:
        if pid == os.getpid() or not wanted <= set(Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")):
            return False
        os.kill(pid, signal.SIGKILL)
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError, IndexError:
        return False
