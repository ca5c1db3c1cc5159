"""Removes units from their machines: because they are unwanted, refused there, drained, rebalanced or failed."""

from __future__ import annotations

import dataclasses
from itertools import islice

from msgspec.structs import replace

from brain import commands
from brain.store import Item
from fleet.ingress.records import UNIT as INGRESS_UNIT
from fleet.records import REBALANCE, Desired, Drain, RebalancePlan
from fleet.scheduling import impairments, placement
from fleet.storage.daemons import STORAGE_UNITS
from fleet.unitfile.spec import UnitSpec

from . import pauses, sidecars
from .decisions import Pass
from .inventory import FAILED_THERE
from .movable import move_along
from .relations import awaited_job, must_linger
from .view import View

#: Reschedule= counts the failures within this time; the delay before a move doubles with each.
RESCHEDULE_WINDOW_S = 3600.0
RESCHEDULE_S = 5.0
RESCHEDULE_S_MAX = 300.0


def drop_unwanted(turn: Pass) -> None:
    """Units that were stopped or destroyed leave; so do those that their rules forbid to stay."""
    view = turn.view
    for machine, unit, item in view.places_of(turn.units):
        wanted = view.units.get(unit)
        spec = view.specs.get(unit)
        if wanted is None or wanted.desired is Desired.INACTIVE or spec is None:
            if not must_linger(view, unit, item, machine):
                turn.remove(unit, machine)
        elif machine in view.alive:
            why = placement.refusal(spec, view.placements.machines[machine], view.placements)
            why = why or placement.port_refusal(spec, view.changed_before(unit, machine), view.placements)
            if why and _awaits_storage(turn, spec, machine):
                turn.waiting.add(unit)
            elif why and not sidecars.must_wait(view, unit, machine):
                turn.leave(unit, machine, why, "constraint")


def _awaits_storage(turn: Pass, spec: UnitSpec, machine: str) -> bool:
    """Whether LostAfter= or the brake keeps a unit on a machine that only the storage makes unfit for it."""
    state = turn.view.placements
    known = state.machines[machine]
    if known.draining or not turn.losses.holds(machine, impairments.lacks_storage, spec.lost_after):
        return False
    return not placement.refusal(spec, dataclasses.replace(known, cannot_mount=""), state)


