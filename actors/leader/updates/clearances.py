"""The scheduler's phase that answers updaters: may a machine be drained, and do its services work elsewhere?

An agent can read only its own orders, so the answer is stored there. See ``argosy_core/rules/records/clearances.py``.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Collection
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.deploy.arrivals import Arrival, Condition, SecondTest
from argosy_core.rules.records import (
    BY_UPDATER,
    ORDERS,
    ROLLOUTS_OF_RELEASES,
    Desired,
    Drain,
    Orders,
    ReleaseRollout,
    key_of,
)
from argosy_core.rules.records.clearances import Clearance, Doubt, DrainRequest
from argosy_core.rules.records.machines import Quarantine
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.troubles.report import some
from argosy_core.rules.updates.fitness import UNITS_MAX
from argosy_core.store import commands

from ..scheduling.arrivals import describe_arrival
from ..scheduling.decisions import Pass
from ..scheduling.eviction import Eviction, Urgency, evict, has_unnamed_volumes
from ..scheduling.new_jobs import awaited_reboot, is_job, reboot_hold
from ..scheduling.running_work import RunningWork, offered_by
from ..scheduling.starts_at_work import is_reboot_forced
from ..scheduling.successors import drain_targets
from ..scheduling.view import View
from . import doubts

logger = logging.getLogger("argosy.scheduler")

#: Seconds for which no other machine accepts the services that one takes back.
_RECALL_S = 120.0
#: The jobs, units and machines that are examined in a second. In a large cluster, most passes skip this phase.
_EXAMINED_PER_S = 2_000


class Clearances:
    """Keeps the clearances of all machines up to date during one term."""

    def __init__(self) -> None:
        self._tests: dict[str, defaultdict[str, SecondTest]] = {}  # by machine and application
        self._due_at = 0.0

    def review(self, turn: Pass, now: float) -> None:
        """Add the writes of the clearances that have changed. ``now`` is monotonic."""
        view = turn.view
        due = {machine: order for machine, order in view.departures.orders.items() if not _is_at_rest(order)}
        turn.is_pending = turn.is_pending or bool(due)
        if not due or now < self._due_at:
            return
        units = sum(len(view.places.by_machine.get(machine, ())) for machine in due)
        self._due_at = now + (units + len(view.kinds.watched) + len(view.machines.alive)) / _EXAMINED_PER_S
        self._tests = {machine: test for machine, test in self._tests.items() if machine in due}
        work = RunningWork(view)
        view.departures.endangered = {}
        for machine, order in sorted(due.items()):
            self._review(turn, machine, order, work, now)

    def _review(self, turn: Pass, machine: str, order: Orders, work: RunningWork, now: float) -> None:
        view = turn.view
        drain = order.drain if order.drain is not None and order.drain.by == BY_UPDATER else None
        clearance = replace(_with_work(view, machine, order, work), doubts=dict(doubts.open_doubts(view, order)))
        if drain is not None and order.request and drain.since != clearance.drain_since and not clearance.work:
            clearance = replace(
                clearance, drain_since=drain.since, services=_listed(view, machine, order, clearance), passed=()
            )
            self._tests.pop(machine, None)

        services = [unit for unit, file_hash in clearance.services.items() if doubts.is_wanted(view, unit, file_hash)]
        tested = [unit for unit in services if _has_left(view, unit, machine) or view.machine_of_relief(unit)]
        arrivals = [_arrival(view, unit, machine, clearance) for unit in tested]
        leaving = [unit for unit in services if (machine, unit) not in view.places and unit not in tested]
        passed, failures = self._judge(view, machine, arrivals, leaving, now) if services else ([], [])
        if failures:
            self._tests.pop(machine)
            _take_back(turn, machine, replace(order, clearance=clearance), arrivals, failures)
            return
        if _is_over(drain, view.now) and not arrivals:
            services = [unit for unit in services if (machine, unit) not in view.places]
        returning = [unit for unit in clearance.recalled if unit in view.units and (machine, unit) not in view.places]
        turn.waiting.update(returning)
        clearance = replace(
            clearance,
            services={unit: clearance.services[unit] for unit in services if unit not in passed},
            awaited=min((arrival.unit for arrival in arrivals if arrival.unit not in passed), default=""),
            passed=(*clearance.passed, *passed),
            recalled=clearance.recalled if returning and view.now < clearance.recalled_until else (),
        )
        following = replace(order, clearance=clearance)
        if clearance.doubts:
            following = self._weigh(view, machine, following, [one for one in arrivals if one.unit in passed], now)
        if not (order.request or clearance.services or clearance.recalled or clearance.doubts):
            following = replace(following, clearance=None)
        if following != order:
            turn.steps.add([view.unchanged(ORDERS, machine)], [commands.put(key_of(ORDERS, machine), following.dump())])
            turn.held_drains.add(machine)

    def _judge(
        self, view: View, machine: str, arrivals: list[Arrival], leaving: Collection[str], now: float
    ) -> tuple[list[str], list[Arrival]]:
        """Return the services that pass now, and those that fail. Each waits only for its own application."""
        tests = self._tests.setdefault(machine, defaultdict(SecondTest))
        groups: dict[str, list[Arrival]] = {application: [] for application in tests}
        for arrival in arrivals:
            groups.setdefault(view.specs[arrival.unit].application, []).append(arrival)
        incomplete = {view.specs[unit].application for unit in leaving}
        passed = []
        failures = []
        for application, group in groups.items():
            passed += tests[application].observe(group, now)
            if group and application in incomplete:
                tests[application].await_departure(now)
            failures += tests[application].failures(group, now)
        return passed, failures

    def _weigh(self, view: View, machine: str, order: Orders, passed: list[Arrival], now: float) -> Orders:
        """Follow the services in doubt: on their old machine, or on the witnesses of a second drain."""
        clearance = order.clearance
        assert clearance is not None
        remaining = dict(clearance.doubts)
        for arrival in passed:
            doubt = remaining.pop(arrival.unit, None)
            if doubt is not None and doubt.witness == arrival.machine:
                return doubts.convict(order, doubt)
        order = replace(order, clearance=replace(clearance, doubts=remaining))
        if clearance.services:
            return order
        returned, failed = self._judge(view, machine, doubts.returns_to(view, machine, clearance), (), now)
        return doubts.settle(view, machine, order, returned, failed)


def _is_at_rest(order: Orders) -> bool:
    """Return whether a request is suspended, and its clearance has nothing left to follow."""
    clearance = order.clearance
    if clearance is None or clearance.request != order.request:
        return False
    return clearance.request.is_suspended and not clearance.services and not clearance.is_taking_back


def _is_over(drain: Drain | None, now: float) -> bool:
    """Return whether the services that are still on the machine will stay, or be stopped without a test."""
    return drain is None or now >= drain.stops_at


# -- work ---------------------------------------------------------------------------------------------


def _with_work(view: View, machine: str, order: Orders, work: RunningWork) -> Clearance:
    """Return a machine's clearance with the work that it waits for, and note which new jobs it would interrupt."""
    if order.request is None:
        assert order.clearance is not None
        return replace(order.clearance, work="")
    clearance = order.clearance or Clearance(order.request)
    found = []
    if order.request.waits_for_work:
        units = view.placements.on.get(machine, set())
        for name in offered_by(view, units.union(clearance.services)):
            view.departures.endangered.setdefault(name, set()).add(machine)
        found = work.interrupted_by(machine, clearance.services)
        if not found and order.drain is None:
            found = work.awaited_by(machine)
    elif order.drain is None and not (order.request.is_suspended or is_reboot_forced(view, machine)):
        found = work.starts_on(machine)
        if not found and order.turn is not None and not order.turn.is_forced:
            found = work.obstacles_on(machine)
    return replace(clearance, request=order.request, work=some(found))


