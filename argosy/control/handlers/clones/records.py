"""Confirms and changes the record of a clone, and changes the record of past clones."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.clones.past import PAST_CLONES, PastClones
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.errors import Failed

from ...call import Call
from ...changes.edits import EDIT_TRIES
from ...clone_guard import owner_of_unit
from ...state.app_records import catch_up
from ...state.clones import load_past

#: The maximum length of a stored reason.
REASON_CHARS_MAX = 1_000


async def units_of(call: Call, name: str) -> list[str]:
    """Return the stored units of a clone."""
    prefix = key_of(UNITS, f"{name}-")
    keys = await call.read(lambda store: [key for key, _ in store.range(prefix, prefix_end(prefix))], False)
    return [unit for key in keys if owner_of_unit(call.fleet, unit := name_in(UNITS, key)) == name]


def as_host(call: Call) -> Call:
    """A context with the cluster's own rights, for copying once the caller's have been checked."""
    return Call(call.actor, call.host, call.fleet)


async def confirm(call: Call, clone: Clone) -> CloneRecord:
    """The present record; raises :class:`Failed` unless a quorum agrees that the clone is still in the same phase."""
    await catch_up(call, clone.name)
    record = call.fleet.find(CloneRecord, CLONES, clone.name)
    if record is None or (record.id, record.phase) != (clone.record.id, clone.record.phase):
        raise Failed(record.unavailable(clone.name) if record else f"the clone {clone.name} was removed")
    return record


async def update(
    call: Call,
    clone: Clone,
    change: Callable[[CloneRecord], CloneRecord | None] = lambda record: record,
    steps: Sequence[commands.Operation] = (),
) -> None:
    """Change or delete the record, in one transaction with ``steps``, while the clone is in the same phase."""
    key = key_of(CLONES, clone.name)
    for _ in range(EDIT_TRIES):
        after = change(before := await confirm(call, clone))
        own = []
        if after != before:
            own.append(commands.put(key, after.dump()) if after is not None else commands.delete(key))
        if not own and not steps:
            return
        if await call.transaction([commands.modified_at(key, call.fleet.items(CLONES)[key].mod)], [*own, *steps]):
            await catch_up(call, clone.name)
            return
    raise Failed(f"the clone {clone.name} is changing too fast; try again")


async def begin_removal(
    call: Call,
    clone: Clone,
    reason: str,
    copy_failed: bool = False,
    *,
    crowded_out_by: str = "",
    was_overtaken: bool = False,
) -> None:
    """Have the cluster delete a clone.  With a reason, its record stays for a while."""

    def leaving(record: CloneRecord) -> CloneRecord:
        return replace(
            record,
            phase=ClonePhase.REMOVING,
            reason=reason[:REASON_CHARS_MAX],
            copy_failed=copy_failed,
            crowded_out_by=crowded_out_by,
            was_overtaken=was_overtaken,
        )

    await update(call, clone, leaving)


async def change_past(call: Call, change: Callable[[PastClones], PastClones]) -> None:
    """Change the record; the call must have the cluster's own rights."""
    for _ in range(EDIT_TRIES):
        item = await call.read(lambda store: store.live.get(PAST_CLONES))
        after = change(load_past(item.value) if item is not None else PastClones())
        guard = commands.modified_at(PAST_CLONES, item.mod if item is not None else 0)
        if await call.transaction([guard], [commands.put(PAST_CLONES, after.dump())]):
            return
    raise Failed("too many clones are being removed at once; try again")
