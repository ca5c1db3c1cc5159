"""Computes the metrics of the whole cluster from the records that ``app list`` and ``volume list`` read.

There are a few series for each application, route and volume, and none for a container.
"""

from __future__ import annotations

from collections.abc import Iterator

from actors.operator.arguments import Arguments
from actors.operator.verbs.apps.app import AppRow
from actors.operator.verbs.monitoring.metrics import Gauge
from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups.tasks import backup_unit
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.records import DONE, VOLUMES, JobEnd, VolumeCopy, key_of, name_in, names_in
from argosy_core.rules.storage.volumes import REPLICATED, USAGE, ReplicatedVolume, VolumeUsage
from argosy_core.store.store import prefix_end

from ...call import Call
from ...fleet_mirror import FleetMirror
from ...state.app_records import contents, rehearsals_of
from ...state.ingress import Steering, holdings
from ...state.standby_copies import reported_copies
from ...troubles.examiner import app_of
from ..app.apps import list_apps

#: The seconds that a machine has to say whether it holds the floating address.
_HOLDING_S = 1.5


async def collect(call: Call, args: Arguments) -> list[Gauge]:
    """Return the series, as this host sees the cluster."""
    fleet = call.fleet
    await fleet.wait_until_ready()
    pace = Pace(call.actor)
    found: list[Gauge] = []
    volumes = await _volumes_of_apps(fleet, pace)
    for (app, volume), machines in volumes.items():
        found += _of_volume(fleet, app, volume, machines)
        await pace.rows()
    with_data = {app for app, _ in volumes}
    for row in await list_apps(call, args):
        record = fleet.find(AppRecord, APPS, row.app)
        if record is not None and _is_clone(fleet, row.app):
            found += _of_clone(fleet, row.app, record)
        elif record is not None:
            found += _of_app(row, record)
            found += _of_backups(fleet, row.app, row.app in with_data)
        await pace.rows()
    for key, item in await call.read(lambda store: store.range(ROUTES, prefix_end(ROUTES)), linearizable=False):
        found.append(_of_route(name_in(ROUTES, key), RouteRecord.load(item.value)))
        await pace.count()
    for standby, _, app, copy in await reported_copies(call):
        if app and not _is_clone(fleet, app):
            found.append(Gauge("argosy_app_standby_copy_timestamp_seconds", copy.data_time, (app, standby)))
    found.append(Gauge("argosy_cluster_backup_timestamp_seconds", _last_backup(fleet, WHOLE_CLUSTER)))
    found.append(Gauge("argosy_machines_stalled", len(fleet.items(STALLS))))
    return found + await _of_floating_address(call)


def _is_clone(fleet: FleetMirror, app: str) -> bool:
    return key_of(CLONES, app) in fleet.items(CLONES)


def _of_app(row: AppRow, record: AppRecord) -> Iterator[Gauge]:
    app = (row.app,)
    is_stopped = row.state == "stopped"
    newest = record.releases[-1]
    yield Gauge("argosy_app_state", 1, (row.app, row.state))
    yield Gauge("argosy_app_instances_wanted", 0 if is_stopped else row.units, app)
    yield Gauge("argosy_app_instances_healthy", 0 if is_stopped else row.healthy, app)
    yield Gauge("argosy_app_release", record.current, app)
    yield Gauge("argosy_app_release_failed", int(bool(newest.failure) and not newest.is_canceled), app)
    for release in record.releases:
        if release.number == record.current:
            yield Gauge("argosy_app_release_timestamp_seconds", release.ended or release.began, app)


def _of_clone(fleet: FleetMirror, app: str, record: AppRecord) -> Iterator[Gauge]:
    """A clone has only the series by which alert rules recognize its units."""
    parts = {*contents(fleet, app, record.current).parts, *record.releases[-1].changes}
    for service in sorted({part.rpartition(".")[0].partition("@")[0] for part in parts}):
        yield Gauge("argosy_clone_service", 1, (app, service))


def _of_backups(fleet: FleetMirror, app: str, has_data: bool) -> Iterator[Gauge]:
    """An application with data and no backup has the time 0, so that it stands out instead of being absent."""
    if has_data or fleet.unit(backup_unit(app)) is not None:
        proof = rehearsals_of(fleet, app).proof
        yield Gauge("argosy_app_backup_timestamp_seconds", _last_backup(fleet, app), (app,))
        yield Gauge("argosy_app_verification_timestamp_seconds", proof.time if proof is not None else 0, (app,))


def _last_backup(fleet: FleetMirror, app: str) -> float:
    end = fleet.find(JobEnd, DONE, backup_unit(app))
    return end.at if end is not None and end.machine else 0


def _of_route(route: str, record: RouteRecord) -> Gauge:
    is_paused = record.is_stopped or record.maintenance is not None
    return Gauge("argosy_route_paused", int(is_paused), (route, record.service.partition(".")[2]))


async def _volumes_of_apps(fleet: FleetMirror, pace: Pace) -> dict[tuple[str, str], list[str]]:
    """Return the ids of the machines that have each volume in use, by application and volume."""
    found: dict[tuple[str, str], list[str]] = {}
    for key, item in list(fleet.items(VOLUMES).items()):
        machine, volume = names_in(VOLUMES, key)
        owners = (app_of(fleet, unit) for unit in VolumeCopy.load(item.value).units)
        if app := next(filter(None, owners), ""):
            found.setdefault((app, volume), []).append(machine)
        await pace.rows()
    for key in fleet.items(REPLICATED):  # A shared volume belongs to no machine.
        volume = name_in(REPLICATED, key)
        app = volume.partition(".")[0]
        if "." in volume and key_of(APPS, app) in fleet.items(APPS):
            found.setdefault((app, volume), [])
    return {(app, volume): machines for (app, volume), machines in found.items() if not _is_clone(fleet, app)}


def _of_volume(fleet: FleetMirror, app: str, volume: str, machines: list[str]) -> Iterator[Gauge]:
    record = fleet.find(ReplicatedVolume, REPLICATED, volume)
    if record is not None and record.is_active:
        if usage := fleet.find(VolumeUsage, USAGE, record.name):
            yield from _space((app, volume, record.kind), usage.size, max(0, usage.size - usage.used))
    elif disk := _fullest_disk(fleet, machines):
        yield from _space((app, volume, "local"), disk.size_bytes, disk.free_bytes)


def _space(labels: tuple[str, ...], size: int, free: int) -> Iterator[Gauge]:
    yield Gauge("argosy_volume_size_bytes", size, labels)
    yield Gauge("argosy_volume_free_bytes", free, labels)


def _fullest_disk(fleet: FleetMirror, machines: list[str]) -> Disk | None:
    """Return the fullest disk with volumes on these machines.  A local volume has no size of its own."""
    measured = filter(None, map(fleet.figures.machine, machines))
    disks = (disk for figures in measured for disk in figures.disks if "volumes" in disk.uses)
    return max(disks, key=lambda disk: disk.used, default=None)


async def _of_floating_address(call: Call) -> list[Gauge]:
    steering = await call.read(Steering, linearizable=False)
    if steering.election is not None:
        arrived = steering.holder.arrived
        holders = [call.fleet.machine_name(arrived)] if call.fleet.is_alive(arrived) else []
    elif parts := await holdings(call, _HOLDING_S, linearizable=False):
        holders = [name for name, part in parts.items() if part.state == "holding"]
    else:
        return []
    named = (Gauge("argosy_floating_address_held", 1, (name,)) for name in holders)
    return [Gauge("argosy_floating_address_holders", len(holders)), *named]
