"""Decides from a unit's dependencies whether it may start, may stay up, or must wait before it stops.

Each decision compares *phases*, which say how far the wanted run of a unit has come (:func:`phase_of`). A *client* of
a service is a unit that starts after it.

- Units start in the order of their dependencies. Until its turn comes, a run has a *hold*, which is the reason why it
  waits (:func:`dependency_hold`). Once it has been allowed to start, only ``BindsTo=`` can hold it again.
- A service whose next run is held may keep the run that it has (:func:`outlasts_hold`).
- Units stop in the opposite order. A run that is to stop or restart *lingers*, which means that it stays up, until
  the units after it have stopped (:func:`must_linger`).

``place_values.py`` writes these decisions into the unit's placement.
"""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from argosy_core.rules.apps.data_jobs import is_backup
from argosy_core.rules.apps.order.predecessors import only_jobs
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.records import MOVES, Desired, PlaceRecord
from argosy_core.rules.scheduling.ordering import dependencies, start_order
from argosy_core.rules.scheduling.ordering.dependencies import Hold, Phase
from argosy_core.rules.scheduling.ordering.start_order import Instance
from argosy_core.rules.volumes.writes import beyond, written_by
from argosy_core.store.store import Item

from . import sidecars
from .inventory import moves_of
from .view import View


def phase_of(view: View, unit: str, near: str = "") -> Phase:
    """The phase of a unit; of a global one, its phase on the machine ``near``, if it is placed there."""
    wanted = view.units[unit]
    spec = view.specs.get(unit)
    if wanted.desired is Desired.LAUNCHED and view.job_end(unit) is not None:  # even if its machine is lost
        return Phase.UP if spec is not None and spec.remain_after_exit else Phase.DONE
    machines = view.places.placed.get(unit, set())
    states = view.states(unit)
    if spec is not None and spec.is_global and near in machines:
        machines = {near}
        states = {machine: state for machine, state in states.items() if machine == near}
        wanted = wanted.on(near)
    elif len(states) > 1 and spec is not None and not spec.is_global:  # One instance may be relieving the other.
        working = {machine: state for machine, state in states.items() if state.is_well(wanted.run_id)}
        states = {machine: state for machine, state in working.items() if machine in machines} or states
    places = [PlaceRecord.load(view.places[machine, unit].value) for machine in machines]
    if len(places) == 1 and places[0].is_kept and wanted.desired is Desired.LAUNCHED:
        wanted = replace(wanted, hash=places[0].hash, run=places[0].run)  # Others can rely on the run that goes on.
    is_released = any(place.releases(wanted.run_id) for place in places)
    return dependencies.phase(wanted, is_released, states.values())


def dependency_hold(view: View, unit: str, machine: str, is_released: bool) -> Hold | None:
    """Return why the wanted run of a unit may not start, or may not stay up if it has been allowed to start."""
    graph = view.dependencies.graph_of(unit)
    check = graph.may_stay if is_released else graph.may_start
    hold = check(unit, lambda other: phase_of(view, other, machine))
    if hold is None and not is_released:
        hold = _start_hold(view, unit, machine)
        if hold is not None:
            view.dependencies.note_awaiting(unit)
    return hold


def outlasts_hold(view: View, unit: str, machine: str, place: PlaceRecord, hold: Hold) -> bool:
    """Return whether a service that stops first keeps its working run for as long as its next run is held back."""
    if hold.needs_stop or not place.launched or place.withdraws or view.units[unit].previous is not None:
        return False
    if hold.stopping and not place.is_kept and _is_about_to_end_run(view, hold.stopping):
        return False  # Both restart, and the client stops first.
    if beyond(place.writes, written_by(unit, view.units[unit].on(machine).content)):
        return False  # The dependency may be waiting for the storage that this run has to give up.
    state = view.states(unit).get(machine)
    if view.specs[unit].type == "oneshot" or state is None or state.is_over:
        return False
    if not (place.is_kept or state.is_well(place.run_id) or state.gets_requests):
        return False  # Once it is kept, it may crash and recover as before.
    return view.dependencies.graph_of(unit).may_stay(unit, lambda other: phase_of(view, other, machine)) is None


def _is_about_to_end_run(view: View, unit: str) -> bool:
    """Return whether a unit was told to stop or restart, and has not begun to, so that a client can still stop first.

    A move or a crash does not count.
    """
    wanted = view.units[unit]
    return any(
        wanted.desired is not Desired.LAUNCHED or state.run_id != wanted.on(machine).run_id
        for machine, state in view.states(unit).items()
        if state.active != "deactivating"
    )


def _start_hold(view: View, unit: str, machine: str) -> Hold | None:
    """Why a unit waits for a service that it starts after; a failure is named first."""
    spec = view.specs[unit]
    is_resumed = spec.retries and _has_run_elsewhere(view, unit, machine)
    awaited = partial(_awaited, view, near=machine)
    holds = [hold for _, hold in start_order.obstacles(spec, awaited, is_resumed)]
    if holds and _ignores_obstacles(view, unit):
        holds = [hold for _, hold in start_order.obstacles(spec, only_jobs(awaited), is_resumed)]
    return next((hold for hold in holds if hold.blocked), holds[0] if holds else None)


def _ignores_obstacles(view: View, unit: str) -> bool:
    """Return whether a person has ordered the release that starts a unit, or its rollback, in spite of obstacles.

    The release itself waits for the dependencies that it changes.
    """
    spec = view.specs[unit]
    item = view.kept(APPS, spec.application) if spec.application else None
    if item is None or not (b'"is_forced"' in item.value or b'"replaces"' in item.value):
        return False
    deployment = AppRecord.load(item.value).deployment
    if deployment is None or not (deployment.is_forced or (spec.name.template or unit) in deployment.replaces):
        return False
    if not deployment.is_forced:
        view.this_pass.successors.add(unit)  # The command may be repeated with that option.
    return deployment.is_forced


