"""Commands that show, restart and remove applications."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial

import msgspec
from msgspec.structs import replace

from actors.leader.scheduling.inventory import volume_operations
from actors.leader.volumes.kept_data import giving_up
from actors.operator.arguments import Arguments
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps.app import (
    AppArguments,
    AppRow,
    AppStatus,
    KeepArguments,
    OrderArguments,
    ReleaseRow,
    RemoveArguments,
    Removed,
    RestartAllArguments,
    ServiceRow,
    StatusArguments,
)
from actors.operator.verbs.apps.service import RestartArguments
from actors.operator.verbs.logs import LogStream
from actors.operator.verbs.rows import UnitRow
from actors.operator.verbs.secret import SecretArguments
from actors.operator.verbs.unit import ChangeArguments
from actors.pace import Pace
from actors.replica.messages import ReplicaError
from argosy_core.rules.apps import maintenance, remembered, way_back
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord
from argosy_core.rules.apps.order import due_jobs, restart_order
from argosy_core.rules.apps.records import (
    APPS,
    KEEP_MAX,
    KEEP_MIN,
    AppRecord,
    BackupSchedule,
    Deployment,
    Part,
    Phase,
    Release,
    release_key,
)
from argosy_core.rules.apps.releases import release_backups, way_forward
from argosy_core.rules.apps.releases.history import trimmed
from argosy_core.rules.apps.releases.relapses import is_site_down
from argosy_core.rules.apps.remembered import REMEMBERED, REMEMBERED_MAX
from argosy_core.rules.backups import tasks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.deploy.restart import Service
from argosy_core.rules.records import UNITS, Desired, key_of, name_in
from argosy_core.rules.unitfile import names
from argosy_core.rules.url_passwords import without_password
from argosy_core.rules.version import ORDERS_RESTARTS
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.errors import ArgosyError, BadRequest, Failed, Missing

from ...access import Forbidden
from ...call import Call
from ...changes.admission import admit, admit_and_commit
from ...changes.edits import EDIT_TRIES, change_units, want
from ...clone_guard import all_clones
from ...fleet_mirror import FleetMirror
from ...state.app_records import catch_up, contents, find_app, one_offs, remembered_of, unit_states, with_extras
from ...state.app_services import parts_of
from ...state.takeovers import takeover_of
from ...state.units import is_timer
from ...state.volumes import all_copies, find_copy, is_replicated, volumes_of
from ...troubles.availability.survival import of_units
from ..security import secrets
from ..unit.listings import rows, rows_in_turns
from ..unit.restarts import OfApplication, restart_rolling
from ..unit.resuming import catch_up_since, require_effect
from ..unit.units import destroy
from ..volume import volume_storage, volumes
from .app_maintenance import open_entrances
from .app_schedules import schedules
from .app_sites import sites_of
from .failure_logs import read_failure_log
from .leftovers import Leftovers, secrets_of
from .service_index import ServiceIndex
from .service_rows import service_rows

#: The longest wait for a change of an application's status, in seconds.
WAIT_S_MAX = 10.0
#: Lines of the log of a unit that has failed a release.
LOG_LINES = 10
#: The most units of backups that fit into the transaction of a removal; a backup destroys its own parts when it stops.
_BACKUP_UNITS_MAX = 100
#: The seconds for which a removal waits until the data that restores have kept is deleted with its volumes.
_TIDY_S = 10.0


# -- showing -----------------------------------------------------------------------------------------


async def list_apps(call: Call, _: Arguments) -> list[AppRow]:
    """All applications.  Only those that have changed since the last call are examined."""
    fleet = call.fleet
    index = fleet.index(ServiceIndex)
    pace = Pace(call.actor)
    found = []
    clones = {name: one for name, one in all_clones(fleet).items() if one.phase is not ClonePhase.ENDED}
    for name in sorted({*clones, *(name_in(APPS, key) for key in fleet.items(APPS))}):
        if (record := fleet.find(AppRecord, APPS, name)) is not None:
            is_known = index.has(name)
            found.append(_summary(fleet, name, record, index.rows(name, record)))
            await pace.rows(1 if is_known else found[-1].units)
        elif name in clones:
            found.append(_of_clone(fleet, AppRow(name, 0, "", 0, 0, "")))
    return found


def state_of(call: Call, name: str) -> str:
    """The state of an application, or of a clone that is not one yet."""
    fleet = call.fleet
    if (record := fleet.find(AppRecord, APPS, name)) is None:
        return _of_clone(fleet, AppRow(name, 0, "", 0, 0, "")).state
    return _summary(fleet, name, record, fleet.index(ServiceIndex).rows(name, record)).state


async def show_status(call: Call, args: StatusArguments) -> AppStatus:
    """An application; with ``since``, as soon as something has changed."""
    fleet = call.fleet
    name = args.name
    if key_of(APPS, name) not in fleet.items(APPS) and key_of(CLONES, name) in fleet.items(CLONES) and not args.since:
        return _of_clone(
            fleet,
            AppStatus(
                app=name,
                release=0,
                state="",
                units=0,
                healthy=0,
                detail="",
                services=[],
                instances=[],
                releases=[],
                token="",
            ),
        )

    def progress() -> tuple[AppRecord, list[ServiceRow], str]:
        record = find_app(fleet, name)
        services = service_rows(fleet, name, record)
        return record, services, hashlib.sha256(msgspec.json.encode([record, services])).hexdigest()[:16]

    if args.since:
        try:
            await fleet.until(lambda: progress()[2] != args.since or None, min(args.within, WAIT_S_MAX), str)
        except ReplicaError:
            pass  # nothing has changed
    record, services, token = progress()
    stored = fleet.stored_units()
    states = unit_states(fleet)
    own = [row for row in services if row.unit not in stored or states.owner(row.unit) == name]
    units = [unit for row in own for unit in stored.all_instances(row.unit) or [row.unit] if unit in stored]
    runs = [] if args.since else one_offs(fleet, name, (row.unit for row in own))
    instances = await rows_in_turns(call, (unit for unit in units + runs if not names.parse(unit).is_template))
    row, history = _summary(fleet, name, record, services), _releases(name, record)
    status = AppStatus(
        app=name,
        release=row.release,
        state=row.state,
        units=row.units,
        healthy=row.healthy,
        detail=row.detail,
        services=services,
        instances=instances,
        releases=history,
        token=token,
        last_seen_s=row.last_seen_s,
    )
    status.clone_of, status.expires = row.clone_of, row.expires
    if (record.releases[-1].failure or record.releases[-1].relapse) and record.current and not row.clone_of:
        status.way_back = "{}: '{}'".format(*way_back.advice(name, record, call.wall()))
    status.maintenance = record.window
    if record.window is not None:
        still_open = open_entrances(contents(fleet, name, record.current))
        status.maintenance_advice = maintenance.advice(name, record, call.wall(), still_open)
        status.maintenance_steps = maintenance.advice_items(name, record, call.wall(), still_open)
    status.schedules = schedules(fleet, filter(is_timer, units))
    if cpus := [one.cpu for one in instances if one.cpu is not None]:
        status.cpu = round(sum(cpus), 4)
    if sizes := [one.memory_bytes for one in instances if one.memory_bytes is not None]:
        status.memory_bytes = sum(sizes)
    if args.sites and not fleet.last_seen_s:
        with suppress(ArgosyError):  # the quorum was lost just now
            status.sites = await sites_of(call, units)
    if units:
        status.survival = await of_units(call, units, checks_capacity=not args.since)
    return status


def list_releases(call: Call, args: AppArguments) -> list[ReleaseRow]:
    """The releases of an application, the newest last."""
    return _releases(args.name, find_app(call.fleet, args.name))


async def keep_releases(call: Call, args: KeepArguments) -> None:
    """Set how many releases an application keeps, and forget the others."""
    if not KEEP_MIN <= args.releases <= KEEP_MAX:
        raise BadRequest(f"--keep: an application keeps from {KEEP_MIN} to {KEEP_MAX} releases")
    await _change_record(call, args.name, lambda record: trimmed(replace(record, keep=args.releases)))


async def set_order(call: Call, args: OrderArguments) -> None:
    """Set whether an application's services with an HTTP route start first. Nothing is restarted."""
    await _change_record(call, args.name, lambda record: replace(record, starts_first=args.starts_first))


