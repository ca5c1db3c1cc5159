"""Frees units with ``MovableVolumes=`` from a machine: their data moves along, or stays behind if it is lost.

Any other local volume moves by itself only to undo a move after which its service does not work.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from msgspec.structs import replace

from argosy_core.rules import claims, conflicts
from argosy_core.rules.cluster.grace import PAST_STALLS, PastStalls
from argosy_core.rules.conflicts import Conflict, Kind, Request
from argosy_core.rules.deploy.arrivals import Arrival
from argosy_core.rules.records import (
    ALIVE,
    LAST_VOLUME_OPERATION,
    VOLUME_OPERATIONS,
    VOLUMES,
    VolumeCopy,
    VolumeOperation,
    VolumePhase,
    key_of,
)
from argosy_core.rules.scheduling import movable_volumes as movable
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling.criteria import FAILOVER
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.unitfile.container.section import named_volumes
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import loss, old_copies
from argosy_core.store import commands

from .decisions import Pass
from .view import View

logger = logging.getLogger("argosy.scheduler")


def free(turn: Pass, spec: UnitSpec) -> str:
    """Help a unit that no machine takes because of where its movable volumes are; returns what was begun for it."""
    for machine, volumes in sorted(movable.by_machine(spec, turn.view.placements).items()):
        if machine in turn.view.machines.alive:
            if move_along(turn, spec, machine):
                return f"its volume {volumes[0]} is being moved"
        elif _leave_behind(turn, spec, machine, volumes):
            return f"its volume {volumes[0]} is left on a lost machine"
    return ""


def record_contents(turn: Pass) -> None:
    """Copy from the states of units into the records of their volumes whether those hold data.

    The states end with their machine's lease, which is just when the answer is needed.
    """
    view = turn.view
    specs = view.specs.shared
    known = view.placements.volumes
    for machine, unit, _ in view.places_of([one for one in turn.units if one in specs and specs[one].movable_volumes]):
        state = view.states(unit).get(machine)
        if state is None:
            continue
        # The report is about the volumes of the version that runs.
        is_unwritten = state.has_empty_volumes and state.hash == view.units[unit].hash
        for volume in view.specs[unit].movable_volumes:
            copy = known.copies(volume).get(machine)
            if copy is None or copy.target or copy.is_home or copy.is_unwritten == is_unwritten:
                continue
            if not is_unwritten or not _has_other_user(view, unit, copy):
                view.assume_copy(volume, machine, replace(copy, is_unwritten=is_unwritten))


def _has_other_user(view: View, unit: str, copy: VolumeCopy) -> bool:
    """Return whether another unit uses a volume too, whose reports may contradict those of this one."""
    return any(user != unit and user in view.places.placed for user in copy.units)


def move_along(
    turn: Pass, spec: UnitSpec, source: str, is_better: Callable[[Candidate], bool] = lambda _: True
) -> bool:
    """Begin to move the volumes of a unit from a live machine to one that takes the unit, if that can be done now."""
    view = turn.view
    state = turn.view.placements
    unit = spec.name.full
    volumes = movable.by_machine(spec, state).get(source)
    if not volumes or not _may_begin(turn, spec, volumes, source):
        return False
    for failed in (one for one in state.volumes.operations(volumes[0]) if one.phase is VolumePhase.FAILED):
        state.failed_on.setdefault(unit, set()).add(failed.target)
    operation = movable.move(_next_id(view), volumes, source, _target(view, spec), state)
    if operation is None or not is_better(state.machines[operation.target]):
        return False
    _begin(turn, unit, operation)
    return True


def take_back(turn: Pass, spec: UnitSpec, home: str, arrival: Arrival) -> None:
    """Begin to reverse the move of a unit's local volumes from its former machine, because it fails on its next one."""
    state = turn.view.placements
    source = arrival.machine
    fixed = state.volumes.fixed(spec)
    last = next(reversed(state.volumes.operations(fixed[0])), None) if fixed else None
    if last is None or last.kind != "move" or (last.source, last.target) != (home, source) or last.pins:
        return
    if home not in state.machines or state.machines[home].draining or source not in state.machines:
        return
    volumes = list(last.volumes)
    if last.phase is not VolumePhase.DONE or not _may_begin(turn, spec, volumes, source):
        return
    if (operation := movable.move(_next_id(turn.view), volumes, source, home, state)) is not None:
        why = f"{arrival.unit} does not work on {operation.source_name}: {arrival.reason}"
        _begin(turn, arrival.unit, replace(operation, sets_aside=False, reverses=last.id, notes=(why,)))


