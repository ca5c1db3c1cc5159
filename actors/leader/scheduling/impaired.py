"""Takes units off live machines on which they cannot work, because the container engine or the storage is out of reach.

See docs/decisions/failover.md#a-machine-without-engine-or-storage.
"""

from __future__ import annotations

from argosy_core.rules.records import Desired
from argosy_core.rules.scheduling import impairments, placement

from .decisions import Pass
from .relocation import relocate
from .view import View


def leave_engineless(turn: Pass) -> None:
    """A container that is down leaves a machine whose engine stays silent, if it could run elsewhere."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.machines.impaired else ():
        spec = view.specs.get(unit) if machine in view.machines.impaired else None
        if spec is None or spec.container is None or spec.is_global or spec.one_off:
            continue
        if not impairments.lacks_engine(view.placements.machines[machine]):
            continue
        turn.waiting.add(unit)
        is_wanted = view.units[unit].desired is Desired.LAUNCHED and view.job_end(unit) is None
        if not is_wanted or not impairments.is_down(spec, view.states(unit).get(machine)):
            continue
        patience_s = max(spec.lost_after, impairments.ENGINE_S) - view.placements.machines[machine].engine_waited_s
        if turn.losses.holds(machine, impairments.lacks_engine, patience_s) or _lack_most_engines(view):
            continue
        why = "the container engine of its machine does not answer"
        relocate(turn, spec, machine, lambda _: True, why, "constraint")


def _lack_most_engines(view: View) -> bool:
    """The brake, for engines: when most of them fail at once, the others could not take all their containers."""
    machines = view.placements.machines
    silent = sum(impairments.lacks_engine(machines[machine]) for machine in view.machines.impaired)
    return placement.brake(silent, sum(machine.has_engine for machine in machines.values()))
