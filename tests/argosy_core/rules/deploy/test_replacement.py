"""No order of events makes ``advance`` break one of the rules of a replacement."""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import product
from typing import NamedTuple

import pytest

from argosy_core.rules.deploy.census import Target
from argosy_core.rules.deploy.replacement import Action, Evidence, Old, Replacement, advance, evidence_of

MONITOR_S = 2
DEADLINE_S = 4
#: The events in a history. That is enough for each timer to expire twice.
DEPTH = 14
RESTARTS_MAX = 3

TERMS = [
    Replacement(0, MONITOR_S, DEADLINE_S, 0, starts_first, obstacle, is_forced, awaits_work, RESTARTS_MAX, calm_since)
    for starts_first, obstacle, is_forced, awaits_work, calm_since in product(
        (False, True), ("", "db is unhealthy"), (False, True), (False, True), (math.inf, 0)
    )
]


class World(NamedTuple):
    """What is stored and reported. ``ready_at`` is the truth, against which the function's verdicts are held."""

    now: int = 0
    old: Old = Old.SERVES
    new: Target | None = None
    ready_at: float = math.inf


def events(world):
    """Yield each world that can follow without a step of the leader."""
    yield world._replace(now=world.now + 1)
    if world.old is not Old.GONE:
        yield world._replace(old=Old.GONE)
    new = world.new
    if new is None or new.failed:
        return
    down = replace(new, well=False, is_at_work=False, is_young=False, since=0)
    if new.well:
        yield world._replace(new=replace(new, is_young=False))
        yield world._replace(new=down, ready_at=math.inf)
    else:
        yield world._replace(new=replace(down, well=True, is_young=True, since=world.now), ready_at=world.now)
        yield world._replace(new=replace(down, is_at_work=not new.is_at_work))
    crashed = replace(down, restarts=new.restarts + 1, crashes=(*new.crashes, 0))
    yield world._replace(new=crashed, ready_at=math.inf)
    yield world._replace(new=replace(down, failed=True), ready_at=math.inf)


def check(terms, world, step):
    new = world.new
    works = new is not None and not new.is_young and world.now - world.ready_at >= MONITOR_S
    is_at_work = new is not None and new.is_at_work and terms.awaits_work
    is_broken = new is not None and not new.well and (new.failed or new.restarts >= RESTARTS_MAX)
    if step.action is Action.STOP_OLD:
        could_return = new is None and (not terms.obstacle or terms.is_forced) and not terms.starts_first
        assert works or could_return, "rule 1"
    if step.action is Action.FINISH:
        assert works and world.old is Old.GONE, "rule 1"
    if step.action is Action.START_NEW:
        assert new is None and (terms.starts_first or world.old is Old.GONE), "a service that stops first runs once"
    if new is not None and world.ready_at == math.inf:
        assert evidence_of(terms, new, math.inf) not in (Evidence.READY, Evidence.WORKS), "rule 2"
    if step.action is Action.WAIT and world.now > DEADLINE_S:
        assert step.reason or (new.well and not works), "rule 3"
    if is_broken:
        assert step.action is Action.GO_BACK, "rule 4"
    if step.action is Action.GO_BACK:
        assert step.reason and not (new is not None and new.well), "rule 4"
        assert not is_at_work or new.crashes, "only a crash ends a start that is at work"
    assert advance(replace(terms), world.old, new and replace(new), world.now) == step, "rule 5"


def carried_out(world, action):
    """Return the world after a step, or None if the replacement has ended."""
    if action is Action.START_NEW:
        return world._replace(new=Target("new", well=False, reason="it is starting"))
    if action is Action.STOP_OLD:
        return world._replace(old=Old.GONE)
    return world if action is Action.WAIT else None


def explore(terms):
    """Check every world that ``DEPTH`` events and steps can reach. The leader may be late for any of its steps."""
    seen = {World()}
    frontier = [World()]
    actions = set()
    for _ in range(DEPTH + 1):
        following = set()
        for world in frontier:
            step = advance(terms, world.old, world.new, world.now)
            check(terms, world, step)
            actions.add(step.action)
            if (after := carried_out(world, step.action)) is not None:
                following.update((after, *events(world)))
        frontier = following - seen
        seen |= frontier
    return len(seen) - len(frontier), actions


@pytest.mark.slow("It visits tens of thousands of states.")
def test_no_order_of_events_breaks_a_rule(record_property) -> None:
    counts, actions = zip(*map(explore, TERMS), strict=True)
    record_property("states", sum(counts))
    assert set().union(*actions) == set(Action)


def test_a_ready_run_is_not_credited_for_a_clock_that_is_ahead() -> None:
    terms = Replacement(since=100, monitor=10, deadline=300, monitored_from=100)
    ahead = Target("new", well=True, since=5000)
    assert [advance(terms, Old.SERVES, ahead, now).action for now in (105, 111)] == [Action.WAIT, Action.STOP_OLD]


def test_crashes_count_for_waiting_visitors_only_once_the_other_services_are_calm() -> None:
    crashed = Target("new", well=False, reason="it has exited", restarts=2, crashes=(100, 103))
    steps = (advance(Replacement(100, 10, 300, calm_since=calm), Old.GONE, crashed, 105) for calm in (100, 101))
    assert [step.action for step in steps] == [Action.GO_BACK, Action.WAIT]
