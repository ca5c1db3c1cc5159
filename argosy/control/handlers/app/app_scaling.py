"""The command that changes the number of a service's replicas until the next deployment."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from msgspec.structs import replace

from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs.apps.service import ScaleArguments, Scaled
from actors.operator.verbs.unit import ChangeArguments
from actors.replica.messages import ReplicaError
from actors.stored_units import new_record
from argosy_core.rules.apps import confinement, replicas
from argosy_core.rules.apps.records import UNITS_MAX, Part, set_of
from argosy_core.rules.records import UNITS, key_of
from argosy_core.rules.volumes import writes
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ... import rights
from ...app_rights import check_confined
from ...call import Call
from ...changes.edits import change_units
from ...state.app_services import parts_of
from ...state.starts_at_work import start_warnings
from ...state.units import instance, is_timer, numbered
from ..unit import scaling, units
from ..unit.forecast import Forecast, forecast
from ..unit.listings import rows_in_turns
from .app_services import settled_parts, stored_units

#: Seconds to wait for the scheduler to place the replicas that fit.
_PLACING_S = 5.0


class _Change(NamedTuple):
    """``template``: the part itself, or its extra template; ``text``: the file of that."""

    part: str
    template: str
    text: str
    replicas: int
    warning: str


async def scale(call: Call, args: ScaleArguments) -> Scaled:
    """Check all services, then scale them, and wait until their replicas run."""
    parts = await settled_parts(call, args.name)
    named = {part for service in args.replicas for part in parts_of(call.fleet, args.name, parts, service)}
    room = UNITS_MAX - len(stored_units(call.fleet, args.name, parts.keys() - named))
    if not args.replicas or min(args.replicas.values()) < 0 or sum(args.replicas.values()) > room:
        raise BadRequest(f"app_units_max: expected SERVICE=N, with 0 to {room} replicas in all")
    changes = [_checked(call, args.name, parts, service, count) for service, count in args.replicas.items()]
    expected = await _forecast(call, changes)
    known = call.fleet.stored_units()
    reduced = (change for change in changes if change.replicas)  # The command has warned before it stops a service.
    surplus = [unit for change in reduced for unit in scaling.surplus(known, change.template, change.replicas)]
    warnings = await start_warnings(call, "this", surplus)
    wanted: list[str] = []
    for change in changes:
        if change.part == change.template:
            wanted += (await scaling.scale(call, deploy_verbs.ScaleArguments(change.part, change.replicas))).running
        else:
            wanted += await _scale_single(call, args, change)
    if wanted:
        await _start(call, args, wanted, expected)
    warnings += [change.warning for change in changes if change.warning]
    return Scaled(await rows_in_turns(call, wanted), warnings + expected.warnings)


async def _forecast(call: Call, changes: list[_Change]) -> Forecast:
    known = call.fleet.stored_units()
    texts: dict[str, str] = {}
    destroyed: list[str] = []
    for change in changes:
        first = 0 if change.part == change.template else 1  # A single service is its own first replica.
        texts |= dict.fromkeys(numbered(change.template, change.replicas)[first:], change.text)
        destroyed += scaling.surplus(known, change.template, change.replicas)
    return await forecast(call, texts, destroyed)


async def _start(call: Call, args: ScaleArguments, wanted: list[str], expected: Forecast) -> None:
    """Start replicas, and wait for them, except for those of an operator that find no room."""
    if expected.waiting and not args.no_block:
        await units.start(call, ChangeArguments(wanted, args.within, no_block=True))

        def placed() -> list[str]:
            return [unit for unit in wanted if call.fleet.machines_of(unit)]

        await call.until(lambda: len(placed()) >= len(wanted) - expected.waiting or None, _PLACING_S)
        wanted = placed()
    try:
        if wanted:
            await units.start(call, ChangeArguments(wanted, args.within, args.no_block))
    except ReplicaError as error:  # The victims are evicted all the same.
        raise ReplicaError(error.code, "; ".join([*expected.warnings, str(error)])) from None


def _checked(call: Call, name: str, parts: Mapping[str, Part], service: str, count: int) -> _Change:
    known = call.fleet.stored_units()
    part = parts_of(call.fleet, name, parts, service)[0]
    if is_timer(part) or not rights.belongs_to(name, part, known):
        raise Failed(f"{service} cannot be scaled: {part} is not a stored service of {name}")
    template = part
    text = known[part].record.content
    first = replicas.instance_spec(part, text)
    for template in replicas.extra_templates([part]):
        text = replicas.template_text(first, text)
        if any(
            not rights.belongs_to(name, unit, known) for unit in (template, *known.instances(template)) if unit in known
        ):
            raise Failed(f"{service} cannot be scaled: {template} does not belong to {name}")
        if count > 1:
            check_confined(call, part, "add replicas to")
        if count > 1 and (chosen := next(confinement.chosen_applications(instance(template, 2), text), None)):
            # also for administrators, since an operator may have written the file
            raise Failed(f"{service} cannot be scaled: for its second replica, {chosen[1]} does not belong to {name}")
    second = replicas.instance_spec(template, text, 2)
    if why := replicas.refusal(first, second, count, len(call.fleet.machines())):
        raise Failed(f"{service} cannot be scaled to {count}: {why}")
    if call.keeps_rights:
        rights.check_scale(template, count, known)
    shared = writes.common(writes.written(first), writes.written(second)) if count > 1 else []
    where = ", so they run on one machine" if part in second.machine_of else ""
    warning = f"all replicas of {service} write to {shared[0]}{where}" if shared else ""
    return _Change(part, template, text, count, warning)


async def _scale_single(call: Call, args: ScaleArguments, change: _Change) -> list[str]:
    """Store or destroy the extra template, and destroy its surplus; returns the units to start."""
    known = call.fleet.stored_units()
    template = change.template
    gone = scaling.surplus(known, template, change.replicas)
    stored = known[template].record if template in known else None
    record = stored or replace(new_record(change.text), set=set_of(args.name))
    record = replace(record, granted_replicas=scaling.granted_replicas(call, known, template, change.replicas))
    if change.replicas > 1 and record != stored:
        step = commands.put(key_of(UNITS, template), record.dump())
        await call.fleet.catch_up(UNITS, await change_units(call, [template], lambda *_: {template: step}))
    elif change.replicas <= 1 and stored is not None:
        gone = [*known.instances(template), template]
    if gone:
        await units.destroy(call, ChangeArguments(gone, args.within, args.no_block))
    if not change.replicas:
        await units.stop(call, ChangeArguments([change.part], args.within, args.no_block))
        return []
    return [change.part, *numbered(template, change.replicas)[1:]]
