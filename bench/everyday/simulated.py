"""What a release, a rollback and a restart wait for if containers take no time: the simulator's virtual seconds."""

from __future__ import annotations

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests import docker_compose
from tests.previous import python_for, version_of

from ..lab import Lab
from ..programs import ROOT, bound, environment
from ..sources import uncompiled_sources
from ..table import Row
from . import projects

_RELEASE_GOAL_S, _ROLLBACK_GOAL_S, _RESTART_GOAL_S = 20, 8, 15
_CHILD = Path(__file__).with_name("simulated_child.py")


def _seconds(steps: list[object], source: Path) -> list[float]:
    command = [*bound(), python_for(source), "-P", str(_CHILD), json.dumps(steps)]
    search_path = f"{source}{os.pathsep}{ROOT}"  # This version's simulator is not among its packages.
    own = {"PYTHONPATH": search_path, "PYTHONHASHSEED": "0", "ARGOSY_COMPOSE": str(docker_compose.program())}
    done = subprocess.run(command, env=environment(**own), capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"the simulation of {version_of(source)} has failed: {done.stderr[-1000:]}")
    return json.loads(done.stdout)


def _rows(lab: Lab, project: projects.Project, *cases: tuple[str, object, int]) -> list[Row]:
    """Deploy a project with both versions, and take further steps. A case is a title, a step and its goal."""
    sources = uncompiled_sources(lab)
    steps = [project.services_of(1), *(step for _, step, _ in cases)]
    with ThreadPoolExecutor(len(sources)) as threads:
        ours, theirs = threads.map(partial(_seconds, steps), sources)
    return [
        Row(
            f"simulated: waiting in {title}",
            f"{own_s:.1f} s",
            f"Argosy {version_of(sources[1])} {other_s:.1f} s",
            f"{own_s / other_s:.2f}x",
            f"<= {goal_s} s",
            own_s <= goal_s,
        )
        for (title, _, goal_s), own_s, other_s in zip(cases, ours[1:], theirs[1:], strict=True)
    ]


def chain(lab: Lab) -> list[Row]:
    """The waiting in a release and in a rollback of a chain of four, in the simulator."""
    project = projects.chain()
    release = ("a release, chain of four", project.services_of(2), _RELEASE_GOAL_S)
    rollback = ("a rollback, chain of four", "rollback", _ROLLBACK_GOAL_S)
    return _rows(lab, project, release, rollback)


def restart(lab: Lab) -> list[Row]:
    """The waiting in a restart of few and of many services, in the simulator."""
    rows = []
    for size in lab.effort.services:
        rows += _rows(lab, projects.shop(size), (f"a restart, {size} services", "restart", _RESTART_GOAL_S))
    return rows
