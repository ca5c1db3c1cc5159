"""Finds the harms of a rollback that ``--force`` accepts.  The client finds those of a package's downgrade itself."""

from __future__ import annotations

from collections.abc import AsyncIterator

from fleet.apps.clones.records import PREVIEWS, PreviewSettings
from fleet.network.subnets import cutting_off
from fleet.records import UNITS, Desired, UnitRecord, name_in
from fleet.updates._downgrade_harms import (
    MEMBERS_INSIDE_SINCE,
    ending_restores,
    has_store_inside,
    hiding_members,
    promoting_standby,
    refusing_previews,
    started_by,
)
from fleet.updates._newer_settings import service_of
from fleet.version import ADDS_SUBNETS, EMPTIES_VOLUMES, HAS_PREVIEWS, KEEPS_STANDBY, is_older

from ...leader.scheduling import inventory
from ...pace import Pace
from ..call import Call
from ._further_subnets import units_in_further_subnets
from ._pages import pages
from .quorum import voters_wanted


async def harms_of(call: Call, argosy: str) -> AsyncIterator[str]:
    """Yield the end of a sentence for each kind of harm that this version of Argosy would do."""
    if is_older(argosy, ADDS_SUBNETS) and (units := await units_in_further_subnets(call)):
        yield cutting_off(units)
    if is_older(argosy, EMPTIES_VOLUMES) and (volumes := _being_restored(call)):
        yield ending_restores(volumes)
    if is_older(argosy, MEMBERS_INSIDE_SINCE) and (services := await _with_store_inside(call)):
        yield hiding_members(services)
    if not is_older(argosy, HAS_PREVIEWS) and (harm := refusing_previews(await _routes_of_previews(call), argosy)):
        yield harm
    if is_older(argosy, KEEPS_STANDBY):
        status = await call.status()
        standby = [status.name_of(member) for member in status.learners]
        if harm := promoting_standby(await voters_wanted(call), status.voters, standby):
            yield harm


def _being_restored(call: Call) -> list[str]:
    running = (one for one in inventory.volume_operations(call.fleet.items) if not one.phase.is_over)
    return sorted({volume for one in running if one.empties for volume in one.volumes})


async def _routes_of_previews(call: Call) -> dict[str, str]:
    return {
        name_in(PREVIEWS, key): PreviewSettings.load(item.value).route
        async for page in pages(call, PREVIEWS)
        for key, item in page
    }


async def _with_store_inside(call: Call) -> list[str]:
    """Return the launched or scheduled services whose containers have the store on their loopback."""
    pace = Pace(call.actor)
    inside: dict[tuple[str, str], bool] = {}
    launched = set[tuple[str, str]]()
    scheduled = set[str]()
    async for page in pages(call, UNITS):
        for key, item in page:
            unit = name_in(UNITS, key)
            record = UnitRecord.load(item.value)
            if (file := (service_of(unit), record.hash)) not in inside:
                await pace.spend(len(record.content))
                inside[file] = has_store_inside(unit, record.content)
            if record.desired is Desired.LAUNCHED:
                launched.add(file)
                scheduled.add(started_by(unit, record.content))
    due = (file for file, is_inside in inside.items() if is_inside and (file in launched or file[0] in scheduled))
    return sorted({service for service, _ in due})
