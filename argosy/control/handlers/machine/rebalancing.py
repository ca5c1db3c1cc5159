"""The command that evens out the load of the machines, or adapts running services to the sites."""

from __future__ import annotations

from actors.operator.verbs.cluster import PER_MINUTE, MoveRow, Rebalance, RebalanceArguments
from actors.pace import Pace
from actors.stored_units import template_of
from argosy_core.rules.cluster.geography import ADOPTED
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.records import REBALANCE, PlannedMove, RebalancePlan
from argosy_core.rules.scheduling import placement, relocation
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...changes.admission import admit_and_commit
from ...fleet_view import view_of
from ...misplaced import Placed, safe_move, unadopted_services
from ...secret_users import missing_secrets

#: The highest rate of a rebalance, in moves per minute.
PER_MINUTE_MAX = 600
#: The most moves between sites in one plan.
_MOVES_MAX = 10_000


async def rebalance(call: Call, args: RebalanceArguments) -> Rebalance:
    """The moves that would even out the load of the machines.

    The scheduler chooses the target of each move when it makes it, by the same rules.
    """
    per_minute = args.per_minute or PER_MINUTE
    name = call.fleet.machine_name
    if not 1 <= per_minute <= PER_MINUTE_MAX:
        raise BadRequest(f"--per-minute: 1 to {PER_MINUTE_MAX}, not {per_minute}")
    moves = await (_moves_between_sites(call) if args.sites else _evening_moves(call))
    services = await unadopted_services(call) if args.sites else []
    steps = [commands.put(ADOPTED, b"")] if args.sites else []
    if moves:
        steps.append(commands.put(REBALANCE, RebalancePlan(tuple(moves), per_minute, 0.0).dump()))
    is_applied = args.apply and bool(steps)
    if is_applied and not await admit_and_commit(call, Request(Kind.REBALANCE), [], steps):
        raise Failed("other operations are beginning right now; try again")
    return Rebalance([MoveRow(move.unit, name(move.source), name(move.target)) for move in moves], is_applied, services)


async def _evening_moves(call: Call) -> list[PlannedMove]:
    moves = []
    pace = Pace(call.actor)
    async with view_of(call) as view:
        for move in placement.rebalancing(view.state):
            if move is not None and not missing_secrets(call.fleet, move.unit, move.source):
                moves.append(move)
            await pace.count(len(view.state.machines))
        if view.state.sites().are_ranked:
            moves += await _spreading_moves(call, view.state, {move.unit for move in moves})
    return moves


async def _spreading_moves(call: Call, state: Placements, moved: set[str]) -> list[PlannedMove]:
    """Return the moves of replicas that crowd a site. If one must stay, the others in its site are not tried."""
    moves: list[PlannedMove] = []
    settled: set[tuple[str, str]] = set()
    pace = Pace(call.actor)
    for machine, site in sorted(state.sites().by_machine.items()):
        for unit in sorted(state.on.get(machine, ())):
            await pace.count()
            template = template_of(unit)
            if not template or (template, site) in settled or unit in moved or unit not in state.units:
                continue
            move = None
            if len(moves) < _MOVES_MAX and relocation.crowds_site(template, site, state):
                move = safe_move(call.fleet, Placed(state.units[unit], machine), state)
            if move is None:
                settled.add((template, site))
            else:
                moves.append(move)
                moved.add(unit)
                relocation.assume(move, state)
            await pace.rows()
    return moves


async def _moves_between_sites(call: Call) -> list[PlannedMove]:
    moves: dict[str, PlannedMove] = {}
    pace = Pace(call.actor)
    async with view_of(call) as view:
        state = view.state
        for machine in state.machines if state.sites().are_ranked else ():
            for unit in sorted(state.on.get(machine, ())):
                if unit in state.units and unit not in moves and len(moves) < _MOVES_MAX:
                    move = safe_move(call.fleet, Placed(state.units[unit], machine), state)
                    if move is not None:
                        moves[unit] = move
                        relocation.assume(move, state)
                await pace.rows()
    return list(moves.values())
