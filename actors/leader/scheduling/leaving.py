"""Removes units from their machines: because they are unwanted, refused there, drained, rebalanced or failed."""

from __future__ import annotations

import dataclasses

from msgspec.structs import replace

from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.records import REBALANCE, Desired, Drain, RebalancePlan
from argosy_core.rules.scheduling import impairments, placement
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.ties import bound_addresses
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.util.backoff import Backoff

from . import pauses, sidecars
from .decisions import Pass
from .eviction import Eviction, Takes, Urgency, awaits_image, evict
from .inventory import FAILED_THERE
from .relations import awaited_job, must_linger
from .starts_at_work import is_reboot_forced, starts_at_work
from .view import View

#: Reschedule= counts the failures within this time; the delay before a move doubles with each.
RESCHEDULE_WINDOW_S = 3600.0
RESCHEDULE_S = 5.0
RESCHEDULE_S_MAX = 300.0
#: Seconds after which a rebalancing skips a move that is still waiting.
_REBALANCE_WAIT_S = 900.0


def drop_unwanted(turn: Pass) -> None:
    """Units that were stopped or destroyed leave; so do those that their rules forbid to stay."""
    view = turn.view
    for machine, unit, item in view.places_of(turn.units):
        wanted = view.units.get(unit)
        spec = view.specs.get(unit)
        if wanted is None or wanted.desired is Desired.INACTIVE or spec is None:
            if not must_linger(view, unit, item, machine):
                turn.remove(unit, machine, *(pauses.begin_renamed(view, unit, machine) if wanted is None else ()))
        elif machine in view.machines.alive:
            why = placement.refusal(spec, view.placements.machines[machine], view.placements)
            why = why or placement.port_refusal(spec, view.changed_before(unit, machine), view.placements)
            if why and _awaits_storage(turn, spec, machine):
                turn.waiting.add(unit)
            elif why and not sidecars.must_wait(view, unit, machine):
                # It follows a volume or another unit.
                is_drained = machine in view.machines.draining and view.is_well(unit)
                evict(turn, Eviction(spec, machine, Urgency.FORCED, why, "drain" if is_drained else "constraint"))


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
    for machine, unit, _ in view.places_of(turn.units) if view.machines.shutting_down else ():
        spec = view.specs.get(unit)
        state = view.states(unit).get(machine)
        if machine not in view.machines.shutting_down or spec is None or state is None or not state.is_halted:
            continue
        if spec.is_service and not spec.lost_after and not view.placements.volumes.is_home(spec, machine):
            evict(turn, Eviction(spec, machine, Urgency.RESCUE, "its machine is shutting down", "drain"))


def leave_stalled(turn: Pass) -> None:
    """A unit that a stalled machine has not claimed yet does not wait for it.

    It does wait during a cold start, in which the busy voters make healthy machines late.
    """
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.items(STALLS) else ():
        known = view.placements.machines.get(machine)
        spec = view.specs.get(unit)
        if known is None or not known.is_stalled or spec is None or spec.is_global or spec.volumes:
            continue
        if machine in view.states(unit):
            continue
        if turn.losses.is_cold_start:
            turn.waiting.add(unit)
        else:
            why = "its machine has stalled before it could start"
            evict(turn, Eviction(spec, machine, Urgency.RESCUE, why, "constraint", if_unclaimed=True))


def drain(turn: Pass) -> None:
    """Units leave drained machines: as many at once as their templates allow, global units last.

    A unit that can run nowhere else stays until the deadline and is stopped then.  The storage's daemons stay.
    An updater's drain stops nothing for good while the services that have left are being tested.
    """
    view = turn.view
    here = turn.view.placements
    for machine in sorted(view.machines.draining):
        order = view.order(machine).drain
        assert order is not None
        if turn.is_drain_held(machine):
            continue
        clearance = view.order(machine).clearance
        is_testing = clearance is not None and bool(clearance.services) and order.by is not None
        is_late = view.now >= order.stops_at and not is_testing
        is_forced = is_reboot_forced(view, machine)
        units = sorted([unit for unit in here.on.get(machine, ()) if unit not in STORAGE_UNITS])
        movable = [unit for unit in units if unit in view.specs and unit not in view.kinds.globals]
        turn.is_pending = turn.is_pending or bool(movable)
        why = f"its machine is drained ({order.reason})" if order.reason else "its machine is drained"
        specs = [view.specs[unit] for unit in movable]
        for spec in sorted(specs, key=lambda spec: bool(homes.block_volumes(spec, here))):  # As ``Trial`` forecasts it.
            is_due = is_late and not (order.by is not None and _outlasts_limit(view, spec, machine, order, is_forced))
            # A finished job must not begin its next run on a machine from which its volumes are about to be copied.
            is_finished = order.retires is True and spec.is_job and view.job_end(spec.name.full) is not None
            urgency = Urgency.FORCED if is_due or is_finished else Urgency.OPTIONAL
            evict(turn, Eviction(spec, machine, urgency, why, "drain", Takes.BLOCK_OR_MOVABLE, drain=order))
        if is_testing or (not is_late and pauses.needs_ingress(view, machine)):
            continue
        leaving = here.leaving.get(machine, set())
        if not movable and all(unit in view.kinds.globals for unit in leaving):
            for unit in units:
                if unit != INGRESS_UNIT or not order.admits_ingress:
                    turn.remove(unit, machine)


