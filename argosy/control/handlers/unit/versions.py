"""Changes the versions and rollouts of units, for commands."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count

from actors.stored_versions import PlannedChange, StoredVersions
from kernel.errors import Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...state.route_claims import CLAIM_TRIES, reserve
from ...state.units import read_stored


async def transact[T](call: Call, change: Callable[[StoredVersions], PlannedChange[T]]) -> T:
    """Change units, versions and rollouts together; ``change`` is called again if somebody else changed them."""
    for tries in count(1):
        found = change(await read_stored(call))
        guards = found.guards
        steps = found.steps
        if reservation := await reserve(call, found.files, updated=found.files.keys()):
            guards = [*guards, reservation.guard]
            steps = [*steps, reservation.step]
        if not steps or await call.transaction(guards, steps):
            return found.answer
        if tries >= (EDIT_TRIES if reservation is None else CLAIM_TRIES):
            break
    raise Failed("too many concurrent changes to the same units; nothing was changed")
