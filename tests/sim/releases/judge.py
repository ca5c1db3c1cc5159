"""Compares the end of a release with Compose's, and checks that Argosy has kept its gains over Compose."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from ..operations.project import NEW, OLD
from ..operations.sites import DATABASE
from ..operations.visitors import Result
from .programs import BOOT_S, WEB, WORKER, Program
from .projects import DEADLINE_S, Afterwards, Holder, Migrator, Order, Project, Worker, under_compose
from .trial import Trial, open_trial

#: The seconds between the first restarts of a program on average, and those of one that has been exiting for a while.
_FIRST_PAUSES_S = 1.0
_LONGEST_PAUSE_S = 10.0
#: The seconds that Argosy may take to notice that a time has passed, and to stop a container.
_REACTION_S = 10.0
#: The seconds after which the end of a migration can be told from a pause between two of its steps.
_SILENCE_S = 25.0
#: The last pages, all of which a site that serves has answered.
_PAGES = 5


class Verdict(NamedTuple):
    #: The rules that the release has broken. Each begins with a word for its kind.
    violations: list[str]
    summary: str
    timeline: str


def judge_release(project: Project, folder: Path, deadline_s: float = DEADLINE_S, is_verbose: bool = False) -> Verdict:
    """Release a project in the simulator. The verdict has a timeline if it is bad, or on request."""
    with open_trial(project, folder, deadline_s) as trial:
        judge = Judge(trial)
        trial.release(is_good=lambda: not any(judge.wrong_ending()))
        violations = judge.violations()
        return Verdict(violations, judge.summary(), trial.timeline() if violations or is_verbose else "")


class Judge:
    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._project = trial.project
        self._programs = trial.programs
        self._compose = under_compose(trial.project)
        self._old_webs = trial.programs.running(WEB)

    def violations(self) -> list[str]:
        cuts = (f"cut: {damage}" for damage in self._programs.damage[:1])
        endings = [*self.wrong_ending(), *self._missing_alert()]
        return [*endings, *cuts, *self._late_rollback(), *self._needless_stops(), *self._swings()]

    def summary(self) -> str:
        served = next((f"version {version}" for version in (NEW, OLD) if self._serves(version)), "no whole version")
        given_up_at = self._given_up_at()
        given_up = f", given up at {given_up_at - self._trial.began:.0f} s" if given_up_at else ""
        return f"serves {served}{given_up}"

    def wrong_ending(self) -> Iterator[str]:
        if self._compose.serves_new_version:
            if not self._serves(NEW) or self._project.migrates != self._programs.database.is_migrated:
                yield f"worse: Compose serves the new version, but {self._state()}"
            elif self._trial.is_releasing():
                yield "unfinished: the new version serves, but its release does not end"
        elif self._compose.old_version_can_start or not self._programs.database.has_new_data:
            if not self._serves(OLD):
                yield f"down: the old version could serve, but {self._state()}"

    def _missing_alert(self) -> Iterator[str]:
        """A broken version raises an alert, and that is critical while the site is down."""
        if not self._compose.serves_new_version:
            severities = {alert["severity"] for alert in self._trial.alerts()}
            if not severities or not (self._answers() or "critical" in severities):
                yield f"silent: there is no fitting alert, although {self._state()}"

    def _serves(self, version: str) -> bool:
        """Return whether the pages are answered, and every container is up and has this version."""
        webs = self._programs.running(WEB)
        workers = self._programs.running(WORKER)
        is_complete = len(webs) == len(self._old_webs) and len(workers) == 1
        return is_complete and all(one.is_up and one.version == version for one in webs + workers) and self._answers()

    def _answers(self) -> bool:
        visitors = self._trial.visitors
        pages = visitors.requests[-_PAGES - 1 : -1] if visitors is not None else []
        return len(pages) == _PAGES and all(page.result is Result.ANSWERED for page in pages)

    def _state(self) -> str:
        running = (one for one in self._programs.running() if one.service.name != DATABASE)
        names = [f"{one.service.name} {one.version} is {'up' if one.is_up else 'not up'}" for one in running]
        return ", ".join([f"pages {'are answered' if self._answers() else 'fail'}", *names])

    def _starts(self, service: str, version: str) -> list[Program]:
        return [one for one in self._programs.all if one.service.name == service and one.version == version]

    def _given_up_at(self) -> float:
        """Return when the broken ``web`` was first stopped for the old one, or 0. It may have been put back later."""
        if self._project.afterwards is Afterwards.WORKS or not (new := self._starts(WEB, NEW)):
            return 0.0
        old_starts = [one.began for one in self._starts(WEB, OLD) if one.began > new[0].began]
        stops = [one.ended for one in new if not one.has_exited and not one.is_alive]
        return min([*old_starts, *stops, min(new[-1].ended, self._trial.world.now)])

    def _late_rollback(self) -> Iterator[str]:
        """A broken version is given up by the time that ``_rollback_due`` allows for its exits or its deadlines."""
        if given_up_at := self._given_up_at():
            due = self._rollback_due() + _REACTION_S
            if given_up_at > due:
                began = self._trial.began
                yield f"late: the broken version runs until {given_up_at - began:.0f} s, instead of {due - began:.0f} s"

    def _rollback_due(self) -> float:
        project = self._project
        deadline_s = self._trial.deadline_s
        began = self._starts(WEB, NEW)[0].began
        counts_from = max(began, self._migration_over_at())
        deadlines = 3 if project.order is Order.START_FIRST else 1
        if project.afterwards is Afterwards.EXITS:
            due = counts_from + self._exits_s(has_exited_before=counts_from > began)
        elif project.migrator is Migrator.WEB:
            due = max(began + deadlines * deadline_s, counts_from + deadline_s)
        else:
            due = counts_from + deadlines * deadline_s
        jobs_began = min((worker.ready_at for worker in self._starts(WORKER, NEW)), default=math.inf)
        if project.migrates and project.worker is Worker.BUSY and jobs_began < math.inf:
            due = max(due, jobs_began + 3 * deadline_s)  # After a change of the schema, jobs look like a backfill.
        return due

    def _migration_over_at(self) -> float:
        """Return when it has become evident that nothing migrates, or 0 if nothing has."""
        database = self._programs.database
        if database.is_migrated:
            return self._programs.migrated_at + _SILENCE_S
        return self._trial.world.now if database.migrator is not None else 0.0

    def _exits_s(self, has_exited_before: bool) -> float:
        """Return the seconds until the second exit if visitors wait for it, and otherwise until the fifth restart."""
        is_awaited = self._project.order is Order.STOP_FIRST and self._project.holder is not Holder.REPLICA
        return (2 if is_awaited else 6) * (BOOT_S + (_LONGEST_PAUSE_S if has_exited_before else _FIRST_PAUSES_S))

    def _needless_stops(self) -> Iterator[str]:
        """The database keeps running. So does an old ``web`` that may, unless a lock keeps its pages waiting."""
        project = self._project
        if not self._starts(DATABASE, OLD)[0].is_alive:
            yield "stop: the database was stopped"
        if project.holder is not Holder.NOBODY:
            return
        stopped_at = min(one.ended for one in self._old_webs)
        if project.order is Order.START_FIRST:
            if stopped_at < min((one.ready_at for one in self._starts(WEB, NEW)), default=math.inf):
                yield "stop: the old web was stopped before a new one was up, although it answered"
        elif project.migrator is Migrator.JOB and stopped_at < self._programs.migrated_at:
            yield "stop: the old web was stopped during the job, although it answered"

    def _swings(self) -> Iterator[str]:
        """The new version may be taken back, and be put back once."""
        versions = defaultdict(list)
        for program in self._programs.all:
            versions[program.shim.unit].append(program.version)
        for unit, started in versions.items():
            if len(changes := [version for version, _ in groupby(started)]) > 4:
                yield f"swing: {unit} has run the versions {' '.join(changes)}"
        if (count := len(self._trial.releases())) > 4:
            yield f"swing: there are {count} releases"