def _outlasts_limit(view: View, spec: UnitSpec, machine: str, order: Drain, is_forced: bool) -> bool:
    """Return whether an updater's drain is called off at its limit, instead of stopping a unit."""
    if awaits_image(spec, order):
        return True
    unit = spec.name.full
    is_ordered_rollback = (
        (request := view.order(machine).request) is not None and request.is_ordered and not request.round
    )
    is_stuck = not is_ordered_rollback and bool(awaited_job(view, unit, machine))
    return not is_forced and (is_stuck or bool(view.machine_of_relief(unit) or starts_at_work(view, [unit], machine)))


def rebalance(turn: Pass, item: Item | None) -> None:
    """Execute the rebalancing plan, at the requested rate."""
    if item is None:
        return
    view = turn.view
    plan = RebalancePlan.load(item.value)
    turn.is_pending = True
    if view.now < plan.next:
        return
    why = "it follows its data" if plan.follows_data else "rebalanced"
    left = list(plan.moves)
    stay = None
    while left:
        unit, machine, _ = left.pop(0)
        if (machine, unit) in view.places and machine in view.machines.alive and unit in view.specs:
            stay = evict(turn, Eviction(view.specs[unit], machine, Urgency.OPTIONAL, why, "rebalance"))
            break
    following = replace(plan, moves=tuple(left), next=round(view.now + 60.0 / plan.per_minute, 3))
    if stay is not None and stay.is_brief and not plan.next:
        following = replace(plan, next=round(view.now, 3))  # The wait of the first move counts from now.
    elif stay is not None and stay.is_brief and view.now < plan.next + _REBALANCE_WAIT_S:
        return
    change = commands.put(REBALANCE, following.dump()) if following.moves else commands.delete(REBALANCE)
    turn.steps.add([commands.modified_at(REBALANCE, item.mod)], [change])


def leave_failed(turn: Pass) -> None:
    """Reschedule=: move a unit that has failed permanently to another machine, after a delay."""
    view = turn.view
    for unit, spec in view.wanted(view.kinds.watched.intersection(turn.units)).items():
        wanted = view.units[unit]
        if not spec.reschedule or spec.is_global or wanted.desired is not Desired.LAUNCHED:
            continue
        for machine, state in sorted(view.states(unit).items()):
            if state.active != "failed" or state.run_id != wanted.run_id:
                continue
            if (machine, unit) not in view.places or machine not in view.machines.alive:
                continue
            failures = view.failures(unit, RESCHEDULE_WINDOW_S)
            if failures >= spec.reschedule:
                continue
            if view.now < state.since + Backoff(RESCHEDULE_S, RESCHEDULE_S_MAX).after(failures):
                turn.waiting.add(unit)
                continue
            view.placements.failed_on.setdefault(unit, set()).add(machine)
            if evict(turn, Eviction(spec, machine, Urgency.RESCUE, f"{FAILED_THERE}: {state.result}", "failed")):
                turn.waiting.add(unit)


def leave_unbound(turn: Pass) -> None:
    """A service that cannot bind its port leaves as soon as another machine has the address."""
    view = turn.view
    for machine, unit, _ in view.places_of(view.kinds.watched.intersection(turn.units)):
        spec = view.specs[unit]
        if machine in view.machines.alive and bound_addresses(spec) and spec.is_service and _is_down(view, unit):
            turn.waiting.add(unit)
            if why := view.placements.ties.address_refusal(spec, machine):
                evict(turn, Eviction(spec, machine, Urgency.RESCUE, why, "constraint", Takes.BLOCK_OR_MOVABLE))


def _is_down(view: View, unit: str) -> bool:
    return view.units[unit].desired is Desired.LAUNCHED and not view.is_well(unit)