def awaited_job(view: View, unit: str, machine: str) -> str:
    """The job or service that would keep a healthy or kept service from starting again now, if there is one."""
    spec = view.specs.get(unit)
    if spec is None or not spec.related or spec.type == "oneshot":
        return ""
    item = view.places.get((machine, unit))
    is_kept = item is not None and PlaceRecord.load(item.value).is_kept
    if not is_kept and not view.is_worth_keeping(unit):
        return ""
    obstacles = start_order.obstacles(spec, lambda service: _awaited(view, service, machine), not is_kept)
    return next((other for other, _ in obstacles), "")


def _has_run_elsewhere(view: View, unit: str, machine: str) -> bool:
    """Whether the current run of a service, or one kept in its place, was on a machine that it has lost, or leaves."""
    run_id = view.units[unit].run_id
    if not view.specs[unit].is_service:
        return False
    others = (other for other in view.places.placed.get(unit, ()) if other != machine)
    left = (other for other in others if other not in view.machines.alive or unit not in view.kinds.globals)
    places = (PlaceRecord.load(view.places[other, unit].value) for other in left)
    if any(place.is_kept or (place.launched and place.run_id == run_id) for place in places):
        return True
    moves = moves_of(view.kept(MOVES, unit))
    return bool(moves) and moves[-1].run == run_id


def _awaited(view: View, service: str, near: str) -> Instance | None:
    # The phase of a global unit depends on the machine, so it is computed each time.
    if service in view.kinds.globals or service not in view.this_pass.awaited:
        members = view.dependencies.members(service)
        view.this_pass.awaited[service] = start_order.deciding([_instance(view, unit, near) for unit in members])
    return view.this_pass.awaited[service]


def _instance(view: View, unit: str, near: str) -> Instance:
    machines = view.places.placed.get(unit, set())
    if view.job_end(unit) is None:
        phase = phase_of(view, unit, near)
    else:
        phase = Phase.WAITING if has_lost_its_work(view, unit) else Phase.DONE
    is_lost = bool(machines) and machines <= view.machines.lost
    return Instance(unit, phase, view.specs.shared[unit].type == "oneshot", is_lost)


def has_lost_its_work(view: View, unit: str) -> bool:
    """Whether a completed unit that others start after must run again, because one of its volumes was given up."""
    if not view.runs_once(unit) or any(machine in view.machines.alive for machine in view.places.placed.get(unit, ())):
        return False
    end = view.job_end(unit)
    if end is None or not end.machine or view.units[unit].desired is not Desired.LAUNCHED:
        return False
    spec = view.specs[unit]
    volumes = view.placements.volumes
    if is_backup(spec) or not view.dependencies.services_of(unit):
        return False
    return not all(volumes.home(volume, unit) for volume in volumes.fixed(spec))


def _has_stopping_client(view: View, unit: str) -> bool:
    """Whether a unit that starts after this one is stopping too, and so goes first."""
    services = view.dependencies.services_of(unit)
    for service in services:
        if service not in view.this_pass.has_stopping_client:
            clients = view.dependencies.clients(service)
            view.this_pass.has_stopping_client[service] = any(_is_stopping(view, client) for client in clients)
    return any(view.this_pass.has_stopping_client[service] for service in services)


def must_linger(view: View, unit: str, item: Item, machine: str) -> bool:
    """Whether a unit that is to stop or restart must wait: for the units ordered after it, or for its main unit."""
    wanted = view.units.get(unit)
    if wanted is None or not view.dependencies.is_involved(unit):
        return False
    place = PlaceRecord.load(item.value)
    if not place.launched or (wanted.desired is Desired.LAUNCHED and place.run_id == wanted.run_id):
        return False
    if view.dependencies.graph_of(unit).must_linger(unit, lambda other: _is_stopping(view, other)):
        return True
    if _has_stopping_client(view, unit):
        view.dependencies.note_lingering(unit)
        return True
    return sidecars.must_wait(view, unit, machine)


def may_withdraw(view: View, unit: str, machine: str) -> bool:
    """Whether a unit that lingers leaves the traffic now: its sidecars wait for that, and its clients have stopped."""
    if not sidecars.is_about_to_withdraw(view, unit, machine):
        return False
    waiting = {other for other in sidecars.of(view, unit, machine) if _is_stopping(view, other)}
    if not waiting:
        return False
    graph = view.dependencies.graph_of(unit)  # it has the sidecars too
    if any(graph.after.get(other, set()) - waiting - {unit} for other in waiting):
        return True  # a client may be waiting for one of them
    return not graph.must_linger(unit, lambda other: other not in waiting and _is_stopping(view, other))


def _is_stopping(view: View, unit: str) -> bool:
    """Whether a run of a unit, on either side, is up on a machine where it is to stop."""
    wanted = view.units[unit]
    for machine, state in view.states(unit).items():
        if state.beside is not None and state.beside.active == "deactivating":
            return True
        if not state.is_busy:
            continue
        item = view.places.get((machine, unit))
        place = PlaceRecord.load(item.value) if item is not None else None
        if place is None or not place.launched or wanted.desired is not Desired.LAUNCHED:
            return True
        if state.run_id != wanted.on(machine).run_id and not place.is_kept:
            return True
    return False
