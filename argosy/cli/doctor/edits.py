"""Turns the advice that needs an edit of a Compose project into one override file and one command for each."""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from functools import cached_property

import msgspec
from msgspec.structs import replace

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import rehearsal
from actors.operator.verbs.apps import service as app_service
from actors.operator.verbs.apps.service import Replica
from actors.operator.verbs.monitoring import figures
from argosy_core.rules import memory_settings
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.invocation import Invocation
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.apps.rehearsals.records import Purpose
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.apps.service_names import ServiceNames, stem_of
from argosy_core.rules.compose.kinds import STACK
from argosy_core.rules.figures.series import KEPT_S, RECENT_S, Column
from argosy_core.rules.troubles.applications import overrides
from argosy_core.rules.troubles.report import Problem, Report, some
from argosy_core.rules.troubles.trouble import argosy, deploy_again
from argosy_core.rules.unitfile.container.section import ContainerSpec
from argosy_core.rules.unitfile.spec import UnitSpec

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
_WEAK = "weak-health-check"
_LOW = "low-memory-limit"
_EDITABLE = (_HEALTH, _MEMORY, _RESTART, _WEAK, _LOW)
#: What is assumed of a project whose live release has recorded nothing.
_UNKNOWN = Invocation("compose.override.yaml")


class _Usage(msgspec.Struct):
    step_s: int
    series: dict[str, Column]


def with_edits(session: ClientSession, report: Report) -> Report:
    """Return the report with the edits.  A problem keeps its general advice if the caller may not find out more."""
    findings = report.findings
    ids = {problem.id for problem in findings}
    needs_limits = not ids.isdisjoint((_MEMORY, "no-storage"))  # One deployment is better than two.
    editable = [finding for finding in findings if finding.id.partition("/")[0] in _EDITABLE]
    editable.sort(key=lambda finding: finding.id == _MEMORY)  # That one may have to wait, and must not block others.
    applications = dict.fromkeys(name for finding in editable for name in (finding.app, *finding.shared_by) if name)
    unmeasured: list[str] = []
    deadline = time.monotonic() + EXAMINE_S
    edited: dict[str, Problem] = {}
    for application in list(applications)[:APPS_MAX]:
        with suppress(*LOSSES, ValueError):  # A later version may have written files that this one cannot read.
            deployed = msgspec.convert(session.try_call(app_verbs.DEPLOYED(application)), Deployed | None)
            if deployed is not None:
                override = _Override(session, application, deployed)
                override.examine(ids, needs_limits, deadline)
                for finding in filter(override.solves, editable):
                    edited.setdefault(finding.id, override.advise(finding))
                unmeasured += override.unmeasured
    for finding in editable:
        if finding.id == _MEMORY and unmeasured:
            edited.setdefault(_MEMORY, _postponed(finding, unmeasured))
    return report.revised(lambda finding: edited.get(finding.id, finding))


def _postponed(problem: Problem, units: Collection[str]) -> Problem:
    remedy = (
        f"No limit is suggested for {some(units)}: {overrides.TOO_BRIEF}. "
        "Set mem_limit: if you know what it needs, or ask again after a day of ordinary use"
    )
    return replace(problem, remedy=remedy, fix=argosy("doctor"))


