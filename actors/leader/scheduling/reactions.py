"""Reacts when units end: OnFailure=, OnSuccess=, Upholds=, the completion of jobs, and the cleanup of records."""

from __future__ import annotations

import logging

import msgspec

from argosy_core.rules.records import DONE, REACTED, UNITS, Desired, End, JobEnd, StateRecord, key_of, load_ends
from argosy_core.rules.records.units import Sequel, Trial
from argosy_core.rules.scheduling.ordering import dependencies
from argosy_core.rules.scheduling.ordering.dependencies import Phase
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation

from ...stored_units import start
from .decisions import Pass
from .relations import phase_of
from .view import BESIDE_UNITS, View

logger = logging.getLogger("argosy.scheduler")

#: Seconds between two starts of a unit that another upholds.
UPHOLD_S = 5.0


def react(turn: Pass, upheld: dict[str, float]) -> None:
    """Act on the ends of related units; ``upheld``: when each unit was last started because another upholds it."""
    view = turn.view
    for unit in sorted(view.kinds.related.intersection(turn.units)):
        spec = view.specs[unit]
        if spec.related.get("OnFailure") or spec.related.get("OnSuccess"):
            _react_to_end(turn, unit, spec)
        if spec.related.get("Upholds") and phase_of(view, unit) in (Phase.UP, Phase.UNWELL):
            for other in spec.related["Upholds"]:
                _uphold(turn, other, upheld)


def _react_to_end(turn: Pass, unit: str, spec: UnitSpec) -> None:
    """Start what OnFailure= or OnSuccess= names, once for each exit: the handled exits are stored."""
    view = turn.view
    key = key_of(REACTED, unit)
    item = view.kept(REACTED, unit)
    seen = load_ends(item.value) if item is not None else {}
    ends = {m: end for m, end in seen.items() if m in view.states(unit)}
    compares: list[Compare] = [commands.modified_at(key, item.mod if item is not None else 0)]
    changes: dict[bytes, Operation] = {}
    is_news = False
    for machine, state in sorted(view.states(unit).items()):
        end = End(state.fence, state.run, state.since)
        kind = dependencies.outcome(view.units[unit], state)
        if not spec.related.get(kind) or seen.get(machine) == end:
            continue
        ends[machine] = end
        is_news = True
        for target in spec.related[kind]:
            logger.info("%s has ended: %s=%s", unit, kind, target)
            guards, steps = start(view.stored, target, view.is_over)
            compares += guards
            for step in steps:
                changes.setdefault(commands.key_of(step), step)
    if is_news:
        turn.steps.add(compares, [commands.put(key, msgspec.json.encode(ends, order="sorted")), *changes.values()])


def _uphold(turn: Pass, unit: str, upheld: dict[str, float]) -> None:
    """Start a unit that another one upholds and that is down, with a rate limit."""
    view = turn.view
    if unit not in view.units or phase_of(view, unit) not in (Phase.OFF, Phase.FAILED, Phase.DONE):
        return
    if abs(view.now - upheld.get(unit, 0.0)) < UPHOLD_S:
        turn.waiting.add(unit)
        return
    upheld[unit] = view.now
    turn.steps.add(*start(view.stored, unit, view.is_over))


def finish_jobs(turn: Pass) -> None:
    """Store the completion of a oneshot or a service, so that it does not run again; RemoveAfter= destroys a job."""
    view = turn.view
    candidates = (unit for unit in turn.units if unit in view.kinds.watched or view.dependencies.is_involved(unit))
    once = set(filter(view.runs_once, candidates))
    for unit in sorted(view.kinds.watched.intersection(turn.units) | once):
        spec = view.specs.get(unit)
        wanted = view.units[unit]
        if spec is None or not (spec.is_job or unit in once) or wanted.desired is not Desired.LAUNCHED:
            continue
        end = view.job_end(unit)
        if end is None:
            states = sorted(view.states(unit).items())
            ended = [(machine, state) for machine, state in states if _shows_completion(view, spec, state)]
            if ended:
                machine, state = ended[0]
                key = key_of(DONE, unit)
                known = view.kept(DONE, unit)
                guard = commands.modified_at(key, known.mod if known is not None else 0)
                value = JobEnd(wanted.run_id, state.since, machine).dump()
                turn.steps.add([guard, view.stored.guard(unit)], [commands.put(key, value)])
        elif view.now >= end.at + spec.remove_after:
            logger.info("%s has done its work and is destroyed (RemoveAfter=)", unit)
            turn.steps.add([view.stored.guard(unit)], [commands.delete(key_of(UNITS, unit))])
        elif spec.remove_after != syntax.INFINITY:
            turn.waiting.add(unit)


def _shows_completion(view: View, spec: UnitSpec, state: StateRecord) -> bool:
    """Return whether a state shows that the wanted run of a unit has done its work."""
    unit = spec.name.full
    run_id = view.units[unit].run_id
    if not spec.may_complete:
        return (state.is_over or state.sub == "exited") and state.is_well(run_id)
    if not state.is_complete or state.run_id != run_id:
        return False
    # A server that exits instead of taking over from its predecessor has failed, whatever its exit status.
    move = view.placements.ties.open_moves.get(unit)
    has_served = move is not None and move.served is not None and bool(move.served.routes or move.served.ports)
    is_returning = move is not None and move.sequel is Sequel.RETURN
    return state.trial is not Trial.RUNNING and not has_served and not is_returning


def forget_destroyed(turn: Pass) -> None:
    """Delete the remaining records of destroyed units."""
    for unit in turn.units:
        for prefix in BESIDE_UNITS if unit not in turn.view.units else ():
            item = turn.view.kept(prefix, unit)
            if item is not None:
                key = key_of(prefix, unit)
                turn.steps.add([commands.modified_at(key, item.mod)], [commands.delete(key)])
