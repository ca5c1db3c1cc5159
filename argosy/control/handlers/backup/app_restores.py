"""The handlers of the commands with which the service of ``app restore`` takes its steps.

``argosy/cli/apps/backups/restore.py`` numbers the steps, and says what a crash after each leaves behind. Every handler
can be repeated, because the service sends a command again if its answer is lost. All that outlasts the service is in
the store: the *request* (a :class:`RestoreRecord`), the operations on the volumes, and the release.
"""

from __future__ import annotations

import hmac
import shlex

import msgspec
from msgspec.structs import replace

from actors.leader.scheduling import inventory
from actors.operator.command import Command
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.backups.app_backup import (
    CheckArguments,
    Checked,
    EndArguments,
    Fetch,
    FetchArguments,
    ImageArguments,
    ReleaseArguments,
    StoredSecretArguments,
    SwitchArguments,
)
from actors.operator.verbs.image import STOCK_HERE, Stock
from actors.operator.verbs.volume import VolumeArguments
from actors.pace import batches
from actors.replica.messages import OVERLOADED, ReplicaError
from actors.secret_keys import Encrypt
from argosy_core.rules.apps.data import partial_restores
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data_jobs import restore_unit
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, RELEASES, AppRecord, Contents, release_key
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.backups import storage
from argosy_core.rules.backups.manifest import Inventory
from argosy_core.rules.backups.tasks import RESUME_S
from argosy_core.rules.container.kept import is_kept
from argosy_core.rules.files.records import SECRET_VERSIONS, Offer
from argosy_core.rules.images import names as image_names
from argosy_core.rules.records import (
    SECRETS,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    StorageChoice,
    VolumeCopy,
    VolumeOperation,
    VolumePhase,
    key_of,
)
from argosy_core.rules.troubles.failover import architectures
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import operations
from argosy_core.rules.volumes.usage import Volumes
from argosy_core.store import commands
from kernel.errors import ArgosyError, Failed, Missing

from ...call import Call
from ...changes.edits import change_units, want
from ...changes.image_pins import find_pushed
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...hold import is_being_rebuilt
from ...state.app_records import catch_up, find_app, unchanged, unit_states
from ...state.app_records import contents as contents_of
from ...state.app_services import specs_of, stored_specs, stored_units
from ...state.secrets import KEYS_S, keys_actor
from ...state.volumes import known_volumes
from ..app.app_maintenance import window_for_restore
from ..deployment import app_contents, app_exposure, app_releases
from ..security.secret_repairs import is_substitute
from ..security.secrets import check_value
from ..volume import volume_operations
from . import app_settings, app_trust
from .app_exports import architectures_of, read_secret

#: Seconds to fetch an image; well below :data:`RESUME_S`, because the service gives no sign of life meanwhile.
FETCH_S = 600.0
#: The seconds before the end of that time at which a machine reports that its pull is still making progress.
_REPORT_S = 30.0
#: The seconds for which downloads are watched when they begin, in which a registry refuses an image that it lacks.
_BEGIN_S = 2.0
#: The operations that one transaction lets proceed.
_SWITCH_BATCH = 100
#: The codes of the errors of a secret that does not exist, or cannot be decrypted.
_ABSENT = (Missing.code, "missing_key", "damaged_secret")


async def _request(call: Call, name: str) -> tuple[RestoreRecord, commands.Compare]:
    """Return the request for an application's restore, and a guard that holds while the request is unchanged."""
    await catch_up(call, name)
    key = key_of(RESTORES, name)
    item = await call.read(lambda store: store.live.get(key))
    if item is None:
        advice = f"check 'argosy app status {name}' before you begin another with 'argosy app restore {name}'"
        raise Missing(f"the restore of {name} is over, and may have replaced data; {advice}")
    return RestoreRecord.load(item.value), commands.modified_at(key, item.mod)


async def _commit(call: Call, name: str, guards: list[commands.Compare], writes: list[commands.Operation]) -> None:
    """Commit a transaction. If a guard fails, raise an error on which the service repeats its command."""
    if not await call.transaction(guards, writes):
        raise ReplicaError(OVERLOADED, f"the restore of {name} is being changed right now; try again")


def _put(name: str, request: RestoreRecord) -> commands.Operation:
    """Return the write that stores a changed request."""
    return commands.put(key_of(RESTORES, name), request.dump())


