"""Takes services off a machine on which an update has failed, unless they still work there."""

from __future__ import annotations

from argosy_core.rules.records import Desired
from argosy_core.rules.scheduling.machine_condition import is_sound
from argosy_core.rules.updates.probes import MachineProbe

from ..scheduling.decisions import Pass
from ..scheduling.new_jobs import is_service
from ..scheduling.relocation import relocate


def leave_quarantined(turn: Pass) -> None:
    """Move a service that is down, or cut off from the private network, if a sound machine can run it."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.machines.impaired else ():
        failed = view.order(machine).failed_probes if machine in view.machines.impaired else None
        spec = view.specs.get(unit)
        if failed is None or spec is None or not is_service(view, unit):
            continue
        if view.units[unit].desired is not Desired.LAUNCHED or machine in view.machines.draining:
            continue
        turn.waiting.add(unit)  # Its failure would not cause a pass.
        is_down = MachineProbe.NETWORK in failed or not view.is_well(unit)
        if is_down and machine in view.states(unit):
            relocate(turn, spec, machine, is_sound, "an update has failed on its machine", "constraint")
