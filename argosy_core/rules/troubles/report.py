"""The report of ``argosy doctor``: the problems that it has found, and what it could not check."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from enum import StrEnum
from itertools import islice

from msgspec import Struct
from msgspec.structs import replace

from ..wording import first_of
from .kinds import KINDS
from .kinds import Check as Check  # noqa: PLC0414 - it is part of this module's interface
from .trouble import TEXT_CHARS_MAX, Incident, Severity, Trouble, Troubles, by_consequence
lazy from .acceptance import covers
lazy from .costs import Cost, cost_of

#: Problems that a report has of one check, beside the troubles; and the names in one sentence.
PROBLEMS_MAX = 100
NAMES_MAX = 5
#: The first part of the id of an obstacle to failover.
OBSTACLE = "obstacle"
#: The ids of the findings about the cluster that concern each application.
_OF_EVERY_APPLICATION = ("no-quorum", "quorum-margin", "no-standby", "no-backup-password", "no-notifications")


class Outcome(StrEnum):
    """The result of a check."""

    OK = "ok"
    PROBLEM = "problem"
    UNCHECKED = "unchecked"  # wholly or in part, and no problem was found
    UNUSED = "unused"  # the feature is not enabled


#: The check that reports each kind of trouble.
CHECK_OF = {kind: row.check for kind, row in KINDS.items()}


class Problem(Struct, frozen=True, kw_only=True):
    """A trouble, or a piece of advice.

    The fields are those of :class:`~argosy_core.rules.troubles.trouble.Trouble`.
    """

    check: Check
    id: str
    severity: Severity = Severity.WARNING
    machine: str = ""
    summary: str
    reason: str
    remedy: str
    fix: str
    fix_on: str = ""
    details: str = ""
    is_trouble: bool = False  # it is also in the list of troubles, which is updated more often than a report
    app: str = ""
    edit_file: str = ""  # the file in the project's folder that gets the lines of ``edit`` before ``fix`` is run
    edit: str = ""
    shared_by: tuple[str, ...] = ()  # all applications that it concerns, if there can be several
    is_precaution: bool = False  # it is listed in ``Report.missing``, and leaves the exit status alone
    is_failure: bool = False  # it is no advice; a report sets this for all whose row says so

    @property
    def label(self) -> str:
        """The word that introduces it."""
        if not self.is_precaution:
            return self.severity
        return OBSTACLE if self.id.partition("/")[0] == OBSTACLE else "missing"

    def concerns(self, application: str) -> bool:
        """Return whether the status of an application lists it."""
        return application == self.app or application in self.shared_by or self.id in _OF_EVERY_APPLICATION

    @property
    def cost(self) -> Cost:
        """What it would cost to ignore it."""
        cost = cost_of(self.id, self.severity is Severity.CRITICAL)
        return min(cost, Cost.FAILING) if self.is_failure or self.is_trouble else cost

    @property
    def is_advice(self) -> bool:
        """Whether it is only a risk, and nothing has failed."""
        return self.cost > Cost.FAILING


class Gap(Struct, frozen=True):
    """Something that was not checked, and why."""

    check: Check
    reason: str


class Report(Struct, frozen=True):
    """The answer of the doctor; the most costly problems come first."""

    cluster: str
    checks: dict[Check, Outcome]
    problems: list[Problem]
    unchecked: list[Gap]
    access_ends: float | None = None  # when the caller's role expires, in seconds since 1970
    notes: dict[Check, list[str]] = {}  # facts that are no problems
    not_enabled: list[str] = []  # features without a check of their own
    missing: list[Problem] = []  # precautions for production, whose lack is no problem
    order: list[str] = []  # the ids in ``problems`` and ``missing``, the most costly first
    accepted: list[Problem] = []  # advice that an administrator has accepted, which the other fields leave out
    incidents: list[Incident] = []  # the common causes of some of the problems

    @property
    def findings(self) -> list[Problem]:
        """The problems and the missing precautions, in the order in which every view shows them."""
        ranks = {finding_id: rank for rank, finding_id in enumerate(self.order)}
        return sorted([*self.problems, *self.missing], key=lambda finding: (ranks.get(finding.id, 0), finding.cost))

    def revised(self, revise: Callable[[Problem], Problem]) -> Report:
        """Return the report with a function applied to each finding."""
        return replace(self, problems=list(map(revise, self.problems)), missing=list(map(revise, self.missing)))


class Findings:
    """Collects a report.  A check is not fine until :meth:`made` says that it was made.

    Given an ``application``, it keeps only what concerns that one.
    """

    def __init__(self, application: str = "") -> None:
        self.application = application
        self._problems: dict[str, Problem] = {}
        self._gaps: dict[Gap, None] = {}
        self._made: dict[Check, Outcome] = {}
        self._notes: dict[Check, list[str]] = {}
        self._not_enabled: list[str] = []
        self._missing: dict[str, Problem] = {}
        self._incidents: list[Incident] = []
        self._accepted: list[Problem] = []

    def __contains__(self, finding_id: object) -> bool:
        return finding_id in self._problems or finding_id in self._missing

    def _kept(self, problems: Iterable[Problem]) -> Iterable[Problem]:
        return (problem for problem in problems if not self.application or problem.concerns(self.application))

    def add(self, problems: Iterable[Problem]) -> None:
        """Add problems; of two with the same id, the first counts."""
        for problem in self._kept(problems):
            self._problems.setdefault(problem.id, replace(problem, is_failure=not problem.is_advice))

    def made(self, check: Check, problems: Iterable[Problem] = ()) -> None:
        """Note that a check was made, and what it has found."""
        self._made[check] = Outcome.OK
        found = list(islice(self._kept(problems), PROBLEMS_MAX + 1))
        self.add(found[:PROBLEMS_MAX])
        if len(found) > PROBLEMS_MAX:
            self.skip(check, f"only the first {PROBLEMS_MAX} problems are listed")

    def miss(self, precautions: Iterable[Problem]) -> None:
        """Add precautions that the cluster lacks for production."""
        for precaution in self._kept(precautions):
            self._missing.setdefault(precaution.id, replace(precaution, is_precaution=True))

    def accept(self, ids: Collection[str]) -> None:
        """Set aside the advice so far for which one of these ids stands. A failure stays, whatever its id is."""
        for found in (self._problems, self._missing) if ids else ():
            accepted = [one.id for one in found.values() if one.is_advice and covers(ids, one.id)]
            self._accepted += map(found.pop, accepted)

    def note(self, check: Check, text: str) -> None:
        """Add a fact that is no problem."""
        self._notes.setdefault(check, []).append(text)

    def not_used(self, check: Check) -> None:
        """Note that the cluster has nothing that a check is about."""
        self._made[check] = Outcome.UNUSED

    def not_enabled(self, feature: str) -> None:
        """Note that the cluster does not use a feature that has no check of its own."""
        self._not_enabled.append(feature)

    def skip(self, check: Check, reason: str) -> None:
        """Note that a check, or a part of it, could not be made."""
        self._gaps[Gap(check, reason[:TEXT_CHARS_MAX])] = None

    def skip_rest(self, reason: str) -> None:
        """Give a reason to the checks that were neither made nor skipped."""
        for check in set(Check).difference(self._made, [gap.check for gap in self._gaps]):
            self.skip(check, reason)

    def add_troubles(self, troubles: Troubles) -> None:
        """Add the current troubles."""
        self.add(map(as_problem, troubles.troubles))
        self._incidents += troubles.incidents
        for kind, reason in troubles.unchecked.items():
            self.skip(CHECK_OF[kind], reason)
        for kind, count in troubles.omitted.items():
            self.skip(CHECK_OF[kind], f"{count} more problems of the kind {kind} are not listed")

    def add_report(self, report: Report) -> None:
        """Add what a host has found."""
        self.add(report.problems)
        self.miss(report.missing)
        self._accepted += report.accepted
        self._incidents += report.incidents
        self._notes |= report.notes
        self._not_enabled += report.not_enabled
        self._gaps |= dict.fromkeys(report.unchecked)
        self._made |= {check: found for check, found in report.checks.items() if found is not Outcome.UNCHECKED}

    def report(self, cluster: str, checks: Iterable[Check] = Check) -> Report:
        """The report of some checks."""
        order = {check: rank for rank, check in enumerate(checks)}
        problems = [problem for problem in self._problems.values() if problem.check in order]
        problems.sort(key=lambda problem: (problem.cost, order[problem.check]))
        gaps = sorted((gap for gap in self._gaps if gap.check in order), key=lambda gap: order[gap.check])
        outcomes = {check: self._made.get(check, Outcome.UNCHECKED) for check in order}
        outcomes |= {gap.check: Outcome.UNCHECKED for gap in gaps}
        outcomes |= {problem.check: Outcome.PROBLEM for problem in problems}
        notes = {check: texts[:PROBLEMS_MAX] for check, texts in self._notes.items() if check in order}
        missing = [precaution for precaution in self._missing.values() if precaution.check in order]
        missing.sort(key=lambda precaution: precaution.cost)
        return Report(
            cluster=cluster,
            checks=outcomes,
            problems=problems,
            unchecked=gaps,
            notes=notes,
            not_enabled=self._not_enabled,
            missing=missing,
            incidents=self._incidents,
            order=[finding.id for alike in by_fix(sorted(problems + missing, key=_rank)) for finding in alike],
            accepted=[finding for finding in self._accepted if finding.check in order],
        )


def _rank(finding: Problem) -> tuple[Cost, str]:
    """Keep the findings together that one override file of an application solves."""
    cost = finding.cost
    is_of_one_service = cost is Cost.UNGUARDED_SERVICE and not finding.shared_by
    return cost, finding.app if is_of_one_service else ""


def by_incident(report: Report) -> dict[Incident, list[Problem]]:
    """Return the failures that each incident explains, leaving out the incidents that have none."""
    causes = by_consequence(report.incidents)
    groups: dict[Incident, list[Problem]] = {}
    for finding in report.findings:
        if finding.id in causes and not finding.is_advice:
            groups.setdefault(causes[finding.id], []).append(finding)
    return groups


def by_fix(findings: Iterable[Problem]) -> list[list[Problem]]:
    """Group the findings that have the same fix, in the order of the first of each group."""
    groups: dict[tuple[str, ...], list[Problem]] = {}
    for finding in findings:
        project = finding.app if finding.edit else ""
        key = (finding.details, finding.remedy, finding.fix, finding.fix_on, finding.edit, project)
        groups.setdefault(key, []).append(finding)
    return list(groups.values())


def as_problem(trouble: Trouble) -> Problem:
    """A trouble as the report has it."""
    fields = {name: getattr(trouble, name) for name in Problem.__struct_fields__ if name in Trouble.__struct_fields__}
    return Problem(check=CHECK_OF[trouble.kind], is_trouble=True, **fields)


def some(names: Iterable[str]) -> str:
    """The first few names, and the number of the others."""
    return first_of(sorted(names), NAMES_MAX)
