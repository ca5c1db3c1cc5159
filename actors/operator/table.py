"""The table of all commands: the verb of each, the right that it requires, and the function that executes it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .call import Call, Definition, Right
from .commands import (
    access,
    actors,
    app_backups,
    app_data,
    app_exports,
    app_releases,
    app_restores,
    app_tasks,
    apps,
    blobs,
    certificates,
    cluster,
    doctor,
    drains,
    events,
    explanations,
    figures,
    formats,
    identity,
    image_digests,
    image_hosts,
    image_listings,
    image_pushes,
    image_volumes,
    images,
    ingress,
    keys,
    listings,
    locks,
    logs,
    machines,
    members,
    names,
    network,
    network_check,
    notify,
    operations,
    pages,
    permissions,
    plans,
    rebalancing,
    release_chunks,
    release_rollouts,
    releases,
    restarts,
    rollouts,
    routes,
    scaling,
    secret_versions,
    secrets,
    services,
    sessions,
    shipped,
    storage,
    store,
    troubles,
    units,
    update_policy,
    volume_backups,
    volume_copies,
    volume_imports,
    volume_operations,
    volumes,
)
from .verb import A, Verb
from .verbs import access as access_verbs
from .verbs import actor, blob, certificate, deploy, kv, lock, machine, release, secret, service, unit, volume
from .verbs import app as app_verbs
from .verbs import app_backup as app_backup_verbs
from .verbs import backup as backup_verbs
from .verbs import cluster as cluster_verbs
from .verbs import figures as figure_verbs
from .verbs import file as file_verbs
from .verbs import identity as identity_verbs
from .verbs import image as image_verbs
from .verbs import ingress as ingress_verbs
from .verbs import name as name_verbs
from .verbs import network as network_verbs
from .verbs import notify as notify_verbs
from .verbs import storage as storage_verbs
from .verbs import trouble as trouble_verbs

LOOK, READ, OPERATE, ENTER, ADMINISTER = Right


def _define(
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
    _define(unit.RELOAD, OPERATE, units.reload),
    _define(unit.DESTROY, OPERATE, units.destroy),
    _define(unit.RELOAD_HERE, ADMINISTER, units.reload_here),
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
    _define(app_verbs.RESTART, OPERATE, apps.restart),
    _define(app_verbs.REMOVE, OPERATE, apps.remove),
    _define(app_verbs.LIST, LOOK, apps.list_apps),
    _define(app_verbs.STATUS, READ, apps.show_status),
    _define(app_verbs.RELEASES, READ, apps.list_releases),
    _define(app_verbs.FAILURE_LOG, READ, apps.show_failure_log),
    # backups of applications
    _define(app_backup_verbs.BACKUP, ADMINISTER, app_backups.back_up),
    _define(app_backup_verbs.BACKUPS, ADMINISTER, app_backups.list_backups, is_logged=False),
    _define(app_backup_verbs.PLAN_RESTORE, ADMINISTER, app_backups.plan_restore, is_logged=False),
    _define(app_backup_verbs.RESTORE, ADMINISTER, app_backups.restore),
    _define(app_backup_verbs.TASK, ADMINISTER, app_tasks.show, is_logged=False),
    _define(app_backup_verbs.INVENTORY, ADMINISTER, app_exports.show_inventory, is_logged=False),
    _define(app_backup_verbs.READ_FILE, ADMINISTER, app_exports.read_file, is_logged=False),
    _define(app_backup_verbs.READ_LAYER, ADMINISTER, app_exports.read_layer, is_logged=False),
    _define(app_backup_verbs.READ_SECRET, ADMINISTER, app_exports.read_secret),
    _define(app_backup_verbs.RENEW, ADMINISTER, app_restores.renew, is_logged=False),
    _define(app_backup_verbs.PUT_SECRET, ADMINISTER, app_restores.put_secret),
    _define(app_backup_verbs.IMAGE_TAG, ADMINISTER, app_restores.image_tag, is_logged=False),
    _define(app_backup_verbs.CHECK, ADMINISTER, app_restores.check, is_logged=False),
    _define(app_backup_verbs.FETCH, ADMINISTER, app_restores.fetch, is_logged=False),
    _define(app_backup_verbs.STOP, ADMINISTER, app_restores.stop, is_logged=False),
    _define(app_backup_verbs.SWITCH, ADMINISTER, app_restores.switch),
    _define(app_backup_verbs.RELEASE, ADMINISTER, app_restores.release),
    _define(app_backup_verbs.END, ADMINISTER, app_restores.end, is_logged=False),
    # shipped files and versions of secrets
    _define(file_verbs.OFFER, OPERATE, shipped.offer, is_logged=False),
    _define(file_verbs.PUT, OPERATE, shipped.put, is_logged=False),
    _define(file_verbs.PLAN_SECRET, OPERATE, secret_versions.plan, is_logged=False),
    _define(file_verbs.PIN_SECRET, OPERATE, secret_versions.pin),
    # machines
    _define(machine.LIST, LOOK, machines.list_machines),
    _define(machine.PAGE, LOOK, pages.list_machines),
    _define(machine.SHOW, LOOK, machines.show),
    _define(machine.DRAIN, ADMINISTER, drains.drain),
    _define(machine.UNDRAIN, ADMINISTER, drains.undrain),
    _define(machine.METADATA, ADMINISTER, machines.set_metadata),
    _define(machine.REMOVE, ADMINISTER, machines.remove),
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
    _define(trouble_verbs.CLOCK_HERE, ADMINISTER, doctor.clock_here, is_logged=False),
    _define(trouble_verbs.PROBE_HERE, ADMINISTER, doctor.probe_here, is_logged=False),
    # services
    _define(service.LIST, LOOK, services.list_services),
    # volumes
    _define(volume.LIST, LOOK, volumes.list_volumes),
    _define(volume.FORGET, ADMINISTER, volumes.forget),
    _define(volume.START_MOVE, ADMINISTER, volume_operations.move),
    _define(volume.RESTORE, ADMINISTER, volume_operations.restore),
    _define(volume.IMPORT, ADMINISTER, volume_imports.begin),
    _define(volume.IMPORT_PIECE, ADMINISTER, volume_imports.write, is_logged=False),
    _define(volume.CANCEL, ADMINISTER, volume_operations.cancel),
    _define(volume.OPERATION, LOOK, volume_operations.show),
    _define(volume.BACKUPS, ADMINISTER, volume_backups.list_backups, is_logged=False),
    _define(volume.INIT_REPOSITORY, ADMINISTER, volume_backups.initialize),
    _define(backup_verbs.OPEN_DUMP, ADMINISTER, volume_backups.open_dump),
    _define(backup_verbs.READ_DUMP, ADMINISTER, volume_backups.read_dump, is_logged=False),
    _define(backup_verbs.OPEN_DUMP_HERE, ADMINISTER, volume_backups.open_dump_here, is_logged=False),
    _define(backup_verbs.READ_DUMP_HERE, ADMINISTER, volume_backups.read_dump_here, is_logged=False),
    _define(backup_verbs.WRITERS_HERE, ADMINISTER, volume_backups.writers_here, is_logged=False),
    _define(volume.MOVE, ADMINISTER, volume_copies.move),
    _define(volume.BEGIN, ADMINISTER, volume_copies.begin, is_logged=False),
    _define(volume.COPY, ADMINISTER, volume_copies.copy_piece, is_logged=False),
    _define(volume.FINISH, ADMINISTER, volume_copies.finish, is_logged=False),
    _define(volume.PATH, ADMINISTER, volumes.show_path, is_logged=False),
    _define(volume.PATH_HERE, ADMINISTER, volumes.path_here),
    _define(volume.SEARCH_HERE, ADMINISTER, app_data.search_here, is_logged=False),
    _define(volume.SEND_HERE, ADMINISTER, volume_copies.send_here),
    _define(volume.READ_HERE, ADMINISTER, volume_copies.read_here),
    _define(volume.RECEIVE_HERE, ADMINISTER, volume_copies.receive_here),
    _define(volume.WRITE_HERE, ADMINISTER, volume_copies.write_here),
    _define(volume.FINISH_HERE, ADMINISTER, volume_copies.finish_here),
    _define(volume.DELETE_HERE, ADMINISTER, volume_copies.delete_here),
    # images
    _define(image_verbs.SHOW, OPERATE, image_pushes.show, is_logged=False),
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
    _define(image_verbs.FIND_HERE, ADMINISTER, image_hosts.find, is_logged=False),
    # the private network
    _define(network_verbs.ENABLE, ADMINISTER, network.enable),
    _define(network_verbs.STATUS, LOOK, network.status),
    _define(network_verbs.CHECK, READ, network_check.check),
    _define(network_verbs.SURVEY_HERE, ADMINISTER, network.survey_here, is_logged=False),
    _define(network_verbs.PREPARE_CHECK_HERE, ADMINISTER, network_check.prepare_here, is_logged=False),
    _define(network_verbs.CHECK_HERE, ADMINISTER, network_check.check_here, is_logged=False),
    # the cluster
    _define(cluster_verbs.VERSION, LOOK, cluster.show_version),
    _define(cluster_verbs.STATUS, LOOK, cluster.show_status),
    _define(cluster_verbs.OPERATIONS, LOOK, operations.list_operations),
    _define(cluster_verbs.RAFT_STATUS, LOOK, cluster.show_raft),
    _define(cluster_verbs.VOTERS, ADMINISTER, members.voters, only_shows=lambda args: not args.size),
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
    _define(secret.SET, ADMINISTER, secrets.put),
    _define(secret.DELETE, ADMINISTER, secrets.delete),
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
    # replicated storage
    _define(storage_verbs.ENABLE, ADMINISTER, storage.enable),
    _define(storage_verbs.CONNECT, ADMINISTER, storage.connect),
    _define(storage_verbs.DISABLE, ADMINISTER, storage.disable),
    _define(storage_verbs.STATUS, LOOK, storage.status),
    # the ingress
    _define(ingress_verbs.ENABLE, ADMINISTER, ingress.enable),
    _define(ingress_verbs.DISABLE, ADMINISTER, ingress.disable),
    _define(ingress_verbs.LIST, LOOK, routes.list_routes),
    _define(ingress_verbs.COUNT_HERE, ADMINISTER, routes.count_here, is_logged=False),
    # locks, keys and actors
    _define(lock.STATUS, LOOK, locks.show),
    _define(lock.ACQUIRE, ADMINISTER, locks.acquire),
    _define(lock.RELEASE, ADMINISTER, locks.release),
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
    _define(release.FORGET, ADMINISTER, update_policy.forget),
    _define(release.FORGET_BAD_HERE, ADMINISTER, update_policy.forget_on_host),
    _define(release.CHUNKS_HERE, ADMINISTER, release_chunks.read_pieces, is_logged=False),
    # blobs
    _define(blob.READ_HERE, ADMINISTER, blobs.read, is_logged=False),
    _define(blob.WRITE_HERE, ADMINISTER, blobs.write, is_logged=False),
)
COMMANDS: dict[str, Definition[Any]] = dict(_ROWS)
