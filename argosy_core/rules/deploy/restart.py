"""Rolling restarts: which units are restarted next, so that no more of a group are down than it allows.

A group is the instances of a template, a service of an application, or the other units that one command names.  Pure,
as ``rollout.py`` is.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from typing import NamedTuple

from msgspec.structs import replace

from ..records import Record, RunId
from . import replacement
from .census import Target, deadline_start
from .replacement import LOOP_RESTARTS, Action, Old, Replacement

#: :class:`RestartRecord` by template, or by its first unit.
RESTARTS = b"/_argosy/restarts/"
#: The most units of a group that one step restarts: they and their dependents are changed in one transaction.
STEP_UNITS_MAX = 20


class Service(Record, frozen=True):
    """A service in the restart of an application."""

    units: tuple[str, ...]  # its started instances, which take turns
    after: tuple[str, ...] = ()  # the services that must be back before its turn comes
    has_visitors: bool = False  # it has a route, or one may need it


class RestartRecord(Record, frozen=True):
    """A rolling restart.  It is deleted when it has succeeded."""

    waiting: dict[str, RunId]  # the units that are still to be restarted, each with the run that must end
    restarted: tuple[str, ...]  # those that do not work again yet, or whose previous runs have not ended
    since: float  # the last progress, in seconds since 1970
    failure: str = ""  # why nothing more is restarted
    is_alone: bool = False  # the units that require them are not restarted with them
    starts_first: tuple[str, ...] = ()  # the units whose new runs start before their previous ones stop
    services: dict[str, Service] = {}  # by part; without any, its units are one group

    @property
    def units(self) -> list[str]:
        """The units that it is not done with."""
        return [*self.restarted, *self.waiting]


class Member(NamedTuple):
    """A launched unit of the group."""

    run: RunId
    state: Target


class Group(NamedTuple):
    """Units that take turns, with the terms from their file."""

    members: Mapping[str, Member]
    unavailable: int  # how many may be down
    deadline: float  # the seconds to wait for progress
    monitor: float


class Step(NamedTuple):
    """The units to restart, and the record afterwards; None once all are healthy again."""

    record: RestartRecord | None
    restart: tuple[str, ...] = ()


def step_in_order(
    record: RestartRecord, group_of: Callable[[Sequence[str]], Group], pausing: Collection[str], now: float
) -> Step:
    """Decide what comes next for several services.  ``group_of`` describes some units of one service.

    Each takes its own :func:`step` once those before it are back.  After a failure, only units that are down still get
    their turn, because they may have exited when their dependency was restarted.
    ``pausing`` has the units for which the ingress holds visitors, or has just done so.
    """
    unfinished = set(record.units)
    added = unfinished.difference(*(service.units for service in record.services.values()))  # by another command
    services = record.services | {"": Service(tuple(sorted(added)))}
    groups = {name: group_of(one.units) for name, one in services.items() if not unfinished.isdisjoint(one.units)}
    shares = {name: _share(record, group) for name, group in groups.items()}
    away = {name for name, share in shares.items() if not _is_back(share, groups[name])}
    free = shares.keys() - _deferred(record, groups, pausing)
    due = {unit for name in free if away.isdisjoint(services[name].after) for unit in services[name].units}
    turns = {name: _turn(share, groups[name], due, now)[0] for name, share in shares.items()}
    failures = {name: turn.failure for name, turn in turns.items() if turn.failure}
    if failures:
        due -= {unit for group in groups.values() for unit, member in group.members.items() if member.state.well}
    chosen: list[str] = []
    for name in (name for name in groups if name not in failures):
        shares[name], units = _turn(shares[name], groups[name], due if len(chosen) < STEP_UNITS_MAX else (), now)
        chosen += units
    joined = _joined(record, list(shares.values()))
    if failures and not chosen and not _may_lose_dependents(services, shares, failures.keys()):
        return Step(replace(joined, since=now, failure=next(iter(failures.values()))))
    return Step(joined if joined.units else None, tuple(chosen))


def _turn(
    share: RestartRecord, group: Group, due: Collection[str], now: float
) -> tuple[RestartRecord, tuple[str, ...]]:
    """Return a share after a step in which only ``due`` units may be restarted, and the units that are."""
    candidates = {unit: run for unit, run in share.waiting.items() if unit in due}
    after, chosen = step(replace(share, waiting=candidates), group, now)
    after = after or RestartRecord({}, (), now if share.restarted else share.since)
    return replace(after, waiting={unit: run for unit, run in share.waiting.items() if unit not in chosen}), chosen


def _may_lose_dependents(
    services: Mapping[str, Service], shares: Mapping[str, RestartRecord], failed: Set[str]
) -> bool:
    """Return whether a waiting service needs none that has failed, but one whose restart has yet to end."""
    needs = (services[name].after for name, share in shares.items() if share.waiting and name not in failed)
    restarting = {name for name, share in shares.items() if share.restarted}
    return any(failed.isdisjoint(after) and not restarting.isdisjoint(after) for after in needs)


def _deferred(record: RestartRecord, groups: Mapping[str, Group], pausing: Collection[str]) -> set[str]:
    """Return the services that must not stop until the held visitors are answered, because their waits would add up.

    There are none if the visitors also wait for a unit that is down before its turn.
    """
    if not any(unit in pausing for service in record.services.values() for unit in service.units):
        return set()
    overlapping = set(record.starts_first)
    deferred = set()
    for name in (name for name, service in record.services.items() if service.has_visitors and name in groups):
        waiting = {unit: member for unit, member in groups[name].members.items() if unit in record.waiting}
        if not all(member.state.well for member in waiting.values()):
            return set()
        if not overlapping.issuperset(waiting):
            deferred.add(name)
    return deferred


def _share(record: RestartRecord, group: Group) -> RestartRecord:
    """Return what a restart has left to do in one of its groups."""
    members = group.members
    waiting = {unit: member.run for unit, member in members.items() if record.waiting.get(unit) == member.run}
    return RestartRecord(waiting, tuple(unit for unit in record.restarted if unit in members), record.since)


def _joined(record: RestartRecord, shares: Sequence[RestartRecord]) -> RestartRecord:
    """Return the record that has only these shares left to do."""
    return replace(
        record,
        waiting={unit: run for share in shares for unit, run in share.waiting.items()},
        restarted=tuple(sorted(unit for share in shares for unit in share.restarted)),
        since=max((share.since for share in shares), default=record.since),
    )


def _is_back(share: RestartRecord, group: Group) -> bool:
    """Return whether all units are ready again, and have either stayed up briefly or kept their previous runs."""
    states = (group.members[unit].state for unit in share.restarted)
    return not share.waiting and all(state.well and (state.is_on_trial or not state.is_young) for state in states)


def step(record: RestartRecord, group: Group, now: float) -> Step:
    """Decide what comes next for one group.

    A unit that was stopped, restarted or changed by somebody else is left alone.  One that is down already is restarted
    at once, because it serves nobody.  The next unit follows as soon as one is ready, but the restart ends only when
    all have stayed so for ``monitor`` seconds.
    """
    members, unavailable, deadline, monitor = group
    waiting = {unit: run for unit, run in record.waiting.items() if unit in members and members[unit].run == run}
    down = {unit: member.state for unit, member in members.items() if not member.state.well}
    steps = {unit: _follow(monitor, members[unit].state, now) for unit in record.restarted if unit in members}
    restarted = tuple(unit for unit, taken in steps.items() if taken.action is not Action.FINISH)
    if not waiting and not restarted:
        return Step(None)
    if failed := [unit for unit in restarted if steps[unit].action is Action.GO_BACK]:
        return Step(RestartRecord(waiting, restarted, now, f"{failed[0]} has failed: {down[failed[0]].reason}"))
    healthy = [unit for unit in waiting if unit not in down]
    chosen = (*(unit for unit in waiting if unit in down), *healthy[: max(0, unavailable - len(down))])[:STEP_UNITS_MAX]
    left = {unit: run for unit, run in waiting.items() if unit not in chosen}
    if (left, restarted) != (record.waiting, record.restarted):
        return Step(replace(record, waiting=left, restarted=(*restarted, *chosen), since=now), chosen)
    awaits_stop = any(state.awaits_stop for state in down.values())
    record = replace(record, since=deadline_start(record.since, awaits_stop, deadline, now))
    is_at_work = any(down[unit].is_at_work for unit in restarted if unit in down)
    if down and now - record.since > deadline and not is_at_work:
        unit = next((unit for unit in restarted if unit in down), next(iter(down)))
        return Step(replace(record, failure=f"{unit} is not healthy after {deadline:g} s: {down[unit].reason}"))
    return Step(record)


def _follow(monitor: float, state: Target, now: float) -> replacement.Step:
    """The group has one deadline, and a crash loop is not waited for if there is a previous run to return to."""
    restarts_max = LOOP_RESTARTS if state.is_on_trial else math.inf
    monitored = Replacement(0.0, monitor, math.inf, restarts_max=restarts_max)
    return replacement.advance(monitored, Old.SERVES if state.is_replacing else Old.GONE, state, now)
