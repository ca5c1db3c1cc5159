"""The table of all commands: the verb of each, the right that it requires, and the function that executes it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from actors.operator.arguments import Arguments
from actors.operator.verb import Verb
from actors.operator.verbs import access as access_verbs
from actors.operator.verbs import blob, deploy, kv, lock, machine, release, secret, unit, volatility, volume
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import distances as distance_verbs
from actors.operator.verbs import file as file_verbs
from actors.operator.verbs import identity as identity_verbs
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs import name as name_verbs
from actors.operator.verbs import retirement as retirement_verbs
from actors.operator.verbs import settings as settings_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import choice as choice_verbs
from actors.operator.verbs.apps import clone, rehearsal
from actors.operator.verbs.apps import preview as preview_verbs
from actors.operator.verbs.apps import project as project_verbs
from actors.operator.verbs.apps import service as app_service
from actors.operator.verbs.backups import app_backup as app_backup_verbs
from actors.operator.verbs.backups import rebuild as rebuild_verbs
from actors.operator.verbs.backups import standby as order_verbs
from actors.operator.verbs.backups import standby as standby_verbs
from actors.operator.verbs.backups import volume_backup as backup_verbs
from actors.operator.verbs.machine import EXPOSURE
from actors.operator.verbs.monitoring import action as action_verbs
from actors.operator.verbs.monitoring import actor
from actors.operator.verbs.monitoring import figures as figure_verbs
from actors.operator.verbs.monitoring import metrics as metrics_verbs
from actors.operator.verbs.monitoring import notify as notify_verbs
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from actors.operator.verbs.traffic import certificate, service
from actors.operator.verbs.traffic import ingress as ingress_verbs
from actors.operator.verbs.traffic import interruptions as interruption_verbs
from actors.operator.verbs.traffic import network as network_verbs
from actors.operator.verbs.traffic import steering as steering_verbs

from . import accepted_advice
from .call import Call, Definition, Right
from .handlers import blobs, names
from .handlers.app import (
    app_maintenance,
    app_observations,
    app_obstacles,
    app_rehearsals,
    app_runs,
    app_scaling,
    app_services,
    app_sessions,
    app_updates,
    apps,
    projects,
)
from .handlers.backup import (
    app_backups,
    app_exports,
    app_restores,
    app_rollbacks,
    app_tasks,
    backup_images,
    backup_moments,
    cluster_backups,
    rebuilds,
    takeover_orders,
    takeovers,
    used_addresses,
    volume_backups,
)
from .handlers.clones import api as clones
from .handlers.clones import names as clone_names
from .handlers.clones import preview_settings, previews
from .handlers.clones import removal as clone_removal
from .handlers.deployment import (
    app_data,
    app_data_checks,
    app_exposure,
    app_readings,
    app_releases,
    old_containers,
    secret_versions,
    shipped,
    synced,
    targets,
)
from .handlers.image import image_digests, image_hosts, image_listings, image_pushes, image_volumes, images
from .handlers.kv import formats, keys, store
from .handlers.machine import (
    brake,
    cluster,
    drains,
    exposure,
    following,
    locks,
    machines,
    members,
    name,
    probes,
    rebalancing,
    reboots,
    stalls,
)
from .handlers.monitoring import (
    action_plans,
    actors,
    app_findings,
    doctor,
    events,
    figures,
    gauges,
    heartbeat,
    metrics_listener,
    notify,
    operations,
    pages,
    troubles,
)
from .handlers.retirement import api as retirement
from .handlers.retirement import planning as retirement_planning
from .handlers.retirement import room as retirement_room
from .handlers.retirement import steps as retirement_steps
from .handlers.retirement import vote as retirement_vote
from .handlers.security import access, identity, permissions, secrets
from .handlers.settings import api as settings
from .handlers.system import release_chunks, release_rollbacks, release_rollouts, releases, update_policy
from .handlers.traffic import (
    certificates,
    ingress,
    ingress_dns,
    ingress_election,
    ingress_entrances,
    ingress_front,
    ingress_logs,
    ingress_visitors,
    interruptions,
    network,
    network_check,
    routes,
    services,
    site_outages,
)
from .handlers.unit import explanations, listings, logs, plans, restarts, rollouts, scaling, sessions, units
from .handlers.volume import (
    storage,
    storage_spread,
    volume_imports,
    volume_operations,
    volume_restores,
    volume_storage,
    volumes,
)
from .state import backup_histories
from .troubles.availability import costs
from .troubles.doctor import distances, own_proxies, watches
from .troubles.plans import volatile_paths

LOOK, READ, OPERATE, ENTER, ADMINISTER = Right


def _define[A: Arguments](
    verb: Verb[..., A],
    right: Right,
    run: Callable[[Call, A], Any],
    only_shows: Callable[[A], bool] | None = None,
    is_logged: bool = True,
) -> tuple[str, Definition[Any]]:
    """A row of the table.  The type checker verifies that ``run`` takes the arguments of ``verb``."""
    return verb.name, Definition(right, run, verb.arguments, only_shows, is_logged)


def _whoami(call: Call, args: access_verbs.WhoamiArguments) -> access_verbs.Caller:
    return permissions.whoami(COMMANDS, call, args)


async def _plan_action(call: Call, args: action_verbs.PlanArguments) -> action_verbs.ActionPlan:
    return await action_plans.plan(COMMANDS, call, args)


async def _check(call: Call, args: access_verbs.CheckArguments) -> list[str]:
    return await permissions.check(COMMANDS, call, args)


_ROWS = (
    # units
    _define(unit.SUBMIT, OPERATE, units.submit),
    _define(unit.START, OPERATE, units.start),
    _define(unit.STOP, OPERATE, units.stop),
    _define(unit.LOAD, OPERATE, units.load),
    _define(unit.UNLOAD, OPERATE, units.unload),
    _define(unit.RESTART, OPERATE, units.restart),
    _define(unit.RESTART_ROLLING, OPERATE, restarts.restart_rolling),
    _define(unit.NEWER_SETTINGS, ADMINISTER, restarts.list_newer_settings),
    _define(unit.RELOAD, OPERATE, units.reload),
    _define(unit.DESTROY, OPERATE, units.destroy),
    _define(unit.RELOAD_HERE, ADMINISTER, units.reload_here),
    _define(unit.DISCARD_CONTAINER_HERE, ADMINISTER, units.discard_container_here),
    _define(unit.LIST, LOOK, listings.list_units),
    _define(unit.PAGE, LOOK, pages.list_units),
    _define(unit.FILES, LOOK, listings.list_files),
    _define(unit.HISTORY, LOOK, listings.show_history),
    _define(unit.WHY, LOOK, explanations.why),
    _define(unit.CAT, READ, listings.cat),
    _define(unit.RECORDS, READ, listings.list_records),
    _define(unit.STATUS, READ, listings.show_status),
    _define(unit.PROCESSES_HERE, ADMINISTER, listings.list_processes, is_logged=False),
    _define(unit.LOGS, READ, logs.show_logs),
    _define(unit.LOG_HERE, ADMINISTER, logs.read_log, is_logged=False),
    _define(unit.FIND_LOGS_HERE, ADMINISTER, logs.find_logs, is_logged=False),
    _define(unit.ENTER, ENTER, sessions.enter),
    _define(unit.EXCHANGE, ENTER, sessions.exchange, is_logged=False),
    _define(unit.ENTER_HERE, ADMINISTER, sessions.enter_here),
    _define(unit.EXCHANGE_HERE, ADMINISTER, sessions.exchange_here, is_logged=False),
    # versions of units
    _define(deploy.UPDATE, OPERATE, rollouts.update),
    _define(deploy.ROLLBACK, OPERATE, rollouts.roll_back),
    _define(deploy.ROLLOUT, OPERATE, rollouts.steer, only_shows=lambda args: args.action in ("", "status")),
    _define(deploy.SCALE, OPERATE, scaling.scale),
    _define(deploy.ROLLOUTS, LOOK, rollouts.list_rollouts),
    _define(deploy.VERSIONS, READ, rollouts.list_versions),
    _define(deploy.FETCH_HERE, ADMINISTER, images.fetch_image),
    _define(deploy.PLAN, READ, plans.plan),
    _define(deploy.APPLY, ADMINISTER, plans.apply),
    # applications
    _define(app_verbs.PLAN, READ, app_releases.plan),
    _define(app_verbs.DEPLOY, OPERATE, app_releases.deploy),
    _define(app_verbs.ROLLBACK, OPERATE, app_releases.roll_back),
    _define(app_verbs.PLAN_DATA_ROLLBACK, ADMINISTER, app_rollbacks.plan, is_logged=False),
    _define(app_verbs.DATA_ROLLBACK, ADMINISTER, app_rollbacks.begin),
    _define(app_verbs.RESTART, OPERATE, apps.restart),
    _define(app_verbs.REMOVE, OPERATE, clones.remove),
    _define(app_verbs.LIST, LOOK, app_findings.list_apps),
    _define(app_verbs.STATUS, READ, app_findings.show_status),
    _define(app_verbs.RELEASES, READ, apps.list_releases),
    _define(app_verbs.MAINTENANCE, OPERATE, app_maintenance.set_maintenance),
    _define(app_verbs.KEEP, ADMINISTER, apps.keep_releases),
    _define(app_verbs.ORDER, OPERATE, apps.set_order),
    _define(project_verbs.FIND, LOOK, projects.find),
    _define(app_verbs.DEPLOYED, READ, app_readings.show_deployed),
    _define(choice_verbs.WAITING, READ, app_exposure.show_waiting),
    _define(app_verbs.FAILURE_LOG, READ, apps.show_failure_log),
    _define(app_service.REPLICAS, READ, app_services.list_replicas),
    _define(app_service.STOP, OPERATE, app_services.stop),
    _define(app_service.GRACE_HERE, ADMINISTER, app_services.set_grace_here),
    _define(app_service.START, OPERATE, app_services.start),
    _define(app_service.RESTART, OPERATE, apps.restart_services),
    _define(app_service.SCALE, OPERATE, app_scaling.scale),
    _define(app_service.RUN, OPERATE, app_runs.run),
    _define(app_service.AWAIT_RUN, OPERATE, app_runs.await_run, is_logged=False),
    _define(app_service.END_RUN, OPERATE, app_runs.end_run),
    _define(app_service.ATTACH, ENTER, app_sessions.attach),
    _define(app_service.EXEC, ENTER, app_sessions.execute),
    _define(app_service.COPY, ENTER, app_sessions.copy),
    _define(app_service.FORWARD, ENTER, app_sessions.forward),
    _define(app_service.OPEN_HERE, ADMINISTER, app_sessions.open_here),
    # clones of applications
    _define(clone.CREATE, OPERATE, clones.create),
    _define(clone.SHOW, READ, clones.show),
    _define(clone.FREE_NAME, READ, clone_names.free_name),
    _define(app_verbs.CHECK_TARGET, READ, targets.check),
    _define(clone.DEPLOY, OPERATE, clones.deploy),
    _define(clone.PUT_SECRET, ADMINISTER, clones.put_secret, is_logged=False),
    _define(clone.FILL, ADMINISTER, clones.fill, is_logged=False),
    _define(clone.FAIL, ADMINISTER, clones.fail, is_logged=False),
    _define(clone.TEND, ADMINISTER, clone_removal.tend, is_logged=False),
    _define(clone.COPYING_HERE, ADMINISTER, clone_removal.is_copying_here, is_logged=False),
    # previews
    _define(preview_verbs.LIST, READ, preview_settings.show),
    _define(preview_verbs.CONFIGURE, ADMINISTER, preview_settings.configure),
    _define(preview_verbs.OPEN, OPERATE, previews.open_preview),
    _define(preview_verbs.REMOVE, OPERATE, previews.remove),
    _define(preview_verbs.EVICT, ADMINISTER, previews.evict, is_logged=False),
    # backups of applications
    _define(app_backup_verbs.BACKUP, ADMINISTER, app_backups.back_up),
    _define(app_backup_verbs.PLAN_TAKEOVER, ADMINISTER, app_backups.plan_takeover, is_logged=False),
    _define(app_backup_verbs.BACKUPS, ADMINISTER, app_backups.list_backups, is_logged=False),
    _define(app_backup_verbs.PLAN_RESTORE, ADMINISTER, app_backups.plan_restore, is_logged=False),
    _define(app_backup_verbs.RESTORE, ADMINISTER, app_backups.restore),
    _define(app_backup_verbs.TASK, ADMINISTER, app_tasks.show, is_logged=False),
    _define(app_backup_verbs.INVENTORY, ADMINISTER, app_exports.show_inventory, is_logged=False),
    _define(app_backup_verbs.CHANGES, ADMINISTER, app_exports.show_changes, is_logged=False),
    _define(app_backup_verbs.NOTE_HISTORY, ADMINISTER, backup_histories.note_history, is_logged=False),
    _define(app_backup_verbs.NOTE_RELEASE_BACKUP, ADMINISTER, app_tasks.note_backup, is_logged=False),
    _define(app_backup_verbs.READ_FILE, ADMINISTER, app_exports.read_file, is_logged=False),
    _define(app_backup_verbs.READ_LAYER, ADMINISTER, app_exports.read_layer, is_logged=False),
    _define(app_backup_verbs.READ_SECRET, ADMINISTER, app_exports.read_secret),
    _define(app_backup_verbs.TAKE_MOMENT, ADMINISTER, backup_moments.take, is_logged=False),
    _define(app_backup_verbs.KEEP_IMAGES, ADMINISTER, backup_images.keep, is_logged=False),
    _define(app_backup_verbs.MAKE_ROOM, ADMINISTER, backup_images.make_room, is_logged=False),
    _define(app_backup_verbs.DROP_MOMENT, ADMINISTER, backup_moments.drop, is_logged=False),
    _define(app_backup_verbs.RENEW, ADMINISTER, app_restores.renew, is_logged=False),
    _define(app_backup_verbs.PUT_SECRET, ADMINISTER, app_restores.put_secret),
    _define(app_backup_verbs.IMAGE_TAG, ADMINISTER, app_restores.image_tag, is_logged=False),
    _define(app_backup_verbs.CHECK, ADMINISTER, app_restores.check, is_logged=False),
    _define(app_backup_verbs.FETCH, ADMINISTER, app_restores.fetch, is_logged=False),
    _define(app_backup_verbs.STOP, ADMINISTER, app_restores.stop, is_logged=False),
    _define(app_backup_verbs.SAVE, ADMINISTER, app_restores.save, is_logged=False),
    _define(app_backup_verbs.SWITCH, ADMINISTER, app_restores.switch),
    _define(app_backup_verbs.RELEASE, ADMINISTER, app_restores.release),
    _define(app_backup_verbs.END, ADMINISTER, app_restores.end, is_logged=False),
    # rehearsals and updates of applications
    _define(app_verbs.CHECK_DATA, OPERATE, app_data_checks.check_data, is_logged=False),
    _define(rehearsal.REHEARSE, OPERATE, app_rehearsals.rehearse),
    _define(rehearsal.UPDATE, OPERATE, app_rehearsals.update),
    _define(rehearsal.VERIFY, ADMINISTER, app_rehearsals.verify),
    _define(rehearsal.CANCEL, OPERATE, app_rehearsals.cancel),
    _define(rehearsal.SHOW, READ, app_rehearsals.show),
    _define(rehearsal.SERVICES, READ, app_rehearsals.list_services),
    _define(rehearsal.CHECK, OPERATE, app_updates.check, is_logged=False),
    _define(rehearsal.PLAN_UPDATE, OPERATE, app_updates.plan_update, is_logged=False),
    _define(rehearsal.SUBJECTS, OPERATE, app_observations.list_subjects, is_logged=False),
    _define(rehearsal.OBSERVE, OPERATE, app_observations.observe, is_logged=False),
    _define(rehearsal.OBSTACLES, OPERATE, app_obstacles.list_obstacles, is_logged=False),
    _define(rehearsal.LOST_IMAGES, ADMINISTER, app_updates.lost_images, is_logged=False),
    # shipped files and versions of secrets
    _define(file_verbs.OFFER, OPERATE, shipped.offer, is_logged=False),
    _define(file_verbs.WRITTEN, OPERATE, synced.written, is_logged=False),
    _define(file_verbs.WRITTEN_HERE, ADMINISTER, synced.written_here, is_logged=False),
    _define(file_verbs.COMPARE, OPERATE, synced.compare, is_logged=False),
    _define(file_verbs.COMPARE_HERE, ADMINISTER, synced.compare_here, is_logged=False),
    _define(file_verbs.READ_TREE, OPERATE, synced.read_tree, is_logged=False),
    _define(file_verbs.PUT, OPERATE, shipped.put, is_logged=False),
    _define(file_verbs.PLAN_SECRET, OPERATE, secret_versions.plan, is_logged=False),
    _define(file_verbs.PIN_SECRET, OPERATE, secret_versions.pin),
    # machines
    _define(machine.LIST, LOOK, machines.list_machines),
    _define(machine.PAGE, LOOK, pages.list_machines),
    _define(machine.SHOW, LOOK, machines.show),
    _define(machine.DRAIN, ADMINISTER, drains.drain),
    _define(machine.UNDRAIN, ADMINISTER, drains.undrain),
    _define(machine.END_GRACE, ADMINISTER, stalls.end_grace),
    _define(machine.METADATA, ADMINISTER, machines.set_metadata),
    _define(machine.REBOOT, ADMINISTER, reboots.reboot),
    _define(machine.OUTAGES, LOOK, reboots.outages),
    _define(machine.REBOOT_OUTAGE_HERE, LOOK, reboots.outage_of),
    _define(machine.CANCEL_REBOOTS, ADMINISTER, reboots.cancel),
    _define(machine.UPDATES, LOOK, reboots.show_updates),
    _define(machine.SELF_TEST_HERE, ADMINISTER, probes.probe_here, is_logged=False),
    _define(EXPOSURE, ADMINISTER, exposure.show, is_logged=False),
    _define(machine.REMOVE, ADMINISTER, machines.remove),
    _define(standby_verbs.TAKEOVER_PLAN, ADMINISTER, takeovers.show_plan, is_logged=False),
    _define(order_verbs.STANDING, ADMINISTER, takeover_orders.show_standing, is_logged=False),
    _define(order_verbs.PROBE, ADMINISTER, takeover_orders.probe, is_logged=False),
    _define(standby_verbs.TAKEOVER, ADMINISTER, takeover_orders.take_over),
    _define(standby_verbs.TAKEOVER_STATUS, ADMINISTER, takeovers.show, is_logged=False),
    _define(standby_verbs.TAKEOVER_RETRY, ADMINISTER, takeovers.retry),
    _define(retirement_verbs.PLAN, ADMINISTER, retirement_planning.plan, is_logged=False),
    _define(retirement_verbs.RETIRE, ADMINISTER, retirement.retire),
    _define(retirement_verbs.SHOW, LOOK, retirement.show),
    _define(retirement_verbs.ADVANCE_HERE, ADMINISTER, retirement_steps.advance, is_logged=False),
    _define(retirement_verbs.MEASURE_HERE, ADMINISTER, retirement_room.measure_here, is_logged=False),
    _define(retirement_verbs.CAN_SIGN_HERE, ADMINISTER, retirement_vote.can_sign_here, is_logged=False),
    _define(cluster_verbs.EVENTS, LOOK, events.show),
    _define(cluster_verbs.EVENTS_HERE, ADMINISTER, events.copy, is_logged=False),
    _define(name_verbs.LIST, LOOK, names.list_names),
    # figures
    _define(figure_verbs.SERIES, LOOK, figures.show_series),
    _define(figure_verbs.SERIES_HERE, ADMINISTER, figures.read_here, is_logged=False),
    # troubles
    _define(trouble_verbs.LIST, LOOK, troubles.list_troubles),
    _define(trouble_verbs.LIST_HERE, ADMINISTER, troubles.list_here, is_logged=False),
    _define(trouble_verbs.DOCTOR, LOOK, doctor.check),
    _define(trouble_verbs.RECHECK, LOOK, doctor.recheck),
    _define(trouble_verbs.ACCEPT, ADMINISTER, accepted_advice.change),
    _define(distance_verbs.ROUND_TRIPS_HERE, ADMINISTER, distances.measure_here, is_logged=False),
    _define(distance_verbs.FOLLOW_HERE, ADMINISTER, following.follow_data, is_logged=False),
    _define(trouble_verbs.CLOCK_HERE, ADMINISTER, doctor.clock_here, is_logged=False),
    _define(trouble_verbs.PROBE_HERE, ADMINISTER, doctor.probe_here, is_logged=False),
    _define(trouble_verbs.OWN_PROXY_HERE, ADMINISTER, own_proxies.inspect_here, is_logged=False),
    _define(trouble_verbs.WATCHES_HERE, ADMINISTER, watches.count_here, is_logged=False),
    _define(volatility.LIST, ADMINISTER, volatile_paths.list_paths, is_logged=False),
    _define(volatility.EXAMINE_HERE, ADMINISTER, volatile_paths.examine_here, is_logged=False),
    # services
    _define(service.LIST, LOOK, services.list_services),
    # volumes
    _define(volume.LIST, LOOK, volumes.list_volumes_in_turns),
    _define(volume.FORGET, ADMINISTER, volumes.forget),
    _define(volume.START_MOVE, ADMINISTER, volume_operations.move),
    _define(volume.RESTORE, ADMINISTER, volume_restores.restore),
    _define(volume.PLAN_RESTORE, ADMINISTER, volume_restores.plan, is_logged=False),
    _define(volume.REPLICATE, ADMINISTER, volume_storage.replicate),
    _define(volume.LOCALIZE, ADMINISTER, volume_storage.localize),
    _define(volume.RESIZE, ADMINISTER, volume_storage.resize),
    _define(volume.REPAIR, ADMINISTER, volume_storage.repair),
    _define(volume.DELETE, ADMINISTER, volume_storage.delete),
    _define(volume.SNAPSHOTS, LOOK, volume_storage.list_snapshots),
    _define(volume.DELETE_SNAPSHOT, ADMINISTER, volume_storage.delete_snapshot),
    _define(volume.IMPORT, ADMINISTER, volume_imports.begin),
    _define(volume.IMPORT_PIECE, ADMINISTER, volume_imports.write, is_logged=False),
    _define(volume.CANCEL, ADMINISTER, volume_operations.cancel),
    _define(volume.OPERATION, LOOK, volume_operations.show),
    _define(volume.BACKUPS, ADMINISTER, volume_backups.list_backups, is_logged=False),
    _define(volume.INIT_REPOSITORY, ADMINISTER, volume_backups.initialize),
    _define(backup_verbs.LISTINGS, LOOK, volume_backups.progress_of_caller),
    _define(backup_verbs.OPEN_DUMP, ADMINISTER, volume_backups.open_dump),
    _define(backup_verbs.OPEN_FILES, ADMINISTER, volume_backups.open_files),
    _define(backup_verbs.OPEN_FILES_HERE, ADMINISTER, volume_backups.open_files_here, is_logged=False),
    _define(backup_verbs.READ_DUMP, ADMINISTER, volume_backups.read_dump, is_logged=False),
    _define(backup_verbs.OPEN_DUMP_HERE, ADMINISTER, volume_backups.open_dump_here, is_logged=False),
    _define(backup_verbs.READ_DUMP_HERE, ADMINISTER, volume_backups.read_dump_here, is_logged=False),
    _define(backup_verbs.WRITERS_HERE, ADMINISTER, volume_backups.writers_here, is_logged=False),
    _define(backup_verbs.NOTE_REPOSITORY, ADMINISTER, used_addresses.note_seen, is_logged=False),
    _define(backup_verbs.LOAN_HERE, ADMINISTER, volume_backups.loan_here, is_logged=False),
    _define(volume.PATH, ADMINISTER, volumes.show_path, is_logged=False),
    _define(volume.PATH_HERE, ADMINISTER, volumes.path_here),
    _define(volume.RESTARTS_HERE, ADMINISTER, old_containers.switch_here),
    _define(volume.FORGET_PATH_HERE, ADMINISTER, volumes.forget_path_here),
    _define(volume.SEARCH_HERE, ADMINISTER, app_data.search_here, is_logged=False),
    _define(volume.DELETE_HERE, ADMINISTER, volumes.delete_here),
    # images
    _define(image_verbs.SHOW, OPERATE, image_pushes.show, is_logged=False),
    _define(image_verbs.LAYERS, OPERATE, image_pushes.layers, is_logged=False),
    _define(image_verbs.BEGIN, OPERATE, image_pushes.begin, is_logged=False),
    _define(image_verbs.WRITE, OPERATE, image_pushes.write, is_logged=False),
    _define(image_verbs.COPY, OPERATE, image_pushes.copy, is_logged=False),
    _define(image_verbs.PUSH, OPERATE, image_pushes.push),
    _define(image_verbs.VOLUMES, OPERATE, image_volumes.declared, is_logged=False),
    _define(image_verbs.RESOLVE, OPERATE, image_digests.resolve, is_logged=False),
    _define(image_verbs.LIST, READ, image_listings.list_images),
    _define(image_verbs.PRUNE, ADMINISTER, image_listings.prune),
    _define(image_verbs.UNUSED, ADMINISTER, image_listings.list_unused, is_logged=False),
    _define(image_verbs.SURVEY_HERE, ADMINISTER, image_hosts.survey, is_logged=False),
    _define(image_verbs.CLAIM_HERE, ADMINISTER, image_hosts.claim, is_logged=False),
    _define(image_verbs.GATHER_HERE, ADMINISTER, image_hosts.gather, is_logged=False),
    _define(image_verbs.RELEASE_HERE, ADMINISTER, image_hosts.release, is_logged=False),
    _define(image_verbs.CLEAN_HERE, ADMINISTER, image_hosts.clean),
    _define(image_verbs.STOCK_HERE, ADMINISTER, image_hosts.stock, is_logged=False),
    _define(image_verbs.FIND_HERE, ADMINISTER, image_hosts.find, is_logged=False),
    _define(image_verbs.PLATFORMS_HERE, ADMINISTER, image_hosts.platforms, is_logged=False),
    # metrics
    _define(metrics_verbs.LISTENER, ADMINISTER, metrics_listener.configure, only_shows=lambda args: args.is_on is None),
    _define(metrics_verbs.TARGETS, LOOK, metrics_listener.list_targets),
    _define(metrics_verbs.GAUGES_HERE, ADMINISTER, gauges.collect, is_logged=False),
    # the private network
    _define(network_verbs.ENABLE, ADMINISTER, network.enable),
    _define(network_verbs.STATUS, LOOK, network.status),
    _define(network_verbs.CHECK, READ, network_check.check),
    _define(network_verbs.SURVEY_HERE, ADMINISTER, network.survey_here, is_logged=False),
    _define(network_verbs.PREPARE_CHECK_HERE, ADMINISTER, network_check.prepare_here, is_logged=False),
    _define(network_verbs.TUNNELS_HERE, ADMINISTER, network.tunnels_here, is_logged=False),
    _define(network_verbs.CHECK_HERE, ADMINISTER, network_check.check_here, is_logged=False),
    # the cluster
    _define(cluster_verbs.VERSION, LOOK, cluster.show_version),
    _define(cluster_verbs.STATUS, LOOK, cluster.show_status),
    _define(cluster_verbs.OPERATIONS, LOOK, operations.list_operations),
    _define(cluster_verbs.RAFT_STATUS, LOOK, cluster.show_raft),
    _define(cluster_verbs.NAME, LOOK, name.show),
    _define(cluster_verbs.RENAME, ADMINISTER, name.rename),
    _define(cluster_verbs.STALL_GRACE, ADMINISTER, stalls.stall_grace, only_shows=lambda args: args.grace_s is None),
    _define(cluster_verbs.RELEASE_BRAKE, ADMINISTER, brake.release),
    _define(cluster_verbs.COSTS, ADMINISTER, costs.of_change, is_logged=False),
    _define(
        cluster_verbs.VOTERS,
        ADMINISTER,
        members.voters,
        only_shows=lambda args: not (args.size or args.promote or args.demote),
    ),
    _define(
        cluster_verbs.HISTORY,
        ADMINISTER,
        store.keep_history,
        only_shows=lambda args: not args.revisions and not args.age_s,
    ),
    _define(cluster_verbs.FORMAT, ADMINISTER, formats.choose, only_shows=lambda args: not args.to),
    _define(cluster_verbs.FORMAT_HERE, ADMINISTER, formats.plain_here, is_logged=False),
    _define(cluster_verbs.REBALANCE, ADMINISTER, rebalancing.rebalance, only_shows=lambda args: not args.apply),
    _define(cluster_verbs.MOVE_STORE, ADMINISTER, members.move_store),
    _define(cluster_verbs.PROMOTE, ADMINISTER, members.promote),
    _define(cluster_verbs.TRANSFER, ADMINISTER, members.transfer),
    _define(cluster_verbs.SNAPSHOT, ADMINISTER, store.save_snapshot, is_logged=False),
    _define(rebuild_verbs.BACKUP, ADMINISTER, cluster_backups.back_up),
    _define(rebuild_verbs.PLAN_TAKEOVER, ADMINISTER, cluster_backups.plan_takeover, is_logged=False),
    _define(rebuild_verbs.BACKUPS, ADMINISTER, cluster_backups.list_backups, is_logged=False),
    _define(rebuild_verbs.BACKUP_KEY, ADMINISTER, cluster_backups.backup_key),
    _define(rebuild_verbs.EXAMINE, ADMINISTER, rebuilds.examine, is_logged=False),
    _define(rebuild_verbs.LIST, ADMINISTER, rebuilds.list_snapshots, is_logged=False),
    _define(rebuild_verbs.OPEN, ADMINISTER, rebuilds.open_backup, is_logged=False),
    _define(rebuild_verbs.BEGIN, ADMINISTER, rebuilds.begin),
    _define(rebuild_verbs.ADVANCE, ADMINISTER, rebuilds.advance),
    _define(rebuild_verbs.COPY, ADMINISTER, rebuilds.copy, is_logged=False),
    _define(settings_verbs.EXPORT, ADMINISTER, settings.export, is_logged=False),
    _define(settings_verbs.PLAN, ADMINISTER, settings.plan, is_logged=False),
    _define(identity_verbs.TOKEN, ADMINISTER, identity.make_token),
    _define(identity_verbs.JOIN, ADMINISTER, identity.join),
    _define(identity_verbs.AUTHORITY, LOOK, identity.show_authority),
    _define(identity_verbs.AUTHORITY_KEYS, ADMINISTER, identity.show_keys),
    _define(identity_verbs.RENEW, LOOK, identity.renew),
    _define(identity_verbs.SERVER, ADMINISTER, identity.sign_server),
    # access and secrets
    _define(access_verbs.GRANT, ADMINISTER, access.grant),
    _define(access_verbs.REVOKE, ADMINISTER, access.revoke),
    _define(access_verbs.LIST, ADMINISTER, access.list_access, is_logged=False),
    _define(access_verbs.LOG, ADMINISTER, access.show_log, is_logged=False),
    _define(access_verbs.WHOAMI, LOOK, _whoami),
    _define(access_verbs.CHECK, LOOK, _check),
    _define(action_verbs.PLAN, LOOK, _plan_action),
    _define(secret.SET, ADMINISTER, secrets.put),
    _define(secret.DELETE, ADMINISTER, secrets.delete),
    _define(secret.USERS, ADMINISTER, secrets.list_users, is_logged=False),
    _define(secret.LIST, ADMINISTER, secrets.list_names, is_logged=False),
    _define(secret.ROTATE, ADMINISTER, secrets.rotate),
    _define(secret.RECOVERY_KEY, ADMINISTER, secrets.show_recovery_key),
    _define(secret.RECOVER, ADMINISTER, secrets.recover),
    # certificates of the ingress
    _define(certificate.LIST, LOOK, certificates.list_certificates),
    _define(certificate.ADD, ADMINISTER, certificates.add),
    _define(certificate.REMOVE, ADMINISTER, certificates.remove),
    _define(certificate.RENEW, ADMINISTER, certificates.renew),
    _define(certificate.AUTHORITY, ADMINISTER, certificates.authority, only_shows=lambda args: not args.replace),
    # notifications
    _define(notify_verbs.LIST, READ, notify.list_targets),
    _define(notify_verbs.ADD, ADMINISTER, notify.add),
    _define(notify_verbs.REMOVE, ADMINISTER, notify.remove),
    _define(notify_verbs.TEST, ADMINISTER, notify.send_tests),
    _define(notify_verbs.SET_HEARTBEAT, ADMINISTER, heartbeat.set_heartbeat),
    _define(notify_verbs.REMOVE_HEARTBEAT, ADMINISTER, heartbeat.remove_heartbeat),
    _define(notify_verbs.HEARTBEAT_STATUS, READ, heartbeat.show_heartbeat),
    _define(notify_verbs.HEARTBEAT_HERE, ADMINISTER, heartbeat.show_here, is_logged=False),
    # replicated storage
    _define(storage_verbs.ENABLE, ADMINISTER, storage.enable),
    _define(storage_verbs.CONFIGURE, ADMINISTER, storage.configure),
    _define(storage_verbs.SPREAD, ADMINISTER, storage_spread.change),
    _define(storage_verbs.CONNECT, ADMINISTER, storage.connect),
    _define(storage_verbs.DISABLE, ADMINISTER, storage.disable),
    _define(storage_verbs.STATUS, LOOK, storage.status),
    # the ingress
    _define(ingress_verbs.ENABLE, ADMINISTER, ingress.enable),
    _define(ingress_verbs.ENABLE_WITH_PROVIDER, ADMINISTER, ingress.enable),
    _define(steering_verbs.CONFIRM, ADMINISTER, ingress_election.confirm),
    _define(steering_verbs.INSPECT_HERE, ADMINISTER, ingress_election.inspect_here, is_logged=False),
    _define(steering_verbs.RUN_COMMAND_HERE, ADMINISTER, ingress_election.run_command_here, is_logged=False),
    _define(steering_verbs.ENABLE_DNS, ADMINISTER, ingress_dns.enable),
    _define(steering_verbs.DISABLE_DNS, ADMINISTER, ingress_dns.disable),
    _define(steering_verbs.APPROACHES, LOOK, ingress_visitors.approaches),
    _define(steering_verbs.PLAN_TOUR, ADMINISTER, ingress_visitors.plan_tour, is_logged=False),
    _define(steering_verbs.BEGIN_TOUR, ADMINISTER, ingress_visitors.begin_tour),
    _define(steering_verbs.STEP_TOUR, ADMINISTER, ingress_visitors.step_tour, is_logged=False),
    _define(ingress_verbs.DISABLE, ADMINISTER, ingress.disable),
    _define(ingress_verbs.OUTAGES, LOOK, site_outages.list_outages),
    _define(ingress_verbs.LIST, LOOK, routes.list_routes),
    _define(ingress_verbs.ENTRANCES, LOOK, ingress_entrances.list_entrances),
    _define(ingress_verbs.FIREWALL_HERE, ADMINISTER, ingress_entrances.firewall_here, is_logged=False),
    _define(ingress_verbs.PORTS_HERE, ADMINISTER, ingress_entrances.ports_here, is_logged=False),
    _define(ingress_verbs.LOGS, READ, ingress_logs.show),
    _define(ingress_verbs.LOGS_HERE, ADMINISTER, ingress_logs.find_here, is_logged=False),
    _define(ingress_verbs.CHECK_FLOATING_HERE, ADMINISTER, ingress_front.check_here, is_logged=False),
    _define(ingress_verbs.HOLDING_HERE, ADMINISTER, ingress_front.holding_here, is_logged=False),
    _define(ingress_verbs.CHECK_MAINTENANCE_HERE, ADMINISTER, app_maintenance.check_here, is_logged=False),
    _define(ingress_verbs.CHECK_PORTS_HERE, ADMINISTER, routes.check_ports_here, is_logged=False),
    _define(interruption_verbs.SHOW, READ, interruptions.show),
    _define(interruption_verbs.SHOW_RECENT, READ, interruptions.show_recent),
    _define(interruption_verbs.LOAD_HERE, ADMINISTER, interruptions.load_here, is_logged=False),
    _define(interruption_verbs.SHOW_HERE, ADMINISTER, interruptions.show_here, is_logged=False),
    _define(ingress_verbs.ANSWERS_HERE, ADMINISTER, routes.answers_here, is_logged=False),
    _define(ingress_verbs.COUNT_HERE, ADMINISTER, routes.count_here, is_logged=False),
    # locks, keys and actors
    _define(lock.STATUS, LOOK, locks.show),
    _define(lock.ACQUIRE, ADMINISTER, locks.acquire),
    _define(lock.RELEASE, ADMINISTER, locks.release),
    _define(lock.ALLOW, ADMINISTER, locks.allow),
    _define(lock.SET_MAX, ADMINISTER, locks.set_max),
    _define(kv.GET, ADMINISTER, keys.get, is_logged=False),
    _define(kv.LIST, ADMINISTER, keys.list_keys, is_logged=False),
    _define(kv.BROWSE, ADMINISTER, keys.browse, is_logged=False),
    _define(kv.WATCH, ADMINISTER, keys.watch, is_logged=False),
    _define(kv.PUT, ADMINISTER, keys.put),
    _define(kv.DELETE, ADMINISTER, keys.delete),
    _define(actor.LIST, LOOK, actors.list_actors),
    _define(actor.TELL, ADMINISTER, actors.tell),
    _define(actor.ASK, ADMINISTER, actors.ask),
    _define(actor.KILL, ADMINISTER, actors.kill),
    # releases
    _define(release.LIST, LOOK, releases.list_releases),
    _define(release.STATUS, LOOK, release_rollouts.status),
    _define(release.TRUST, ADMINISTER, releases.trust, only_shows=lambda args: not args.envelope),
    _define(release.POLICY, ADMINISTER, update_policy.policy, only_shows=lambda args: not args.policy),
    _define(release.PUT, ADMINISTER, release_chunks.put_pieces, is_logged=False),
    _define(release.MISSING, ADMINISTER, release_chunks.missing_pieces, is_logged=False),
    _define(release.PUBLISH, ADMINISTER, releases.publish),
    _define(release.ROLLOUT, ADMINISTER, release_rollouts.roll_out),
    _define(release.PAUSE, ADMINISTER, release_rollouts.pause),
    _define(release.RESUME, ADMINISTER, release_rollouts.resume),
    _define(release.HALT, ADMINISTER, release_rollouts.halt),
    _define(release.ROLLBACK, ADMINISTER, release_rollbacks.roll_back),
    _define(release.PREVIOUS_SYSTEM_HERE, ADMINISTER, release_rollbacks.previous_system_here, is_logged=False),
    _define(release.ORDER_ROLLBACK_HERE, ADMINISTER, release_rollbacks.order_here),
    _define(release.FORGET, ADMINISTER, update_policy.forget),
    _define(release.FORGET_BAD_HERE, ADMINISTER, update_policy.forget_on_host),
    _define(release.CHUNKS_HERE, ADMINISTER, release_chunks.read_pieces, is_logged=False),
    # blobs
    _define(blob.READ_HERE, ADMINISTER, blobs.read, is_logged=False),
    _define(blob.WRITE_HERE, ADMINISTER, blobs.write, is_logged=False),
)
COMMANDS: dict[str, Definition[Any]] = dict(_ROWS)
