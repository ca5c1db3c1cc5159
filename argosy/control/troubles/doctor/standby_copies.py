"""Adds the doctor's findings about a standby whose copies stay behind the backups."""

from __future__ import annotations

from actors.standby.holdings import backup_unit_of
from argosy_core.rules.troubles.report import Check, Findings, Problem
from argosy_core.rules.troubles.trouble import argosy

from ...call import Call
from ...state.standby_copies import Reported, reported_copies

#: Seconds for which a copy may be missing or behind.
BEHIND_S = 3600.0


async def check(call: Call, findings: Findings) -> None:
    """Report them. Volumes without backups and a lost standby have findings of their own."""
    late = (one for one in await reported_copies(call) if 0 < one.row.behind_since < call.wall() - BEHIND_S)
    findings.made(Check.BACKUPS, map(_problem, late))


def _problem(reported: Reported) -> Problem:
    standby, name, application, row = reported
    state = f"an outdated copy of {name}" if row.data_time else f"no copy of {name}"
    return Problem(
        check=Check.BACKUPS,
        id=f"standby-behind/{standby}/{name}",
        machine=standby,
        app=application,
        summary=f"the standby {standby} has {state}, so a takeover would be slow, or fail",
        reason=row.reason or "it has been fetching backups for more than an hour",
        remedy="Fix the cause. The standby tries again by itself, and after each backup",
        fix=argosy("app", "backup", application) if application else argosy("unit", "restart", backup_unit_of(name)),
    )
