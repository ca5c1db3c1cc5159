"""Reads and changes what an administrator has accepted: advice for good, and late writes up to that moment."""

from __future__ import annotations

from actors.operator.verbs.monitoring.trouble import AcceptArguments
from actors.standby import late_writes
from argosy_core.rules.records import MACHINES
from argosy_core.rules.troubles.acceptance import ACCEPTED, AcceptedAdvice, checked, covers
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import Kind
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.errors import ArgosyError, Failed, Missing

from .call import Call


async def in_effect(call: Call) -> set[str]:
    """Return the accepted ids. This needs no quorum, and a host that cannot read its store accepts nothing."""
    if call.fleet.is_outdated and not call.fleet.is_ready(MACHINES):  # The read would wait for a leader.
        return set()
    try:
        item = await call.read(lambda store: store.live.get(ACCEPTED), linearizable=False)
    except ArgosyError:
        return set()
    return _record_of(item).in_effect(is_one_machine=len(call.fleet.items(MACHINES)) == 1)


async def change(call: Call, args: AcceptArguments) -> list[str]:
    """Accept some ids and withdraw others, and return all that are accepted then."""
    item = await call.read(lambda store: store.live.get(ACCEPTED))
    late = await call.read(late_writes.acceptance)
    of_late_writes = {one for one in (*args.accept, *args.withdraw) if one.partition("/")[0] == Kind.LATE_WRITES}
    if unknown := {one for one in of_late_writes if not any(covers([one], reported) for reported in late)}:
        raise Missing(f"{min(unknown)[:80]!r} is not reported; the reported late writes are: {some(late) or 'none'}")
    before = set(_record_of(item).ids)
    if unknown := set(args.withdraw) - before - of_late_writes:
        raise Missing(f"{min(unknown)[:80]!r} is not accepted; the accepted ids are: {some(before) or 'none'}")
    record = checked(before.union(args.accept).difference(args.withdraw, of_late_writes))
    guards, writes = await call.read(lambda store: late_writes.accept(store, args.accept, args.withdraw, call.wall()))
    guards.append(commands.modified_at(ACCEPTED, item.mod if item else 0))
    writes.append(commands.put(ACCEPTED, record.dump()) if record.ids else commands.delete(ACCEPTED))
    if not await call.transaction(guards, writes):
        raise Failed("the accepted advice or the late writes have just changed; try again")
    late = await call.read(late_writes.acceptance)
    return [*record.ids, *(one for one, is_accepted in late.items() if is_accepted)]


def _record_of(item: Item | None) -> AcceptedAdvice:
    return AcceptedAdvice.load(item.value) if item is not None else AcceptedAdvice()
