"""Collects the evidence from which ``argosy_core/rules/troubles/incidents.py`` finds the common causes of troubles."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice

from actors.pace import Pace
from actors.storage.access import status_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import MACHINES, ORDERS, key_of, name_in
from argosy_core.rules.storage.status import STATUS, StorageStatus
from argosy_core.rules.troubles import incidents
from argosy_core.rules.troubles.incidents import LINKS_MAX, Link
from argosy_core.rules.troubles.trouble import Incident, Kind, Trouble

from ..call import Call
from ..conditions import reach_of
from ..fleet_mirror import FleetMirror
from ..locations import Locations
from .circumstances import pending_units
from .displacements import Origins

#: The most sites, and the most failed updates, that are reported as incidents.
_INCIDENTS_MAX = 10
#: The most units of an application whose moves are looked up.
_UNITS_MAX = 20


async def find_incidents(call: Call, troubles: Sequence[Trouble]) -> list[Incident]:
    """Return the incidents. A trouble may be a consequence of several, in which case the first one counts."""
    fleet = call.fleet
    pace = Pace(call.actor)
    storage = status_of(fleet.items(STATUS).get(STATUS))
    found: list[Incident | None] = []
    for site, machines in islice((await _lost_sites(fleet, troubles, pace)).items(), _INCIDENTS_MAX):
        moves = await _moves(fleet, machines, troubles, pace)
        found.append(incidents.of_site(site, machines, moves, troubles, storage))
    found += await _failed_updates(fleet, troubles, storage, pace)
    found.append(incidents.of_links(*_broken_paths(fleet), troubles, storage))
    return [incident for incident in found if incident is not None]


async def _lost_sites(fleet: FleetMirror, troubles: Iterable[Trouble], pace: Pace) -> dict[str, set[str]]:
    """Return the names of the machines by site, for each site that has lost all of them, and not on purpose."""
    lost = {trouble.machine for trouble in troubles if trouble.kind is Kind.MACHINE_LOST and not trouble.is_planned}
    sites: dict[str, set[str]] = {}
    working = set()
    for key in list(fleet.items(MACHINES)) if lost else ():
        machine = name_in(MACHINES, key)
        site = fleet.index(Locations).of(machine).site
        if fleet.is_alive(machine) or reach_of(fleet, machine).heard_by:
            working.add(site)
        else:
            sites.setdefault(site, set()).add(fleet.machine_name(machine))
        await pace.count()
    return {site: names for site, names in sorted(sites.items()) if working and site not in working and names & lost}


async def _moves(fleet: FleetMirror, lost: set[str], troubles: Iterable[Trouble], pace: Pace) -> dict[str, set[str]]:
    """Return the troubled applications whose pending units come from these machines, and where those start now."""
    origins = Origins(fleet, pace)
    await origins.read(lost)
    moves = {}
    for name in sorted({trouble.app for trouble in troubles if trouble.app}):
        record = fleet.find(AppRecord, APPS, name)
        pending = pending_units(fleet, name, record)[:_UNITS_MAX] if record is not None else []
        moved = [unit for unit in pending if await origins.of([unit])]
        if moved:
            targets = {machine for unit in moved for machine in fleet.machines_of(unit) if fleet.is_alive(machine)}
            moves[name] = set(map(fleet.machine_name, targets))
        await pace.count()
    return moves


async def _failed_updates(
    fleet: FleetMirror, troubles: Sequence[Trouble], storage: StorageStatus, pace: Pace
) -> list[Incident]:
    halted = next((trouble for trouble in troubles if trouble.kind is Kind.REBOOTS_HALTED), None)
    if halted is None:
        return []
    found = []
    for key in list(fleet.items(ORDERS)):
        machine = name_in(ORDERS, key)
        orders = fleet.orders(machine)
        packages = orders.turn.packages if orders.turn is not None else ()
        is_unfinished = orders.turn is not None and bool(orders.turn.failure or not orders.turn.is_over)
        if (orders.quarantine or (packages and is_unfinished)) and key_of(MACHINES, machine) in fleet.items(MACHINES):
            incident = incidents.of_update(halted, fleet.machine_name(machine), packages, troubles, storage)
            found += [incident] if incident is not None else []
        if len(found) == _INCIDENTS_MAX:
            break
        await pace.count()
    return found


def _broken_paths(fleet: FleetMirror) -> tuple[set[Link], set[Link]]:
    """Return the broken links and the broken tunnels between machines that are up, or enough to exceed the limit."""

    def is_up(machine: str) -> bool:
        return fleet.is_alive(machine) or bool(reach_of(fleet, machine).heard_by)

    links: set[Link] = set()
    tunnels: set[Link] = set()
    for machine in filter(is_up, (name_in(REACH, key) for key in fleet.items(REACH))):
        name = fleet.machine_name(machine)
        reach = reach_of(fleet, machine)
        unheard = [*reach.unheard_by, *map(fleet.machine_name, filter(is_up, reach.broken_links))]
        links.update(Link(*sorted((name, peer))) for peer in unheard)
        tunnels.update(Link(*sorted((name, peer))) for peer in reach.broken_tunnels.values())
        if len(links | tunnels) > LINKS_MAX:
            break
    return links, tunnels
