"""Reads applications for the commands about them."""

from __future__ import annotations

from functools import lru_cache

from fleet.apps.project import ProjectError, check_name
from fleet.apps.records import APPS, RELEASES, AppRecord, Contents, release_key
from kernel.errors import BadRequest, Missing

from ...leader.app_units import UnitStates
from ..call import Call
from ..fleet_mirror import FleetMirror

_contents = lru_cache(16)(Contents.load)


async def catch_up(call: Call, name: str) -> None:
    """Check an application's name, and make sure that the mirrors have every change that was committed."""
    try:
        check_name(name)
    except ProjectError as error:
        raise BadRequest(str(error)) from None
    await call.read(lambda store: None)
    await call.actor.events_taken()


def find_app(fleet: FleetMirror, name: str) -> AppRecord:
    """The record of an application that must exist."""
    record = fleet.find(AppRecord, APPS, name)
    if record is None:
        raise Missing(f"unknown application {name[:80]}; 'argosy app list' shows them")
    return record


def contents(fleet: FleetMirror, name: str, number: int) -> Contents:
    """The contents of a release; empty if they are not kept."""
    item = fleet.items(RELEASES).get(release_key(name, number))
    return _contents(item.value) if item is not None else Contents()


def unit_states(fleet: FleetMirror) -> UnitStates:
    """The units as this host's mirrors have them; use the result at once."""
    return UnitStates(fleet.stored_units(), fleet.items, fleet.states_of, fleet.placements_of)
