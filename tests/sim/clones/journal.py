"""Logs for simulated containers.  Each start prints a line, which outlives its unit as on a real machine."""

from __future__ import annotations

import re
from fnmatch import fnmatch

import pytest

from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import LogLine, LogPage

from ..ports.processes import SimHandle, SimProcesses


def keep_logs(patch: pytest.MonkeyPatch) -> None:
    """From now on a container prints the value of its variable ``SAYS``, which is the same on all machines."""
    logs: dict[str, list[LogLine]] = {}
    run = SimHandle.run

    def run_and_print(handle, step, command) -> None:
        run(handle, step, command)
        if isinstance(command, ContainerRun) and (said := re.search(r"SAYS=(\w+)", str(command.create))):
            logs.setdefault(handle._unit, []).append(LogLine(handle._owner.machine.wall(), said[1]))

    def read_log(port, unit, lines, after, since, done) -> None:
        found = [line for line in logs.get(unit, ()) if line.time >= since]
        port.machine.later(0.001, lambda: done(LogPage("end", found)))

    def find_logs(port, patterns, done) -> None:
        found = [unit for unit in logs if any(fnmatch(unit, pattern) for pattern in patterns)]
        port.machine.later(0.001, lambda: done(found))

    patch.setattr(SimHandle, "run", run_and_print)
    patch.setattr(SimProcesses, "read_log", read_log)
    patch.setattr(SimProcesses, "find_logs", find_logs)
