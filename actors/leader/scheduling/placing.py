"""Places units on machines, and keeps the placements up to date."""

from __future__ import annotations

from typing import Final

from argosy_core.rules.cluster.grace import PAST_STALLS, PastStalls
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.records import DONE, MOVES, PlaceRecord, key_of
from argosy_core.rules.scheduling import impairments, placement
from argosy_core.rules.scheduling.criteria import FAILOVER, FIRST_START, Occasion, Outage
from argosy_core.rules.scheduling.placement import Candidate, Placements, matching
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands

from . import movable, replicated
from .decisions import Pass
from .eviction import Eviction, Urgency, evict
from .inventory import moves_of
from .place_values import place_value
from .relations import has_lost_its_work
from .view import View

#: A service with this many replicas is assumed to have one that runs.
_REPLICAS_MAX: Final = 16
#: Seconds after leaving a machine for which a unit's next placement counts as a part of that move.
_DISPLACED_S: Final = 600.0


def keep_data(turn: Pass) -> None:
    """Bind volumes to the machines on which their units were started."""
    view = turn.view
    specs = view.specs.shared
    with_volumes = [unit for unit in turn.units if unit in specs and specs[unit].volumes]
    for machine, unit, item in view.places_of(with_volumes):
        if machine in view.machines.alive and not turn.awaited_volume(unit):
            if PlaceRecord.load(item.value).hash == view.units[unit].hash:  # it runs with this version of the file
                view.keep_data(unit, machine)


def update_places(turn: Pass) -> None:
    """Update the placements on live machines; a placement on a lost machine moves, or waits."""
    for machine, unit, item in turn.view.places_of(turn.units):
        if machine in turn.view.machines.alive:
            turn.update_place(unit, machine, item)


def place_globals(turn: Pass, is_due: bool) -> None:
    """Place global units on all machines that may have them; ``is_due``: machines have changed."""
    view = turn.view
    units = view.kinds.globals if is_due else view.kinds.globals.intersection(turn.units)
    for unit, spec in view.wanted(units).items():
        for machine in sorted(view.machines.alive):
            if (machine, unit) not in view.places and not turn.awaited_volume(unit):
                if not placement.refusal(spec, view.placements.machines[machine], view.placements):
                    turn.place(unit, machine)
        if not turn.losses.braking:
            for machine in view.places.placed.get(unit, set()) - view.machines.alive.keys():
                if machine not in view.machines.lost or not _outlasts_loss(view, spec, machine):
                    turn.delete_place(unit, machine)


def _outlasts_loss(view: View, spec: UnitSpec, machine: str) -> bool:
    """Whether a global unit stays placed on a lost machine, where it may be serving: a new placement restarts it."""
    unit = spec.name.full
    if unit not in INGRESS_UNITS:
        return unit in STORAGE_UNITS
    lost = view.machines.candidate(machine)
    item = view.places[machine, unit]
    if lost.draining or lost.shuts_down:
        return False
    is_current = item.value == place_value(view, unit, machine, item)
    return is_current and not placement.lasting_refusal(spec, lost, view.placements.volumes)


