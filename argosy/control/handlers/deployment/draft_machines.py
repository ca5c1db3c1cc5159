"""Finds the machines that could take the parts of a release. This is a stage of ``app_drafts.py``.

A machine *qualifies* for a part unless it has a lasting reason to refuse it, or the image is not available for its
platform. What else runs on the machine does not count, and nothing is placed here: the scheduler does that later.
"""

from __future__ import annotations

from collections.abc import Mapping

from actors.pace import Pace
from argosy_core.rules.apps.data import storage
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import Part
from argosy_core.rules.images.holders import HOLDERS, ImageHolders
from argosy_core.rules.images.usage import images_in
from argosy_core.rules.scheduling.placement import (
    NO_ENGINE,
    NO_ENGINE_ANYWHERE,
    Placements,
    lasting_refusal,
    platform_refusal,
)
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.host_ports import fixed_ports
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import writes
from argosy_core.rules.volumes.usage import Volumes
from kernel.errors import Failed

from ...call import Call
from ...fleet_view import view_of
from .left_data import left_behind

#: The search for suitable machines ends after so many, unless a later check must know them all.
_QUALIFIED_MAX = 32

#: By application and image, the platforms that the image is known to be available for.
type Platforms = dict[str, dict[str, tuple[str, ...]]]


async def qualified(
    call: Call, given: Mapping[str, Part], volumes: Volumes | None, platforms: Platforms
) -> dict[str, list[str]]:
    """The machines that could take a unit of each part; raises :class:`Failed` if one has none, whatever else runs."""
    if not given:
        return {}
    async with view_of(call) as view:
        snapshot = Placements(view.state.machines, volumes=volumes or view.state.volumes, image_platforms=platforms)
        return await _qualified_among(snapshot, given, Pace(call.actor))


async def _qualified_among(snapshot: Placements, given: Mapping[str, Part], pace: Pace) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, part in given.items():
        spec = parser.load_shared(part.units[0] if part.units else name.replace("@.", "@1."), part.content)
        has_data = spec.volumes or spec.with_volumes or writes.written_by(spec.name.full, part.content)
        needs_all = bool(has_data or fixed_ports(spec) or not part.units)
        refusals = {}
        found[name] = []
        for machine, candidate in snapshot.machines.items():
            why = lasting_refusal(spec, candidate, snapshot.volumes) or platform_refusal(spec, candidate, snapshot)
            refusals[machine] = why
            if not why:
                found[name].append(machine)
            if len(found[name]) == _QUALIFIED_MAX and not needs_all:
                break
        if refusals and not found[name] and (part.units or not names.parse(name).is_template):
            reasons = sorted(set(refusals.values()))
            why = NO_ENGINE_ANYWHERE if reasons == [NO_ENGINE] else "; ".join(reasons[:3])
            why = "; ".join(filter(None, (why, storage.split_remedy(spec, snapshot.volumes))))
            raise Failed(f"{name}: no machine can take it: {why}; nothing was changed")
        await pace.spend(len(part.content) + 20 * len(refusals))
    return found


async def likely_machines(call: Call, name: str, part: Part, volumes: Volumes, platforms: Platforms) -> list[str]:
    """Return the machines that will run a part, whether it changes or not.  Without one, the release will say why."""
    try:
        suitable = (await qualified(call, {name: part}, volumes, platforms))[name]
    except Failed:
        return []
    placed = {machine for unit in part.units for machine in call.fleet.machines_of(unit)}
    # A search that has ended at its limit may not have reached the machines on which the part runs.
    staying = filter(call.fleet.is_alive, placed) if len(suitable) == _QUALIFIED_MAX else placed & set(suitable)
    records = (call.fleet.find(ImageHolders, HOLDERS, image) for image in images_in(part.content))
    holders = {machine for record in records if record is not None for machine in record.machines}
    return sorted(staying) or sorted(suitable, key=lambda machine: machine not in holders)[:1]


async def left_data(
    call: Call, name: str, given: Mapping[str, Part], seen: Mapping[str, Seen], volumes: Volumes | None
) -> list[str]:
    """Describe each service that would leave data behind, because its machine does not qualify for its new file."""
    if not given:
        return []
    async with view_of(call) as view:
        state = view.state

        def qualifies(spec: UnitSpec, machine: str) -> bool:
            known = state.machines.get(machine)
            return known is None or not lasting_refusal(spec, known, volumes or state.volumes)

        return left_behind(call.fleet, name, given, seen, qualifies) if state.ties.loose_data else []