async def _change_record(call: Call, name: str, change: Callable[[AppRecord], AppRecord]) -> None:
    """Change a setting in the record of an application that is not being deployed."""
    fleet = call.fleet
    key = key_of(APPS, name)
    for _ in range(EDIT_TRIES):
        await catch_up(call, name)
        record = find_app(fleet, name)
        if record.deployment is not None:
            raise Failed(f"{name} is being changed; 'argosy app status {name}' shows the progress")
        if (after := change(record)) == record:
            return
        steps = [commands.put(key, after.dump())]
        steps += [commands.delete(release_key(name, number)) for number in sorted(record.kept - after.kept)]
        if revision := await call.transaction([commands.modified_at(key, fleet.items(APPS)[key].mod)], steps):
            await fleet.catch_up(APPS, revision)
            return
    raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")


async def show_failure_log(call: Call, args: AppArguments) -> list[LogStream]:
    """The last lines of the run that has failed the newest release; its unit may be destroyed."""
    newest = find_app(call.fleet, args.name).releases[-1]
    states = unit_states(call.fleet)
    unit = newest.culprit
    if not unit or (unit in states.stored and states.owner(unit) != args.name):
        return []
    return await read_failure_log(call, args.name, newest, LOG_LINES)


def _releases(name: str, record: AppRecord) -> list[ReleaseRow]:
    def state(one: Release) -> str:
        if not one.ended:
            return "rolling-back" if one.failure else "deploying"
        return "failed" if one.failure else "current" if one.number == record.current else "superseded"

    return [
        ReleaseRow(
            release=one.number,
            state=state(one),
            who=one.who,
            began=one.began,
            ended=one.ended or None,
            changes=one.changes,
            restores=one.restores or None,
            reason=one.failure,
            culprit=one.culprit,
            backup=one.backup,
            undoes=one.undoes or None,
            warning=_warning(name, one),
            relapse=one.relapse,
            interrupted=one.interrupted,
            rehearsal=one.rehearsal or None,
            cause=one.cause,
            is_partly_undone=one.is_partly_undone,
            converts=one.conversion.path if one.conversion is not None else "",
            not_listening=one.not_listening,
            commit=one.commit,
            summary=one.summary,
            cut_starts=one.cut_starts,
            hung=one.hung,
            retried=one.retried,
            due_jobs=one.due_jobs,
            service_names=one.service_names,
        )
        for one in record.releases
    ]


