"""The command that opens and closes an application's maintenance window, and sets its page."""

from __future__ import annotations

from msgspec.structs import replace

from actors.ingress.messages import INGRESS, CheckMaintenance
from actors.leader.deployment.maintenance_pages import lagging_ingresses
from actors.operator.verbs.apps.app import MaintenanceArguments, MaintenanceState
from actors.operator.verbs.traffic.ingress import CheckMaintenanceArguments
from argosy_core.rules.apps import maintenance
from argosy_core.rules.apps.exposure.files import public_ports
from argosy_core.rules.apps.records import APPS, AppRecord, Contents, Window
from argosy_core.rules.apps.remembered import REMEMBERED, Remembered
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.ingress.maintenance_page import MaintenancePage, problem_of
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile.ingress.routes import is_stream
from argosy_core.rules.wording import first_of
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...state.app_records import catch_up, contents, find_app, remembered_of, unchanged
from ...state.app_services import about_routes

#: The most routes or machines that a warning names.
_NAMED_MAX = 5
#: Seconds for which the command waits for the ingresses, and between two questions to them.
_FOLLOW_S = 8.0
_POLL_S = 0.1


async def set_maintenance(call: Call, args: MaintenanceArguments) -> MaintenanceState:
    """Change the window or the page.  This is allowed during every operation, because it may be the emergency brake."""
    fleet = call.fleet
    name = args.name
    for _ in range(EDIT_TRIES):
        await catch_up(call, name)
        before = find_app(fleet, name)
        after = _changed(call, before, args)
        if after != before:
            step = commands.put(key_of(APPS, name), after.dump())
            if not (revision := await call.transaction([unchanged(fleet, APPS, name)], [step])):
                continue
            await fleet.catch_up(APPS, revision)
        page = after.maintenance_page or MaintenancePage()
        warnings = warnings_of(call, before, args) + await _await_ingresses(call, name, after.window is not None)
        return MaintenanceState(name, after.window, bool(page.html), page.retry_after_s, warnings)
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


async def _await_ingresses(call: Call, name: str, is_on: bool) -> list[str]:
    """Wait until the ingresses have followed the window, and warn of those that have not."""
    deadline = call.actor.now() + _FOLLOW_S
    confirmed: set[str] = set()
    while True:
        lagging = await lagging_ingresses(call.actor, call.host.router, call.host.machine, name, is_on, confirmed)
        if not lagging:
            return []
        if call.actor.now() > deadline:
            machines = first_of(sorted(map(call.fleet.machine_name, lagging)), _NAMED_MAX)
            doing = "pass requests on" if is_on else "answer with the maintenance page"
            return [f"the ingress of {machines} may still {doing}; see 'argosy ingress list'"]
        await call.actor.sleep(_POLL_S)


async def check_here(call: Call, args: CheckMaintenanceArguments) -> bool:
    """Whether this machine's HAProxy has followed the window."""
    ingress = call.actor.system.find(INGRESS)
    return ingress is None or bool(await call.ask(ingress, CheckMaintenance(args.name, args.is_on)))


def _changed(call: Call, record: AppRecord, args: MaintenanceArguments) -> AppRecord:
    page = record.maintenance_page or MaintenancePage()
    if args.html is not None:
        page = replace(page, html=args.html)
    if args.retry_after_s is not None:
        page = replace(page, retry_after_s=args.retry_after_s)
    if problem := problem_of(page):
        raise BadRequest(problem)
    window = record.window
    if args.is_on is False:
        window = None
    elif args.is_on and window is None:
        window = Window(call.caller, round(call.wall(), 3))
    elif args.is_on and window is not None and window.release:  # from now on, no deployment closes it
        window = replace(window, who=call.caller, release=0)
    return replace(record, window=window, maintenance_page=None if page == MaintenancePage() else page)


def warnings_of(call: Call, before: AppRecord, args: MaintenanceArguments) -> list[str]:
    """Return what to tell whoever opens or closes the window."""
    if args.is_on:
        return about_routes(args.name, contents(call.fleet, args.name, before.current).by_name())
    window = before.window
    if args.is_on is False and window is not None:
        if before.damaged_by:
            return [f"release {window.migration} has failed after it may have changed the data, which was not restored"]
        if before.deployment is not None and before.deployment.maintenance is not None:
            return [f"release {before.releases[-1].number} has not ended, so its services may be stopped"]
    return []


def open_entrances(release: Contents) -> list[str]:
    """Name the routes and published ports of a release that a window does not close."""
    claims = (claim for unit, part in release.parts.items() if part.units for claim in claims_of(unit, part.content))
    streams = sorted({claim.route for claim in claims if is_stream(claim.route)})
    return [*streams, *(f"the published port {port}" for port in public_ports(release))]


async def window_for_restore(
    call: Call, name: str, saved: Window | None
) -> list[tuple[commands.Compare, commands.Operation]]:
    """Return the guarded write, if any, that gives an application the window for the data of a backup."""
    remembered = await remembered_of(call, name) or Remembered()
    record = call.fleet.find(AppRecord, APPS, name)
    holder = record or remembered
    window = maintenance.with_data(holder.window, saved)
    if window == holder.window:
        return []
    key = key_of(APPS if record is not None else REMEMBERED, name)
    return [(unchanged(call.fleet, APPS, name), commands.put(key, replace(holder, window=window).dump()))]
