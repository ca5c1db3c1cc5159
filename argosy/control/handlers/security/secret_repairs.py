"""Protects the units whose secret was deleted, and finds the versions that repair them when it is set again."""

from __future__ import annotations

import re

from msgspec.structs import replace

from actors.pace import Pace
from argosy_core.rules.files.records import SECRET_VERSIONS, SecretOffer
from argosy_core.rules.records import PLACES, REBALANCE, SECRETS, UNITS, RebalancePlan, key_of
from argosy_core.store import commands
from argosy_core.store.store import Item, Store, prefix_end

from ...call import Call
from ...secret_users import missing_secrets


def is_substitute(offer: Item | None) -> bool:
    """Return whether the version with this offer may have another value than the units that run with it."""
    return offer is not None and SecretOffer.load(offer.value).is_substitute


def versions_to_restore(secret: str, store: Store) -> list[str]:
    """Return the pinned versions that take the new value of a secret: deleted ones, and their substitutes."""

    def needs_value(version: str) -> bool:
        offer = store.live.get(key_of(SECRET_VERSIONS, version))
        return key_of(SECRETS, version) not in store.live or is_substitute(offer)

    start = f"={secret}@".encode()
    pattern = re.compile(re.escape(start) + rb"[0-9a-f]{32}")
    pinned = set[str]()
    for prefix in (UNITS, PLACES):
        for record in store.live.distinct_values(prefix, prefix_end(prefix)):
            pinned.update(found.decode().removeprefix("=") for found in pattern.findall(record))
    return sorted(filter(needs_value, pinned))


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
