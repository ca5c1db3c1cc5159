"""Says what an action of the console would do, with the warnings of its command.  Nothing is changed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from actors.operator.arguments import MachineArguments, UnitsArguments
from actors.operator.command import Command
from actors.operator.verbs import deploy, machine, unit
from actors.operator.verbs.apps import app
from actors.operator.verbs.monitoring.action import ActionPlan, PlanArguments
from actors.operator.verbs.traffic.ingress import OutagesArguments
from argosy_core.rules.apps.notes import merged, parse_note
from argosy_core.rules.apps.wording import summary_lines
from kernel.errors import BadRequest

from ...access import Forbidden
from ...call import Call, Definition
from ...state.app_records import catch_up, find_app
from ..app import app_maintenance
from ..deployment import app_releases
from ..machine import drains
from ..security.permissions import refusal_of
from ..traffic.site_outages import list_outages
from ..unit import rollouts


async def plan(table: Mapping[str, Definition[Any]], call: Call, args: PlanArguments) -> ActionPlan:
    """Return the plan of a command, or raise the error with which it would fail.  A role's refusal is no error."""
    if args.verb not in PLANNERS:
        raise BadRequest(f"verb: one of {', '.join(sorted(PLANNERS))}, not {args.verb[:60]!r}")
    await call.fleet.wait_until_ready()
    command = Command(args.verb, args.arguments)
    arguments = table[args.verb].read(command)
    if refusal := refusal_of(table[args.verb], call, command):
        return ActionPlan(refusal=refusal)
    try:
        return await PLANNERS[args.verb](call, arguments)
    except Forbidden as error:
        return ActionPlan(refusal=str(error))


async def _interrupted(call: Call, selected: OutagesArguments) -> list[str]:
    return (await list_outages(call, selected)).about_starts("this")


async def _restart_units(call: Call, args: UnitsArguments) -> ActionPlan:
    return ActionPlan(warnings=await _interrupted(call, OutagesArguments(units=tuple(args.units))))


async def _restart_app(call: Call, args: app.AppArguments) -> ActionPlan:
    return ActionPlan(warnings=await _interrupted(call, OutagesArguments(app=args.name)))


async def _scale(call: Call, args: deploy.ScaleArguments) -> ActionPlan:
    if args.count:
        return ActionPlan()
    outages = await list_outages(call, OutagesArguments(units=(args.unit,)))
    return ActionPlan(warnings=outages.about_stop("this"))


async def _roll_back_unit(call: Call, args: deploy.RollbackArguments) -> ActionPlan:
    await rollouts.check_rollback(call, args)
    return ActionPlan(warnings=await _interrupted(call, OutagesArguments(units=(args.unit,))))


async def _roll_back_app(call: Call, args: app.RollbackArguments) -> ActionPlan:
    number, release = await app_releases.plan_rollback(call, args)
    interrupted = await _interrupted(call, OutagesArguments(app=args.name))
    if release is None:
        return ActionPlan(warnings=interrupted)
    notes = merged(map(parse_note, [*release.warnings, *release.notes]))
    changes = summary_lines((change.service, change.details) for change in release.summary or ())
    return ActionPlan(
        changes=[*changes, *(note.text for note in notes if not note.is_warning)],
        warnings=[*interrupted, *(note.text for note in notes if note.is_warning)],
        release=number,
    )


async def _set_maintenance(call: Call, args: app.MaintenanceArguments) -> ActionPlan:
    await catch_up(call, args.name)
    return ActionPlan(warnings=app_maintenance.warnings_of(call, find_app(call.fleet, args.name), args))


async def _drain(call: Call, args: MachineArguments) -> ActionPlan:
    outages = await list_outages(call, OutagesArguments(machine=args.machine))
    later = await drains.warnings_of_drain(call, call.fleet.find_machine(args.machine), has_ended=False)
    return ActionPlan(warnings=[*outages.about_stop("the deadline"), *later])


async def _undrain(call: Call, args: MachineArguments) -> ActionPlan:
    orders = call.fleet.orders(call.fleet.find_machine(args.machine))
    return ActionPlan(warnings=drains.warnings_of_undrain(orders, orders.is_retiring))


#: By the verb of an action; each takes the arguments of that verb.
PLANNERS: dict[str, Callable[[Call, Any], Awaitable[ActionPlan]]] = {
    app.MAINTENANCE.name: _set_maintenance,
    app.RESTART.name: _restart_app,
    app.ROLLBACK.name: _roll_back_app,
    deploy.ROLLBACK.name: _roll_back_unit,
    deploy.SCALE.name: _scale,
    machine.DRAIN.name: _drain,
    machine.UNDRAIN.name: _undrain,
    unit.RESTART.name: _restart_units,
    unit.RESTART_ROLLING.name: _restart_units,
}
