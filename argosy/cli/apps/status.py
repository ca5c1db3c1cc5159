"""Builds the answer of ``argosy app status``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import to_builtins

from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.rows import ScheduleRow
from argosy_core.rules.troubles.failover.survival import Survival
from argosy_core.rules.troubles.report import Problem, by_fix
from argosy_core.rules.wording import counted

from ..output import show
from ..output.show import Answer, ColumnsOf, Table
from ..session import UNREACHABLE, ClientSession
from . import sites, summary
lazy from ..doctor.destinations import with_destinations
lazy from . import visitors

APP_TABLE: ColumnsOf[app_verbs.AppRow] = [
    ("APP", lambda row: row.app),
    ("RELEASE", lambda row: row.release or None),
    ("STATE", lambda row: row.state),
    ("HEALTHY", lambda row: f"{row.healthy}/{row.units}"),
    ("DETAIL", lambda row: row.detail),
]
_SCHEDULE_COLUMNS: ColumnsOf[ScheduleRow] = [
    ("JOB", lambda row: row.unit),
    ("SCHEDULE", lambda row: row.schedule),
    ("LAST RUN", lambda row: row.last and show.stamp(row.last)),
    ("RESULT", lambda row: row.result),
    ("NEXT RUN", lambda row: row.next and show.stamp(row.next)),
]


def read_status(session: ClientSession, name: str, verbose: bool = False) -> Answer:
    """Return the status of an application. Unless it is ``verbose``, it only counts the advice."""
    visitors.expect_notes(session)
    reply = session.fetch_reply(app_verbs.STATUS.query(name, sites=True, findings=True, requests=True, routes=True))
    status = reply.value
    site_list = sites.checked(session, status.sites)
    sites.note_visitors(session, site_list)
    data = reply.plain | {"sites": to_builtins(site_list)}
    if status.findings is not None:
        status.findings = with_destinations(session, status.findings)
        data["findings"] = to_builtins(status.findings)
    parts: list[Table | str] = [*sites.grouped_lines(site_list), *summary.head_lines(status), ""]
    if status.services:
        parts += [summary.service_table(status), ""]
    if status.maintenance_advice:
        parts += [show.cell(status.maintenance_advice), ""]
    if status.schedules:
        parts += [Table.of(status.schedules, _SCHEDULE_COLUMNS), ""]
    if units := (status.instances if verbose else summary.notable_units(status)):
        parts += [Table(to_builtins(units), show.UNIT_USAGE_COLUMNS), ""]
    parts += _all_findings(status) if verbose else _failures_first(status)
    return Answer(data, *parts, status=UNREACHABLE if status.state == "unknown" else 0)


def _all_findings(status: app_verbs.AppStatus) -> Iterator[str]:
    yield from _finding_lines(status.findings or ())
    yield from (show.cell(f"not checked: {reason}") for reason in status.unchecked)
    yield from survival_lines(status.survival, omits_findings=status.findings is not None)


def _failures_first(status: app_verbs.AppStatus) -> Iterator[str]:
    """Yield the failures, the verdicts, and one line about everything else."""
    findings = status.findings or []
    yield from _finding_lines([finding for finding in findings if not finding.is_advice])
    yield from _verdict_lines(status.survival)
    advice = sum(finding.is_advice for finding in findings)
    if advice:
        yield f"{counted(advice, 'piece')} of advice: see 'argosy doctor', or add --verbose"
    elif status.unchecked:
        yield "Some checks were not made: see 'argosy doctor', or add --verbose"
    elif any(status.findings is None or not one.is_finding for one in status.survival.all_obstacles):
        yield "For the remedies of these obstacles, add --verbose"


def _finding_lines(findings: Sequence[Problem]) -> Iterator[str]:
    """Yield the findings in short.  ``doctor`` also explains each risk, and suggests edits."""
    for alike in by_fix(findings):
        for finding in alike:
            yield show.cell(f"{finding.label}: {finding.summary}")
        first = alike[0]
        where = f" (as root on {first.fix_on})" if first.fix_on else ""
        yield f"  {show.cell(': '.join(filter(None, (first.remedy + where, first.fix))))}"
    if findings:
        yield "'argosy doctor' explains these findings."
        yield ""


def survival_lines(survival: Survival, omits_findings: bool = False) -> Iterator[str]:
    """Yield the lines that say which losses an application survives, after any obstacles."""
    for obstacle in survival.all_obstacles:
        if omits_findings and obstacle.is_finding:
            continue
        yield f"obstacle: {show.cell(obstacle.reason)}"
        yield f"  {show.cell(': '.join(filter(None, (obstacle.remedy, obstacle.fix))))}"
    yield from _verdict_lines(survival)


def _verdict_lines(survival: Survival) -> Iterator[str]:
    capacity = (
        "the other machines have enough capacity" if survival.is_capacity_checked else "spare capacity is not checked"
    )
    if survival.is_capacity_checked and not survival.is_memory_checked:
        capacity = "reservations fit on the other machines; memory in use was not checked"
    reasons = "; ".join(survival.reasons) or capacity
    yield show.cell(f"Survives the loss of any one machine: {survival.answer} ({reasons})")
    for level, verdict in survival.wider.items():
        yield show.cell(f"Survives the loss of any one {level}: {verdict.summary}")
