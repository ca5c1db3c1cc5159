"""Placement decides on which machine a unit runs. It is pure, so equal input gives an equal answer.

A machine that breaks a hard rule of the unit is refused, with a reason. Of the others, the one that ``ranking.py`` puts
first is chosen. This module also chooses the moves that rebalance a cluster.

The hard rules are in ``placement_rules.py``, the picture of the cluster in ``placement_state.py``, and evictions in
``preemption.py``. Import their public names from this module.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from ..records import PlannedMove
from ..unitfile.globs import matching
from ..unitfile.spec import UnitSpec
from .criteria import BY_PACKING, BY_RULES, BY_VOLUMES, FIRST_START, Occasion
from .machine_condition import CANNOT_WRITE, takes_moves
from .placement_rules import (
    NO_ENGINE,
    NO_ENGINE_ANYWHERE,
    is_pinned_elsewhere,
    lasting_refusal,
    platform_refusal,
    port_refusal,
    refusal,
    room_refusal,
    siblings,
)
from .placement_state import MACHINE_KEY, STORE_FACT, Candidate, Placements
from .preemption import PREEMPT_BY, Eviction, preempt
from .ranking import Ranking, has_preferences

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
    "deciding_criterion",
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
#: The number of instances of a template that must be waiting before one machine gets several in a row.
SERIES_FROM = 1_000
#: The maximum number of instances that one machine gets in a row. If each went to the emptiest machine, no
#: message would carry more than one unit.
SERIES_MAX = 40
#: The number of machines among which the next best one is sought, to explain a choice.
_RIVALS_MAX = 32


class Choice(NamedTuple):
    """A choice has the id of the chosen machine, or an empty string, and the reason for each refused machine."""

    machine: str
    refusals: dict[str, str]


def choose(spec: UnitSpec, state: Placements, occasion: Occasion = FIRST_START) -> Choice:
    """Choose the best machine that accepts a unit, and collect the reasons of those that were tried before it."""
    refusals: dict[str, str] = {}
    for machine in _best_first(spec, state, occasion):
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
    """A series gives each machine several instances of a template in a row, so that it starts them together.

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

    def choose(self, spec: UnitSpec, waiting: int, occasion: Occasion = FIRST_START) -> Choice:
        """Choose the machine for one instance of a template, of which ``waiting`` still have to be placed."""
        state = self._state
        template = spec.name.template
        if waiting < SERIES_FROM or not template or has_preferences(spec) or spec.name.full in state.failed_on:
            return choose(spec, state, occasion)
        if state.linked(spec):
            return choose(spec, state, occasion)
        if self._left > 0 and template == self._template and self._takes_another(spec):
            self._left -= 1
            return Choice(self._machine, {})
        choice = choose(spec, state, occasion)
        if choice.machine:
            self._template = template
            self._machine = choice.machine
            if template not in self._levels:
                self._levels[template] = self._level(waiting)
            self._left = min(self._levels[template] - len(state.on.get(choice.machine, ())), SERIES_MAX) - 1
        return choice

    def _takes_another(self, spec: UnitSpec) -> bool:
        state = self._state
        return not refusal(spec, state.machines[self._machine], state) and Ranking(spec, state).is_sound(self._machine)


def ranked(spec: UnitSpec, state: Placements, occasion: Occasion = FIRST_START) -> list[str]:
    """Return the machines from the best to the worst for a unit, whether they would accept it or not."""
    return list(_best_first(spec, state, occasion))


def _best_first(spec: UnitSpec, state: Placements, occasion: Occasion = FIRST_START) -> Iterable[str]:
    """Yield the machines that have related volumes, and then all machines by their rank."""
    ranking = Ranking(spec, state, occasion)
    yield from sorted(state.linked(spec), key=ranking.rank)
    yield from [machine for machine in state.beside_application(spec) if not state.machines[machine].is_quarantined]
    yield from ranking.best_first()