async def renew(call: Call, args: AppArguments) -> tuple[RestoreRecord, int]:
    """Record a sign of life. Return the request and the number of its release, which is 0 until that has begun.

    A restore that has been silent for too long is refused, since it would replace data that was written meanwhile.
    """
    name = args.name
    try:
        request, guard = await _request(call, name)
    except Missing:
        finished = _finished_restore(call.fleet, name)
        if finished is None:
            raise
        return finished
    release = _own_release(call.fleet, name, request)
    if not release and call.wall() - request.seen > RESUME_S:
        raise Failed(f"the restore was interrupted for more than {RESUME_S / 60:g} minutes, so it is not resumed")
    await _commit(call, name, [guard], [_put(name, replace(request, seen=round(call.wall(), 3)))])
    return request, release


def _finished_restore(fleet: FleetMirror, name: str) -> tuple[RestoreRecord, int] | None:
    """Return the answer of :func:`renew` after step 8, or None if this restore has left no release.

    A release that was stored before the service was launched belongs to an earlier restore.
    """
    record = fleet.find(AppRecord, APPS, name)
    launch = fleet.items(UNITS).get(key_of(UNITS, restore_unit(name)))
    if record is None or launch is None:
        return None
    newest = record.releases[-1]
    contents = fleet.items(RELEASES).get(release_key(name, newest.number))
    if not newest.backup or contents is None or contents.create < launch.mod:
        return None
    request = RestoreRecord(backup=newest.backup, who=newest.who, after_release=newest.number - 1, seen=newest.began)
    return request, newest.number


def _own_release(fleet: FleetMirror, name: str, request: RestoreRecord) -> int:
    """Return the release that this restore has begun, or 0. Raise :class:`Failed` if somebody else has begun one."""
    record = fleet.find(AppRecord, APPS, name)
    if record is None:
        return 0
    newest = record.releases[-1]
    if newest.number <= request.after_release:
        return 0
    if newest.backup != request.backup:
        raise Failed(f"{newest.who} has deployed release {newest.number} since the restore began")
    return newest.number


async def put_secret(call: Call, args: StoredSecretArguments) -> bool:
    """Store a secret unless the cluster has a usable one of that name. Return whether it now has this value."""
    name = args.name
    key = key_of(SECRETS, name)
    item = await call.read(lambda store: store.live.get(key))
    writes = []
    if secrets.is_version(name):  # A recent offer keeps a version that no release uses yet from being removed.
        writes.append(commands.put(key_of(SECRET_VERSIONS, name), Offer(round(call.wall(), 3)).dump()))
    present_value = await _usable_secret(call, args)
    if present_value is None:
        await check_value(call, secrets.secret_of(name), args.value)
        encrypted = await call.ask(keys_actor(call), Encrypt(name, args.value), KEYS_S)
        writes.append(commands.put(key, encrypted))
    if not await call.transaction([commands.modified_at(key, item.mod if item is not None else 0)], writes):
        raise Failed(f"the secret {name} is being changed right now")
    return present_value is None or hmac.compare_digest(present_value, args.value)


async def _usable_secret(call: Call, args: StoredSecretArguments) -> bytes | None:
    """Return a secret's value, or None if it is missing, cannot be decrypted, or only stands in for a lost one."""
    value = None
    try:
        value = await read_secret(call, args)
    except ArgosyError as error:
        if error.code not in _ABSENT:
            raise
    offer = await call.read(lambda store: store.live.get(key_of(SECRET_VERSIONS, args.name)))
    return None if is_substitute(offer) else value


async def image_tag(call: Call, args: ImageArguments) -> str:
    """Return the tag for a backup's image: its former tag, unless another image has that now."""
    tagged = await call.read(lambda store: find_pushed(store, args.tag))
    if tagged is None or tagged[0] == args.digest:
        return args.tag
    return f"{image_names.split(args.tag)[0]}:restored-{args.digest.removeprefix('sha256:')[:12]}"