def leave_halted(turn: Pass) -> None:
    """A service that has ended on a machine that shuts down does not wait for the slower ones there."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.shutting_down else ():
        spec = view.specs.get(unit)
        state = view.states(unit).get(machine)
        if machine not in view.shutting_down or spec is None or state is None or not state.is_halted:
            continue
        stays = (
            spec.is_global
            or spec.lost_after
            or view.placements.volumes.is_home(spec, machine)
            or spec.type == "oneshot"
        )
        if not stays and not must_stay(view, unit, machine):
            turn.leave(unit, machine, "its machine is shutting down", "drain")


def leave_stalled(turn: Pass) -> None:
    """A unit that a stalled machine has not claimed yet does not wait for it.

    It does wait during a cold start, in which the busy voters make healthy machines late.
    """
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units):
        known = view.placements.machines.get(machine)
        spec = view.specs.get(unit)
        if known is None or not known.is_stalled or spec is None or spec.is_global or spec.volumes:
            continue
        if machine in view.states(unit) or must_stay(view, unit, machine):
            continue
        if turn.losses.is_cold_start:
            turn.waiting.add(unit)
        else:
            turn.leave(unit, machine, "its machine has stalled before it could start", "constraint", if_unclaimed=True)


def drain(turn: Pass) -> None:
    """Units leave drained machines: as many at once as their templates allow, global units last.

    A unit that can run nowhere else stays until the deadline and is stopped then.  The storage's daemons stay.
    An updater's drain stops nothing for good while the services that have left are being tested.
    """
    view = turn.view
    here = turn.view.placements
    for machine in sorted(view.draining):
        order = view.order(machine).drain
        assert order is not None
        if turn.is_drain_held(machine):
            continue
        clearance = view.order(machine).clearance
        is_testing = clearance is not None and bool(clearance.services) and order.by is not None
        is_late = view.now >= order.stops_at and not is_testing
        may_wait = order.by is not None or not is_late  # An updater before 0.8.0 drops ``images`` when it writes.
        units = sorted([unit for unit in here.on.get(machine, ()) if unit not in STORAGE_UNITS])
        movable = [unit for unit in units if (spec := view.specs.get(unit)) is not None and not spec.is_global]
        turn.is_pending = turn.is_pending or bool(movable)
        if movable and not is_late and pauses.awaits_address(view, machine, order.since):
            continue
        for unit in movable:
            if may_wait and awaits_image(view.specs[unit], order):
                continue
            if not is_late and (awaited_job(view, unit, machine) or pauses.awaits_chain(view, unit, turn.paused)):
                continue
            if is_late or not must_stay(view, unit, machine):
                reason = f"its machine is drained ({order.reason})" if order.reason else "its machine is drained"
                turn.leave(unit, machine, reason, "drain")
            elif not too_many_down(view, unit):
                move_along(turn, view.specs[unit], machine)
        if is_testing or (not is_late and pauses.needs_ingress(view, machine)):
            continue
        leaving = here.leaving.get(machine, set())
        if not movable and all((spec := view.specs.get(unit)) is not None and spec.is_global for unit in leaving):
            for unit in units:
                if unit != INGRESS_UNIT or not order.admits_ingress:
                    turn.remove(unit, machine)


def awaits_image(spec: UnitSpec, order: Drain) -> bool:
    """Whether a unit stays on a drained machine because an image may be missing where it would go."""
    if order.images is None:
        return spec.container is not None
    return order.is_paused or spec.name.full in order.images.waiting


def too_many_down(view: View, unit: str) -> str:
    """Why MaxUnavailable= keeps a unit running for now; empty if it does not."""
    spec = view.specs[unit]
    if spec.name.template and view.units[unit].desired is Desired.LAUNCHED and view.is_well(unit):
        down = view.unavailable(spec.name.template)
        setting = f"{spec.max_unavailable_percent}%" if spec.max_unavailable_percent else spec.max_unavailable
        if down is None:
            return f"MaxUnavailable={setting}: the other instances are being checked"
        if len(down) >= spec.unavailable_of(view.launched_count(spec.name.template)):
            return f"MaxUnavailable={setting}: {', '.join(islice(down, 3))} must run first"
    return ""


def must_stay(view: View, unit: str, machine: str) -> str:
    """Why a unit cannot leave a machine yet; empty if it can."""
    if why := too_many_down(view, unit):
        return why
    view.unassume(unit, machine)
    target, refusals = placement.choose(view.specs[unit], view.placements)
    view.assume(unit, target if target and target != machine else machine)
    if not target or target == machine:
        return "no other machine qualifies: " + "; ".join(sorted(set(refusals.values()))[:3])
    return ""


def rebalance(turn: Pass, item: Item | None) -> None:
    """Execute the rebalancing plan, at the requested rate."""
    if item is None:
        return
    view = turn.view
    plan = RebalancePlan.load(item.value)
    turn.is_pending = True
    if view.now < plan.next:
        return
    left = list(plan.moves)
    while left:
        unit = left[0].unit
        machine = left[0].source
        if (machine, unit) in view.places and machine in view.alive and view.specs.get(unit) is not None:
            if too_many_down(view, unit):
                return
            if not must_stay(view, unit, machine):
                turn.leave(unit, machine, "it follows its data" if plan.follows_data else "rebalanced", "rebalance")
            del left[0]
            break
        del left[0]
    following = replace(plan, moves=tuple(left), next=round(view.now + 60.0 / plan.per_minute, 3))
    change = commands.put(REBALANCE, following.dump()) if left else commands.delete(REBALANCE)
    turn.steps.add([commands.modified_at(REBALANCE, item.mod)], [change])


def leave_failed(turn: Pass) -> None:
    """Reschedule=: move a unit that has failed permanently to another machine, after a delay."""
    view = turn.view
    for unit, spec in view.wanted(view.watched.intersection(turn.units)).items():
        wanted = view.units[unit]
        if not spec.reschedule or spec.is_global or wanted.desired is not Desired.LAUNCHED:
            continue
        for machine, state in sorted(view.states(unit).items()):
            if state.active != "failed" or state.run_id != wanted.run_id:
                continue
            if (machine, unit) not in view.places or machine not in view.alive:
                continue
            failures = view.failures(unit, RESCHEDULE_WINDOW_S)
            if failures >= spec.reschedule:
                continue
            if view.now < state.since + min(RESCHEDULE_S * 2**failures, RESCHEDULE_S_MAX):
                turn.waiting.add(unit)
                continue
            view.placements.failed_on.setdefault(unit, set()).add(machine)
            if must_stay(view, unit, machine):
                turn.waiting.add(unit)
            else:
                turn.leave(unit, machine, f"{FAILED_THERE}: {state.result}", "failed")