def _may_begin(turn: Pass, spec: UnitSpec, volumes: list[str], source: str) -> bool:
    view = turn.view
    if turn.moves_volumes or not movable.may_begin(spec, volumes, source, view.placements):
        return False
    return _is_admitted(view, volumes)


def _next_id(view: View) -> str:
    last = view.kept(LAST_VOLUME_OPERATION, "")
    return f"after{last.mod if last is not None else 0}"


def _begin(turn: Pass, unit: str, operation: VolumeOperation) -> None:
    view = turn.view
    state = view.placements
    source = operation.source
    guards = [view.unchanged(LAST_VOLUME_OPERATION, "")]
    steps = [
        commands.put(key_of(VOLUME_OPERATIONS, operation.id), operation.dump()),
        commands.put(LAST_VOLUME_OPERATION, operation.id.encode()),
    ]
    for volume in operation.volumes:
        guards.append(view.unchanged(VOLUMES, f"{source}/{volume}"))
        if not operation.placed:  # no unit keeps the machine from rebooting meanwhile
            held = replace(state.volumes.copies(volume)[source], target=operation.target_name)
            steps.append(commands.put(key_of(VOLUMES, source, volume), held.dump()))
    turn.steps.add(guards, steps)
    turn.moves_volumes = True
    logger.info("%s takes %s along to %s", unit, ", ".join(operation.volumes), operation.target_name)


def _is_admitted(view: View, volumes: list[str]) -> bool:
    """Whether the table of conflicts allows a move.  The guard on the last operation keeps the answer true."""
    operations = (operation for volume in volumes for operation in view.placements.volumes.operations(volume))
    running = [claims.of_volume(operation) for operation in operations if not operation.phase.is_over]
    try:
        conflicts.decide(running, Request(Kind.VOLUME_MOVE, volumes=tuple(volumes)))
    except Conflict:
        return False
    return True


def _leave_behind(turn: Pass, spec: UnitSpec, machine: str, volumes: list[str]) -> bool:
    """Turn the volumes on a lost machine into old copies, if the unit can then start on another."""
    view = turn.view
    known = turn.view.placements.volumes
    patience = movable.patience(spec, turn.losses.is_expected(view, machine))
    if (past := view.kept(PAST_STALLS, machine)) is not None:  # a shorter grace period must not cost data
        patience += PastStalls.load(past.value).early_ms / 1000
    if turn.losses.braking or (view.machines.is_known(machine) and turn.losses.age(machine) < patience):
        return False
    if not all(_is_dispensable(view, volume, machine) for volume in volumes) or not _target(view, spec, may_evict=True):
        return False
    guards = [commands.absent(key_of(ALIVE, machine)), view.unchanged(LAST_VOLUME_OPERATION, "")]
    steps = []
    for volume in volumes:
        name, old = old_copies.of(volume, known.copies(volume)[machine], view.now)
        guards.append(view.unchanged(VOLUMES, f"{machine}/{volume}"))
        steps += [
            commands.delete(key_of(VOLUMES, machine, volume)),
            commands.put(key_of(VOLUMES, machine, name), old.dump()),
        ]
        logger.warning(
            "%s starts with an empty %s; %s is lost, and keeps %s", spec.name.full, volume, old.machine, name
        )
    turn.steps.add(guards, steps)
    return True


def _is_dispensable(view: View, volume: str, machine: str) -> bool:
    """Whether no operation may still deliver a volume, and all containers that mount it agree to start empty."""
    known = view.placements.volumes
    copy = known.copies(volume)[machine]
    users = (view.specs.get(unit) for unit in copy.units)
    verdicts = {
        volume in user.movable_volumes and loss.may_give_up(user, copy.is_unwritten)
        for user in users
        if user is not None and user.container is not None and volume in named_volumes(user.container)
    }
    return verdicts == {True} and all(one.phase.is_over for one in known.operations(volume))


def _target(view: View, spec: UnitSpec, may_evict: bool = False) -> str:
    """The machine that a unit would get if its movable volumes were new; empty if none takes it."""
    state = view.placements
    unit = spec.name.full
    places = sorted(state.where.get(unit, ()))
    for machine in places:
        view.unassume(unit, machine)
    with state.volumes.without(movable.by_machine(spec, state)):
        target = placement.choose(spec, state, FAILOVER).machine
        if not target and may_evict:
            target, _ = placement.preempt(spec, state)
    for machine in places:
        view.assume(unit, machine)
    return target