def divert_jobs(turn: Pass) -> None:
    """A job that would have to wait for its machine's reboot leaves, if it can start on another machine at once."""
    view = turn.view
    for machine, unit, item in view.places_of(turn.units) if view.departures.orders else ():
        if machine not in view.departures.orders or unit not in view.specs:
            continue
        if view.units[unit].desired is not Desired.LAUNCHED or reboot_hold(view, unit, machine, item)[0] is None:
            continue
        why = "its machine is about to reboot"
        is_better = partial(_lets_start, view, unit)
        evict(turn, Eviction(view.specs[unit], machine, Urgency.OPTIONAL, why, "rebalance", is_better=is_better))


def _lets_start(view: View, job: str, machine: Candidate) -> bool:
    return not awaited_reboot(view, job, machine.id)


# -- the second test ----------------------------------------------------------------------------------


def _movable_services(view: View, machine: str) -> dict[str, str]:
    """Return the healthy services that another machine takes or would take, the most important first, with hashes."""
    relieved = {
        unit for unit in view.places.by_machine.get(machine, ()) if view.machine_of_relief(unit) not in ("", machine)
    }
    services = [
        unit
        for unit in view.ranked(relieved.union(drain_targets(view, machine)))
        if (machine, unit) in view.places and not is_job(view, unit)
        if not has_unnamed_volumes(view, view.specs[unit], machine)
        if view.units[unit].desired is Desired.LAUNCHED and view.is_well(unit) and not view.is_over(unit)
    ]
    return {unit: view.units[unit].hash for unit in services[:UNITS_MAX]}


def _listed(view: View, machine: str, order: Orders, clearance: Clearance) -> dict[str, str]:
    """Return the services that a new drain tests, with their hashes."""
    listed = clearance.services | _movable_services(view, machine)
    if order.turn is None or order.turn.round != clearance.request.round:
        return listed
    if order.turn.is_forced:
        return {}
    listed |= {unit: clearance.doubts[unit].file_hash for unit in clearance.witnesses}
    return {unit: file_hash for unit, file_hash in listed.items() if unit not in order.turn.excused}


