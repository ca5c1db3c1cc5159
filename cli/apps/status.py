"""Builds the answer of ``argosy app status``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import to_builtins

from actors.operator.verbs import app as app_verbs
from actors.operator.verbs.rows import ScheduleRow
from fleet.troubles.report import Problem, by_fix
from fleet.troubles.survival import Survival

from ..doctor.destinations import with_destinations
from ..output import show
from ..output.show import Answer, ColumnsOf, Table
from ..session import ClientSession
from . import sites
from .progress import SERVICE_TABLE

APP_TABLE: ColumnsOf[app_verbs.AppRow] = [
    ("APP", lambda row: row.app),
    ("RELEASE", lambda row: row.release or None),
    ("STATE", lambda row: row.state),
    ("HEALTHY", lambda row: f"{row.healthy}/{row.units}"),
    ("DETAIL", lambda row: row.detail),
]
APP_COLUMNS = show.for_plain_rows(APP_TABLE)
_SCHEDULE_COLUMNS: ColumnsOf[ScheduleRow] = [
    ("JOB", lambda row: row.unit),
    ("SCHEDULE", lambda row: row.schedule),
    ("LAST RUN", lambda row: row.last and show.stamp(row.last)),
    ("RESULT", lambda row: row.result),
    ("NEXT RUN", lambda row: row.next and show.stamp(row.next)),
]


def read_status(session: ClientSession, name: str) -> Answer:
    """Return an application with its services, sites and units."""
    reply = session.fetch_reply(app_verbs.STATUS.query(name, sites=True, findings=True))
    status = reply.value
    data = dict(reply.plain)
    site_list = sites.checked(session, status.sites)
    sites.note_visitors(session, site_list)
    parts: list[Table | str] = [Table.of([status], APP_TABLE), "", Table.of(status.services, SERVICE_TABLE), ""]
    if site_list:
        parts += [*sites.lines(site_list), ""]
    if status.maintenance_advice:
        parts += [show.cell(status.maintenance_advice), ""]
    if status.schedules:
        parts += [Table.of(status.schedules, _SCHEDULE_COLUMNS), ""]
    parts += [Table(to_builtins(status.instances), show.UNIT_USAGE_COLUMNS), ""]
    if status.findings is not None:
        findings = with_destinations(session, status.findings)
        data |= {"findings": to_builtins(findings)}
        parts += _finding_lines(findings)
        parts += (show.cell(f"not checked: {reason}") for reason in status.unchecked)
    parts += survival_lines(status.survival, omits_findings=status.findings is not None)
    return Answer(data | {"sites": to_builtins(site_list)}, *parts)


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
    capacity = (
        "the other machines have enough capacity" if survival.is_capacity_checked else "spare capacity is not checked"
    )
    if survival.is_capacity_checked and not survival.is_memory_checked:
        capacity = "reservations fit on the other machines; memory in use was not checked"
    reasons = "; ".join(survival.reasons) or capacity
    for obstacle in survival.all_obstacles:
        if omits_findings and obstacle.is_finding:
            continue
        yield f"obstacle: {show.cell(obstacle.reason)}"
        yield f"  {show.cell(': '.join(filter(None, (obstacle.remedy, obstacle.fix))))}"
    yield show.cell(f"Survives the loss of any one machine: {survival.answer} ({reasons})")
    for level, verdict in survival.wider.items():
        yield show.cell(f"Survives the loss of any one {level}: {verdict.summary}")
