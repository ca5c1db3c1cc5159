"""Finds machines that are short of memory, and a cluster whose units are spread very unevenly."""

from __future__ import annotations

from itertools import islice

from actors.pace import Pace
from argosy_core.rules.records import ALIVE, REBALANCE, UNITS, name_in
from argosy_core.rules.scheduling import placement
from argosy_core.rules.troubles.infrastructure import machines
from argosy_core.rules.troubles.report import Check, Problem
from argosy_core.rules.troubles.trouble import Trouble, argosy

from ..call import Call
from ..fleet_view import view_of

#: A cluster is very uneven if a machine has twice as many units as another and this many more, ...
_GAP_MIN = 8
#: ... and if a rebalancing would make this many moves between such machines.
_MOVES_MIN = 3
#: The most units that are tried for those moves, and the most that a cluster may have to be examined.
_TRIED_MAX = 500
_UNITS_MAX = 250_000


def _alive(call: Call) -> list[str]:
    return [name_in(ALIVE, key) for key in call.fleet.items(ALIVE)]


async def low_memory(call: Call) -> list[Trouble]:
    """Return a trouble for each machine whose memory is nearly used up."""
    board = call.fleet.figures
    pace = Pace(call.actor)
    found = []
    for machine in _alive(call):
        figures = board.machine(machine)
        if figures is not None and figures.memory_bytes and figures.memory_total_bytes:
            if figures.memory_bytes >= machines.NEARLY_FULL * figures.memory_total_bytes:
                usage = board.estimates.machines.get(machine)
                trouble = machines.memory_low(
                    machine,
                    name=call.fleet.machine_name(machine),
                    used=figures.memory_bytes,
                    total=figures.memory_total_bytes,
                    services=usage.services if usage is not None else {},
                )
                found.append(trouble)
        await pace.count()
    return found


def _are_far_apart(more: int, fewer: int) -> bool:
    return more >= max(2 * fewer, fewer + _GAP_MIN)


async def unevenness(call: Call) -> list[Problem]:
    """Return a problem if a rebalancing would help much. Sizes, rules and volumes may justify any difference."""
    fleet = call.fleet
    counts = {machine: fleet.count_placed(machine) for machine in _alive(call)}
    if not counts or not _are_far_apart(max(counts.values()), min(counts.values())):
        return []
    is_rebalancing = await call.read(lambda store: store.live.get(REBALANCE) is not None, linearizable=False)
    if is_rebalancing or len(fleet.items(UNITS)) > _UNITS_MAX:
        return []
    pace = Pace(call.actor)
    moves = []
    async with view_of(call) as view:
        counts = {machine: len(view.state.on.get(machine, ())) for machine in view.state.machines}
        for move in islice(placement.rebalancing(view.state), _TRIED_MAX):
            if move is not None and _are_far_apart(counts[move.source], counts[move.target]):
                moves.append(move)
            if len(moves) == _MOVES_MIN:
                break
            await pace.count(len(counts))
    if len(moves) < _MOVES_MIN:
        return []
    fullest = moves[0].source
    emptiest = moves[0].target
    problem = Problem(
        check=Check.MACHINES,
        id="uneven",
        summary="the units are spread very unevenly",
        reason=f"{fleet.machine_name(fullest)} runs {counts[fullest]} units, and {fleet.machine_name(emptiest)} runs "
        f"{counts[emptiest]}; units do not move back by themselves",
        remedy="Even them out, which restarts each unit that moves",
        fix=argosy("cluster", "rebalance", "--apply"),
        details=argosy("cluster", "rebalance"),
    )
    return [problem]