def _arrival(view: View, unit: str, machine: str, clearance: Clearance) -> Arrival:
    arrival = describe_arrival(view, unit)._replace(is_relief=(machine, unit) in view.places)
    doubt = clearance.doubts.get(unit)
    is_on_witness = doubt is not None and doubt.witness == arrival.machine
    return doubts.with_patience(arrival) if is_on_witness else arrival


def _has_left(view: View, unit: str, machine: str) -> bool:
    """Return whether a service has ended on a machine, and its data is not being copied."""
    volumes = view.placements.volumes
    operations = (operation for volume in view.specs[unit].volumes for operation in volumes.operations(volume))
    return unit not in view.places.by_machine.get(machine, ()) and all(
        operation.phase.is_over for operation in operations
    )


def _take_back(turn: Pass, machine: str, order: Orders, arrivals: list[Arrival], failures: list[Arrival]) -> None:
    """End the drain and recall the services. Halt the round or the rollout, unless the update may be innocent."""
    view = turn.view
    machines = view.placements.machines
    assert order.clearance is not None
    request = order.clearance.request
    tried = order.clearance.witnesses
    blamed = [failure for failure in failures if failure.machine and failure.condition is not Condition.WAITING]
    on_updated = [failure for failure in blamed if _is_updated(view, failure.machine, request)]
    first = (on_updated or failures)[0]
    why = f"it has taken its services back, because {_describe(view, first)}"
    logger.warning("%s: %s", machines[machine].name, why)

    recalled = _recalled(view, [arrival.unit for arrival in arrivals], order.clearance.passed)
    clearance = Clearance(request, recalled=recalled, recalled_until=round(view.now + _RECALL_S, 3))
    if order.turn is not None and order.turn.round == request.round:
        has_failed_twice = any(failure.unit in tried for failure in on_updated)
        if order.turn.installs and not has_failed_twice:
            raised = _new_doubts(view, machine, recalled, failures, on_updated)
            clearance = replace(clearance, doubts=order.clearance.doubts | raised)
        else:
            order = doubts.with_failed_turn(order, why, {failure.machine for failure in on_updated})
    order = replace(doubts.without_drain(order), clearance=clearance)
    guards = [view.unchanged(ORDERS, machine)]
    changes = [commands.put(key_of(ORDERS, machine), order.dump())]
    item = view.kept(ROLLOUTS_OF_RELEASES, request.channel)
    if item is not None and ReleaseRollout.load(item.value).version == request.version:
        halted = replace(ReleaseRollout.load(item.value), state="halted", reason=f"{machines[machine].name}: {why}")
        guards.append(view.unchanged(ROLLOUTS_OF_RELEASES, request.channel))
        changes.append(commands.put(key_of(ROLLOUTS_OF_RELEASES, request.channel), halted.dump()))
    if request.version and on_updated:  # That machine has committed the release, so it cannot roll back.
        quarantine = Quarantine(f"the system release {request.version}", f"{first.unit} has failed: {first.reason}")
        suspect = replace(view.order(first.machine), quarantine=quarantine)
        guards.append(view.unchanged(ORDERS, first.machine))
        changes.append(commands.put(key_of(ORDERS, first.machine), suspect.dump()))
    turn.steps.add(guards, changes)
    turn.held_drains.add(machine)
    turn.waiting.update(recalled)


def _is_updated(view: View, machine: str, request: DrainRequest) -> bool:
    if request.round:
        return doubts.is_changed(view, machine, request.round)
    return request.update in view.placements.machines[machine].updates


def _describe(view: View, failure: Arrival) -> str:
    place = f"on {view.placements.machines[failure.machine].name}" if failure.machine else "elsewhere"
    return f"{failure.unit} does not work {place}: {failure.reason}"


def _new_doubts(
    view: View, machine: str, recalled: tuple[str, ...], failures: list[Arrival], on_updated: list[Arrival]
) -> dict[str, Doubt]:
    doubts = {unit: Doubt(view.units[unit].hash, still_runs=(machine, unit) in view.places) for unit in recalled}
    for failure in failures:
        suspects = (failure.machine,) if failure in on_updated else ()
        doubts[failure.unit] = replace(doubts[failure.unit], reason=_describe(view, failure), suspects=suspects)
    return doubts


def _recalled(view: View, unwell: list[str], passed: tuple[str, ...]) -> tuple[str, ...]:
    """Return the services that go back.

    One that has passed may be unreachable, so it goes back too if an unwell one may need it. Replicas stay, since they
    would all stop at once.
    """
    applications = {view.specs[unit].application for unit in unwell}
    leaders = {leader for unit in unwell for leader in view.specs[unit].machine_of}
    recalled = set(unwell)
    for unit in passed:
        spec = view.specs.get(unit)
        if spec is None:
            continue
        has_siblings = bool(spec.name.template) and len(view.dependencies.members(spec.name.template)) > 1
        if unit in leaders or (spec.application in applications and not has_siblings):
            recalled.add(unit)
    return tuple(sorted(recalled))
