"""Finds the preview that stands in the way of a clone, so that a rehearsal evicts only those whose room it can use.

Free disk space is checked only after memory and replicated storage, so previews may have made room for those in vain.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.clones.records import ClonePhase
from argosy_core.rules.apps.clones.room import NoRoom

from ...call import Call
from ...clone_guard import all_clones
from .records import units_of


class Freed(NamedTuple):
    """The units and volumes that a check of the room treats as deleted."""

    units: frozenset[str] = frozenset()
    volumes: frozenset[str] = frozenset()


#: Raises :class:`NoRoom` unless the clone fits.
_Check = Callable[[Freed], Awaitable[None]]


async def require_room(call: Call, clone: Clone, check: _Check) -> None:
    """Raise :class:`NoRoom` if a check fails. If it would pass with fewer previews, the error names one that must go.

    The previews are taken away one by one until the clone fits. The last of them is needed, while an earlier one may
    only have used another machine.
    """
    shortage = await _shortage(check, Freed())
    if not shortage:
        return
    steps = await _freed_in_turn(call, clone.record.source) if clone.record.preview is None else {}
    if not steps:
        raise NoRoom(shortage)
    *earlier, last = steps
    if lasting := await _shortage(check, steps[last]):
        raise NoRoom(f"even without the previews, {lasting}")
    for preview in earlier:
        if not await _shortage(check, steps[preview]):
            raise NoRoom(shortage, preview=preview)
    raise NoRoom(shortage, preview=last)


async def _shortage(check: _Check, freed: Freed) -> str:
    try:
        await check(freed)
    except NoRoom as error:
        return str(error)
    return ""


async def _freed_in_turn(call: Call, source: str) -> dict[str, Freed]:
    """Return the previews in the order in which they yield, each with what it and those before it would free.

    Those that are leaving anyway come first, then those of ``source``, and among equals the one that expires first.
    """
    previews = [
        Clone(name, record)
        for name, record in all_clones(call.fleet).items()
        if record.preview is not None and record.phase is not ClonePhase.ENDED and not record.problem
    ]
    previews.sort(key=lambda one: (one.record.is_live, one.record.source != source, one.record.expires))
    freed = Freed()
    steps = {}
    for preview in previews:
        freed = Freed(
            freed.units.union(await units_of(call, preview.name)), freed.volumes.union(preview.record.volumes)
        )
        steps[preview.name] = freed
    return steps
