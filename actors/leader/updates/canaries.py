"""Shows the soak how the services of the canaries are doing, and makes the moves that it needs.

``argosy_core/rules/updates/soak.py`` decides. This module gives a canary replicas to run, and takes failing services to
unchanged machines.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from heapq import nsmallest
from itertools import islice

from argosy_core.rules.deploy import health
from argosy_core.rules.records import MOVES, UNITS, Desired, Move, StateRecord, key_of, name_in
from argosy_core.rules.troubles.applications import units as unit_troubles
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.rules.updates.fitness import UNITS_MAX
from argosy_core.rules.updates.rounds import ROUND, RebootRound
from argosy_core.rules.updates.soak import Doubt, ServiceSighting
from argosy_core.rules.volumes import databases

from ...replica.window import scan
from ..scheduling.decisions import Pass, Reason
from ..scheduling.eviction import Eviction, Takes, Urgency, closed, evict
from ..scheduling.inventory import moves_of
from ..scheduling.new_jobs import is_job, is_service, running_release
from ..scheduling.view import View

#: The seconds from the start of a soak in which replicas move to a canary. Its machine may have to fetch their images.
_INVITATION_S = 300.0
_FAILURES = (Kind.RESTART_LOOP, Kind.UNIT_FAILED, Kind.UNIT_UNHEALTHY)
#: A service that is not in a restart loop fails too if it crashes so often within so many seconds.
_CRASHES = 3
_CRASHES_S = 3600.0
#: What the stored form of a round contains while no canary is running its soak.
_NO_SOAK = b'"canary":""'


@dataclass(frozen=True, slots=True)
class CanaryServices:
    """Ask the local scheduler for the sightings of the services that fail on a round's canaries, or are in doubt."""

    round: RebootRound


def sightings(view: View, current: RebootRound) -> dict[str, ServiceSighting]:
    """Return the services that the soak has to judge."""
    canaries = current.canary_machines
    found = {}
    for canary in sorted(canaries):
        for unit in sorted({*nsmallest(UNITS_MAX, view.places.by_machine.get(canary, ())), *_replicas(view, canaries)}):
            if _is_evidence(view, current, unit, canary) and (failure := _failure_on(view, current, unit, canary)):
                found[unit] = _sight(view, current, unit)._replace(canary=canary, failure=failure)
    followed = (*current.soak.doubts, *current.soak.excused)
    others = (unit for unit in followed if unit not in found and _is_wanted(view, unit))
    return found | {unit: _sight(view, current, unit) for unit in others}


def _is_wanted(view: View, unit: str) -> bool:
    return unit in view.specs and view.units[unit].desired is Desired.LAUNCHED and not is_job(view, unit)


def _is_evidence(view: View, current: RebootRound, unit: str, canary: str) -> bool:
    """A service that has been on the canary since before its update must have worked then.

    A release judges its own services.
    """
    if not _is_wanted(view, unit) or running_release(view, view.specs.shared[unit].application):
        return False
    place = view.places.get((canary, unit))
    before = next((one.before for one in current.canaries.values() if one.machine == canary), None)
    if before is None and (turn := view.order(canary).turn) is not None:
        before = turn.before
    return place is None or place.create > current.soak.revision or (before is not None and unit in before.units)


def _failure_on(view: View, current: RebootRound, unit: str, machine: str) -> str:
    """Return how a service fails on a machine, or has failed to move there during the soak."""
    if (machine, unit) not in view.places:
        return next((move.why for move in _failed_moves(view, unit, current.since) if move.source == machine), "")
    state = view.states(unit).get(machine)
    if state is None or state.run_id != view.units[unit].on(machine).run_id:
        return ""
    trouble = unit_troubles.of_state(unit_troubles.Copy(unit, ""), state, view.now)
    if trouble is not None and trouble.kind in _FAILURES:
        return trouble.alert_reason or trouble.reason
    return f"it has crashed {_CRASHES} times within an hour" if _span_of_crashes(view, state) else ""


def _span_of_crashes(view: View, state: StateRecord | None) -> float:
    """Return the seconds over which a run's last crashes were spread, or 0 unless there were several lately."""
    runs = state.runs[-_CRASHES:] if state is not None and state.restarts >= _CRASHES else ()
    if len(runs) < _CRASHES or any(run.result == "success" for run in runs):
        return 0.0
    span_s = runs[-1].ended - runs[0].ended
    return span_s if span_s <= _CRASHES_S and view.now - runs[-1].ended < span_s else 0.0


def _failed_moves(view: View, unit: str, since: float) -> Iterator[Move]:
    return (move for move in moves_of(view.kept(MOVES, unit)) if move.is_failure and move.time >= since)