async def check(call: Call, args: CheckArguments) -> Checked:
    """Choose the machines for a backup's volumes, and raise any error that would prevent its release.

    This changes nothing. The service calls it in step 2, and again in step 5 before it stops the application.
    """
    fleet = call.fleet
    name = args.name
    saved = args.inventory
    request, _ = await _request(call, name)
    present_specs = await stored_specs(call, name) if key_of(APPS, name) in fleet.items(APPS) else []
    contents = await _contents_to_start(call, name, request, saved.contents)
    saved_specs = await specs_of(call, contents)
    all_specs = [*saved_specs, *present_specs]

    if not request.trust:
        await _require_confined(call, name, saved, contents, all_specs)
    used_volumes = {volume for spec in present_specs for volume in spec.volumes}
    known = known_volumes(fleet)
    if not request.overwrite:
        _refuse_foreign_data(name, _volumes_in(saved) - used_volumes, known)
    present_homes = (home for volume in used_volumes for home in known.copies(volume))
    is_intact = bool(present_specs) and all(map(fleet.is_alive, present_homes))
    if saved.omitted and not (is_intact or request.partial or request.data_only):
        raise Failed(f"the backup lacks {'; '.join(saved.omitted[:5])}. Put that data in place, then add --partial")
    if request.machine and not fleet.is_alive(request.machine):
        raise Failed(f"{fleet.machine_name(request.machine)} is lost")

    async with view_of(call) as view:
        homes = storage.homes(view.state, saved_specs, saved.volumes, request.machine)
    restored_homes = storage.with_inner(homes, all_specs)
    untouched = sorted(used_volumes - restored_homes.keys() - storage.path_volumes(present_specs))
    warnings = [f"the volume {volume} is not in the backup, and stays as it is" for volume in untouched]
    future_specs = saved_specs or present_specs
    warnings += architectures.of_restore(future_specs, saved.architectures, architectures_of(call, homes))

    to_replicate = _storage_choices(saved, future_specs) if app_settings.has_storage(fleet) else {}
    is_rebuild = await is_being_rebuilt(call)
    if is_rebuild:  # A volume that was local may not fit into the storage, so it stays local.
        to_replicate = {volume: choice for volume, choice in to_replicate.items() if volume in saved.sync}
    warnings += _about_lost_replication(fleet, saved, to_replicate, known)
    if not request.starts_release:
        return Checked(homes=homes, fetches=[], warnings=warnings, storage=to_replicate)

    _assume_homes(fleet, known, restored_homes | _homes_of_paths(fleet, saved_specs, request))
    protected = await app_exposure.for_restore(call, name, contents, request.old_routes)
    fetches, ingress_warnings = await app_releases.check_restored(call, name, protected.contents, known)
    if request.keep_release:
        warnings += _about_changed_jobs(contents, saved.contents)
    return Checked(
        homes=homes,
        fetches=fetches,
        warnings=warnings + ingress_warnings,
        storage=to_replicate,
        notes=protected.notes,
        is_rebuild=is_rebuild,
    )


async def _contents_to_start(call: Call, name: str, request: RestoreRecord, saved: Contents) -> Contents:
    """Return the release that a restore ends with: the backup's, the live one, or none."""
    if not request.starts_release:
        return Contents()
    if request.keep_release:
        saved = contents_of(call.fleet, name, find_app(call.fleet, name).current)
    return await app_contents.read_restored(call, name, saved)


def _about_changed_jobs(live: Contents, saved: Contents) -> list[str]:
    """Name the jobs that may have migrated the data since the backup. They do not run, as one may be a seed."""
    return [
        f"{job} has changed since the backup, and does not run; if it migrates the data, run "
        f"'{shlex.join(['argosy', 'unit', 'restart', *part.units])}' afterwards"
        for job, part in live.parts.items()
        if part.is_job and part.units and (job not in saved.parts or saved.parts[job].hash != part.hash)
    ]


def _volumes_in(saved: Inventory) -> set[str]:
    """Return the volumes of a backup, whichever machines had them."""
    return {volume for group in saved.volumes.values() for volume in group}


async def _require_confined(call: Call, name: str, saved: Inventory, contents: Contents, specs: list[UnitSpec]) -> None:
    """Raise :class:`Failed` if a backup has privileged units, or names things that are not its application's."""
    unconfined = await app_trust.unconfined_units(call, name, contents)
    foreign = await app_trust.foreign_names(call, name, saved, specs)
    reasons = unconfined + foreign
    if reasons:
        raise Failed(
            f"the backup reaches beyond its application ({'; '.join(reasons)}). An administrator must confirm "
            "this, because any machine that makes backups could forge one. If you deployed it that way, add "
            "--trust"
        )


