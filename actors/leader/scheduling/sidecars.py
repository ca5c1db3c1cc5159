"""Keeps sidecars, and the containers of a pod, up until their main unit has left the traffic."""

from __future__ import annotations

from argosy_core.rules import withdrawal
from argosy_core.rules.records import Desired

from .view import View


def of(view: View, main: str, machine: str) -> list[str]:
    """The sidecars of a unit on a machine."""
    units = view.kinds.followers.intersection(view.places.by_machine.get(machine, ()))
    return [unit for unit in units if (spec := view.specs.get(unit)) is not None and withdrawal.is_sidecar(spec, main)]


def must_wait(view: View, unit: str, machine: str) -> bool:
    """Whether a unit is the sidecar of one whose withdrawal is due or in progress."""
    spec = view.specs.get(unit)
    return spec is not None and any(
        _is_withdrawing(view, main, machine) or is_about_to_withdraw(view, main, machine)
        for main in spec.machine_of
        if view.dependencies.is_involved(main) and withdrawal.is_sidecar(spec, main)
    )


def is_about_to_withdraw(view: View, unit: str, machine: str) -> bool:
    """Whether a unit that is to stop, restart or move is still in the traffic."""
    spec = view.specs.get(unit)
    state = view.states(unit).get(machine)
    wanted = view.units[unit].on(machine)
    if spec is None or state is None or state.active not in ("active", "reloading"):
        return False
    ends = wanted.desired is not Desired.LAUNCHED or state.run_id != wanted.run_id or (machine, unit) not in view.places
    return ends and withdrawal.precedes_sidecars(spec)


def _is_withdrawing(view: View, unit: str, machine: str) -> bool:
    state = view.states(unit).get(machine)
    return state is not None and state.sub == withdrawal.WITHDRAWING
