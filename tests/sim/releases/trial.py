"""Deploys a project on one simulated machine, and releases its new version. Nobody steps in."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.compose.text import UnitText
from kernel.sim import Faults, World

from ..journeys.site import Setting
from ..journeys.site import Site as JourneyCluster
from ..operations.programs import CHECK_S
from ..operations.project import NEW
from ..operations.project import Project as ComposeFile
from ..operations.sites import APP, DATABASE, DATABASE_IMAGE, HOST, IMAGE, ROWS, Service, Site
from ..operations.visitors import Proxy, Request, Result
from .programs import JOB, WEB, WORKER, Programs
from .projects import DEADLINE_S, Holder, Meanwhile, Migrator, Order, Project, Visits, under_compose
from .visitors import Visitors

#: A deadline that saves CPU time. The migration and the interval of the checks shrink with it.
SHORT_DEADLINE_S = 60.0
_MARIADB_IMAGE = "r.test/mariadb:11"
#: The seconds after its deployment at which nothing treats a site as new any more, and the last of them with visitors.
_SETTLED_S = 65.0
_VISITED_S = 20.0
#: The seconds for which a good result must last, and those between two looks at it.
_AFTERMATH_S = 30.0
_LOOK_S = 10.0


class Cluster(JourneyCluster):
    containers_class = Programs
    containers: Programs

    def prepare(self) -> None:
        super().prepare()
        self.proxies["m1"] = Proxy(self.containers, self.world)


class Trial:
    """One release of a project."""

    def __init__(self, project: Project, deadline_s: float, cluster: Cluster, folder: Path) -> None:
        self.project = project
        self.deadline_s = deadline_s
        self.migration_s = project.migration_s(deadline_s)
        self.cluster = cluster
        self.world = cluster.world
        self.programs = cluster.containers
        self.programs.site = _site_of(project)
        self.programs.check_s = CHECK_S * deadline_s / DEADLINE_S
        self.programs.prepare(project, self.migration_s)
        self.visitors: Visitors | None = None
        #: When the release began.
        self.began = 0.0
        self._file = ComposeFile(self.programs.site, folder)

    def set_up(self) -> None:
        for image in (IMAGE, DATABASE_IMAGE, _MARIADB_IMAGE):
            self.cluster.publish(image)
        for definition in self._file.services.values():
            del definition["deploy"]["placement"]
            if "healthcheck" in definition and self.deadline_s != DEADLINE_S:
                definition["healthcheck"]["interval"] = f"{self.programs.check_s:g}s"
        self._deploy("--route", f"{WEB}={HOST},tls=none")
        self.world.run(_SETTLED_S - _VISITED_S)
        if self.project.visits is not Visits.NONE:
            self._admit_visitors()
        self.world.run(_VISITED_S)

    def release(self, is_good: Callable[[], bool]) -> None:
        """Release the new version, and watch until the result has been good for a while, or it is too late for that.

        Only a visitor can tell what a site serves. So even an unvisited one gets some in the end: when the release is
        over, or two deadlines after the migration would have ended under Compose.
        """
        for service in self._file.services.keys() - {DATABASE}:
            self._file.set_variable(service, "VERSION", NEW)
        self.began = self.world.now
        self._deploy("--no-block")
        visited_at = self.began + (0 if self.visitors else self.migration_s + 2 * self.deadline_s)
        too_late = visited_at + self.migration_s + 7 * self.deadline_s + 120
        # A site that stays down is watched for longer, since something might still be tried, or swing.
        is_hopeless = not any(under_compose(self.project))
        aftermath_s = _AFTERMATH_S + (2 * self.deadline_s if is_hopeless else 0)
        good_s = 0.0
        while good_s <= aftermath_s and self.world.now < too_late:
            self.world.run(_LOOK_S)
            is_over = not self.is_releasing()
            if self.visitors is None and (is_over or self.world.now >= visited_at):
                self._admit_visitors()
            is_migrating = any(program.is_migrating for program in self.programs.running())
            good_s = good_s + _LOOK_S if is_over and not is_migrating and is_good() else 0.0

    def is_releasing(self) -> bool:
        return bool(self.cluster.ask("cluster.operations", {})["operations"])

    def releases(self) -> list[dict[str, Any]]:
        return json.loads(self.cluster.run("app", "releases", APP, "--json").output)

    def alerts(self) -> list[dict[str, Any]]:
        problems = json.loads(self.cluster.run("doctor", "--json").output)["problems"]
        return [problem for problem in problems if problem["app"] == APP and problem["is_trouble"]]

    def _admit_visitors(self) -> None:
        self.visitors = Visitors(self.world, self.programs, self.cluster.proxies["m1"])
        if self.project.visits is Visits.PAGES_AND_FILE:
            self.visitors.ask_for_files()

    def _deploy(self, *options: str) -> None:
        self._file.write()
        result = self.cluster.run("app", "deploy", APP, *options, cwd=self._file.folder.parent)
        assert result.exit_code == 0, result.output

    def timeline(self) -> str:
        """Return what has happened since the release began, for a person who examines a failure."""
        events = [event for event in self.programs.events if event[0] >= self.began]
        pages = [page for page in self.visitors.pages if page.began >= self.began] if self.visitors else []
        for text, group in groupby(pages, _describe_page):
            events.append((next(group).began, f"pages {text}"))
        offset = self.cluster.clock.time() - self.world.now
        for release in self.releases()[1:]:
            number = release["release"]
            events.append((release["began"] - offset, f"release {number} begins"))
            if release["ended"]:
                events.append((release["ended"] - offset, f"release {number}: {release['state']} {release['reason']}"))
        lines = [f"{at - self.began:7.1f}  {text}" for at, text in sorted(events, key=lambda event: event[0])]
        return "\n".join(
            [
                f"{self.project}, with a deadline of {self.deadline_s:.0f} s",
                *_without_repeats(lines),
                f"{self.world.now - self.began:7.1f}  the test ends",
                *(f"alert ({alert['severity']}): {alert['summary']}: {alert['reason']}" for alert in self.alerts()),
            ]
        )


def _describe_page(page: Request) -> str:
    if page.result is Result.ANSWERED:
        return "are answered late" if page.waited_s > 2 else "are answered"
    return f"fail: {page.why}"


def _without_repeats(lines: list[str]) -> list[str]:
    """Keep the first two and the last of the lines that differ only in their time, as those of a crash loop do."""
    places: dict[str, list[int]] = {}
    for place, line in enumerate(lines):
        places.setdefault(line[8:], []).append(place)
    kept = {place: lines[place] for same in places.values() for place in same[:2]}
    for same in places.values():
        if len(same) > 2:
            kept[same[-1]] = f"{lines[same[-1]]} ({len(same)} times in all)"
    return [kept[place] for place in sorted(kept)]


def _site_of(project: Project) -> Site:
    database = {DATABASE: {"condition": "service_started"}}
    job = {JOB: {"condition": "service_completed_successfully"}} if project.migrator is Migrator.JOB else {}
    migrator = (job or {WEB: {"condition": "service_started"}}) if project.meanwhile is Meanwhile.DEPEND else {}
    deploy = {"update_config": {"order": "start-first" if project.order is Order.START_FIRST else "stop-first"}}
    if project.holder is Holder.REPLICA:
        deploy["replicas"] = 2
    services = [
        Service(WEB, 80, calls=DATABASE, has_check=True, keys={"depends_on": database | job, "deploy": deploy}),
        Service(WORKER, has_check=project.meanwhile is Meanwhile.FAIL_CHECK, keys={"depends_on": database | migrator}),
    ]
    if project.engines[0] == "postgres":
        services.append(Service(DATABASE, 5432, keys={"volumes": [f"rows:{ROWS}"]}))
    else:
        services.append(Service(DATABASE, 3306, keys={"image": _MARIADB_IMAGE, "volumes": ["rows:/var/lib/mysql"]}))
    if job:
        services.append(Service(JOB, is_job=True, restarts=False, start_s=0, keys={"depends_on": database}))
    return Site(project.name, tuple(services), main=WEB)


def _shorten_deadline(patch: pytest.MonkeyPatch, deadline_s: float) -> None:
    """Write a deadline into each unit's ``Update=``. A Compose file can only ask for a longer one."""
    add = UnitText.add

    def add_with_deadline(text: UnitText, origin: str, key: str, *values: str | int) -> None:
        if key == "X-Argosy.Update":
            values = (", ".join(filter(None, [*values, f"deadline {deadline_s:g}s"])),)
        add(text, origin, key, *values)

    patch.setattr(UnitText, "add", add_with_deadline)


@contextmanager
def open_trial(project: Project, folder: Path, deadline_s: float = DEADLINE_S) -> Iterator[Trial]:
    """Yield a trial whose old version is serving."""
    with pytest.MonkeyPatch.context() as patch, World(1, Faults()) as world:
        if deadline_s != DEADLINE_S:
            _shorten_deadline(patch, deadline_s)
        trial = Trial(project, deadline_s, Cluster(world, folder, Setting(1), patch, lost=None), folder)
        trial.set_up()
        yield trial
