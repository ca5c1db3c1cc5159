"""Finds the processes of this machine in /proc and in control groups, and signals them.

Shims and fences use it, so it needs only the standard library.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable

#: Indexes into :func:`stat_fields`.
_STATE = 0
_PARENT = 1
_THREADS = 17
_START_TIME = 19


def stat_fields(pid: int) -> list[bytes]:
    """The fields of /proc/PID/stat after the command name (proc_pid_stat(5)); empty if there is no such process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b")")[2].split()
    except OSError:
        return []


def start_time(pid: int) -> str:
    """The kernel's start time of a process, which with boot id and pid identifies it; empty if it does not exist."""
    fields = stat_fields(pid)
    return fields[_START_TIME].decode() if fields else ""


def is_same_process(pid: int, start: str) -> bool:
    """Whether the process with this start time still has its id; False if the start time is unknown."""
    return bool(start) and start_time(pid) == start


def has_ended(pid: int, start: str) -> bool:
    """Whether the process with this start time is gone, or is a zombie without running threads."""
    fields = stat_fields(pid)
    if not fields or fields[_START_TIME].decode() != start:
        return True
    return fields[_STATE] == b"Z" and fields[_THREADS] == b"1"


def is_stopped(pid: int) -> bool:
    """Whether a process is stopped by a signal or by a debugger."""
    fields = stat_fields(pid)
    return bool(fields) and fields[_STATE] in (b"T", b"t")


def is_in_container(pid: int, container: str) -> bool:
    """Whether a process belongs to the container with this id.  A remote engine reports ids of another machine."""
    try:
        with open(f"/proc/{pid}/cgroup") as file:
            return container in file.read()
    except OSError:
        return False


def visible_start(pid: int, container: str) -> str:
    """The start time of a container's first process; empty if that process is not visible here."""
    return start_time(pid) if is_in_container(pid, container) else ""


def parent_of(pid: int) -> int:
    """The id of the parent; 0 if the process does not exist."""
    fields = stat_fields(pid)
    return int(fields[_PARENT]) if fields else 0


def children_by_parent() -> dict[int, list[int]]:
    """All processes of the machine, by the id of their parent."""
    children: dict[int, list[int]] = {}
    for name in os.listdir("/proc"):
        if name.isdigit():
            children.setdefault(parent_of(int(name)), []).append(int(name))
    return children


def descendants(root: int) -> list[int]:
    """All processes below ``root``."""
    children = children_by_parent()
    found: list[int] = []
    queue = [root]
    while queue:
        for child in children.get(queue.pop(), ()):
            found.append(child)
            queue.append(child)
    return found


def members(group: str | os.PathLike[str]) -> list[int]:
    """All processes in a control group and below it."""
    found: list[int] = []
    for folder, _, _ in os.walk(group):
        try:
            with open(f"{folder}/cgroup.procs") as file:
                found += map(int, file)
        except OSError:
            continue  # it has just been removed
    return found


def send_signal(pids: list[int], number: int) -> None:
    """Signal processes, or with negative ids their groups.  As in systemd, SIGCONT follows to wake stopped ones."""
    for pid in pids:
        try:
            os.kill(pid, number)
            if number not in (signal.SIGKILL, signal.SIGCONT):
                os.kill(pid, signal.SIGCONT)
        except OSError:
            pass  # it has just exited


def kill_all(find: Callable[[], Iterable[int]]) -> None:
    """Send SIGKILL to the processes that ``find`` returns, until it returns no new one, since they may fork meanwhile.

    A process that waits for a device ends only when that answers, but it runs no further instruction.  Raises
    ``PermissionError`` if one cannot be killed.
    """
    killed: set[int] = set()
    while new := set(find()) - killed:
        for pid in new:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        killed |= new
