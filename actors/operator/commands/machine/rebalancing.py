"""The command that evens out the load of the machines."""

from __future__ import annotations

from msgspec import Struct

from brain import commands
from fleet.conflicts import Kind, Request
from fleet.records import REBALANCE, PlannedMove, RebalancePlan
from fleet.scheduling import placement
from kernel.errors import BadRequest, Failed

from ....pace import Pace
from ...call import Call
from ...fleet_view import view_of
from ...secret_users import missing_secrets
from ...verbs.cluster import PER_MINUTE, RebalanceArguments
from ..admission import admit_and_commit

#: The highest rate of a rebalance, in moves per minute.
PER_MINUTE_MAX = 600


class MoveRow(Struct, rename={"source": "from", "target": "to"}):
    """The move of a unit to another machine."""

    unit: str
    source: str
    target: str


class Rebalance(Struct):
    """Moves, and whether they are made."""

    moves: list[MoveRow]
    applied: bool


async def rebalance(call: Call, args: RebalanceArguments) -> Rebalance:
    """The moves that would even out the load of the machines.

    The scheduler chooses the target of each move when it makes it, by the same rules.
    """
    per_minute, name = args.per_minute or PER_MINUTE, call.fleet.machine_name
    if not 1 <= per_minute <= PER_MINUTE_MAX:
        raise BadRequest(f"--per-minute: 1 to {PER_MINUTE_MAX}, not {per_minute}")
    moves, pace = list[PlannedMove](), Pace(call.actor)
    async with view_of(call) as view:
        for move in placement.rebalancing(view.state):
            if move is not None and not missing_secrets(call.fleet, move.unit, move.source):
                moves.append(move)
            await pace.count(len(view.state.machines))
    if args.apply and moves:
        step = commands.put(REBALANCE, RebalancePlan(tuple(moves), per_minute, 0.0).dump())
        if not await admit_and_commit(call, Request(Kind.REBALANCE), [], [step]):
            raise Failed("other operations are beginning right now; try again")
    return Rebalance([MoveRow(unit, name(a), name(b)) for unit, a, b in moves], args.apply and bool(moves))
