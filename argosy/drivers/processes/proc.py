"""Reads the process tree of a unit from /proc."""

from __future__ import annotations

import json
import os
from pathlib import Path

from argosy_core.rules.workloads import RunningProcess

from ..machine.processes import children_by_parent, descendants, is_in_container, start_time, stat_fields

#: Processes of one unit that are shown, and characters of one command line.
PROCESSES_MAX = 200
COMMAND_CHARS_MAX = 300
_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


def tree_of(folder: Path, container: str, pid: int) -> list[RunningProcess]:
    """The processes of a unit, each after its parent.

    ``folder`` is the unit's directory, which names its shim.  For a container, ``container`` is its id and ``pid``
    its first process.
    """
    children = children_by_parent()
    if container:
        return _rows([pid] if is_in_container(pid, container) else [], children)  # a remote engine has other processes
    return _rows(children.get(shim_of(folder), []), children)


def tree_among(pids: list[int]) -> list[RunningProcess]:
    """These processes, each after its parent."""
    children = children_by_parent()
    inner = {child for pid in pids for child in children.get(pid, ())}
    return _rows([pid for pid in pids if pid not in inner], children)


def _rows(first: list[int], children: dict[int, list[int]]) -> list[RunningProcess]:
    rows: list[RunningProcess] = []
    stack = [(pid, 0) for pid in sorted(first, reverse=True)]
    while stack and len(rows) < PROCESSES_MAX:
        pid, depth = stack.pop()
        row = _row(pid, depth)
        if row is not None:
            rows.append(row)
            stack += [(child, depth + 1) for child in sorted(children.get(pid, ()), reverse=True)]
    return rows


def processes_of(folder: Path, container: str, pid: int) -> list[int] | None:
    """Ids of all processes of a unit, with the arguments of :func:`tree_of`; None if they are unknown."""
    if container:
        return [pid, *descendants(pid)] if is_in_container(pid, container) else None
    shim = shim_of(folder)
    return descendants(shim) if shim > 0 else None


def shim_of(folder: Path) -> int:
    """The process id of a unit's shim; -1 if there is none."""
    try:
        shim = json.loads((folder / "state.json").read_text())["shim"]
        return int(shim["pid"]) if start_time(shim["pid"]) == shim["start"] else -1
    except OSError, ValueError, KeyError, TypeError:
        return -1


def forked_steps(folder: Path) -> set[str]:
    """The steps for which a unit's shim has a process, even if that hangs before its program starts."""
    try:
        return {process["step"] for process in json.loads((folder / "state.json").read_text())["processes"].values()}
    except OSError, ValueError, KeyError, TypeError:
        return set()


def _row(pid: int, depth: int) -> RunningProcess | None:
    fields = stat_fields(pid)
    if not fields:
        return None
    try:
        argv = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        name = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    except OSError:
        return None
    command = b" ".join(argv).decode("utf-8", "replace").strip() or f"[{name}]"
    memory = int(fields[21]) * _PAGE_BYTES
    cpu_s = round((int(fields[11]) + int(fields[12])) / _TICKS, 2)
    return RunningProcess(pid, depth, command[:COMMAND_CHARS_MAX], memory, cpu_s)
