"""The command that sets the number of instances of a template."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from actors.operator.verbs.deploy import ScaleArguments
from actors.stored_units import StoredUnits
from argosy_core.rules.records import UNITS, Desired, key_of
from argosy_core.rules.unitfile import names
from argosy_core.store import commands
from kernel.errors import BadRequest, Missing

from ...call import Call
from ...changes.edits import Edits, change_units
from ...state.units import UNITS_MAX, numbered


class Scaled(Struct, frozen=True):
    """The instances of a template after ``unit scale``."""

    template: str
    running: list[str]
    destroyed: list[str]


async def scale(call: Call, args: ScaleArguments) -> Scaled:
    """Scale a template to N instances: 1 to N are started, those with higher numbers destroyed."""
    stored = call.fleet.stored_units()
    template = call.fleet.unit_name(args.unit)
    count = args.count
    if not names.parse(template).is_template:
        raise BadRequest(f"{template} is not a template: only NAME@ can be scaled")
    if not 0 <= count <= UNITS_MAX - 1:
        raise BadRequest(f"units_max: 0 to {UNITS_MAX - 1} instances, not {count}")
    wanted = numbered(template, count)
    gone = surplus(stored, template, count)
    units = [template, *wanted, *gone]
    granted = granted_replicas(call, stored, template, count)
    revision = await change_units(
        call, units, lambda known, left: _scaled(known, template, count, granted, left), in_parts=True
    )
    await call.fleet.catch_up(UNITS, revision)
    return Scaled(template, wanted, gone)


def granted_replicas(call: Call, stored: StoredUnits, template: str, count: int) -> int | None:
    """Return how many replicas may preempt once this caller has scaled a template to ``count``; None stands for all.

    Those are the ones that it had before an operator first scaled it, and has kept ever since.
    """
    if not call.keeps_rights:
        return None
    earlier = stored[template].record.granted_replicas if template in stored else None
    return min(count, earlier if earlier is not None else max(map(_number, stored.instances(template)), default=0))


def _scaled(stored: StoredUnits, template: str, count: int, granted: int | None, units: list[str]) -> Edits:
    """The edits that scale a template to ``count`` instances, as far as they concern ``units``."""
    if template not in stored:
        raise Missing(f"unknown unit {template}; submit its file first")
    edits: Edits = {}
    for unit in units:
        if unit == template:
            record = replace(stored[template].record, replicas=count, granted_replicas=granted)
            if record != stored[template].record:
                edits[unit] = commands.put(key_of(UNITS, unit), record.dump())
        elif _number(unit) > count:
            if unit in stored:
                edits[unit] = commands.delete(key_of(UNITS, unit))
        elif (step := stored.change(unit, Desired.LAUNCHED, again=False)) is not None:
            edits[unit] = step
    return edits


def surplus(stored: StoredUnits, template: str, count: int) -> list[str]:
    """The instances with numbers above ``count``."""
    return [unit for unit in stored.instances(template) if _number(unit) > count]


def _number(unit: str) -> int:
    """The number of an instance; 0 for one with another kind of name, which is not counted."""
    text = names.parse(unit).instance
    return int(text) if text.isdigit() and len(text) < 6 else 0