def deciding_criterion(spec: UnitSpec, state: Placements, chosen: str, occasion: Occasion = FIRST_START) -> str:
    """Return what has put the machine that was just chosen ahead of the next best, as a key of ``EXPLANATIONS``."""
    if len(state.machines) == 1:
        return ""
    if state.volumes.is_home(spec, chosen) or chosen in state.linked(spec) or chosen in state.beside_application(spec):
        return BY_VOLUMES
    ranking = Ranking(spec, state, occasion)
    for rival in islice(ranking.best_first(), _RIVALS_MAX):
        if rival != chosen and not refusal(spec, state.machines[rival], state):
            criterion = ranking.rank(chosen).advantage_over(ranking.rank(rival))
            return BY_PACKING if spec.placement == "pack" and criterion in ("share", "units") else criterion
    return BY_RULES


def rebalance(state: Placements, most: int = 10_000) -> list[PlannedMove]:
    """Return up to ``most`` moves that relieve machines short of memory, and even out the numbers of units.

    ``state`` is changed as if the moves had been made. Units that cannot run elsewhere stay where they are.
    """
    return [move for move in rebalancing(state, most) if move is not None]


def rebalancing(state: Placements, most: int = 10_000) -> Iterator[PlannedMove | None]:
    """Do the work of :func:`rebalance` in short steps, so that the caller can do other work in between.

    Each step yields a move, or None if it has not found the next one yet.
    """
    for relief in _relieving_moves(state, most):
        if relief is not None:
            most -= 1
        yield relief
    stuck: set[tuple[str, str]] = set()
    eligible = [machine for machine, candidate in state.machines.items() if takes_moves(candidate)]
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


def _relieving_moves(state: Placements, most: int) -> Iterator[PlannedMove | None]:
    """Move units off the machines that are short of memory, the largest first, unless that makes another short."""
    for source in sorted([machine for machine in state.machines if _is_short(machine, state)]):
        specs = [state.units[unit] for unit in sorted(state.on.get(source, ())) if unit in state.units]
        for spec in sorted(specs, key=lambda candidate: -state.need([candidate]).used):
            if not most or not _is_short(source, state) or not state.need([spec]).used:
                break
            unit = spec.name.full
            target = _next_machine(spec, source, state)
            if target:
                state.place(unit, target)
                is_useful = not _is_short(target, state)
                state.remove(unit, source if is_useful else target)
                if is_useful:
                    most -= 1
                    yield PlannedMove(unit, source, target)
            yield None


def _is_short(machine: str, state: Placements) -> bool:
    return machine in state.usage and state.spare_memory(state.machines[machine]) < 0


def _next_machine(spec: UnitSpec, source: str, state: Placements) -> str:
    """Return the machine that the scheduler would move a unit to, or an empty string if it would leave it."""
    if spec.is_global or spec.placement == "pack":
        return ""
    state.remove(spec.name.full, source)
    target = choose(spec, state).machine
    state.place(spec.name.full, source)
    return target if target and target != source and takes_moves(state.machines[target]) else ""


def _candidate_moves(
    state: Placements, order: list[tuple[int, str]], stuck: set[tuple[str, str]]
) -> Iterator[PlannedMove | None]:
    """Try each unit, beginning on the fullest machine, and yield its move to an emptier machine, or None.

    ``order`` has the number of units and the id of each machine, ascending. The target is the machine that the
    scheduler would choose. It must have at least two units fewer, or the move would gain nothing.
    Units that cannot move are added to ``stuck``, and not tried again.
    """
    for count, fullest in reversed(order):
        if count - order[0][0] < 2:
            return
        for unit in sorted(state.on.get(fullest, ())):
            spec = state.units.get(unit)
            if spec is None or (unit, fullest) in stuck:
                continue
            target = _next_machine(spec, fullest, state)
            if not target or count - len(state.on.get(target, ())) < 2:
                target = ""
                stuck.add((unit, fullest))
            yield PlannedMove(unit, fullest, target) if target else None
        yield None


def brake(lost: int, known: int) -> bool:
    """Return whether so many of the ``known`` machines are ``lost`` at once that no unit should be moved."""
    return known > 1 and lost / known > BRAKE_SHARE
