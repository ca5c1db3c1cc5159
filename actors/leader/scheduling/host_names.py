"""Records the host names that instances have from elsewhere, so that they keep them on other machines."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.container.host_names import generate, is_generated
from argosy_core.rules.records import STATES, UNITS, StateRecord, key_of
from argosy_core.rules.records.sides import name_on_side
from argosy_core.store import commands
from argosy_core.store.store import Item

from .decisions import Pass
from .view import View


def unrecorded_name(view: View, unit: str, state: Item | None) -> str:
    """Return the host name in a unit's stored state if the next placement would not have it."""
    if state is None or b'"host_name"' not in state.value:
        return ""
    record = view.units.get(unit)
    spec = view.specs.shared.get(unit)
    if record is None or spec is None or spec.is_global:
        return ""
    reported = StateRecord.load(state.value)
    is_new = reported.host_name not in (record.host_name or generate(unit), generate(name_on_side(unit, 1)))
    return reported.host_name if is_new and is_generated(reported.host_name) else ""


def record_host_names(turn: Pass) -> None:
    """Copy new host names from the states of units into their records."""
    view = turn.view
    for unit in turn.units:
        machines = view.places.placed.get(unit, ())
        record = view.units.get(unit)
        if len(machines) != 1 or record is None or not (record.host_name or unit in view.reports.foreign_host_names):
            continue
        name = unrecorded_name(view, unit, view.kept(STATES, f"{min(machines)}/{unit}"))
        if name:
            record = replace(record, host_name=name)
            turn.steps.add([view.stored.guard(unit)], [commands.put(key_of(UNITS, unit), record.dump())])
