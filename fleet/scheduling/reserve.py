"""Tells whether the other machines could take over the units of one that is lost.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import ExitStack
from dataclasses import replace

from ..storage import homes
from ..unitfile.spec import UnitSpec
from . import placement
from .placement import Placements


def stranded(machine: str, units: Collection[str], state: Placements) -> dict[str, str]:
    """Those of these units that would run nowhere without a machine, with the reason; ``state`` is restored.

    An instance that its own rules keep off the other machines, as ``MaxPerMachine=`` does, does not count if another of
    its template would run.  One that only lacks capacity counts.  The machine's other units compete for the room.
    """
    present = [state.units[unit] for unit in sorted(state.on.get(machine, ())) if unit in state.units]
    moving = [spec for spec in present if not spec.is_global and not spec.is_job]
    moving.sort(key=lambda spec: (bool(spec.machine_of), -spec.priority, spec.name.full in units))
    refused: dict[str, str] = {}
    with ExitStack() as undo:
        undo.callback(state.set_machine, state.machines[machine])
        state.drop_machine(machine)
        for spec in moving:
            state.remove(spec.name.full, machine)
            undo.callback(state.place, spec.name.full, machine)
        for spec in moving:
            if spec.name.full not in state.where and (why := _move(spec, moving, state, undo)):
                refused[spec.name.full] = why
        served = {_service(state.units[unit]) for unit in units if state.where.get(unit) and unit in state.units}
        return {
            unit: why
            for unit, why in refused.items()
            if unit in units and (_service(state.units[unit]) not in served or _fits_larger(state.units[unit], state))
        }


def _fits_larger(spec: UnitSpec, state: Placements) -> bool:
    """Whether some machine would take a unit if it had more addresses, processors and memory."""
    unlimited = (replace(machine, addresses=0, cpus=0.0, memory=0) for machine in state.machines.values())
    return any(not placement.refusal(spec, machine, state) for machine in unlimited)


def _service(spec: UnitSpec) -> str:
    return spec.name.template or spec.name.full


def _move(spec: UnitSpec, moving: list[UnitSpec], state: Placements, undo: ExitStack) -> str:
    """Place a unit, after its block volumes; returns why no machine takes it."""

    def users_of(volume: str) -> Iterable[str]:
        return (one.name.full for one in moving if volume in one.volumes)

    for volume in homes.block_volumes(spec, state):
        group = homes.group_of(volume, state, users_of)
        if not state.machines.keys() >= set(group.homes.values()) and (home := homes.choose(group, state)):
            for one, former in group.homes.items():
                copy = state.volumes.copies(one)[former]
                undo.enter_context(state.volumes.without({former: [one]}))
                state.volumes.set(one, home, copy)
                undo.callback(state.volumes.set, one, home, None)
    if spec.on_volume_loss == "start-empty":
        lost = [(home, one) for one in spec.movable_volumes for home in state.volumes.copies(one)]
        for home, volume in (pair for pair in lost if pair[0] not in state.machines):
            undo.enter_context(state.volumes.without({home: [volume]}))
    target, refusals = placement.choose(spec, state)
    if target := target or placement.preempt(spec, state).machine:
        state.place(spec.name.full, target)
        undo.callback(state.remove, spec.name.full, target)
        return ""
    shown = sorted(f"{state.machines[one].name}: {why}" for one, why in refusals.items())[:1]
    return homes.obstacle(spec, state) or "".join(shown) or "there is no other machine"
