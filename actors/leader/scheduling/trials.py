"""Ends the trials of units, so that their previous runs are stopped. See ``argosy_core/rules/deploy/overlap.py``."""

from __future__ import annotations

from argosy_core.rules.deploy import overlap
from argosy_core.rules.records import UNITS, key_of
from argosy_core.store import commands

from ...stored_units import dumped
from .decisions import Pass
from .view import View


def is_on_trial(view: View, unit: str) -> bool:
    """Return whether a unit is on trial, so that each change of its state needs a decision."""
    record = view.units.get(unit)
    return record is not None and record.trial is not None


def end_trials(turn: Pass) -> None:
    """Write the records of the units whose trials have advanced."""
    view = turn.view
    for machine, unit, _ in view.places_of(unit for unit in turn.units if is_on_trial(view, unit)):
        if machine == view.machine_of_relief(unit):
            continue  # That is about to be removed.
        record = view.units[unit]
        state = view.states(unit).get(machine)
        updated = overlap.advanced(record, state) if state is not None else record
        if updated != record:
            turn.steps.add([view.stored.guard(unit)], [commands.put(key_of(UNITS, unit), dumped(updated))])