def _refuse_foreign_data(name: str, unused_volumes: set[str], known: Volumes) -> None:
    """Raise :class:`Failed` if a volume that the application neither uses nor owns has the data of some unit."""
    for volume in sorted(unused_volumes):
        units = [unit for copy in known.copies(volume).values() for unit in copy.units]
        if units and not volume.startswith(scoped(name, "")):
            raise Failed(
                f"the volume {volume} has data of {units[0]}, and {name} does not use it; --overwrite replaces it"
            )


def _about_lost_replication(
    fleet: FleetMirror, saved: Inventory, to_replicate: dict[str, StorageChoice], known: Volumes
) -> list[str]:
    """Return a warning for each volume that was replicated when it was saved, and will be local."""
    volumes = _volumes_in(saved)
    still_replicated = app_settings.replicated_among(fleet, volumes)
    return [
        app_settings.about_local_volume(fleet, volume)
        for volume in sorted(volumes.intersection(saved.sync).difference(still_replicated))
        if volume not in to_replicate or known.copies(volume)  # A volume that exists keeps its kind.
    ]


def _assume_homes(fleet: FleetMirror, known: Volumes, homes: dict[str, str]) -> None:
    """Change ``known``, but not the store, so that it shows where the volumes will be after the restore."""
    for volume, machine in homes.items():
        for former_home in list(known.copies(volume)):
            known.set(volume, former_home, None)
        known.set(volume, machine, VolumeCopy(fleet.machine_name(machine), ()))


def _storage_choices(saved: Inventory, specs: list[UnitSpec]) -> dict[str, StorageChoice]:
    """Return the settings of the volumes that become replicated if they do not exist yet."""
    users = choices.users_of(specs)
    by_volume = {
        volume: choices.for_restored(volume, users, saved.sync.get(volume), volume in saved.settings.shared)
        for group in saved.volumes.values()
        for volume in group
    }
    return {volume: choice for volume, choice in by_volume.items() if choice is not None}


def _homes_of_paths(fleet: FleetMirror, specs: list[UnitSpec], request: RestoreRecord) -> dict[str, str]:
    """Assign the host paths that no live machine has to ``--machine``, where the operator has put them back."""
    known = known_volumes(fleet)
    absent = [volume for volume in storage.path_volumes(specs) if not any(map(fleet.is_alive, known.copies(volume)))]
    if absent and not request.machine:
        raise Failed("its services mount host paths: use --machine to name the machine that has them now")
    return dict.fromkeys(absent, request.machine)


async def fetch(call: Call, args: FetchArguments) -> None:
    """Have machines fetch the images that they lack, and raise :class:`Failed` if one cannot (steps 3 and 5)."""
    requests = {one: request for one in args.fetches if (request := await _request_to_fetch(call, one))}
    answers = await call.on_all(list(requests.values()), FETCH_S if args.waits else _BEGIN_S)
    for (one, (machine, _)), answer in zip(requests.items(), answers, strict=True):
        if one.is_needed and answer and isinstance(answer, str):
            raise Failed(f"{one.unit} on {call.fleet.machine_name(machine)}: {answer}")
    for answer in answers if args.waits else ():
        if isinstance(answer, BaseException):
            raise answer


async def _request_to_fetch(call: Call, wanted: Fetch) -> tuple[str, Command] | None:
    """Return the machine to ask and its command, unless it can start the unit as it is."""
    spec = parser.load_shared(wanted.unit, wanted.content)
    machine = wanted.machine
    if spec.container is not None and image_names.split(spec.container.image)[2]:
        # With Pull=always, a fetch would ask the registry even for a digest that the machine has.
        (stock,) = await call.on_all([(machine, STOCK_HERE([spec.container.image]))])
        if not isinstance(stock, BaseException) and msgspec.convert(stock, Stock).sizes:
            return None
    logins = [secret for secret in parser.secret_names(spec) if secrets.is_login(secret)]
    has_login = await call.read(lambda store: any(key_of(SECRETS, login) in store.live for login in logins))
    records = call.fleet.machines()
    if has_login and machine in records and records[machine].role == "agent":
        # An agent gets logins only with its units, so this machine tries the image instead.
        machine = call.host.machine
        if not records[machine].engine:
            return None
    return machine, deploy_verbs.FETCH_HERE(wanted.unit, wanted.content, has_login, within=FETCH_S - _REPORT_S)


