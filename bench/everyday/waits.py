"""The wall time of releases, rollbacks, restarts and builds on a real engine, and what visitors notice meanwhile."""

from __future__ import annotations

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from functools import partial

from ..deploy.daily.visitors import Experience, Visitors
from ..lab import Lab, in_turns, median
from ..table import Row
from . import projects
from .projects import Builder, Project
from .systems import COMMAND_LINE, DISTANT, PACKAGE, Action, System, Systems, Way, three_systems

_WAYS = (COMMAND_LINE, PACKAGE, DISTANT)
_IMAGES = 10
#: The most time for the builds, relative to Compose's.
_BUILD_GOAL = 1.3


@dataclass(frozen=True, slots=True)
class _Visited:
    """One command under visitors."""

    seconds: float
    #: By what their page needs.
    experiences: dict[str, Experience]

    def __str__(self) -> str:
        failed = (f"{len(one.failures)} of {one.requests} to {page}" for page, one in self.experiences.items())
        longest_s = max(one.longest_wait_s for one in self.experiences.values())
        return f"{self.seconds:.1f} s (failed: {', '.join(failed)}; longest wait {longest_s:.1f} s)"


def _visited(system: System, action: Action, project: Project, way: Way = COMMAND_LINE) -> _Visited:
    with ExitStack() as stack:
        visitors = {
            page: stack.enter_context(Visitors(partial(system.visit, project, path)))
            for page, path in projects.PAGES.items()
        }
        cost = system.run(action, project, way)
        system.await_answer(project)
    return _Visited(cost.wall_s, {page: one.experience() for page, one in visitors.items()})


def _visited_row(work: str, systems: Systems, ours: _Visited, previous: _Visited, compose: _Visited) -> Row:
    spared = [page for page, one in previous.experiences.items() if not one.failures]
    new_failures = [failure for page in spared for failure in ours.experiences[page].failures]
    return Row(
        work,
        str(ours),
        f"{systems.previous.name} {previous}; Compose {compose}",
        f"{ours.seconds / previous.seconds:.2f}x",
        f"no page fails that does not with {systems.previous.name}",
        not new_failures,
        note="; ".join(new_failures[:3]),
        data={"argosy": asdict(ours), "previous": asdict(previous), "compose": asdict(compose)},
    )


def _there_and_back(system: System, project: Project, edition: int, way: Way = COMMAND_LINE) -> dict[str, _Visited]:
    """Release an edition, and return to the first."""
    system.write(project, edition)
    release = _visited(system, Action.DEPLOY, project, way)
    system.write(project, 1)
    rollback = _visited(system, Action.ROLLBACK, project, way)
    system.run(Action.DEPLOY, project)  # This changes nothing, but awaits the rollback's monitoring.
    return {"release": release, "rollback": rollback}


def chain(lab: Lab) -> list[Row]:
    """A release and a rollback of a chain of four, under visitors. The previous release waits at the same time."""
    systems = lab.shared(three_systems)
    project = projects.chain()
    with systems.deployed(project), ThreadPoolExecutor(1) as thread:
        compose = _there_and_back(systems.compose, project, 2)
        previous = thread.submit(_there_and_back, systems.previous, project, 2)
        ours = {way: _there_and_back(systems.ours, project, edition, way) for edition, way in enumerate(_WAYS, 2)}
    return [
        _visited_row(f"a {kind}, chain of four: {way}", systems, ours[way][kind], previous.result()[kind], theirs)
        for kind, theirs in compose.items()
        for way in _WAYS
    ]


def restart(lab: Lab) -> list[Row]:
    """A restart of few and of many services, under visitors. It keeps the processors busy, so systems take turns."""
    systems = lab.shared(three_systems)
    rows = []
    for size in lab.effort.services:
        project = projects.shop(size)
        with systems.deployed(project):
            ours = {way: _visited(systems.ours, Action.RESTART, project, way) for way in _WAYS}
            previous = _visited(systems.previous, Action.RESTART, project)
            compose = _visited(systems.compose, Action.RESTART, project)
        rows += [
            _visited_row(f"a restart, {size} services: {way}", systems, ours[way], previous, compose) for way in ours
        ]
    return rows


def builds(lab: Lab) -> list[Row]:
    """Ten images whose builds mostly wait. Argosy also sends them to its server."""
    return [row for builder in Builder for row in _builds_with(lab, builder)]


def _builds_with(lab: Lab, builder: Builder) -> list[Row]:
    systems = lab.shared(three_systems)
    project = projects.slow_images(_IMAGES, builder)
    editions = itertools.count(1)

    def seconds(system: System, way: Way = COMMAND_LINE) -> float:
        system.write(project, next(editions))
        return system.run(Action.BUILD, project, way).wall_s

    measures = {str(way): partial(seconds, systems.ours, way) for way in (COMMAND_LINE, DISTANT)}
    measures["Compose"] = partial(seconds, systems.compose)
    with ThreadPoolExecutor(1) as thread:
        previous = thread.submit(seconds, systems.previous)
        rounds = in_turns(lab.effort.edits, measures, lambda name: measures[name]())
    compose_rounds = rounds.pop("Compose")
    compose_s = median(compose_rounds)
    return [
        Row(
            f"{_IMAGES} images that each build for {projects.BUILD_S} s, {builder}: {way}",
            f"{median(own):.1f} s",
            f"Compose {compose_s:.1f} s; {systems.previous.name} {previous.result():.1f} s",
            f"{median(own) / compose_s:.2f}x",
            f"<= {_BUILD_GOAL:g}x",
            median(own) <= _BUILD_GOAL * compose_s,
            data={"argosy_s": own, "compose_s": compose_rounds},
        )
        for way, own in rounds.items()
    ]
