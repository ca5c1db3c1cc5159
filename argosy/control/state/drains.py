"""Tells what has yet to leave a machine, and why units cannot leave it."""

from __future__ import annotations

from collections.abc import Collection

from actors.leader.scheduling import inventory
from actors.leader.scheduling.view_keeper import Arrivals
from actors.pace import Pace
from argosy_core.rules.apps.records import APPS, AppRecord, Phase
from argosy_core.rules.deploy.arrivals import Arrival, Findings
from argosy_core.rules.records.machines import DrainImages
from argosy_core.rules.scheduling import movable_volumes as movable
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.relief import machine_of_relief
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.troubles.report import some
from argosy_core.rules.unitfile.spec import UnitSpec

from ..call import Call
from ..fleet_mirror import FleetMirror
from ..fleet_view import view_of
from ..secret_users import missing_secrets
from .app_records import unit_states

#: The most refusals that a message names for one unit.
REFUSALS_SHOWN = 3
_LEAVES_LAST = "leaves after the others"


def drain_images(fleet: FleetMirror, machine: str) -> DrainImages:
    """Return how far the next machines are with the images of the units that a drain moves."""
    order = fleet.orders(machine).drain
    return order.images if order is not None and order.images is not None else DrainImages()


def held_by_images(images: DrainImages, units: Collection[str]) -> dict[str, str]:
    """Return the reason for each of these units that keeps running while it waits for its image."""
    return {unit: f"keeps running, because {why}" for unit, why in images.waiting.items() if unit in units}


def held_by_releases(fleet: FleetMirror, machine: str) -> dict[str, str]:
    """Return the reason for each unit of a machine whose release waits for a new version that does not work."""
    states = unit_states(fleet)
    units = [unit for unit in sorted(units_left(fleet, machine)) if unit in states.stored]
    awaited = {name: _awaited_by_release(fleet, name) for name in set(map(states.owner, units)) if name}
    return {unit: why for unit in units if (why := awaited.get(states.owner(unit)))}


def _awaited_by_release(fleet: FleetMirror, application: str) -> str:
    record = fleet.find(AppRecord, APPS, application)
    if record is None or record.deployment is None or record.deployment.phase is not Phase.ROLLING:
        return ""
    seen = unit_states(fleet).seen(application, record.deployment.progress)
    unwell = ((unit, run) for part in seen.values() for unit, run in part.runs.items() if not run.state.well)
    for unit, run in sorted(unwell, key=lambda pair: pair[1].is_held):  # A held unit only waits for another one.
        release = f"release {record.releases[-1].number} of {application}"
        return f"waits for {release}, in which {unit} is not ready ({run.state.reason})"
    return ""


def is_occupied(fleet: FleetMirror, machine: str) -> bool:
    """Whether units or their volumes have yet to leave a machine."""
    return fleet.has_units(machine) or bool(moving_volumes(fleet, machine))


def units_left(fleet: FleetMirror, machine: str) -> set[str]:
    """Return the units on a machine, except those of the replicated storage."""
    return fleet.units_on(machine) - STORAGE_UNITS.keys()


def moving_volumes(fleet: FleetMirror, machine: str) -> list[str]:
    """The volumes that are following their units from a machine."""
    operations = inventory.volume_operations(fleet.items)
    return [one.volume for one in operations if one.is_automatic and one.source == machine and not one.phase.is_over]


async def find_arrivals(call: Call, machine: str, since: float) -> Findings | None:
    """Return how the services are doing that have left a machine since a time, or None if that is not known now."""
    scheduler = call.actor.system.find("scheduler")
    findings: Findings | None = await call.ask(scheduler, Arrivals(machine, since)) if scheduler else Findings([], [])
    return findings


def describe_arrivals(fleet: FleetMirror, arrivals: Collection[Arrival]) -> str:
    """Name some services, each with its next machine and its state there."""
    services = [
        f"{arrival.unit} on {fleet.machine_name(arrival.machine) if arrival.machine else 'none'} ({arrival.reason})"
        for arrival in arrivals
    ]
    return some(services)


async def stranded(call: Call, machine: str) -> list[str]:
    """The units, other than global ones, that a drain of a machine would have to stop."""
    return [unit for unit, why in (await why_staying(call, machine)).items() if why != _LEAVES_LAST]


async def why_staying(call: Call, machine: str, failures: Collection[Arrival] = ()) -> dict[str, str]:
    """Why units cannot leave a machine; global units leave last, so they stay with the others."""
    images = drain_images(call.fleet, machine)
    stuck = held_by_images(images, units_left(call.fleet, machine).intersection(images.failed))
    failed = {arrival.unit: arrival for arrival in failures}
    last = {}
    pace = Pace(call.actor)
    async with view_of(call) as view:
        for unit in sorted(units_left(call.fleet, machine)):
            spec = view.state.units.get(unit)
            if spec is not None and spec.is_global:
                last[unit] = _LEAVES_LAST
            elif machine_of_relief(call.fleet.placements_of(unit)):
                if unit in failed:
                    stuck[unit] = _not_relieved(call.fleet, failed[unit])
            elif missing := missing_secrets(call.fleet, unit, machine):
                stuck[unit] = f"could not start again without the secret {some(missing)}"
            elif spec is not None and (reason := await _why_stuck(spec, unit, machine, view.state, pace)):
                stuck[unit] = reason
    return stuck | last if stuck else {}


def _not_relieved(fleet: FleetMirror, relief: Arrival) -> str:
    place = f" on {fleet.machine_name(relief.machine)}" if relief.machine else ""
    return f"keeps running, because its new instance{place} does not work ({relief.reason})"


async def _why_stuck(spec: UnitSpec, unit: str, machine: str, snapshot: Placements, pace: Pace) -> str:
    """Why a unit can run on no other machine; empty if it can."""
    for user in (spec, *snapshot.in_pod(spec)):
        if why := snapshot.ties.explain_data(user.name.full, snapshot.machines):
            return f"stays ({why})"
    for volume in snapshot.volumes.fixed(spec):
        if snapshot.volumes.home(volume, unit) == machine:
            how = f"'argosy volume move {volume} MACHINE' takes both to another machine"
            return f"stays with its volume {volume} ({how})"
    for volume in movable.by_machine(spec, snapshot).get(machine, ()):
        if why := movable.failure(volume, snapshot):
            return f"stays with its volume {volume}, whose move has failed and will be repeated ({why})"
    refusals = []
    following = movable.by_machine(spec, snapshot)
    for volume in set(homes.block_volumes(spec, snapshot)):
        for home in snapshot.volumes.copies(volume):
            following.setdefault(home, []).append(volume)
    for other in snapshot.machines.values():
        if other.id != machine:
            await pace.count(len(snapshot.on.get(other.id, ())))
            with snapshot.volumes.without(following):
                refusal = placement.refusal(spec, other, snapshot)
            if not refusal:
                return ""
            refusals.append((other.name, refusal))
    shown = "; ".join(f"{name}: {refusal}" for name, refusal in sorted(refusals)[:REFUSALS_SHOWN])
    return f"can run on no other machine ({shown or 'there is none'})"
