"""Adds to each trouble what no single record shows: whether it is planned, and the sites that it concerns.

It also remembers since when the replicated storage has accepted no writes, which its stored status does not say.
"""

from __future__ import annotations

from itertools import islice

from msgspec.structs import replace

from actors.leader.updates.reboots import round_of
from actors.pace import Pace
from actors.storage.access import cluster_of, status_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.records import ROLLOUTS, RolloutRecord
from argosy_core.rules.storage.cluster import CLUSTER, Phase
from argosy_core.rules.storage.status import STATUS, Health
from argosy_core.rules.troubles import planned
from argosy_core.rules.troubles.infrastructure import ingress
from argosy_core.rules.troubles.report import NAMES_MAX
from argosy_core.rules.troubles.trouble import Kind, Subject, Trouble
from argosy_core.rules.updates.rounds import ROUND

from ..call import Call
from ..fleet_mirror import FleetMirror
from ..state.app_records import contents, unit_states
from .displacements import Origins, volume_excuses
from .examiner import Examiner
from .held_applications import newest_contents
from .serviced_machines import ServicedMachines
from .takeovers import with_takeover


class BlockedWrites:
    """Follows the storage's status. Get it from :meth:`FleetMirror.index`."""

    def __init__(self, fleet: FleetMirror) -> None:
        self._fleet = fleet
        self._since: float | None = None

    def changed(self, prefix: bytes, key: bytes) -> None:
        """Ignore a change, because each question reads the status again."""

    def reset(self) -> None:
        """Keep what was seen when the mirrors are reloaded."""

    def since(self) -> float | None:
        """Return when this host was first asked during the present blockage, or None if writes go on."""
        status = status_of(self._fleet.items(STATUS).get(STATUS))
        if status.health not in (Health.BLOCKED, Health.UNKNOWN) or not status.members:
            self._since = None
        elif self._since is None:
            self._since = self._fleet.wall()
        return self._since


#: The most units of a route that are searched for one that a drain has displaced.
_SERVERS_MAX = 50


async def with_circumstances(call: Call, examiner: Examiner, troubles: list[Trouble]) -> list[Trouble]:
    """Return the troubles with ``is_planned`` and ``sites``, and those of routes and takeovers with their causes."""
    fleet = call.fleet
    blocked_since = fleet.index(BlockedWrites).since()
    if not troubles:
        return with_takeover(fleet, [])
    pace = Pace(call.actor)
    machines, returned = await fleet.index(ServicedMachines).find(pace)
    origins = Origins(fleet, pace)
    if machines or returned:
        lost = (trouble.name for trouble in troubles if trouble.kind is Kind.MACHINE_LOST)
        await origins.read({*machines, *returned, *lost})
    applications = {}
    origins_by_app = {}
    sites = {}
    for name in sorted({trouble.app for trouble in troubles if trouble.app}):
        if (record := fleet.find(AppRecord, APPS, name)) is None:
            continue
        newest = newest_contents(fleet, name, record)
        pending = pending_units(fleet, name, record) if machines or returned else []
        applications[name] = planned.Application(record, newest, bool(pending), _rollouts(fleet, record))
        origins_by_app[name] = await origins.of(pending)
        units = [unit for part in newest.parts.values() for unit in part.units]
        routes = {route for unit in units for route in examiner.routes_of(unit)}
        if not routes:  # A release may have stopped the services.
            parts = (part for part in newest.parts.values() if part.units)
            routes = {claim.route for part in parts for claim in claims_of(part.units[0], part.content)}
        sites[name] = tuple(sorted(routes)[:NAMES_MAX])
        await pace.count(len(units) + 1)

    origins_by_trouble = {}
    for trouble in troubles:
        if trouble.app in applications and trouble.kind is not Kind.UNIT_UNPLACED:
            origins_by_trouble[trouble.id] = origins_by_app[trouble.app]
        elif trouble.kind in planned.OUTAGES and trouble.unit:
            servers = islice(examiner.routed.get(trouble.name, ()), _SERVERS_MAX)
            origins_by_trouble[trouble.id] = await origins.of([trouble.unit, *servers])
    reboots = round_of(fleet.items(ROUND).get(ROUND))
    work = planned.Work(
        now=call.wall(),
        machines=machines,
        applications=applications,
        storage=status_of(fleet.items(STATUS).get(STATUS)),
        has_reboot_round=reboots.state == "running",
        returned=returned,
        origins=origins_by_trouble,
        volumes=volume_excuses(fleet, troubles),
        round_since=reboots.since,
        blocked_since=blocked_since,
        joining_members=_joining_members(fleet),
    )
    found = planned.marked(troubles, work)
    found = [
        replace(trouble, sites=sites.get(trouble.app, ())) if _may_affect_sites(trouble) else trouble
        for trouble in ingress.with_causes(found)
    ]
    return with_takeover(fleet, found)


def _joining_members(fleet: FleetMirror) -> list[str]:
    storage = cluster_of(fleet.items(CLUSTER).get(CLUSTER))
    members = storage.members if storage is not None else ()
    return [member.name for member in members if member.phase is Phase.CREATING]


def _may_affect_sites(trouble: Trouble) -> bool:
    return trouble.subject is not Subject.ROUTE and trouble.kind in (*planned.OUTAGES, Kind.RELEASE_FAILED)


def pending_units(fleet: FleetMirror, name: str, record: AppRecord) -> list[str]:
    """Return the units of an application's services that are waiting or starting, and have not failed."""
    services = (unit for unit, part in contents(fleet, name, record.current).parts.items() if not part.is_job)
    seen = unit_states(fleet).seen(name, services).values()
    return [unit for service in seen for unit, run in service.runs.items() if run.is_launched and run.state.is_pending]


def _rollouts(fleet: FleetMirror, record: AppRecord) -> dict[str, RolloutRecord]:
    """Return the rollouts that an application's release has in progress, by part."""
    if record.deployment is None:
        return {}
    stored = {part: fleet.find(RolloutRecord, ROLLOUTS, part) for part in record.deployment.progress}
    return {part: rollout for part, rollout in stored.items() if rollout is not None and not rollout.phase.is_over}
