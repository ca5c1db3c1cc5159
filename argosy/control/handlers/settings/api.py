"""The handlers of ``cluster.settings`` and ``cluster.plan-settings``."""

from __future__ import annotations

from msgspec.structs import replace

from actors.operator.arguments import Arguments
from actors.operator.verbs.settings import PlanArguments, SettingsPlan
from actors.pace import Pace
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.cluster.limits import APPS_MAX
from argosy_core.rules.settings import model
from argosy_core.rules.settings.spelling import masked
from kernel.errors import BadRequest

from ...call import Call
from ...state.volumes import all_copies
from .planner import Planner
from .stored import StoredSettings
lazy from . import cluster_steps, ingress_steps
lazy from .app_steps import AppPlanner
lazy from .backup_steps import plan_backup
lazy from .route_steps import refuse_shared_routes

#: What one application costs, in the characters that :class:`Pace` counts.
_APPLICATION_CHARS = 20_000


async def export(call: Call, _: Arguments) -> model.Settings:
    """Return the settings, without any secret."""
    stored = await call.read(StoredSettings)
    pace = Pace(call.actor)
    applications = {}
    for name in stored.application_names():
        if (app := stored.application(name)) is not None:
            applications[name] = replace(app, backup=_without_password(app.backup))
        await pace.spend(_APPLICATION_CHARS)
    others = stored.without_applications()
    return replace(others, backup=_without_password(others.backup), applications=applications)


def _without_password(backup: model.BackupSettings | None) -> model.BackupSettings | None:
    return replace(backup, repository=masked(backup.repository or "")) if backup is not None else None


async def plan(call: Call, args: PlanArguments) -> SettingsPlan:
    """Return the commands that give the cluster these settings, after the checks that need no change."""
    await call.fleet.wait_until_ready()
    wanted = args.settings
    planner = Planner(call)
    if len(wanted.applications) > APPS_MAX:
        raise BadRequest(f"apps_max: a cluster has at most {APPS_MAX} applications")
    stored = await call.read(StoredSettings)
    await call.actor.events_taken()
    current = stored.without_applications()
    await _plan_cluster(planner, current, wanted)
    has_storage = current.storage is not None or wanted.storage is not None
    volumes = {name for name, _ in all_copies(call.fleet)}
    known = {*stored.application_names()}
    pace = Pace(call.actor)
    enables_ingress = current.ingress is None and wanted.ingress is not None
    await planner.section("applications", refuse_shared_routes(wanted.applications))
    for name, app in wanted.applications.items():
        live = stored.application(name) if name in known else None
        await AppPlanner(planner, name, live).plan(app, has_storage, volumes, enables_ingress)
        await pace.spend(_APPLICATION_CHARS)
    if wanted.backup is not None:  # last, so that its first backup has all other settings
        await planner.section("backup", plan_backup(planner, WHOLE_CLUSTER, current.backup, wanted.backup))
    return planner.plan


async def _plan_cluster(planner: Planner, current: model.Settings, wanted: model.Settings) -> None:
    """Plan all but the applications.  Each section comes after those that it may depend on."""
    section = planner.section
    if wanted.cluster is not None:
        before = current.cluster or model.ClusterSettings()
        await section("cluster", cluster_steps.plan_cluster(planner, before, wanted.cluster))
    # Machines lose their ingress only after others have got one.
    leaving = await section("ingress", ingress_steps.machines_leaving(planner, current, wanted)) or set()
    await _plan_machines(planner, {name: machine for name, machine in wanted.machines.items() if name not in leaving})
    if wanted.network is not None:
        await section("network", cluster_steps.plan_network(planner, current.network, wanted.network))
    has_network = current.network is not None or wanted.network is not None
    if wanted.metrics is not None:
        await section("metrics", cluster_steps.plan_metrics(planner, current.metrics, wanted.metrics, has_network))
    if wanted.storage is not None:
        await section("storage", cluster_steps.plan_storage(planner, current.storage, wanted.storage, has_network))
    if wanted.ingress is not None:
        await section("ingress", ingress_steps.plan_ingress(planner, current.ingress, wanted.ingress))
        if wanted.ingress.dns is not None:
            records = current.ingress.dns if current.ingress is not None else None
            await section("ingress.dns", ingress_steps.plan_records(planner, records, wanted.ingress.dns))
    await _plan_machines(planner, {name: machine for name, machine in wanted.machines.items() if name in leaving})
    if (rules := wanted.system_updates) is not None:
        await section("system-updates", cluster_steps.plan_system_updates(planner, current.system_updates, rules))
    for name in wanted.notifications:
        await section(f"notifications.{name}", cluster_steps.plan_target(planner, name, current, wanted))
    if wanted.heartbeat is not None:
        await section("heartbeat", cluster_steps.plan_heartbeat(planner, current.heartbeat, wanted.heartbeat))


async def _plan_machines(planner: Planner, wanted: dict[str, model.MachineSettings]) -> None:
    ids = {record.name: machine for machine, record in planner.call.fleet.machines().items()}
    pace = Pace(planner.call.actor)
    for name, machine in wanted.items():
        await planner.section(f"machines.{name}", cluster_steps.plan_machine(planner, name, ids.get(name), machine))
        await pace.count()
