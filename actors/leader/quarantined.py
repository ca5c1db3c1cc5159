"""Takes services off a machine on which an update has failed, unless they still work there."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from fleet.records import Desired
from fleet.scheduling import placement
from fleet.scheduling.placement import Placements
from fleet.storage import homes
from fleet.unitfile.spec import UnitSpec
from fleet.updates.probes import MachineProbe

from .decisions import Pass
from .impaired import has_unnamed_volumes, is_replicated
from .leaving import too_many_down
from .new_jobs import is_job
from .replicated import group_of, move_group


def leave_quarantined(turn: Pass) -> None:
    """Move a service that is down, or cut off from the private network, if a sound machine can run it."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.impaired else ():
        quarantine = view.order(machine).quarantine if machine in view.impaired else None
        spec = view.specs.get(unit)
        if not quarantine or spec is None or spec.is_global or is_job(view, unit) or spec.one_off:
            continue
        if view.units[unit].desired is not Desired.LAUNCHED or machine in view.draining:
            continue
        turn.waiting.add(unit)  # Its failure would not cause a pass.
        is_down = MachineProbe.NETWORK in quarantine.probes or not view.is_well(unit)
        if is_down and machine in view.states(unit) and not too_many_down(view, unit):
            _move(turn, spec, machine)


def _move(turn: Pass, spec: UnitSpec, machine: str) -> None:
    view = turn.view
    state = view.placements
    unit = spec.name.full
    volumes = homes.block_volumes(spec, state)
    if volumes:
        group = group_of(view, volumes[0])
        if machine in group.homes.values() and all(is_replicated(view, user, machine) for user in group.units):
            with _closed(state, machine):
                target = homes.choose(group, state)
            if _is_sound(state, target):
                move_group(turn, group, target)
    elif not has_unnamed_volumes(view, spec, machine):
        view.unassume(unit, machine)
        target = placement.choose(spec, state).machine
        if _is_sound(state, target):
            view.assume(unit, target)
            turn.leave(unit, machine, "an update has failed on its machine", "constraint")
        else:
            view.assume(unit, machine)


def _is_sound(state: Placements, machine: str) -> bool:
    return bool(machine) and not state.machines[machine].is_quarantined


@contextmanager
def _closed(state: Placements, machine: str) -> Iterator[None]:
    """Pretend that a machine is drained, because volumes never leave a home that accepts their units."""
    known = state.machines[machine]
    state.set_machine(replace(known, draining=True))
    try:
        yield
    finally:
        state.set_machine(known)
