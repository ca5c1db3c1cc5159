"""Changes the record of past clones."""

from __future__ import annotations

from collections.abc import Callable

from brain import commands
from fleet.apps.clones.past import PAST_CLONES, PastClones
from kernel.errors import Failed

from ..._changes.edits import EDIT_TRIES
from ..._state.clones import load_past
from ...call import Call


async def change_past(call: Call, change: Callable[[PastClones], PastClones]) -> None:
    """Change the record; the call must have the cluster's own rights."""
    for _ in range(EDIT_TRIES):
        item = await call.read(lambda store: store.live.get(PAST_CLONES))
        after = change(load_past(item.value) if item is not None else PastClones())
        guard = commands.modified_at(PAST_CLONES, item.mod if item is not None else 0)
        if await call.transaction([guard], [commands.put(PAST_CLONES, after.dump())]):
            return
    raise Failed("too many clones are being removed at once; try again")
