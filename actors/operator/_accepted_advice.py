"""Reads and changes the advice that an administrator has accepted."""

from __future__ import annotations

from brain import commands
from brain.store import Item
from fleet.records import MACHINES
from fleet.troubles._acceptance import ACCEPTED, AcceptedAdvice, checked
from fleet.troubles.report import some
from kernel.errors import ArgosyError, Failed, Missing

from .call import Call
from .verbs.trouble import AcceptArguments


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
    before = set(_record_of(item).ids)
    if unknown := set(args.withdraw) - before:
        raise Missing(f"{min(unknown)[:80]!r} is not accepted; the accepted ids are: {some(before) or 'none'}")
    record = checked(before.union(args.accept).difference(args.withdraw))
    write = commands.put(ACCEPTED, record.dump()) if record.ids else commands.delete(ACCEPTED)
    if not await call.transaction([commands.modified_at(ACCEPTED, item.mod if item else 0)], [write]):
        raise Failed("another command is changing the accepted advice; try again")
    return list(record.ids)


def _record_of(item: Item | None) -> AcceptedAdvice:
    return AcceptedAdvice.load(item.value) if item is not None else AcceptedAdvice()
