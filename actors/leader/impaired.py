"""Takes units off live machines on which they cannot work, because the container engine or the storage is out of reach.

See docs/decisions/failover.md#a-machine-without-engine-or-storage.
"""

from __future__ import annotations

from fleet.records import Desired
from fleet.scheduling import impairments, placement
from fleet.storage import homes
from fleet.unitfile.spec import UnitSpec
from fleet.version import RELEASES_CONTAINERS, is_older

from .decisions import Pass
from .leaving import must_stay
from .replicated import group_of
from .view import View


def leave_engineless(turn: Pass) -> None:
    """A container that is down leaves a machine whose engine stays silent, if it could run elsewhere."""
    view = turn.view
    for machine, unit, _ in view.places_of(turn.units) if view.impaired else ():
        spec = view.specs.get(unit) if machine in view.impaired else None
        if spec is None or spec.container is None or spec.is_global or spec.one_off:
            continue
        if not impairments.lacks_engine(view.placements.machines[machine]):
            continue
        turn.waiting.add(unit)
        is_wanted = view.units[unit].desired is Desired.LAUNCHED and view.job_end(unit) is None
        if not is_wanted or not _is_down(view, spec, machine):
            continue
        patience_s = max(spec.lost_after, impairments.ENGINE_S) - view.placements.machines[machine].engine_waited_s
        if turn.losses.holds(machine, impairments.lacks_engine, patience_s) or _lack_most_engines(view):
            continue
        if not is_older(view.version(machine), RELEASES_CONTAINERS) and _could_run_elsewhere(view, spec, machine):
            turn.leave(unit, machine, "the container engine of its machine does not answer", "constraint")


def _lack_most_engines(view: View) -> bool:
    """The brake, for engines: when most of them fail at once, the others could not take all their containers."""
    machines = view.placements.machines
    silent = sum(impairments.lacks_engine(machines[machine]) for machine in view.impaired)
    return placement.brake(silent, sum(machine.has_engine for machine in machines.values()))


def _is_down(view: View, spec: UnitSpec, machine: str) -> bool:
    return impairments.is_down(spec, view.states(spec.name.full).get(machine))


def has_unnamed_volumes(view: View, spec: UnitSpec, machine: str) -> bool:
    """Whether a unit, or a container of a pod, has data that only its machine knows about."""
    states = (view.states(user.name.full).get(machine) for user in (spec, *view.placements.in_pod(spec)))
    return any(state is not None and state.has_unnamed_volumes for state in states)


def is_replicated(view: View, spec: UnitSpec, machine: str) -> bool:
    """Whether all data of a unit, or of the containers of a pod, is in replicated volumes."""
    state = view.placements
    volumes = (volume for user in (spec, *state.in_pod(spec)) for volume in user.volumes)
    is_named_replicated = all(volume in state.volumes.replicated for volume in volumes)
    return is_named_replicated and not has_unnamed_volumes(view, spec, machine)


def _could_run_elsewhere(view: View, spec: UnitSpec, machine: str) -> bool:
    """Block volumes follow a unit that its machine refuses.  Local ones cannot be copied without the engine."""
    volumes = homes.block_volumes(spec, view.placements)
    if not volumes:
        return not has_unnamed_volumes(view, spec, machine) and not must_stay(view, spec.name.full, machine)
    if not is_replicated(view, spec, machine) or homes.obstacle(spec, view.placements):
        return False
    # The other users of its volumes would be stopped.  One with local data would then wait for it, or start empty.
    users = group_of(view, volumes[0]).units
    if any(has_unnamed_volumes(view, user, machine) for user in users):
        return False
    return all(is_replicated(view, user, machine) or _is_down(view, user, machine) for user in users)
