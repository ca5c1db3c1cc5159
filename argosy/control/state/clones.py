"""Reads the records of present and past clones, and derives how far back a caller may read logs and usage."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from actors.operator.verbs.apps.clone import Clone
from argosy_core.rules.apps.clones.past import PAST_CLONES, PastClones
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.records import Role
from kernel.errors import Failed, Missing

from ..call import Call
from ..clone_guard import owner_of_unit
from ..fleet_mirror import FleetMirror

#: For the full name of a unit, the Unix time before which that name may have been another application's.
Horizon = Callable[[str], float]
load_past = lru_cache(1)(PastClones.load)


async def read_past(call: Call) -> PastClones:
    """The record as this host has it.  This needs no quorum, so that logs stay readable without one."""
    item = await call.read(lambda store: store.live.get(PAST_CLONES), linearizable=False)
    return load_past(item.value) if item is not None else PastClones()


async def read_horizon(call: Call) -> Horizon:
    """A clone's units begin with its creation, and any unit after the last clone that may have had its name."""
    fleet = call.fleet
    past = await read_past(call)

    def horizon(unit: str) -> float:
        if (clone := fleet.find(CloneRecord, CLONES, owner_of_unit(fleet, unit))) is not None:
            return clone.created
        times = [0.0]
        for name in (unit[:at] for at, char in enumerate(unit) if char == "-"):
            times.append(past.ends.get(name, 0.0))
            if (clone := fleet.find(CloneRecord, CLONES, name)) is not None:  # it may have had the unit until now
                times.append(max(clone.created, clone.ended))
        return max(times)

    return horizon


async def log_horizon(call: Call) -> Horizon:
    """The horizon for the caller's logs.  Administrators have none, and readers none for units that are destroyed."""
    if not call.keeps_rights:
        return lambda unit: 0.0
    horizon = await read_horizon(call)
    if call.access.role is Role.READER:
        return lambda unit: horizon(unit) if owner_of_unit(call.fleet, unit) else 0.0
    return horizon


def find_clone(fleet: FleetMirror, name: str) -> Clone:
    """A clone that must exist."""
    if (record := fleet.find(CloneRecord, CLONES, name)) is None:
        raise Missing(f"there is no clone {name[:80]}; 'argosy app list' shows them")
    return Clone(name, record)


def refuse_clone(fleet: FleetMirror, name: str, action: str) -> None:
    """Raise :class:`Failed` if an application is a clone."""
    if (record := fleet.find(CloneRecord, CLONES, name)) is not None:
        raise Failed(f"{name} is a clone of {record.source}, and a clone cannot be {action}")