def _warning(name: str, release: Release) -> str:
    found = (_about_backup(release), _about_snapshots(release), due_jobs.about_failures(name, release))
    return "; ".join(filter(None, (*found, way_forward.about_detour(release))))


def _about_backup(release: Release) -> str:
    if not release.backup_problem:
        return ""
    if release.backed_up:
        return (
            f"backup {release.backed_up[:8]} from before release {release.number} is unsafe ({release.backup_problem})"
        )
    return f"release {release.number} has gone on without a backup of its local volumes: {release.backup_problem}"


def _about_snapshots(release: Release) -> str:
    if release.before is None or not release.before.problem:
        return ""
    outcome = "has snapshots, but" if release.before.copies else "has no snapshots, because"
    return f"'app rollback --data' cannot undo release {release.number}: it {outcome} {release.before.problem}"


def _summary(fleet: FleetMirror, name: str, record: AppRecord, services: list[ServiceRow]) -> AppRow:
    units = sum(row.units for row in services)
    healthy = sum(row.healthy for row in services)
    newest = record.releases[-1]
    deployment = record.deployment
    detail = f"release {newest.number} failed: {newest.failure}" if newest.failure else ""
    if fleet.is_outdated:
        state = "unknown"
        detail = "the cluster has no leader"
    elif (group := takeover_of(fleet, name)) is not None:
        state = "stopped" if group.is_held else "degraded"
        detail = f"takeover: {group.detail or group.stage}"
    elif deployment is not None:
        state = {Phase.RETURNING: "rolling-back", Phase.REMOVING: "removing"}.get(deployment.phase, "deploying")
        detail = f"release {newest.number}" if state == "deploying" else detail
        if release_backups.is_awaited(record, newest.number):
            detail += " waits for its backup"
    elif not record.current:
        state = "failed"
    elif ailing := [row for row in services if row.healthy < row.units or row.state == "missing"]:
        is_stopped = all(row.state in ("stopped", "completed", "idle") for row in services)
        state = "stopped" if is_stopped else "degraded"
        detail = ", ".join(f"{r.unit}: {r.state}" for r in ailing[:3])
        if newest.relapse and not is_stopped:
            event = "was rolled back" if newest.failure else "went live"
            detail += f"; it has been failing since release {newest.number} {event}"
    elif is_site_down(record):
        state = "degraded"
        detail = newest.relapse
    else:
        state = "running" if record.window is None else "maintenance"
    if record.window is not None and state != "maintenance":
        detail = "; ".join(filter(None, ("in maintenance", detail)))
    return _of_clone(fleet, AppRow(name, record.current, state, units, healthy, detail, last_seen_s=fleet.last_seen_s))


