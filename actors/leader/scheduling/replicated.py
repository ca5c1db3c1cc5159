"""The scheduler's phases for replicated volumes: it creates their records, and gives block volumes new homes."""

from __future__ import annotations

import logging
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.records import ALIVE, LAST_VOLUME_OPERATION, VOLUMES, key_of
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.impairments import lacks_storage
from argosy_core.rules.scheduling.volume_homes import Group
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import asked_for
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.kv import TXN_OPERATIONS_MAX

from . import new_volumes
from .decisions import Pass
from .view import View

logger = logging.getLogger("argosy.scheduler")


def create_volumes(turn: Pass) -> None:
    """Create what one unit asks for.  All users of a missing volume wait: they would make it a local one."""
    view = turn.view
    has_created = False
    if not view.volume_users.asking:
        return
    specs = view.wanted(turn.units).values()
    used = {volume for spec in specs for volume in (*spec.volumes, *asked_for(spec))}
    askers = {
        unit
        for volume in used
        for unit in view.volume_users.by_volume.get(volume, ())
        if unit in view.volume_users.asking
    }
    for unit, spec in view.wanted(askers).items():
        if not (asked := new_volumes.lacking(spec, view.placements.volumes)):
            continue
        records, reason = new_volumes.plan(asked, view.items, f"{view.stored[unit].revision} {view.now}")
        turn.uncreated.update({one.volume: reason for one in asked})
        turn.waiting.add(unit)
        if records and not has_created:  # the budget for the next must include these
            has_created = True
            puts = [commands.put(key_of(REPLICATED, volume), record.dump()) for volume, record in records.items()]
            guards = [view.stored.guard(unit), view.unchanged(LAST_VOLUME_OPERATION, "")]
            turn.steps.add([*guards, *new_volumes.budget_guards(view.items)], puts)


def awaited_user(view: View, spec: UnitSpec) -> str:
    """Which unit must still end on the former home of a unit's volume: a fence would cut its shutdown short."""
    known = view.placements.volumes
    for volume in spec.volumes:
        for home, copy in known.copies(volume).items() if known.kind(volume) == "block" else ():
            for unit in copy.units:
                is_user = unit not in view.units or unit in view.volume_users.by_volume.get(volume, ())
                machines = {*view.places.placed.get(unit, ()), *view.places.holders.get(unit, ())} - {home}
                if is_user and not machines.isdisjoint(view.machines.alive):
                    return f"{unit} is still ending on the machine that had its volume {volume}"
    return ""


def move_volumes(turn: Pass) -> None:
    """Move block volumes off lost machines, off those that refuse one of their units, and off emptied ones."""
    view = turn.view
    state = turn.view.placements
    known = state.volumes
    if not known.replicated:
        return
    due = [
        volume
        for volume in known.replicated
        if known.kind(volume) == "block" and not all(homes.can_stay(home, state) for home in known.copies(volume))
    ]
    turn.is_pending = turn.is_pending or bool(due)
    due += [volume for unit in turn.refused for volume in homes.block_volumes(view.specs[unit], state)]
    seen = set(turn.rehomed)
    for volume in due:
        if volume in seen:
            continue
        group = group_of(view, volume)
        seen.update(group.homes)
        if (
            group.homes
            and not _awaits_drain(turn, group)
            and _may_move(turn, group)
            and (target := homes.choose(group, state))
        ):
            is_running = any(spec.name.full in state.where for spec in group.units)
            _move(turn, group, target)
            if is_running:  # MaxUnavailable= must count these units first
                return


def _awaits_drain(turn: Pass, group: Group) -> bool:
    """Whether a drain is held, or has yet to evict the units, which then take their volumes along."""
    view = turn.view
    return any(
        turn.is_drain_held(home) or any((home, spec.name.full) in view.places for spec in group.units)
        for home in view.machines.draining.intersection(group.homes.values()) - view.machines.shutting_down
    )


def move_group(turn: Pass, group: Group, target: str) -> bool:
    """Give block volumes a new home, unless something holds them, and return whether that was done."""
    may_move = turn.rehomed.isdisjoint(group.homes) and _may_move(turn, group)
    if may_move:
        _move(turn, group, target)
    return may_move


def group_of(view: View, volume: str) -> Group:
    """The block volumes and the units that move together with a volume."""
    return homes.group_of(volume, view.placements, partial(_users, view))


def _users(view: View, volume: str) -> list[str]:
    wanted = view.wanted(view.volume_users.by_volume.get(volume, ())).items()
    return [unit for unit, spec in wanted if volume in spec.volumes and not (spec.is_job and view.job_end(unit))]


def _may_move(turn: Pass, group: Group) -> bool:
    view = turn.view
    units = [spec.name.full for spec in group.units]
    patience = max((spec.lost_after for spec in group.units), default=0.0)
    for home in set(group.homes.values()):
        if home not in view.machines.alive:
            if turn.losses.braking or turn.losses.is_awaited(home):
                return False
            if view.machines.is_known(home) and turn.losses.age(home) < patience:
                return False
        elif home in view.machines.shutting_down:  # it stops its units in their order
            if patience or any(state.is_any_run_busy for unit in units for state in view.states(unit).values()):
                return False
        elif home not in view.machines.draining and turn.losses.holds(home, lacks_storage, patience):
            return False
    is_stored = all(view.kept(VOLUMES, f"{home}/{volume}") is not None for volume, home in group.homes.items())
    return is_stored and not homes.is_busy(group, view.placements)


def _move(turn: Pass, group: Group, target: str) -> None:
    view = turn.view
    state = turn.view.placements
    name = state.machines[target].name
    common = [
        commands.created_at(key_of(ALIVE, target), view.machines.alive[target].create),
        view.unchanged(LAST_VOLUME_OPERATION, ""),
    ]
    turn.rehomed.update(group.homes)
    guards = list(common)
    steps = list[Operation]()
    for volume, home in group.homes.items():
        if home != target:
            if len(guards) + 2 > TXN_OPERATIONS_MAX:  # a later pass unites a group that has moved only in part
                turn.steps.add(guards, steps)
                guards = list(common)
                steps = []
            copy = state.volumes.copies(volume)[home]
            view.unbind(volume, home)
            guards += [view.unchanged(VOLUMES, f"{home}/{volume}"), view.unchanged(REPLICATED, volume)]
            steps += [
                commands.delete(key_of(VOLUMES, home, volume)),
                commands.put(key_of(VOLUMES, target, volume), replace(copy, machine=name).dump()),
            ]
            logger.info("the volume %s moves from %s to %s", volume, copy.machine, name)
    turn.steps.add(guards, steps)
    for unit in (spec.name.full for spec in group.units):
        view.assume(unit, target)  # the next group must not count on this room
        if unit in turn.refused:
            turn.refused.remove(unit)
            turn.unplaced[unit] = f"it follows its volumes to {name}"