async def stop(call: Call, args: AppArguments) -> list[str]:
    """Stop an application's services, timers and running jobs, and return those that have not ended yet (step 5).

    They are listed in the request before they are stopped, so that :func:`end` can start them again after any crash.
    """
    fleet = call.fleet
    name = args.name
    request, guard = await _request(call, name)
    units = stored_units(fleet, name) if key_of(APPS, name) in fleet.items(APPS) else []
    active = [unit for unit in units if not _is_completed(fleet, name, unit)]
    launched = fleet.stored_units().launched(active)
    if launched:
        stopped = tuple(sorted({*request.stopped, *launched}))
        await _commit(call, name, [guard], [_put(name, replace(request, stopped=stopped))])
        await _want(call, launched, Desired.LOADED)
    return [unit for unit in active if any(state.is_any_run_busy for state in fleet.states_of(unit).values())]


def _is_completed(fleet: FleetMirror, name: str, unit: str) -> bool:
    """Return whether a unit is a job that has succeeded. Stopping and starting it would run it again."""
    spec = fleet.stored_units().spec(unit)
    return spec is not None and spec.type == "oneshot" and unit_states(fleet).seen(name, [unit])[unit].is_up(unit)


async def _want(call: Call, units: list[str], desired: Desired) -> None:
    """Set the desired state of units, and wait until this host's mirror shows it."""
    revision = await change_units(call, units, lambda known, left: want(call.fleet, known, left, desired))
    await call.fleet.catch_up(UNITS, revision)


async def save(call: Call, args: SwitchArguments) -> None:
    """Let operations that have read their backups go on to save the present data (step 5 with ``--in-place``)."""
    keys = [key_of(VOLUME_OPERATIONS, operation_id) for operation_id in args.operations]
    items = await call.read(lambda store: {key: store.live[key] for key in keys if key in store.live})
    for key, item in items.items():
        operation = VolumeOperation.load(item.value)
        if operation.phase is VolumePhase.CHECKING and operation.is_staged:
            write = commands.put(key, replace(operation, is_staged=False).dump())
            await _commit(call, args.name, [commands.modified_at(key, item.mod)], [write])


async def switch(call: Call, args: SwitchArguments) -> None:
    """Let the held operations replace the data, provided that all of them are still ready (step 6).

    The same transaction empties the request's list of stopped units, so that :func:`end` never starts them on partly
    restored data. Only changes beyond the first ``_SWITCH_BATCH`` follow in further transactions.
    """
    request, request_guard = await _request(call, args.name)
    operation_changes = _let_proceed(call.fleet, args.operations)
    window_changes = await window_for_restore(call, args.name, request.window)
    emptying = tuple(args.operations) if request.in_place else ()
    request_change = (
        request_guard,
        _put(args.name, replace(request, stopped=(), has_switched=True, awaits_volumes=True, emptying=emptying)),
    )
    changes = [request_change, *window_changes, *operation_changes]
    for batch in batches(changes, lambda _: 0, _SWITCH_BATCH, 1):
        await _commit(call, args.name, [guard for guard, _ in batch], [write for _, write in batch])
    await _discard_containers(call, args.name)


async def _discard_containers(call: Call, name: str) -> None:
    """Have the machines remove an application's stopped containers, whose files may be newer than the restored data.

    A machine that does not answer fails no restore. The users of the restored volumes are placed anew in any case.
    """
    fleet = call.fleet
    known = fleet.stored_units()
    units = stored_units(fleet, name) if key_of(APPS, name) in fleet.items(APPS) else []
    requests = [
        (machine, unit_verbs.DISCARD_CONTAINER_HERE(unit))
        for unit in units
        if (spec := known.spec(unit)) is not None and is_kept(spec)
        for machine in fleet.states_of(unit)
    ]
    if requests:
        await call.on_all(requests)


def _let_proceed(fleet: FleetMirror, operation_ids: list[str]) -> list[tuple[commands.Compare, commands.Operation]]:
    """Return a guarded write that ends the hold of each operation. Raise an error if any of them is not ready."""
    changes = []
    for operation_id in operation_ids:
        key = key_of(VOLUME_OPERATIONS, operation_id)
        item = fleet.items(VOLUME_OPERATIONS).get(key)
        if item is None:
            raise Missing("the restore of a volume is no longer known")
        operation = VolumeOperation.load(item.value)
        if not operation.is_held:  # The command is being repeated.
            continue
        is_ready = operations.is_waiting(operation) and operation.phase is VolumePhase.COPYING
        if operation.canceled or not is_ready or not fleet.is_alive(operation.target):
            raise Failed(f"the volume {operation.volume} is no longer ready on {operation.target_name}")
        changes.append((commands.modified_at(key, item.mod), commands.put(key, operations.proceed(operation).dump())))
    return changes


