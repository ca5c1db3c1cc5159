"""The pure logic of placement, which decides on which machine a unit runs. Equal input gives an equal answer.

A machine that breaks a hard rule of the unit is refused, with a reason. Of the others, the one with the fewest units is
chosen, and then the one with the lowest id, as in CoreOS's fleet. That order changes if the unit has preferences
(``Affinity=``, ``Spread=``, ``Placement=pack``) or reserves resources (``Cpu=``, ``Memory=``). This module also chooses
the units to evict for one of higher priority, and the moves that rebalance a cluster.

The hard rules are in ``_placement_rules.py``, and the picture of the cluster in ``_placement_state.py``. Import their
public names from this module.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from ..records import PlannedMove
from ..unitfile.spec import UnitSpec
from ._placement_rules import (
    CANNOT_WRITE,
    NO_ENGINE,
    NO_ENGINE_ANYWHERE,
    ingress_refusal,
    is_pinned_elsewhere,
    lasting_refusal,
    matching,
    platform_refusal,
    port_refusal,
    refusal,
    room_refusal,
    rules_refusal,
    siblings,
)
from ._placement_state import MACHINE_KEY, STORE_FACT, Candidate, Placements, add_count, reserved_share

__all__ = [
    "BRAKE_SHARE",
    "CANNOT_WRITE",
    "MACHINE_KEY",
    "NO_ENGINE",
    "NO_ENGINE_ANYWHERE",
    "PREEMPT_BY",
    "SERIES_FROM",
    "SERIES_MAX",
    "STORE_FACT",
    "Candidate",
    "Choice",
    "Eviction",
    "Placements",
    "Series",
    "best_machine",
    "brake",
    "choose",
    "is_pinned_elsewhere",
    "lasting_refusal",
    "matching",
    "platform_refusal",
    "port_refusal",
    "preempt",
    "ranked",
    "rebalance",
    "rebalancing",
    "refusal",
    "room_refusal",
    "siblings",
]

#: If more than this share of the machines is lost at once, the network is probably at fault, so no unit is moved.
BRAKE_SHARE = 0.5
#: A unit may evict others whose ``Priority=`` is lower by at least this much.
PREEMPT_BY = 10
#: The number of instances of a template that must be waiting before one machine gets several in a row.
SERIES_FROM = 1_000
#: The maximum number of instances that one machine gets in a row.
SERIES_MAX = 40


class Choice(NamedTuple):
    """The id of the machine that was chosen for a unit, or an empty string, and the reason for each refused machine."""

    machine: str
    refusals: dict[str, str]


class Eviction(NamedTuple):
    """A machine on which room can be made for a unit, or an empty string, and the units that must leave it.

    There are no victims if enough units are already leaving the machine.
    """

    machine: str
    victims: list[str]


def choose(spec: UnitSpec, state: Placements) -> Choice:
    """Choose the best machine that accepts a unit, and collect the reasons of those that were tried before it."""
    refusals: dict[str, str] = {}
    for machine in _best_first(spec, state):
        reason = refusal(spec, state.machines[machine], state)
        if not reason:
            return Choice(machine, refusals)
        refusals[machine] = reason
    return Choice("", refusals)


def best_machine(spec: UnitSpec, state: Placements) -> Candidate | None:
    """Return the machine that :func:`choose` would try first, or None if no machine is alive."""
    for machine in _best_first(spec, state):
        return state.machines[machine]
    return None


class Series:
    """Places many instances of a template by giving each machine several in a row, so that it starts them together.

    The result is as even as that of single choices, which would also fill the emptiest machines up to a common level.
    It is used only for very many waiting instances that have no preferences.
    """

    def __init__(self, state: Placements) -> None:
        self._state = state
        # The template and the machine of the current series, and how many more instances that machine gets.
        self._template = ""
        self._machine = ""
        self._left = 0
        # Pairs of a number of units and how many machines had that many at the first choice, in ascending order.
        self._counts: list[tuple[int, int]] = []
        # The number of units up to which machines are filled, by template.
        self._levels: dict[str, int] = {}

    def _level(self, waiting: int) -> int:
        """Return the number of units that the emptiest machine will have once ``waiting`` more are placed evenly."""
        if not self._counts:
            state = self._state
            self._counts = sorted(Counter([len(state.on.get(machine, ())) for machine in state.machines]).items())
        level = 0
        filled_machines = 0
        total_units = waiting
        for units, machines in self._counts:
            if filled_machines and units >= level:
                break
            filled_machines += machines
            total_units += units * machines
            level = total_units // filled_machines
        return level

    def choose(self, spec: UnitSpec, waiting: int) -> Choice:
        """Choose the machine for one instance of a template, of which ``waiting`` still have to be placed."""
        state = self._state
        template = spec.name.template
        if waiting < SERIES_FROM or not template or _has_preferences(spec) or spec.name.full in state.failed_on:
            return choose(spec, state)
        if state.linked(spec):
            return choose(spec, state)
        if self._left > 0 and template == self._template and not refusal(spec, state.machines[self._machine], state):
            self._left -= 1
            return Choice(self._machine, {})
        choice = choose(spec, state)
        if choice.machine:
            self._template = template
            self._machine = choice.machine
            if template not in self._levels:
                self._levels[template] = self._level(waiting)
            self._left = min(self._levels[template] - len(state.on.get(choice.machine, ())), SERIES_MAX) - 1
        return choice


def _has_preferences(spec: UnitSpec) -> bool:
    """Return whether the order of machines for a unit depends on more than their number of units."""
    return bool(spec.affinity or spec.spread or spec.cpu or spec.memory or spec.placement == "pack")


def ranked(spec: UnitSpec, state: Placements) -> list[str]:
    """Return the machines from the best to the worst for a unit, whether they would accept it or not."""
    return list(_best_first(spec, state))


def _is_avoided(spec: UnitSpec, machine: Candidate) -> bool:
    """Return whether a machine is a last resort for a unit, because it is flapping or its container engine is slow."""
    return machine.flapping or (machine.engine_is_slow and spec.container is not None)


def _best_first(spec: UnitSpec, state: Placements) -> Iterable[str]:
    """Yield the machines from the best to the worst for a unit. A machine may be yielded more than once.

    Machines that have related volumes come first. Those that are avoided, or on which the unit has failed, come last.
    """
    linked = state.linked(spec)
    if linked:
        yield from sorted(linked, key=_ranking(spec, state))
    yield from state.beside_application(spec)
    if _has_preferences(spec):
        yield from _preferred_first(spec, state)
        return
    failed = state.failed_on.get(spec.name.full, ())
    worse = []
    for machine in state.by_load():
        if machine in failed or _is_avoided(spec, state.machines[machine]):
            worse.append(machine)
        else:
            yield machine
    yield from sorted(worse, key=_ranking(spec, state))


def _preferred_first(spec: UnitSpec, state: Placements) -> Iterable[str]:
    """Yield the machines in the order of :func:`_ranking`, but rank only as many as the caller consumes.

    The machines are already kept in the order of their load. Those that meet all other preferences as well as any
    machine could are therefore the best, in that order, beginning with the domains that have the fewest siblings. The
    others are sorted only if all of those refuse the unit.
    """
    instances = _instances_by_domain(spec, state)
    rank = _ranking(spec, state, instances)
    if spec.placement == "pack":
        yield from sorted(state.machines, key=rank)
        return
    domains, domain_count = state._domains_of(spec.spread) if spec.spread else ({}, 0)
    sibling_counts = set(instances.values())
    if not instances or len(instances) < domain_count:
        sibling_counts.add(0)
    ideal_rank = (False, False, -sum([max(wish.weight, 0) for wish in spec.affinity]))
    remaining = state._least_reserved_first() if spec.cpu or spec.memory else state.by_load()
    for count in sorted(sibling_counts):
        worse: list[str] = []
        for machine in remaining:
            if instances.get(domains.get(machine, ""), 0) == count and rank(machine)[:3] == ideal_rank:
                yield machine
            else:
                worse.append(machine)
        remaining = worse
    yield from sorted(remaining, key=rank)


def _instances_by_domain(spec: UnitSpec, state: Placements) -> dict[str, int]:
    """Count the other instances of a unit's template in each failure domain, leaving out the empty domains.

    A domain is a value of the metadata key that ``Spread=`` names, such as one zone.
    """
    if not spec.spread or not spec.name.template:
        return {}
    counts = state._spread_of(spec.name.template, spec.spread)
    unit = spec.name.full
    if unit in state.where and unit in state.units:  # The unit is not its own sibling.
        counts = dict(counts)
        domains = state._domains_of(spec.spread)[0]
        for machine in state.where[unit]:
            if machine in domains:
                add_count(counts, domains[machine], -1)
    return counts


def _ranking(
    spec: UnitSpec, state: Placements, counted: dict[str, int] | None = None
) -> Callable[[str], tuple[bool, bool, int, int, float, int, str]]:
    """Return the sort key that orders machines from the best to the worst for a unit.

    In order of importance, it prefers a machine on which the unit has not failed, that is not avoided, that meets more
    of its affinities, whose ``Spread=`` domain has fewer of its siblings, and that has less reserved and fewer units.
    With ``Placement=pack``, the last two are reversed. ``counted`` is the result of :func:`_instances_by_domain`, if
    the caller has it.
    """
    failed = state.failed_on.get(spec.name.full, set())
    instances = _instances_by_domain(spec, state) if counted is None else counted

    def rank(machine: str) -> tuple[bool, bool, int, int, float, int, str]:
        candidate = state.machines[machine]
        units = state.on.get(machine, set())
        facts = candidate.facts if spec.affinity or spec.spread else {}
        affinity = sum(wish.weight for wish in spec.affinity if wish.holds(facts, units))
        unit_count = len(units)
        share = reserved_share(candidate, state) if spec.cpu or spec.memory else 0.0
        if spec.placement == "pack":
            unit_count = -unit_count
            share = -share
        siblings_nearby = instances.get(facts.get(spec.spread, ""), 0)
        return machine in failed, _is_avoided(spec, candidate), -affinity, siblings_nearby, share, unit_count, machine

    return rank


def preempt(spec: UnitSpec, state: Placements) -> Eviction:
    """Find a machine that will have room for a unit once units of lower priority have been evicted from it.

    Only machines that lack nothing but room are considered. The machine whose victims have the lowest priority is
    preferred, and then the one with the fewest victims.
    """
    options: list[tuple[int, int, Eviction]] = []
    for machine, candidate in state.machines.items():
        if candidate.draining or rules_refusal(spec, candidate, state) or not room_refusal(spec, candidate, state):
            continue
        if platform_refusal(spec, candidate, state) or ingress_refusal(spec, candidate, state):
            continue
        is_closed = candidate.cannot_write or candidate.shuts_down or candidate.is_stalled
        if is_closed and not state.volumes.is_home(spec, machine):
            continue
        if not room_refusal(spec, candidate, state, state.leaving.get(machine, ())):
            return Eviction(machine, [])  # Enough units are already leaving.
        victims = _victims(spec, candidate, state)
        if victims:
            highest = max(_eviction_priority(state.units[unit]) for unit in victims)
            options.append((highest, len(victims), Eviction(machine, victims)))
    return min(options)[2] if options else Eviction("", [])


def _eviction_priority(spec: UnitSpec) -> int:
    """Return a unit's priority for evictions.

    A clone's container with the default ``Priority=0`` gets a lower one, so that ordinary units can evict it.
    """
    if spec.priority:
        return spec.priority
    is_sealed = spec.container is not None and spec.container.is_sealed
    return -PREEMPT_BY if is_sealed else 0


def _victims(spec: UnitSpec, machine: Candidate, state: Placements) -> list[str]:
    """Return the least important units that must leave a machine to make room for a unit.

    The list is empty if evicting all units of sufficiently low priority would not be enough.
    """
    evictable: list[str] = []
    for unit in state.on.get(machine.id, ()):
        other = state.units.get(unit)
        if (
            other is not None
            and not other.is_global
            and _eviction_priority(other) + PREEMPT_BY <= _eviction_priority(spec)
        ):
            evictable.append(unit)
    evictable.sort(key=lambda unit: (_eviction_priority(state.units[unit]), unit))
    chosen: list[str] = []
    for unit in evictable:
        chosen.append(unit)
        if not room_refusal(spec, machine, state, chosen):
            break
    else:
        return []
    for unit in list(chosen):  # Spare each victim without which the others free enough room.
        rest = [victim for victim in chosen if victim != unit]
        if not room_refusal(spec, machine, state, rest):
            chosen = rest
    return chosen


def rebalance(state: Placements, most: int = 10_000) -> list[PlannedMove]:
    """Return up to ``most`` moves that even out the number of units per machine, until no single move improves it.

    ``state`` is changed as if the moves had been made. Units that cannot run elsewhere stay where they are.
    """
    return [move for move in rebalancing(state, most) if move is not None]


def rebalancing(state: Placements, most: int = 10_000) -> Iterator[PlannedMove | None]:
    """Do the work of :func:`rebalance` in short steps, so that the caller can do other work in between.

    Each step yields a move, or None if it has not found the next one yet.
    """
    stuck: set[tuple[str, str]] = set()
    eligible = [machine for machine, candidate in state.machines.items() if not candidate.draining]
    order = sorted([(len(state.on.get(machine, ())), machine) for machine in eligible])
    for _ in range(most):
        move: PlannedMove | None = None
        for move in _candidate_moves(state, order, stuck):
            if move is not None:
                break
            yield None
        if move is None:
            return
        state.remove(move.unit, move.source)
        state.place(move.unit, move.target)
        for machine, difference in ((move.source, -1), (move.target, 1)):
            count = len(state.on[machine])
            del order[bisect_left(order, (count - difference, machine))]
            insort(order, (count, machine))
        yield move


def _candidate_moves(
    state: Placements, order: list[tuple[int, str]], stuck: set[tuple[str, str]]
) -> Iterator[PlannedMove | None]:
    """Try each unit, beginning on the fullest machine, and yield its move to an emptier machine, or None.

    ``order`` has the number of units and the id of each machine, ascending. The target must have at least two units
    fewer, or the move would gain nothing. Units that cannot move are added to ``stuck``, and not tried again.
    """
    for count, fullest in reversed(order):
        emptier = order[: bisect_left(order, (count - 1, ""))]
        if not emptier:
            return
        for unit in sorted(state.on.get(fullest, ())):
            spec = state.units.get(unit)
            if spec is None or spec.is_global or spec.placement == "pack" or (unit, fullest) in stuck:
                continue
            state.remove(unit, fullest)
            target = ""
            for _, machine in emptier:
                if not refusal(spec, state.machines[machine], state):
                    target = machine
                    break
            state.place(unit, fullest)
            if not target:
                stuck.add((unit, fullest))
            yield PlannedMove(unit, fullest, target) if target else None
        yield None


def brake(lost: int, known: int) -> bool:
    """Return whether so many of the ``known`` machines are ``lost`` at once that no unit should be moved."""
    return known > 1 and lost / known > BRAKE_SHARE