def _of_clone[Row: AppRow](fleet: FleetMirror, row: Row) -> Row:
    """The row with what the record of a clone adds, if the application is one."""
    if (clone := fleet.find(CloneRecord, CLONES, row.app)) is not None:
        row.clone_of, row.expires = clone.source, clone.expires
        row.detail = "; ".join(filter(None, (clone.summary(fleet.wall()), row.detail)))
        if clone.phase is not ClonePhase.READY:
            row.state = "removed" if clone.phase is ClonePhase.ENDED else clone.phase.value
    return row


# -- restarting and removing -------------------------------------------------------------------------


async def restart(call: Call, args: RestartAllArguments) -> list[UnitRow]:
    """Restart the services that are started, in the order of a release; jobs are not run again."""
    everything = RestartArguments(
        args.name, args.within, args.no_block, awaits_starts=args.awaits_starts, sent_s_ago=args.sent_s_ago
    )
    return await restart_services(call, everything)


async def restart_services(call: Call, args: RestartArguments) -> list[UnitRow]:
    """The same for some services."""
    fleet = call.fleet
    name = args.name
    await catch_up(call, name)
    record = find_app(fleet, name)
    if not args.sent_s_ago:
        admit(call, Request(Kind.RESTART, (name,)))
    parts = with_extras(fleet, name, contents(fleet, name, record.current).parts)
    stored = fleet.stored_units()

    def started(chosen: Iterable[str]) -> list[str]:
        seen = unit_states(fleet).seen(name, (unit for unit in chosen if not parts[unit].is_job and not is_timer(unit)))
        return stored.launched([unit for one in seen.values() if not one.is_foreign for unit in one.runs])

    named = {service: started(parts_of(fleet, name, parts, service)) for service in args.services}
    if idle := [service for service, found in named.items() if not found]:
        raise Failed(f"{idle[0]} is a job, or is stopped, so nothing was restarted; see 'argosy app status {name}'")
    units = sorted({unit for found in named.values() for unit in found}) or started(parts)
    if not units:
        raise Failed(f"no service of {name} is started; 'argosy app start {name}' starts them")
    services = _restart_order(fleet, name, parts, {part: started([part]) for part in parts}, units)
    # A global service that runs on no machine would hold up the others.
    unordered = [unit for unit in units if not (services and fleet.states_of(unit))]
    everywhere = [unit for unit in unordered if (spec := stored.spec(unit)) is not None and spec.is_global]
    if everywhere and args.sent_s_ago:
        require_effect(fleet, everywhere, Desired.LAUNCHED, await catch_up_since(call, args.sent_s_ago))
    elif everywhere:
        revision = await change_units(
            call, everywhere, lambda known, left: want(fleet, known, left, Desired.LAUNCHED, True)
        )
        await fleet.catch_up(UNITS, revision)
    if others := [unit for unit in units if unit not in everywhere]:
        change = ChangeArguments(
            others, args.within, args.no_block, awaits_starts=args.awaits_starts, sent_s_ago=args.sent_s_ago
        )
        await restart_rolling(call, change, OfApplication(name, args.stop_first, services))
    return rows(fleet, units)


def _restart_order(
    fleet: FleetMirror, name: str, parts: Mapping[str, Part], started: Mapping[str, list[str]], chosen: list[str]
) -> dict[str, Service]:
    """Return the order of the started parts; nothing if the chosen units need none, or if a leader may not know it."""
    if len({names.parse(unit).template or unit for unit in chosen}) < 2 or fleet.lacking(ORDERS_RESTARTS):
        return {}
    started = {part: units for part, units in started.items() if units}
    stored = fleet.stored_units()
    specs = {part: spec for part, units in started.items() if (spec := stored.spec(units[0])) is not None}
    return restart_order.services_of(parts, unit_states(fleet).seen(name, parts), started, specs)