class _Override:
    """The override file of one application."""

    def __init__(self, session: ClientSession, application: str, deployed: Deployed) -> None:
        self._session = session
        self._application = application
        self._deployed = deployed
        self._invocation = deployed.invocation or _UNKNOWN
        self._lines: dict[str, list[str]] = {}  # by the service's name in the Compose file
        self._solved: set[str] = set()  # the ids of problems
        self._subjects: dict[str, Subject | None] = {}
        #: The units whose need of memory is not known yet.
        self.unmeasured: list[str] = []

    def examine(self, ids: Collection[str], needs_limits: bool, deadline: float) -> None:
        """Find the lines for the problems with these ids."""
        names = ServiceNames(self._application, self._deployed.texts, self._deployed.service_names)
        for unit, text in self._deployed.texts.items():
            if not unit.endswith(".service") or time.monotonic() > deadline:
                continue
            spec = instance_spec(unit, text)
            if not spec.is_compose_service or spec.container is None or spec.container.is_pod:
                continue
            name = names.of(unit)
            if f"{_RESTART}/{unit}" in ids:
                self._add(f"{_RESTART}/{unit}", name, list(overrides.RESTART))
            if needs_limits and not spec.container.memory:
                self._add(_MEMORY, name, self._memory_limit(unit, name, spec, spec.container))
            if f"{_LOW}/{unit}" in ids:
                self._add(f"{_LOW}/{unit}", name, self._memory_limit(unit, name, spec, spec.container))
            for kind in (_HEALTH, _WEAK):
                if f"{kind}/{unit}" in ids and not spec.container.pod:  # A pod's ports may be another service's.
                    with suppress(*LOSSES):
                        self._add(
                            f"{kind}/{unit}",
                            name,
                            self._health_check(stem_of(self._application, unit), replaces=kind == _WEAK),
                        )
            if unit in self.unmeasured and name in self._lines:
                self._lines[name].insert(0, f"# No mem_limit yet: {overrides.TOO_BRIEF}.")

    def solves(self, problem: Problem) -> bool:
        """Return whether the file has lines for a problem."""
        return problem.concerns(self._application) and problem.id in self._solved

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
            app=application,
            remedy=f"Commit it, and {how}",
            fix=fix,
            edit_file=self._invocation.override,
            edit=overrides.document(self._lines),
        )

    def _add(self, problem_id: str, service: str, lines: list[str]) -> None:
        if lines:
            self._lines.setdefault(service, []).extend(lines)
            self._solved.add(problem_id)

    def _memory_limit(self, unit: str, name: str, spec: UnitSpec, container: ContainerSpec) -> list[str]:
        subject = self._subject(stem_of(self._application, unit))
        running = subject.seen.memory if subject is not None and subject.seen is not None else None
        if running is None:
            return []  # Its image may start a JVM, or name sizes of its own.
        running = memory_settings.in_image(running, container.image)
        # Redis overwrites its command line, so the file counts too.  Only the processes tell which options a JVM got.
        written = memory_settings.read(container.entrypoint + container.exec, container.environment, container.image)
        settings = replace(memory_settings.combined([running, written]), heap_share=running.heap_share)
        peak, measured_s = self._peak(unit)
        if not overrides.knows_needs(measured_s, settings):
            if not container.memory:
                self.unmeasured.append(unit)
            return []
        reading = self._deployed.reading
        is_under_deploy = name in self._invocation.with_deploy_limits or (reading is not None and reading.kind == STACK)
        return overrides.memory_limit(peak, measured_s, spec.memory, bool(spec.volumes), is_under_deploy, settings)

    def _peak(self, unit: str) -> tuple[float, int]:
        """Return the most memory that a unit has used, and the seconds for which it has been measured."""
        peaks: list[float] = []
        measured_s = 0
        for seconds in (KEPT_S, RECENT_S):  # The series of a whole day lacks the current minute.
            usage = msgspec.convert(self._session.try_call(figures.SERIES(unit, since=time.time() - seconds)), _Usage)
            steps = [peak for peak in usage.series["memory_peak_bytes"] if peak]
            peaks += steps
            whole_steps = len(steps) - 2  # The first and the last may hold a single sample.
            measured_s = max(measured_s, whole_steps * usage.step_s)
        return max(peaks, default=0.0), measured_s

    def _health_check(self, service: str, replaces: bool) -> list[str]:
        subject = self._subject(service)
        if subject is None:
            return []
        answer = self._session.try_call(app_service.REPLICAS(self._application, service))
        replicas = msgspec.convert(answer, list[Replica])
        return health_check_for(self._session, subject, replicas[0], replaces) if replicas else []

    def _subject(self, service: str) -> Subject | None:
        """Examine a service's container once."""
        if service not in self._subjects:
            self._subjects[service] = None
            with suppress(*LOSSES):
                query = rehearsal.SUBJECTS.query(self._application, compares=True, examined=service)
                subjects = self._session.try_fetch(query)
                self._subjects.update((service, subject) for subject in subjects)
        return self._subjects[service]

    @cached_property
    def _can_rehearse(self) -> bool:
        return not self._session.try_fetch(rehearsal.OBSTACLES.query(self._application, purpose=Purpose.DRILL))