async def release(call: Call, args: ReleaseArguments) -> int:
    """Begin the restore's release, unless it has begun already, and return its number (step 7)."""
    request, _ = await _request(call, args.name)
    number = _own_release(call.fleet, args.name, request)
    if number:
        return number
    contents = await _contents_to_start(call, args.name, request, args.contents)
    await _record_homes_of_paths(call, contents, request)
    protected = await app_exposure.for_restore(call, args.name, contents, request.old_routes)
    plan = await app_releases.begin_restored(call, args.name, protected.contents, request, args.commit)
    return plan.release


async def _record_homes_of_paths(call: Call, contents: Contents, request: RestoreRecord) -> None:
    """Store the result of :func:`_homes_of_paths`, so that the units do not wait for a lost machine."""
    fleet = call.fleet
    known = known_volumes(fleet)
    specs = await specs_of(call, contents)
    for volume, machine in _homes_of_paths(fleet, specs, request).items():
        copy = VolumeCopy(fleet.machine_name(machine), ())
        writes = [commands.delete(key_of(VOLUMES, lost, volume)) for lost in known.copies(volume) if lost != machine]
        writes.append(commands.put(key_of(VOLUMES, machine, volume), copy.dump()))
        revision = await call.transaction([], writes)
        await fleet.catch_up(VOLUMES, revision)


def _restores_of(fleet: FleetMirror, name: str) -> list[VolumeOperation]:
    return [operation for operation in inventory.volume_operations(fleet.items) if operation.application == name]


def _marking(
    fleet: FleetMirror, name: str, request: RestoreRecord, may_resume: bool
) -> tuple[list[commands.Compare], list[commands.Operation]]:
    """Return the guards and writes that set or clear ``half_restored``, which keeps mixed data from being used.

    If a volume is still being switched, they hold only while it is, so that the leader has the last word.
    """
    record = fleet.find(AppRecord, APPS, name)
    if record is None or not request.has_switched or record.releases[-1].number != request.after_release:
        return [], []
    restores = _restores_of(fleet, name)
    mark = partial_restores.mark_after(record, restores, not (request.starts_release and may_resume))
    unfinished = partial_restores.being_switched(restores)[-1:]
    guards = [unchanged(fleet, VOLUME_OPERATIONS, operation.id) for operation in unfinished]
    if mark == record.half_restored:
        return guards, []
    write = commands.put(key_of(APPS, name), replace(record, half_restored=mark).dump())
    return [*guards, unchanged(fleet, APPS, name)], [write]


async def end(call: Call, args: EndArguments) -> list[str]:
    """Cancel the held operations, and start the units that the request lists as stopped (steps 1 and 8).

    After :func:`switch` there are neither, but the application is marked if its data may be mixed. The request is
    deleted unless ``may_resume`` is set. Return the volumes on which a live machine is still at work.
    """
    fleet = call.fleet
    name = args.name
    key = key_of(RESTORES, name)
    await catch_up(call, name)
    restores = _restores_of(fleet, name)
    for operation in restores:
        if operation.is_held and not operation.canceled and not operation.phase.is_over:
            await volume_operations.cancel(call, VolumeArguments(operation.volume))
    if await call.read(lambda store: key in store.live):
        request, guard = await _request(call, name)
        stopped = [unit for unit in request.stopped if fleet.unit(unit) is not None]
        if stopped:
            await _want(call, stopped, Desired.LAUNCHED)
        guards, writes = _marking(fleet, name, request, args.may_resume)
        ended = replace(request, stopped=(), awaits_volumes=False)
        writes.append(_put(name, ended) if args.may_resume else commands.delete(key))
        await _commit(call, name, [guard, *guards], writes)
    busy = (
        operation for operation in restores if not operation.phase.is_over or operation.target in operation.leftovers
    )
    return [operation.volume for operation in busy if fleet.is_alive(operation.target)]
