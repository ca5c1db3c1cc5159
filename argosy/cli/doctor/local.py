"""The machines of ``argosy up`` are processes: other commands than on real machines bring them back."""

from __future__ import annotations

import os
from pathlib import Path

from msgspec.structs import replace

from argosy_core.rules.troubles.report import Problem, Report
from argosy_core.rules.troubles.trouble import Kind, argosy

from ..provision import local_cluster
from ..session import default_dir
from .examination import UNREACHABLE

#: The ids of problems that end when all machines run, and the beginnings of those that one machine ends.
_OF_ALL = (Kind.NO_QUORUM, "quorum-margin", UNREACHABLE)
_OF_ONE = (f"{Kind.MACHINE_LOST}/", f"{UNREACHABLE}/", f"{Kind.UNIT_UNPLACED}/")


def adapted(report: Report, context: Path) -> Report:
    """The report with the commands for a local cluster, if the context file is that of one."""
    folder = context.resolve().parent
    if not (cluster := local_cluster.cluster_of(folder)) or report.cluster not in ("", cluster):
        return report
    where = () if folder == Path(default_dir()).resolve() else ("--dir", os.fspath(folder))
    fixes = {
        home.name: argosy("local", verb, home.name, *where)
        for home in local_cluster.homes(folder)
        if (verb := _verb(home))
    }
    return replace(report, problems=[_adapted(problem, fixes) for problem in report.problems])


def _verb(home: Path) -> str:
    """What makes a machine run; empty if it does."""
    pid = local_cluster.host_pid(home)
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return "boot"
    return "resume" if state == "T" else ""


def _adapted(problem: Problem, fixes: dict[str, str]) -> Problem:
    names = list(fixes) if problem.id in _OF_ALL else [problem.machine] if problem.id.startswith(_OF_ONE) else []
    if not (down := [name for name in names if name in fixes]):
        return problem
    return replace(problem, remedy=f"Start {', '.join(down)}", fix=" && ".join(fixes[name] for name in down), fix_on="")