def place_missing(turn: Pass, stuck: int = 0) -> None:
    """Place the units that are wanted and on no live machine, the most important first.

    ``stuck``: the number of units that earlier passes could not place.
    """
    view = turn.view
    series = placement.Series(view.placements)
    is_replacing = False
    for unit, spec in view.wanted(turn.units).items():
        if spec.is_global:
            continue
        places = sorted(view.places.placed.get(unit, ()))
        alive = [machine for machine in places if machine in view.machines.alive]
        for machine in alive[1:] if not view.machine_of_relief(unit) else ():  # it was a global unit
            evict(turn, Eviction(spec, machine, Urgency.FORCED, "it runs once from now on", "constraint"))
        if alive:
            continue
        may_end = spec.type == "oneshot" or spec.may_complete
        if may_end and unit not in view.places.holders and has_lost_its_work(view, unit):
            turn.steps.add([view.stored.guard(unit)], [commands.delete(key_of(DONE, unit))])
            turn.unplaced[unit] = "it runs again, because the storage that it prepared is gone"
            continue
        if spec.is_job and view.job_end(unit) is not None:
            if unit not in view.places.holders:  # a machine that comes back must not run it again
                for machine in places:
                    turn.delete_place(unit, machine)
            continue
        home = view.placements.ties.placed_data.get(unit, "")
        if home in places and not view.machines.is_known(home):
            turn.delete_place(unit, home)
            turn.unplaced[unit] = "the machine with its written data was removed"
            continue
        why = _must_wait(turn, unit, spec, places) or turn.awaited_volume(unit) or replicated.awaited_user(view, spec)
        if why:
            turn.unplaced[unit] = why
            continue
        missing = len(view.missing.get(spec.name.template, ()))  # includes jobs that are done
        waiting = 0 if spec.is_job else missing - stuck
        occasion = _occasion(view, spec, places)
        target, refusals = series.choose(spec, waiting, occasion)
        if not target and (begun := movable.free(turn, spec)):
            turn.unplaced[unit] = begun
            continue
        if not target:
            turn.unplaced[unit] = _why_refused(spec, refusals, view.placements)
            if refusals:
                turn.refused.append(unit)
            _make_room(turn, unit, spec)
            continue
        is_explained = waiting < placement.SERIES_FROM  # Seeking the next best machine would slow a mass start down.
        criterion = placement.deciding_criterion(spec, view.placements, target, occasion) if is_explained else ""
        turn.place(unit, target, places, criterion)
        turn.moved["machine-lost"] += len(places)
        if places:
            turn.recovering[unit] = turn.losses.age(places[0])
        view.keep_data(unit, target)
        _replace(turn, unit, spec, target)
        is_replacing = is_replacing or bool(spec.replaces)
        if not spec.volumes:
            turn.final.add(unit)
    if is_replacing:  # a unit that was placed in this pass leaves only in the next
        turn.final.clear()


def _occasion(view: View, spec: UnitSpec, places: list[str]) -> Occasion:
    """Return what is down until a container starts. ``places`` are the lost machines that it is placed on."""
    if spec.container is None or not (places or _was_displaced(view, spec.name.full)):
        return FIRST_START
    if not spec.name.template:
        return FAILOVER
    replicas = view.stored.first_instances(spec.name.template, _REPLICAS_MAX)
    if len(replicas) == _REPLICAS_MAX or any(_serves_soon(view, replica) for replica in replicas):
        return FAILOVER
    # Without a placed replica there is no spreading to overrule, and the choice must be the one that `Trial` makes.
    has_placed_replica = any(replica in view.placements.where for replica in replicas)
    return Occasion(Outage.SERVICE) if has_placed_replica else FAILOVER


def _was_displaced(view: View, unit: str) -> bool:
    """Return whether a unit has just had to leave a live machine, other than for a rebalancing."""
    moves = moves_of(view.kept(MOVES, unit))
    return bool(moves) and moves[-1].cause != "rebalance" and view.now - moves[-1].time < _DISPLACED_S


def _serves_soon(view: View, unit: str) -> bool:
    """Return whether a unit runs, or is placed on a machine that has its image."""
    state = view.placements
    if unit not in state.where or unit not in view.specs:
        return False
    return view.is_well(unit) or not state.images.holders(view.specs[unit]).isdisjoint(state.where[unit])


def _why_refused(spec: UnitSpec, refusals: dict[str, str], state: Placements) -> str:
    """The reason of the best machine that could ever take the unit.

    If there is none, it is that of the best machine, for which a drain is no reason.
    """
    if not refusals:
        return "no machine is alive"
    examples: dict[str, Candidate] = {}  # One machine stands for all with the same reason, which may be thousands.
    for machine, why in refusals.items():
        examples.setdefault(why, state.machines[machine])
    for why, example in examples.items():
        if not placement.lasting_refusal(spec, example, state.volumes):
            return why
    why, best = next(iter(examples.items()))
    return (placement.lasting_refusal(spec, best, state.volumes) if best.draining else "") or why


