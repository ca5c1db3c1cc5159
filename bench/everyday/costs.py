"""The client's CPU time and round trips, for commands that change nothing."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from ..lab import Lab, in_turns, median
from ..table import Row
from . import projects
from .projects import Builder, Project
from .systems import COMMAND_LINE, PACKAGE, PACKAGE_CALLS, Action, Cost, System, Systems, Way, three_systems

#: The title of each action, and its most CPU time relative to Compose's.
_CPU_GOALS = {
    Action.DEPLOY: ("a deployment without changes", 5.0),
    Action.STATUS: ("status", 2.5),
    Action.LOGS: ("logs", 2.5),
    Action.EXEC: ("exec", 2.5),
}
_ROUND_TRIP_GOALS = {Action.DEPLOY: 8}


def commands(lab: Lab) -> list[Row]:
    """A deployment without changes, ``status``, ``logs`` and ``exec``, with few and with many services."""
    systems = lab.shared(three_systems)
    rows: list[Row] = []
    for size, builder in itertools.product(lab.effort.services, Builder):
        project = projects.shop_with_build(size, builder)
        with systems.deployed(project):
            containers = [system.containers() for system in systems]
            for action in _CPU_GOALS if builder is Builder.CLASSIC else [Action.DEPLOY]:  # The others build nothing.
                rows += _rows(lab, systems, action, project)
            for system, before in zip(systems, containers, strict=True):
                if system.containers() != before:
                    raise RuntimeError(f"{system.name} has replaced a container, although nothing has changed")
    return rows


def _rows(lab: Lab, systems: Systems, action: Action, project: Project) -> Iterator[Row]:
    title, goal = _CPU_GOALS[action]
    work = f"{title}, {len(project.services)} services"
    if action is Action.DEPLOY:
        work += f", {project.builder}"
    ways = (COMMAND_LINE, PACKAGE) if action in PACKAGE_CALLS else (COMMAND_LINE,)
    turns = [(systems.compose, COMMAND_LINE), *((one, way) for way in ways for one in (systems.ours, systems.previous))]

    def cpu_s(turn: tuple[System, Way]) -> float:
        system, way = turn
        return system.run(action, project, way).cpu_s

    rounds = in_turns(lab.effort.few, turns, cpu_s)
    compose = rounds[systems.compose, COMMAND_LINE]
    for way in ways:
        ours = rounds[systems.ours, way]
        previous = rounds[systems.previous, way]
        ratio = median([own / other for own, other in zip(ours, compose, strict=True)])
        yield Row(
            f"{work}: CPU time, {way}",
            f"{median(ours):.2f} s",
            f"Compose {median(compose):.2f} s; {systems.previous.name} {median(previous):.2f} s",
            f"{ratio:.2f}x",
            f"<= {goal:g}x",
            ratio <= goal,
            data={"argosy_s": ours, "previous_s": previous, "compose_s": compose},
        )
        yield _round_trips(work, systems, action, project, way._replace(is_distant=True))


def _round_trips(work: str, systems: Systems, action: Action, project: Project, way: Way) -> Row:
    def described(cost: Cost) -> str:
        return f"{cost.round_trips}, {cost.wall_s:.2f} s in all"

    ours = systems.ours.run(action, project, way)
    previous = systems.previous.run(action, project, way)
    row = Row(f"{work}: round trips, {way}", described(ours), f"{systems.previous.name} {described(previous)}")
    if goal := _ROUND_TRIP_GOALS.get(action):
        row.goal = f"<= {goal}"
        row.met = ours.round_trips <= goal
    return row
