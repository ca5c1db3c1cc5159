"""Moves a service that does not work on a live machine, together with its replicated volumes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from fleet.scheduling import placement
from fleet.scheduling.placement import Candidate, Placements
from fleet.storage import homes
from fleet.unitfile.spec import UnitSpec

from .decisions import Pass, Reason
from .impaired import has_unnamed_volumes, is_replicated
from .replicated import group_of, move_group


def relocate(
    turn: Pass, spec: UnitSpec, machine: str, is_better: Callable[[Candidate], bool], why: str, reason: Reason
) -> None:
    """Take a service off its machine if all of its data can follow, and its next machine ``is_better``."""
    view = turn.view
    state = view.placements
    unit = spec.name.full
    volumes = homes.block_volumes(spec, state)
    if volumes:
        group = group_of(view, volumes[0])
        if machine in group.homes.values() and all(is_replicated(view, user, machine) for user in group.units):
            with _closed(state, machine):
                target = homes.choose(group, state)
            if target and is_better(state.machines[target]):
                move_group(turn, group, target)
    elif not has_unnamed_volumes(view, spec, machine):
        view.unassume(unit, machine)
        target = placement.choose(spec, state).machine
        if target and is_better(state.machines[target]):
            view.assume(unit, target)
            turn.leave(unit, machine, why, reason)
        else:
            view.assume(unit, machine)


@contextmanager
def _closed(state: Placements, machine: str) -> Iterator[None]:
    """Pretend that a machine is drained, because volumes never leave a home that accepts their units."""
    known = state.machines[machine]
    state.set_machine(replace(known, draining=True))
    try:
        yield
    finally:
        state.set_machine(known)