def is_stranded(view: View, unit: str) -> bool:
    """Whether a unit waits for a lost or drained machine, for a silent engine, or for an operation on its volume."""
    spec = view.specs.get(unit)
    state = view.placements
    if spec is None:
        return False
    if (state.ties.data_home(unit) or unit in state.ties.placed_data) and unit not in state.where:
        return True
    if any(not one.phase.is_over for volume in spec.volumes for one in state.volumes.operations(volume)):
        return True
    for key in view.machines.impaired if spec.container is not None else ():
        silent = state.machines[key]
        if impairments.lacks_engine(silent) and not placement.lasting_refusal(spec, silent, state.volumes):
            return True
    return bool(view.machines.lost or view.machines.draining or view.machines.shutting_down) and all(
        machine.draining or machine.shuts_down or placement.lasting_refusal(spec, machine, state.volumes)
        for machine in state.machines.values()
    )


def _must_wait(turn: Pass, unit: str, spec: UnitSpec, places: list[str]) -> str:
    """Why a unit cannot be placed anywhere yet; ``places``: the lost machines that it is placed on."""
    if places and turn.losses.braking:
        return "more than half of the machines were lost at once: held"
    known = [machine for machine in places if turn.view.machines.is_known(machine)]
    if known and not turn.view.placements.volumes.has_left(spec, known[0]):
        if turn.losses.is_awaited(known[0]):
            return "its machine went down with most others, which are still returning; it waits up to three minutes"
        left = spec.lost_after - min(turn.losses.age(machine) for machine in known)
        if left > 0:
            return f"the machine is lost; LostAfter= gives it {left:.0f} s more"
    left = max((_seconds_for_unnamed_volumes(turn, spec, machine) for machine in known), default=0.0)
    if left > 0:
        return f"the machine is lost; it has a volume of its image, for which the unit waits {left:.0f} s more"
    return "the unit is still ending elsewhere" if turn.view.places.holders.get(unit) else ""


def _seconds_for_unnamed_volumes(turn: Pass, spec: UnitSpec, machine: str) -> float:
    """A grace period that has ended early must not make a unit, or a container of a pod, start empty sooner."""
    item = turn.view.kept(PAST_STALLS, machine)
    if item is None:
        return 0.0
    past = PastStalls.load(item.value)
    if not any(user.name.full in past.units for user in (spec, *turn.view.placements.in_pod(spec))):
        return 0.0
    return spec.lost_after + past.early_ms / 1000 - turn.losses.age(machine)


def _make_room(turn: Pass, unit: str, spec: UnitSpec) -> None:
    """Evict units of lower Priority= for one that does not fit; it is placed when they have stopped."""
    view = turn.view
    target, victims = placement.preempt(spec, view.placements, _is_new_surplus(view, spec))
    if not all((target, victim) in view.places and victim in view.specs for victim in victims):
        return  # one of them was placed in this pass: the next pass sees it
    for victim in victims:
        why = f"makes room for {unit}, whose Priority= is higher"
        evict(turn, Eviction(view.specs[victim], target, Urgency.FORCED, why, "preempted"))
    if target:
        view.assume(unit, target)  # units of lower priority must not take the freed capacity
        view.placements.where.pop(unit, None)


def _is_new_surplus(view: View, spec: UnitSpec) -> bool:
    """Return whether a unit is a replica that an operator's scaling has added, and that has never had a machine."""
    name = spec.name
    granted = view.stored[name.template].record.granted_replicas if name.template in view.stored else None
    if granted is None or not name.instance.isdecimal() or int(name.instance) <= granted:
        return False
    return name.full not in view.places.placed and view.kept(MOVES, name.full) is None


def _replace(turn: Pass, unit: str, spec: UnitSpec, target: str) -> None:
    """Replaces=: the units that it names leave the machine that the unit was given."""
    view = turn.view
    for other in sorted(view.placements.on.get(target, ())) if spec.replaces else ():
        if other != unit and matching(spec.replaces, other) and (target, other) in view.places and other in view.specs:
            evict(turn, Eviction(view.specs[other], target, Urgency.FORCED, f"{unit} replaces it here", "replaced"))
