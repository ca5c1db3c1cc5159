"""Protects the units whose secret was deleted, and finds the versions that repair them when it is set again."""

from __future__ import annotations

import re

from msgspec.structs import replace

from brain import commands
from brain.store import Store, prefix_end
from fleet.records import PLACES, REBALANCE, SECRETS, UNITS, RebalancePlan, key_of

from ....pace import Pace
from ...call import Call
from ...secret_users import missing_secrets


def versions_to_restore(secret: str, own_version: str, store: Store) -> list[str]:
    """Return the pinned versions that take the new value of a secret.

    These are the ones that were deleted, and ``own_version``, whose id is the fingerprint of that very value.  Writing
    it again corrects an earlier repair with a mistyped value.
    """
    start = f"={secret}@".encode()
    pattern = re.compile(re.escape(start) + rb"[0-9a-f]{32}")
    pinned = set[str]()
    for prefix in (UNITS, PLACES):
        for record in store.live.distinct_values(prefix, prefix_end(prefix)):
            pinned.update(found.decode().removeprefix("=") for found in pattern.findall(record))
    return sorted(name for name in pinned if name == own_version or key_of(SECRETS, name) not in store.live)


async def cancel_planned_moves(call: Call) -> None:
    """Take the units that could not start again out of the rebalancing that is under way, if there is one."""
    pace = Pace(call.actor)
    while item := await call.read(lambda store: store.live.get(REBALANCE)):
        await call.actor.events_taken()
        plan = RebalancePlan.load(item.value)
        moves = []
        for move in plan.moves:
            if not missing_secrets(call.fleet, move.unit, move.source):
                moves.append(move)
            await pace.rows()
        if len(moves) == len(plan.moves):
            return
        shortened = commands.put(REBALANCE, replace(plan, moves=tuple(moves)).dump())
        if await call.transaction([commands.modified_at(REBALANCE, item.mod)], [shortened]):
            return
