"""The rows of the table for fleets that one voter holds."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from tests.previous import python_for

from ..fleets.hollow_apps import Size
from ..lab import FULL, Lab
from ..programs import ROOT, bound, environment
from ..sources import uncompiled_sources
from ..table import Row

#: The figures of each step, by its name.
Run = dict[str, dict[str, float]]

_MEMORY_GOAL_GIB = 6.0
_GROWTH_GOAL = 2.0
_RESTART_GOAL = 0.25
_RESTART_GROWTH_GOAL = 12.0
_GROWING = {"deployment": "one more deployment", "status": "app status", "loss": "placing a lost machine's containers"}
_GOALS_S = {"doctor": 10.0, "alerts": 1.0}


def _run(lab: Lab, size: Size, tree: Path = ROOT, *options: str) -> Run:
    command = [*bound(), python_for(tree), "-m", "bench.held", *map(str, size), *options]
    variables = environment(PYTHONHASHSEED="0", TMPDIR=str(lab.folder), PYTHONPATH=str(tree))
    output = subprocess.run(command, cwd=tree, env=variables, stdout=subprocess.PIPE, text=True, check=True).stdout
    return {step: figures for line in output.splitlines() for step, figures in json.loads(line).items()}


def rows_of(size: Size, small: Run, large: Run) -> list[Row]:
    """Compare the run of a size with one of 10,000 containers."""
    held = f"{size.containers:,} generated containers in {size.applications:,} applications, held by one voter"

    def row(work: str, step: str, figure: str = "cpu_s", unit: str = "s") -> Row:
        ours = large[step][figure]
        theirs = small[step][figure]
        return Row(f"{held}: {work}", f"{ours:.3g} {unit}", f"{theirs:.3g} {unit} among 10,000", f"{ours / theirs:.1f}")

    start = row("start, until it can schedule", "start")
    start.data = {"small": small, "large": large}
    memory = row("memory after all steps", "end", "resident_gib", "GiB")
    memory.goal = f"{_MEMORY_GOAL_GIB:g} GiB"
    memory.met = large["end"]["resident_gib"] <= _MEMORY_GOAL_GIB
    rows = [start, memory]
    for step, work in _GROWING.items():
        growth = row(work, step)
        growth.goal = f"a ratio of {_GROWTH_GOAL:g}"
        growth.met = large[step]["cpu_s"] <= _GROWTH_GOAL * small[step]["cpu_s"]
        rows.append(growth)
    for step, goal_s in _GOALS_S.items():
        figure = "most_s" if step == "alerts" else "cpu_s"
        check = row(step, step, figure)
        check.goal = f"{goal_s:g} s"
        check.met = large[step][figure] <= goal_s
        rows.append(check)
    return rows


def million(lab: Lab) -> list[Row]:
    """A million containers on 10,000 machines. A quick run has a tenth of that."""
    size = Size(1_000, 100_000, 500) if lab.effort.stored < FULL.stored else Size(10_000, 1_000_000, 5_000)
    return rows_of(size, _run(lab, Size(100, 10_000, 50)), _run(lab, size))


def restart(lab: Lab) -> list[Row]:
    """A voter with 100,000 containers, from its start until it has worked. A quick run has a tenth of that."""
    containers = 10_000 if lab.effort.stored < FULL.stored else 99_970
    size = Size(max(40, round(containers / 100)), containers, containers // 5)
    tenth = Size(max(40, size.machines // 10), containers // 10, containers // 50)
    current, previous = uncompiled_sources(lab)
    runs = ((size, current), (size, previous), (tenth, current))
    ours_s, before_s, tenth_s = (_run(lab, *run, "--restart")["restart"]["cpu_s"] for run in runs)
    work = f"{containers:,} generated containers: a voter's start, a deployment and a round of alerts"

    def row(peer: str, theirs_s: float, goal: float) -> Row:
        figures = (f"{ours_s:.1f} s", f"{peer} {theirs_s:.1f} s", f"{ours_s / theirs_s:.2f}x", f"<= {goal:g}x")
        return Row(work, *figures, ours_s <= goal * theirs_s)

    return [row("previous release", before_s, _RESTART_GOAL), row("a tenth of them", tenth_s, _RESTART_GROWTH_GOAL)]
