"""Keeps ``unit apply``, ``update`` and ``rollback`` from giving storage a writer that no files ask for.

The scheduler makes a new writer wait for one whose stored file has given the storage up.  So that file is stored first,
and not by a rollout: its rollback would bring the old writer back beside the new one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from itertools import islice

from actors.pace import Pace
from actors.replica.window import scan_items
from actors.stored_units import StoredUnits, template_of, unit_record
from actors.stored_versions import AT_ONCE_MAX, PlannedChange, StoredVersions, replace_files
from argosy_core.rules.apps.order import handover
from argosy_core.rules.apps.order.handover import Handover
from argosy_core.rules.records import UNITS, Desired, name_in
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.volumes.writes import beyond, common, written_by
from kernel.errors import Failed

from ...call import Call
from .versions import transact


class StorageChange:
    """The storage of units and templates, before and after a command."""

    def __init__(self) -> None:
        self._before: dict[str, set[str]] = {}
        self._after: dict[str, set[str]] = {}

    @classmethod
    async def of(
        cls, call: Call, stored: StoredVersions, files: Mapping[str, str], absent: Iterable[str] = ()
    ) -> StorageChange:
        """Compare files with the stored ones.  ``absent``: stored units that have no file any more."""
        change = cls()
        pace = Pace(call.actor)
        known = stored.units
        for name, content in files.items():
            units = _some_units(known, name)
            texts = {known[unit].record.content for unit in (name, *units) if unit in known}
            if name in known and (active := stored.active(name)) is not None:
                texts |= {stored.content(name, active.old), stored.content(name, active.new)}
            if texts != {content}:
                change._before[name] = {piece for unit in units for text in texts for piece in written_by(unit, text)}
                change._after[name] = {piece for unit in units or [name] for piece in written_by(unit, content)}
            await pace.spend(len(content))
        for unit in absent if any(change._after.values()) else ():
            if known.launched([unit]):
                change._before[unit] = set(written_by(unit, known[unit].record.content))
                await pace.spend(known.size(unit))
        return change

    def handovers(self) -> list[Handover]:
        """The storage that changes hands."""
        return handover.between(self._before, self._after)

    def gained(self, name: str) -> list[str]:
        """The storage that only the new file has."""
        return beyond(self._after.get(name, ()), self._before.get(name, ()))

    def lost(self, name: str) -> list[str]:
        """The storage that only the stored files have."""
        return beyond(self._before.get(name, ()), self._after.get(name, ()))


def _some_units(known: StoredUnits, name: str) -> list[str]:
    """A stored unit, or as many instances of a template as can be replaced at once."""
    if name in known and names.parse(name).is_template:
        return list(islice(known.scan_instances(name), AT_ONCE_MAX))
    return [name] if name in known else []


def check_at_once(known: StoredUnits, givers: Collection[str], created: int = 0) -> list[str]:
    """Warnings about the files that :func:`replace_at_once` gets; raises :class:`Failed` if they are too many."""
    if sum(2 + len(known.all_instances(name)) for name in givers) + created > AT_ONCE_MAX:
        raise Failed(
            f"at_once_max: too many units of {', '.join(sorted(givers)[:5])} would give up storage at "
            "once; nothing was changed. First update them to files without it, then make the other changes"
        )
    return [f"{name} gives up storage, so it gets its new file at once, and keeps it if it fails" for name in givers]


def way_back(handovers: Collection[Handover], command: str, created: Collection[str] = ()) -> list[str]:
    """The warning that the old writers stay away; ``command`` brings them back once ``created`` are stopped."""
    if not (givers := sorted({one.giver for one in handovers})):
        return []
    new = sorted({one.taker for one in handovers}.intersection(created))
    first = f"to stop {', '.join(new)}, then " if new else ""
    return [
        f"the storage does not return to {', '.join(givers[:5])} if its new writer fails, as it would with "
        f"'argosy app deploy'. Keep the earlier files: the way back is {first}'argosy unit {command}' with all of them"
    ]


def restarted(known: StoredUnits, givers: Iterable[str]) -> list[str]:
    """The services that :func:`replace_at_once` restarts.  No rollout watches them, so the client does."""
    units = known.launched([unit for name in givers for unit in _some_units(known, name)])
    return [unit for unit in units if (spec := known.spec(unit)) is not None and spec.type != "oneshot"]


async def replace_at_once(call: Call, files: Mapping[str, str]) -> None:
    """Give units and templates their new files in one transaction."""

    def change(stored: StoredVersions) -> PlannedChange[None]:
        whole = PlannedChange(None, [], [])
        for name in (name for name in files if name in stored.units):
            one = replace_files(stored, name, files[name], call.wall())
            whole.guards.extend(one.guards)
            whole.steps.extend(one.steps)
            whole.files.update(one.files)
        return whole

    if files:
        await transact(call, change)


async def refuse_taken(call: Call, stored: StoredVersions, name: str, content: str) -> None:
    """Refuse the return to an earlier file whose storage a started unit has now."""
    gained = (await StorageChange.of(call, stored, {name: content})).gained(name)
    pace = Pace(call.actor)
    for key, item in scan_items(call.fleet.items(UNITS)) if gained else ():
        unit = name_in(UNITS, key)
        record = unit_record(item.value)
        is_other = record.desired is Desired.LAUNCHED and name not in (unit, template_of(unit))
        if is_other and (both := common(gained, written_by(unit, record.content))):
            raise Failed(
                f"{unit} writes to {both[0]}, which version {parser.content_hash(content)[:8]} of {name} also "
                "mounts; nothing was changed. Stop it first; or, if they may share it, use 'argosy unit update' "
                "with that file"
            )
        await pace.spend(len(item.value))
