"""Turns the advice that needs an edit of a Compose project into one override file and one command for each."""

from __future__ import annotations

import re
import time
from collections.abc import Collection
from contextlib import suppress
from functools import cached_property

import msgspec
from msgspec.structs import replace

from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import app_rehearsal, app_service, figures
from actors.operator.verbs.app_service import Replica
from fleet.apps.deployed import Deployed
from fleet.apps.invocation import Invocation
from fleet.apps.rehearsals.comparison import Subject
from fleet.apps.rehearsals.records import Purpose
from fleet.apps.replicas import instance_spec
from fleet.compose.context import slug
from fleet.compose.kinds import STACK
from fleet.figures.series import KEPT_S, RECENT_S, Column
from fleet.troubles import overrides
from fleet.troubles.report import Problem, Report
from fleet.troubles.trouble import deploy_again
from fleet.unitfile.spec import UnitSpec

from ..session import ClientSession
from ..units.relay import LOSSES
from .trials import health_check_for

#: The most applications that get an override file in one run.
APPS_MAX = 5
#: Seconds after which no further service is examined.
EXAMINE_S = 60.0
_HEALTH = "no-health-check"
_MEMORY = "no-memory-limit"
_RESTART = "no-restart"
_ALIAS = re.compile(r"^NetworkAlias=(\S+)$", re.MULTILINE)
#: What is assumed of a project whose live release has recorded nothing.
_UNKNOWN = Invocation("compose.override.yaml")


class _Usage(msgspec.Struct):
    step_s: int
    series: dict[str, Column]


def with_edits(session: ClientSession, report: Report) -> Report:
    """Return the report with the edits.  A problem keeps its general advice if the caller may not find out more."""
    findings = [*report.problems, *report.missing]
    ids = {problem.id for problem in findings}
    needs_limits = not ids.isdisjoint((_MEMORY, "no-storage"))  # One deployment is better than two.
    editable = (one for one in findings if one.app and one.id.partition("/")[0] in (_HEALTH, _MEMORY, _RESTART))
    deadline = time.monotonic() + EXAMINE_S
    edited: dict[str, Problem] = {}
    for application in list(dict.fromkeys(problem.app for problem in editable))[:APPS_MAX]:
        with suppress(*LOSSES, ValueError):  # A later version may have written files that this one cannot read.
            deployed = msgspec.convert(session.try_call(app_verbs.DEPLOYED(application)), Deployed | None)
            if deployed is not None:
                override = _Override(session, application, deployed)
                override.examine(ids, needs_limits, deadline)
                edited |= {one.id: override.advise(one) for one in findings if override.solves(one)}
    problems = [edited.get(problem.id, problem) for problem in report.problems]
    return replace(report, problems=problems, missing=[edited.get(one.id, one) for one in report.missing])


class _Override:
    """The override file of one application."""

    def __init__(self, session: ClientSession, application: str, deployed: Deployed) -> None:
        self._session = session
        self._application = application
        self._deployed = deployed
        self._invocation = deployed.invocation or _UNKNOWN
        self._lines: dict[str, list[str]] = {}  # by the service's name in the Compose file
        self._solved: set[str] = set()  # the ids of problems

    def examine(self, ids: Collection[str], needs_limits: bool, deadline: float) -> None:
        """Find the lines for the problems with these ids."""
        for unit, text in self._deployed.texts.items():
            if not unit.endswith(".service") or time.monotonic() > deadline:
                continue
            spec = instance_spec(unit, text)
            if not spec.is_compose_service or spec.container is None or spec.container.is_pod:
                continue
            stem = spec.name.prefix.removeprefix(f"{self._application}-")
            name = next((alias for alias in _ALIAS.findall(text) if slug(alias) == stem), stem)
            if f"{_RESTART}/{unit}" in ids:
                self._add(f"{_RESTART}/{unit}", name, list(overrides.RESTART))
            if needs_limits and not spec.container.memory:
                self._add(_MEMORY, name, self._memory_limit(unit, name, spec))
            if f"{_HEALTH}/{unit}" in ids and not spec.container.pod:  # A pod's ports may be another service's.
                with suppress(*LOSSES):
                    self._add(f"{_HEALTH}/{unit}", name, self._health_check(stem))

    def solves(self, problem: Problem) -> bool:
        """Return whether the file has lines for a problem."""
        return problem.app == self._application and problem.id in self._solved

    def advise(self, problem: Problem) -> Problem:
        """Return a problem with the file as its remedy."""
        application = self._application
        options = ["--rehearse"] if self._can_rehearse else []
        if self._deployed.invocation is None:
            how = "deploy with that file and your usual options"
            fix = " ".join([deploy_again(application), *options])
        else:
            how = "deploy from the project's folder, with your usual variables"
            fix = self._invocation.command(application, *options, with_override=True)
        return replace(
            problem,
            remedy=f"Commit it, and {how}",
            fix=fix,
            edit_file=self._invocation.override,
            edit=overrides.document(self._lines),
        )

    def _add(self, problem_id: str, service: str, lines: list[str]) -> None:
        if lines:
            self._lines.setdefault(service, []).extend(lines)
            self._solved.add(problem_id)

    def _memory_limit(self, unit: str, name: str, spec: UnitSpec) -> list[str]:
        peaks: list[float] = []
        measured_s = 0
        for seconds in (KEPT_S, RECENT_S):  # The series of a whole day lacks the current minute.
            usage = msgspec.convert(self._session.try_call(figures.SERIES(unit, since=time.time() - seconds)), _Usage)
            steps = [peak for peak in usage.series["memory_peak_bytes"] if peak]
            peaks += steps
            whole_steps = len(steps) - 2  # The first and the last may hold a single sample.
            measured_s = max(measured_s, whole_steps * usage.step_s)
        if not peaks:
            return []
        reading = self._deployed.reading
        is_under_deploy = name in self._invocation.with_deploy_limits or (reading is not None and reading.kind == STACK)
        return overrides.memory_limit(max(peaks), measured_s, spec.memory, bool(spec.volumes), is_under_deploy)

    def _health_check(self, service: str) -> list[str]:
        if service not in self._subjects:
            return []
        answer = self._session.try_call(app_service.REPLICAS(self._application, service))
        replicas = msgspec.convert(answer, list[Replica])
        return health_check_for(self._session, self._subjects[service], replicas[0]) if replicas else []

    @cached_property
    def _subjects(self) -> dict[str, Subject]:
        try:
            answer = self._session.try_call(app_rehearsal.SUBJECTS(self._application, compares=True))
        except LOSSES:
            return {}
        return {subject.name: subject for subject in msgspec.convert(answer, list[Subject])}

    @cached_property
    def _can_rehearse(self) -> bool:
        return not self._session.try_fetch(app_rehearsal.OBSTACLES.query(self._application, purpose=Purpose.DRILL))