async def remove(call: Call, args: RemoveArguments) -> Removed:
    """Destroy an application.  Its volumes and secrets can also be deleted later, by the same command."""
    fleet = call.fleet
    name = args.name
    key = key_of(APPS, args.name)
    deletes = args.volumes or args.secrets
    if call.keeps_rights and args.volumes:
        raise Forbidden("only administrators can delete volumes")
    is_gone = False
    ended = dict[str, str]()
    chosen: list[str] = []
    leftovers: Leftovers | None = None
    revision = 0
    for _ in range(EDIT_TRIES):
        await catch_up(call, name)
        request = Request(Kind.REMOVAL, (name,))
        admit(call, request)
        if is_gone := deletes and key not in fleet.items(APPS):
            if call.keeps_rights:
                raise Forbidden("only administrators can delete the secrets of an application that is already removed")
            break
        record = replace(find_app(fleet, name), deployment=Deployment(Phase.REMOVING))
        guard = commands.modified_at(key, fleet.items(APPS)[key].mod)
        leftovers = Leftovers(call, name, record)
        ended = await _backup_units(call, name)
        steps = [commands.put(key, record.dump()), *(commands.delete(key_of(UNITS, unit)) for unit in ended)]
        earlier = await remembered_of(call, name)
        kept = remembered.at_removal(record, contents(fleet, name, record.current), earlier)
        if volumes_of(fleet, name):
            kept = remembered.with_backups(kept, _backup_schedule(fleet, name, earlier))
        service = fleet.unit(tasks.backup_unit(name))
        kept = remembered.with_repository(kept, backups.repository_in(service.content) if service else "")
        steps += await _remembering(call, name, kept)
        chosen = [f"{choice.kind} {choice.subject}" for choice in kept.choices] if kept and not args.volumes else []
        if kept is not None and kept.backups is not None and not args.volumes:
            chosen.append("the schedule of its backups" if kept.backups.timer else "the repository of its backups")
        if revision := await admit_and_commit(call, request, [guard], steps):
            await fleet.catch_up(APPS, revision)
            break
    else:
        raise Failed(f"{name} is being changed by other commands; nothing was changed, try again")
    if deletes or not args.no_block:
        more = "; nothing else was deleted, repeat the command" if deletes else ""
        why_not = f"the units of {name} are still stopping, and the cluster goes on with it{more}"
        await fleet.until(lambda: key not in fleet.items(APPS) or None, args.within, lambda: why_not)
    own = volumes_of(fleet, name)
    if args.volumes:
        ended |= await _delete_volumes(call, args, own)
    own_secrets = await secrets_of(call, name)
    gone = list(own_secrets) if args.secrets and not call.keeps_rights else []
    forgets = args.volumes and await remembered_of(call, name) is not None
    if forgets:  # Only now, because a volume may have failed to be deleted.
        await call.transaction([commands.absent(key)], [commands.delete(key_of(REMEMBERED, name))])
    if is_gone and not gone and not own and not forgets:
        raise Missing(f"unknown application {name}, and nothing of it is left to delete")
    for secret in gone:
        await secrets.delete(call, SecretArguments(secret))
    if leftovers is not None:
        gone += await leftovers.delete(revision, with_secrets=args.secrets and call.keeps_rights and not own)
    return Removed(
        app=name,
        deleted_volumes=own if args.volumes else [],
        kept_volumes=[] if args.volumes else own,
        deleted_secrets=gone,
        ended_backups={unit: to for unit, to in ended.items() if to},
        remembered=chosen,
        kept_secrets=sorted(set(own_secrets).difference(gone)),
    )


def _backup_schedule(fleet: FleetMirror, name: str, earlier: remembered.Remembered | None) -> BackupSchedule | None:
    """Return how an application is backed up, or was before a removal that no release has followed successfully."""
    service = fleet.unit(tasks.backup_unit(name))
    if service is None:
        record = find_app(fleet, name)
        is_being_removed = record.deployment is not None and record.deployment.phase is Phase.REMOVING
        return earlier.backups if earlier is not None and (is_being_removed or not record.current) else None
    timer = fleet.unit(tasks.backup_timer(name))
    is_scheduled = timer is not None and timer.desired is Desired.LAUNCHED
    return BackupSchedule(service.content, timer.content if timer is not None and is_scheduled else "")


async def _remembering(call: Call, name: str, kept: remembered.Remembered | None) -> list[commands.Operation]:
    """Return the writes that remember an application.

    At the limit, an administrator's removal drops the oldest record. Mere origins go first, and displace nothing else.
    """
    key = key_of(REMEMBERED, name)
    if kept is None or key_of(CLONES, name) in call.fleet.items(CLONES):
        return [commands.delete(key)]
    items = await call.read(lambda store: list(store.range(REMEMBERED, prefix_end(REMEMBERED))))
    others = {other: item.mod for other, item in items if other != key}
    write = commands.put(key, kept.dump())
    if len(others) < REMEMBERED_MAX:
        return [write]
    origins = [other for other, item in items if other != key and remembered.holds_only_origin(item.value)]
    if kept.is_only_origin and (call.keeps_rights or not origins):
        return [commands.delete(key)]
    return [write] if call.keeps_rights else [write, commands.delete(min(origins or others, key=others.__getitem__))]


