"""Reads the stored units: the names that a command means, their versions, and whether a job has completed."""

from __future__ import annotations

from itertools import islice

from actors.pace import Pace
from actors.replica.messages import NO_LEADER, ReplicaError
from actors.stored_units import StoredUnits
from actors.stored_versions import StoredVersions
from argosy_core.rules.records import DONE, ROLLOUTS, UNITS, VERSIONS, JobEnd, UnitRecord
from argosy_core.rules.unitfile import names
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest

from ..call import Call
from ..fleet_mirror import FleetMirror

#: The most units in one command.
UNITS_MAX = 10_000
#: The records that resolving a name counts for.
NAME_RECORDS = 2
#: Seconds that a change waits for the mirror of the units while that is read again.
MIRROR_S = 6.0
#: The units of a cluster.  In sets they take far less of the store's quota than of the voters' memory.
CLUSTER_UNITS_MAX = 2_000_000


async def unit_names(call: Call, texts: list[str], verb: str = "", *, paths: bool = False) -> list[str]:
    """The full names of units that a command names; ranges are expanded.

    With a ``verb`` a template with replicas stands for its instances: for all desired ones
    in a ``start``, else for those that exist.  ``paths``: the path of a unit file names its unit;
    not for commands that destroy, because a host cannot see whether the file exists.
    """
    parse = names.parse_name_or_path if paths else names.parse_name
    fleet = call.fleet
    pace = Pace(call.actor)
    out = list[str]()
    named = 0  # also templates without instances
    for text in texts:
        for name in names.expand(text):
            await pace.count(NAME_RECORDS)
            known = fleet.stored_units()
            named = named + 1
            unit = known.canonical(parse(name).full)
            count = replicas(known, unit) if verb else None
            if count is None:
                out.append(unit)
            elif verb == "start":
                refuse_many_units(count)
                out += numbered(unit, count)
            else:
                out += islice(fleet.instances(unit), UNITS_MAX + 1)
            refuse_many_units(max(named, len(out)))
    if not out:
        raise BadRequest("name at least one unit")
    return list(dict.fromkeys(out))


def refuse_many_units(count: int) -> None:
    """Refuse a command about more than :data:`UNITS_MAX` units."""
    if count > UNITS_MAX:
        raise BadRequest(f"units_max: a command changes at most {UNITS_MAX} units; use several commands")


def replicas(known: StoredUnits, template: str) -> int | None:
    """The desired number of instances of a template (``unit scale`` or Replicas=); None if it is not set."""
    if template not in known or not names.parse(template).is_template:
        return None
    record = known[template].record
    if record.replicas is not None:
        return record.replicas
    spec = known.spec(template)
    return spec.replicas if spec is not None else None


def instance(template: str, number: int) -> str:
    """The name of an instance."""
    parsed = names.parse(template)
    return f"{parsed.prefix}@{number}{parsed.suffix}"


def numbered(template: str, count: int) -> list[str]:
    """The names of the instances from 1 to ``count``."""
    return [instance(template, number) for number in range(1, count + 1)]


def is_timer(unit: str) -> bool:
    """Whether a unit is a timer."""
    return unit.endswith(".timer")


async def mirrored_units(call: Call) -> StoredUnits:
    """The stored units, at least as new as this replica was at the call.  They follow the store between turns."""
    fleet = call.fleet
    await call.actor.events_taken()
    while not (fleet.follows(UNITS) and fleet.is_indexed):
        if not await call.until(lambda: (fleet.follows(UNITS) and fleet.is_indexed) or None, MIRROR_S):
            raise ReplicaError(NO_LEADER, "this host is reloading its list of units; try again")
        await call.actor.events_taken()
    return fleet.stored_units()


def finished_run(fleet: FleetMirror, unit: str, record: UnitRecord) -> JobEnd | None:
    """When and where a job has completed, in its current run."""
    end = fleet.find(JobEnd, DONE, unit)
    return end if end is not None and end.run_id == record.run_id else None


def _read_versions(store: Store) -> list[dict[bytes, Item]]:
    return [dict(store.range(prefix, prefix_end(prefix))) for prefix in (ROLLOUTS, VERSIONS)]


async def read_stored(call: Call) -> StoredVersions:
    """Read versions and rollouts together, and the units from the mirror."""
    rollouts, versions = await call.read(_read_versions)
    return StoredVersions(await mirrored_units(call), rollouts, versions)
