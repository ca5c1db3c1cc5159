"""Tells from the scheduler's view where the containers of a machine would go, and moves those that it cannot pull."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cache, partial
from typing import NamedTuple

from argosy_core.rules.images.standby import RETRY_S, Need, Purpose
from argosy_core.rules.records import Desired, PlannedMove
from argosy_core.rules.scheduling import movable_volumes as movable
from argosy_core.rules.scheduling import trial
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.image_facts import movable_image
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.unitfile.spec import UnitSpec

from .decisions import Pass
from .eviction import Eviction, Takes, Urgency, evict, has_unnamed_volumes, image_to_fetch
from .replicated import group_of
from .view import View

#: A service on this many machines hardly notices the loss of one, and gets no spare.
_SPREAD_MACHINES = 8


@dataclass(frozen=True, slots=True)
class Successors:
    """Ask the local scheduler for the :class:`Forecast` of a machine."""

    machine: str


@dataclass(frozen=True, slots=True)
class UrgentMachines:
    """Ask the local scheduler for the list of machines that are being emptied, or on which a pull has failed."""


class Forecast(NamedTuple):
    """The images that other machines need to take over from one, and the number of its units."""

    needs: list[Need]
    units: int = 0
    #: It is drained, and its containers stay until the drain says which of them wait for an image.
    holds_drain: bool = False


def holds_drain(view: View, machine: str) -> bool:
    """Return whether the drain of a live machine depends on what is said about images."""
    drain = view.order(machine).drain
    if drain is None:
        return False
    return bool(_containers(view, machine) or (drain.images is not None and drain.images.waiting))


def forecast(view: View, machine: str, planned: Mapping[str, PlannedMove] | None = None) -> Forecast:
    """Play the loss or the drain of a machine.  ``planned`` has the single moves that wait for an image, by unit."""
    state = view.placements
    if machine not in view.machines.alive:
        return Forecast([])
    specs = [view.specs[unit] for unit in _containers(view, machine)]
    specs = [spec for spec in specs if image_to_fetch(view, spec)]
    is_spread = cache(partial(_is_spread, view))
    purposes = {spec.name.full: _purpose(view, spec, machine, is_spread) for spec in specs}
    leaving = [spec for spec in specs if purposes[spec.name.full] in (Purpose.DRAIN, Purpose.RESCUE)]
    needs = []
    with state.images.choosing_spares(machine not in view.machines.draining):
        has_purpose = any(purpose is not Purpose.NONE for purpose in purposes.values())
        has_others = len(view.machines.alive) > 1
        targets = _destinations(view, machine, leaving) if has_purpose and has_others else {}
        for spec in specs:
            unit = spec.name.full
            target = targets.get(unit, "")
            if not target and purposes[unit] is Purpose.RESCUE and _needs_new_start(view, spec, machine):
                target = machine
            if planned and unit in planned:
                purposes[unit] = Purpose.DRAIN
                target = planned[unit].target
            need = Need(
                purpose=purposes[unit],
                unit=unit,
                content=view.units[unit].content,
                image=movable_image(spec),
                source=machine,
                target=target,
                is_last_resort=target in state.images.failed_pulls(spec),
                failure=_pull_failure(view, unit, machine),
                follows=tuple(spec.machine_of),
            )
            needs.append(need)
    return Forecast(needs, len(state.on.get(machine, ())), holds_drain(view, machine))


def _containers(view: View, machine: str) -> list[str]:
    """Return the container units of a machine, without the global ones."""
    specs = ((unit, view.specs.shared.get(unit)) for unit in view.placements.on.get(machine, ()))
    return sorted(
        unit for unit, spec in specs if spec is not None and spec.container is not None and not spec.is_global
    )


def _purpose(view: View, spec: UnitSpec, machine: str, is_spread: Callable[[str], bool]) -> Purpose:
    unit = spec.name.full
    state = view.states(unit).get(machine)
    if _pull_failure(view, unit, machine):
        return Purpose.RESCUE
    if state is None or not state.pid:
        return Purpose.NONE
    if machine in view.machines.draining:
        return Purpose.DRAIN
    return Purpose.NONE if spec.name.template and is_spread(spec.name.template) else Purpose.SPARE


def _is_spread(view: View, template: str) -> bool:
    replicas = view.stored.first_instances(template, 2 * _SPREAD_MACHINES)
    return len({home for replica in replicas for home in view.places.placed.get(replica, ())}) >= _SPREAD_MACHINES


def _pull_failure(view: View, unit: str, machine: str) -> str:
    """Return why a unit that should run on a machine cannot get its image there, or an empty string."""
    wanted = view.units[unit]
    state = view.states(unit).get(machine)
    if state is None or wanted.desired is not Desired.LAUNCHED or state.run_id != wanted.run_id:
        return ""
    return state.pull_failure


def _needs_new_start(view: View, spec: UnitSpec, machine: str) -> bool:
    """Return whether an application's service has given up after a failed pull, and could start with the image."""
    container = spec.container
    state = view.states(spec.name.full)[machine]
    if container is None or (container.pull == "always" and "@" not in container.image):
        return False
    return bool(spec.application) and state.active == "failed" and view.now >= state.since + RETRY_S


def drain_targets(view: View, machine: str) -> dict[str, str]:
    """Return the next machine of each service that a drain of a live machine could move."""
    specs = [view.specs[unit] for unit in view.placements.on.get(machine, ()) if unit in view.specs]
    return _destinations(view, machine, specs)


def _destinations(view: View, machine: str, leaving: Collection[UnitSpec]) -> dict[str, str]:
    """Units that are ``leaving`` a live machine take their movable volumes along."""
    state = view.placements
    volumes = {volume for spec in leaving for volume in movable.by_machine(spec, state).get(machine, ())}
    with state.volumes.without({machine: sorted(volumes)}):
        return trial.destinations(machine, state)


def leave_without_image(turn: Pass, failing: Collection[str]) -> None:
    """A service whose pull has failed leaves as soon as its next machine has the image.

    ``failing`` are the machines that have reported such a failure.
    It is ``StandbyImages`` that tries the other machines, so a unit with a wrong tag fails where it is.
    """
    view = turn.view
    images = view.placements.images
    for machine, unit, _ in view.places_of(turn.units) if failing else ():
        spec = view.specs.get(unit) if machine in failing and machine in view.machines.alive else None
        if spec is None or not _pull_failure(view, unit, machine) or has_unnamed_volumes(view, spec, machine):
            continue
        holders = images.record(movable_image(spec))
        if machine in holders.machines and _needs_new_start(view, spec, machine):
            why = "it starts again, because its image has arrived"
            evict(turn, Eviction(spec, machine, Urgency.FORCED, why, "constraint"))
        elif machine in holders.refused and not view.machines.alive.keys().isdisjoint(holders.machines):
            why = "its image could not be pulled there"
            is_better = partial(_has_images, view, spec)
            evict(turn, Eviction(spec, machine, Urgency.RESCUE, why, "failed", Takes.BLOCK_OR_MOVABLE, is_better))


def _has_images(view: View, spec: UnitSpec, machine: Candidate) -> bool:
    """Return whether a unit, and all that share its block volumes, could start on a machine without a download."""
    volumes = homes.block_volumes(spec, view.placements)
    users = group_of(view, volumes[0]).units if volumes else [spec]
    return all(machine.id in view.placements.images.holders(user) for user in users if image_to_fetch(view, user))