def _sight(view: View, current: RebootRound, unit: str) -> ServiceSighting:
    canaries = current.canary_machines
    spec = view.specs[unit]
    doubt = current.soak.doubts.get(unit)
    placed = set(view.places.placed.get(unit, ())) - {view.machine_of_relief(unit)}
    machine = min(placed & canaries or placed, default="")
    replicas = islice(view.stored.scan_instances(spec.name.template), UNITS_MAX) if spec.name.template else [unit]
    company = () if databases.written(spec) else _company(view, spec.application)  # A database needs no other.
    seen = ServiceSighting(
        machine,
        fails_elsewhere=any(_fails_unchanged(view, current, replica) for replica in replicas),
        lacks_company=any(_is_away(view, other, canaries) for other in company),
        file_hash=view.units[unit].hash,
        is_changed=view.stored[unit].revision > current.soak.revision,
        span_s=_span_of_crashes(view, view.states(unit).get(machine)),
    )
    if doubt is not None and doubt.source:
        if any(move.source not in canaries for move in _failed_moves(view, unit, doubt.tried_at)):
            return seen._replace(fails_elsewhere=True)
    state = view.states(unit).get(machine)
    if state is None or not view.is_well(unit):
        return seen
    since = health.of_state(unit, view.units[unit], state).state.since
    return seen._replace(ready_since=since, works_since=seen.works_since if machine in canaries else since)


def _fails_unchanged(view: View, current: RebootRound, unit: str) -> bool:
    machines = set(view.places.placed.get(unit, ())) - current.canary_machines if unit in view.specs else set()
    return any(_failure_on(view, current, unit, machine) for machine in islice(machines, UNITS_MAX))


def _company(view: View, application: str) -> Iterator[str]:
    keys = scan(view.items(UNITS), key_of(UNITS, f"{application}-")) if application else ()
    units = (name_in(UNITS, key) for key in islice(keys, UNITS_MAX))
    return (unit for unit in units if is_service(view, unit) and view.specs.shared[unit].application == application)


def _is_away(view: View, unit: str, canaries: Collection[str]) -> bool:
    is_on_canary = any((canary, unit) in view.places for canary in canaries)
    return view.units[unit].desired is Desired.LAUNCHED and not is_on_canary and not view.is_well(unit)


def _replicas(view: View, canaries: Collection[str]) -> list[str]:
    """Return some instances of templates that run on unchanged machines."""
    others = (machine for machine in sorted(islice(view.machines.alive, UNITS_MAX)) if machine not in canaries)
    units = (unit for machine in others for unit in nsmallest(UNITS_MAX, view.places.by_machine.get(machine, ())))
    return [unit for unit in islice(units, UNITS_MAX) if "@" in unit and is_service(view, unit)]


# -- the scheduler's phase ----------------------------------------------------------------------------


def serve_soak(turn: Pass) -> None:
    """Move the services that the soak wants to try, and let replicas return to a canary that has rebooted."""
    view = turn.view
    item = view.items(ROUND).get(ROUND)
    current = RebootRound.load(item.value) if item is not None and _NO_SOAK not in item.value else None
    if current is None or current.failure or not current.canary:
        return
    canaries = current.canary_machines
    for unit, doubt in sorted(current.soak.doubts.items()):
        has_moved = any(move.time >= doubt.tried_at for move in moves_of(view.kept(MOVES, unit)))
        if (doubt.source, unit) in view.places and is_service(view, unit) and not has_moved:
            turn.is_pending = True
            _try_unchanged(turn, unit, doubt, canaries)
    if view.now < current.since + _INVITATION_S and not current.soak.doubts:
        turn.is_pending = True
        for canary in sorted(canaries.intersection(view.machines.alive)):
            if (own := view.order(canary).turn) is not None and own.is_over and (own.boot_id or current.soak.incident):
                _invite(turn, current, canary)


def _try_unchanged(turn: Pass, unit: str, doubt: Doubt, canaries: Collection[str]) -> None:
    view = turn.view
    if view.machine_of_relief(unit):
        turn.waiting.add(unit)
        return
    urgency = Urgency.OPTIONAL if view.is_worth_keeping(unit) else Urgency.RESCUE
    why = "it has failed during the soak, and is tried on a machine without the update"
    # The next machine is chosen anew after the stop. Only a recorded failure keeps the unit from the canary then.
    reason: Reason = "failed" if doubt.source in canaries else "constraint"
    with closed(view.placements, canaries):
        evict(turn, Eviction(view.specs[unit], doubt.source, urgency, why, reason, Takes.BLOCK))


def _invite(turn: Pass, current: RebootRound, canary: str) -> None:
    """Move one replica of each service to a canary, if the scheduler prefers that, and another one keeps serving."""
    view = turn.view
    serving: dict[str, list[str]] = {}
    for unit in _replicas(view, current.canary_machines):
        spec = view.specs[unit]
        if view.is_well(unit) and not databases.written(spec):
            serving.setdefault(spec.name.template, []).append(unit)
    present = {
        view.specs.shared[unit].name.template for unit in view.places.by_machine.get(canary, ()) if unit in view.specs
    }
    for template, units in serving.items():
        is_moving = any(view.machine_of_relief(unit) or len(view.places.placed.get(unit, ())) != 1 for unit in units)
        has_failed = any(any(_failed_moves(view, unit, current.since)) for unit in units)
        if len(units) < 2 or template in present or is_moving or has_failed:
            continue
        sources = {unit: min(view.places.placed[unit]) for unit in units}
        crowding = Counter(sources.values())
        unit = max(units, key=lambda one: crowding[sources[one]])
        why = "the canary of the updates needs services to run"
        request = Eviction(view.specs[unit], sources[unit], Urgency.OPTIONAL, why, "rebalance")
        evict(turn, replace(request, is_better=lambda target: target.id == canary))
        turn.staying.pop(unit, None)  # Nobody has asked for this move.
