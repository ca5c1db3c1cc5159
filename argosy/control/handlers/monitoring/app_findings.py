"""The commands that give the state of applications together with their requests and the findings of ``doctor``."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from actors.operator.arguments import Arguments
from actors.operator.verbs.apps.app import AppRow, AppStatus, BackupReach, ListArguments, StandbyCopy, StatusArguments
from actors.operator.verbs.monitoring.trouble import LIMIT_MAX, TroublesArguments
from argosy_core.rules.backups.tasks import backup_unit
from argosy_core.rules.troubles.incidents import with_common_remedies
from argosy_core.rules.troubles.trouble import Kind, Subject
from kernel.errors import ArgosyError

from ...call import Call
from ...state.backup_histories import history_of
from ...state.standby_copies import reported_copies
from ..app import apps
from ..machine import name as cluster_name
from .doctor import check_application
from .figures import recent_requests
from .troubles import list_troubles


async def list_apps(call: Call, args: ListArguments) -> list[AppRow]:
    """All applications."""
    rows = await apps.list_apps(call, args)
    if args.routes:
        await _note_routes(call, rows)
    return rows


async def show_status(call: Call, args: StatusArguments) -> AppStatus:
    """An application; with ``since``, as soon as something has changed."""
    status = await apps.show_status(call, args)
    if args.routes:
        await _note_routes(call, [status])
    if not args.since:
        with suppress(ArgosyError):  # The rest of the status is useful even if this host cannot read its store.
            status.cluster = (await cluster_name.show(call, Arguments())).name
            status.backups = await _backup_reach(call, args.name)
            status.standby_copies = [] if status.clone_of else await _standby_copies(call, args.name)
            if args.requests and status.sites:
                status.requests = await recent_requests(call, args.name, status.request_notices)
    if args.findings and not status.clone_of and not call.fleet.is_outdated:
        with suppress(ArgosyError):  # The quorum was lost just now.
            report = await check_application(call, args.name, status.survival.all_obstacles)
            status.findings = with_common_remedies(report)
            status.unchecked = list(dict.fromkeys(gap.reason for gap in report.unchecked))
    return status


async def _backup_reach(call: Call, name: str) -> BackupReach | None:
    if call.fleet.unit(backup_unit(name)) is None:
        return None
    history = await history_of(call, name)
    if history is None:
        return BackupReach()
    return BackupReach(history.count, _age(call, history.newest_safe), _age(call, history.oldest))


async def _standby_copies(call: Call, name: str) -> list[StandbyCopy]:
    return [
        StandbyCopy(standby, _age(call, row.data_time), bool(row.data_time and not row.behind_since), row.reason)
        for standby, _, application, row in await reported_copies(call)
        if application == name
    ]


def _age(call: Call, moment: float) -> float | None:
    return round(max(0.0, call.wall() - moment), 3) if moment else None


async def _note_routes(call: Call, rows: Sequence[AppRow]) -> None:
    """Let an application whose units are all healthy count as degraded while one of its routes is down."""
    running = {row.app: row for row in rows if row.state == "running"}
    if not running:
        return
    found = await list_troubles(call, TroublesArguments((Kind.ROUTE_DOWN,), LIMIT_MAX))
    for trouble in found.troubles:
        if trouble.subject is Subject.ROUTE and (row := running.pop(trouble.app, None)):
            row.state = "degraded"
            row.detail = "; ".join(filter(None, (f"{trouble.summary}: {trouble.reason}", row.detail)))