async def _backup_units(call: Call, name: str) -> dict[str, str]:
    """The units that back an application up or restore it, each with its repository if it is the main one."""
    prefixes = [key_of(UNITS, f"{kind}.{name}.") for kind in ("backup", "restore")]
    keys = await call.read(lambda store: [key for one in prefixes for key, _ in store.range(one, prefix_end(one))])
    units = [unit for key in keys if tasks.is_unit_of(name, unit := name_in(UNITS, key))][:_BACKUP_UNITS_MAX]
    return {unit: _repository(call.fleet, unit) if unit == tasks.backup_unit(name) else "" for unit in units}


async def _delete_volumes(call: Call, args: RemoveArguments, own: list[str]) -> dict[str, str]:
    """Delete the volumes of a removed application, and return the backups that have ended with them.

    A volume that cannot be deleted does not hold up the others. The error then names both kinds.
    """
    fleet = call.fleet
    replicated = [volume for volume in own if is_replicated(fleet, volume)]
    problems = {}
    for volume in own:
        if users := await _users_of(call, volume, volume in replicated):
            problems[volume] = f"volume {volume} was not deleted, because {users[0]} uses it"
    unused = [volume for volume in own if volume not in problems]
    ended = await _end_volume_backups(call, unused, args.within)
    places = [(volume, "") for volume in unused if volume in replicated]
    places += [
        (volume, machine) for volume, machine in all_copies(fleet) if volume in unused and volume not in replicated
    ]
    for volume, machine in places:
        try:
            if machine:
                await volumes.delete_local(call, volume, machine)
            else:
                await volume_storage.delete(call, volume_verbs.VolumeArguments(volume))
        except ArgosyError as error:
            problems[volume] = str(error)
    if not problems:
        with suppress(ReplicaError):  # The cluster goes on with that.
            await _give_up_kept_data(call, places)
            await fleet.until(lambda: not _has_leftovers(fleet, own) or None, min(args.within, _TIDY_S), str)
        return ended
    deleted = [volume for volume in own if volume not in problems]
    lines = [
        f"{args.name} is removed, but these volumes are kept: {', '.join(sorted(problems))}",
        *problems.values(),
        f"deleted volumes: {', '.join(deleted) or 'none'}",
        f"{'its secrets are kept too; ' if args.secrets else ''}repeat the command once that is resolved",
    ]
    raise Failed("\n".join(lines))


async def _give_up_kept_data(call: Call, deleted: list[tuple[str, str]]) -> None:
    """Record that what restores have kept is gone with these copies. The leader would take seconds to notice each."""
    for operation in volume_operations(call.fleet.items):
        if operation.kept_until and (operation.volume, operation.target) in deleted:
            if transaction := await call.read(partial(giving_up, operation_id=operation.id)):
                await call.transaction(*transaction)


def _has_leftovers(fleet: FleetMirror, deleted: list[str]) -> bool:
    """Return whether a machine is yet to delete what a restore has kept of these volumes, which blocks new ones."""
    operations = (one for one in volume_operations(fleet.items) if one.volume in deleted)
    return any(fleet.is_alive(one.target) and (one.kept_until or one.target in one.leftovers) for one in operations)


async def _users_of(call: Call, volume: str, is_in_storage: bool) -> list[str]:
    """Return the existing units that use a volume, apart from its own backup."""
    fleet = call.fleet
    if is_in_storage:
        units = await volume_storage.mounting_units(call, volume)
    else:
        copies = (find_copy(fleet, volume, machine)[1] for name, machine in all_copies(fleet) if name == volume)
        units = [unit for copy in copies for unit in copy.units if fleet.unit(unit) is not None]
    return [unit for unit in units if unit != f"{backups.unit_stem(volume)}.service"]


async def _end_volume_backups(call: Call, deleted: list[str], within: float) -> dict[str, str]:
    """Destroy the units of ``volume backup``, which would fail without their volumes."""
    names_ = (f"{backups.unit_stem(volume)}.{kind}" for volume in deleted for kind in ("timer", "service"))
    found = {unit: _repository(call.fleet, unit) for unit in names_ if call.fleet.unit(unit) is not None}
    if found:
        await destroy(call, ChangeArguments(list(found), within))
    return found


def _repository(fleet: FleetMirror, unit: str) -> str:
    record = fleet.unit(unit)
    return without_password(backups.repository_in(record.content)) if record is not None else ""
