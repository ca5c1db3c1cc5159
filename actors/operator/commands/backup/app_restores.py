"""The steps that the service of a restore takes, in this order; each can be repeated."""

from __future__ import annotations

import hmac

from msgspec.structs import replace

from brain import commands
from fleet.apps.backups import storage
from fleet.apps.backups.manifest import Inventory
from fleet.apps.backups.tasks import RESTORES, RESUME_S, RestoreRecord
from fleet.apps.project import scoped
from fleet.apps.records import APPS, AppRecord, Contents
from fleet.files.records import SECRET_VERSIONS, Offer
from fleet.images import names as image_names
from fleet.records import (
    SECRETS,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    StorageChoice,
    VolumeCopy,
    VolumeOperation,
    key_of,
)
from fleet.storage import choices
from fleet.troubles import architectures
from fleet.unitfile import parser, secrets
from fleet.unitfile.spec import UnitSpec
from fleet.volumes import operations
from kernel.errors import ArgosyError, Failed, Missing

from ....leader import inventory
from ....pace import batches
from ....replica.messages import OVERLOADED, ReplicaError
from ....secret_keys import Encrypt
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...hold import is_being_rebuilt
from ...verbs import deploy as deploy_verbs
from ...verbs.app import AppArguments
from ...verbs.app_backup import (
    CheckArguments,
    Checked,
    EndArguments,
    FetchArguments,
    ImageArguments,
    ReleaseArguments,
    StoredSecretArguments,
    SwitchArguments,
)
from ...verbs.volume import VolumeArguments
from ..app.app_maintenance import window_for_restore
from ..app.app_records import catch_up, unit_states
from ..deployment import app_contents, app_exposure, app_releases
from ..image.image_pins import find_pushed
from ..security.secret_repairs import is_substitute
from ..security.secrets import KEYS_S, check_value, keys_actor
from ..unit.edits import change_units, want
from ..volume import volume_operations
from . import app_settings, app_trust
from .app_exports import architectures_of, known_volumes, read_secret, specs_of, stored_specs, stored_units

#: Seconds to fetch an image; well below :data:`RESUME_S`, because the service gives no sign of life meanwhile.
FETCH_S = 600.0
#: The seconds before the end of that time at which a machine reports that its pull is still making progress.
_REPORT_S = 30.0
#: The operations that one transaction lets proceed.
_SWITCH_BATCH = 100
#: The codes of the errors of a secret that does not exist, or cannot be decrypted.
_ABSENT = (Missing.code, "missing_key", "damaged_secret")


async def _request(call: Call, name: str) -> tuple[RestoreRecord, commands.Compare]:
    """The request for an application's restore, and the condition that it has not changed."""
    await catch_up(call, name)
    key = key_of(RESTORES, name)
    if (item := await call.read(lambda store: store.live.get(key))) is None:
        raise Missing(f"the restore of {name} is over; 'argosy app restore {name}' begins another")
    return RestoreRecord.load(item.value), commands.modified_at(key, item.mod)


async def _commit(call: Call, name: str, guards: list[commands.Compare], steps: list[commands.Operation]) -> None:
    if not await call.transaction(guards, steps):
        raise ReplicaError(OVERLOADED, f"the restore of {name} is being changed right now; try again")


def _put(name: str, request: RestoreRecord) -> commands.Operation:
    return commands.put(key_of(RESTORES, name), request.dump())


async def renew(call: Call, args: AppArguments) -> tuple[RestoreRecord, int]:
    """Note a sign of life; returns the request, and the number of its release once that has begun."""
    name = args.name
    request, guard = await _request(call, name)
    release = _own_release(call.fleet, name, request)
    if not release and call.wall() - request.seen > RESUME_S:
        raise Failed(f"the restore was interrupted for more than {RESUME_S / 60:g} minutes, so it is not resumed")
    await _commit(call, name, [guard], [_put(name, replace(request, seen=round(call.wall(), 3)))])
    return request, release


def _own_release(fleet: FleetMirror, name: str, request: RestoreRecord) -> int:
    record = fleet.find(AppRecord, APPS, name)
    if record is None or (newest := record.releases[-1]).number <= request.after_release:
        return 0
    if newest.backup != request.backup:
        raise Failed(f"{newest.who} has deployed release {newest.number} since the restore began")
    return newest.number


async def put_secret(call: Call, args: StoredSecretArguments) -> bool:
    """Store a secret unless the cluster has one of that name; returns whether it has this value now."""
    name, key = args.name, key_of(SECRETS, args.name)
    item = await call.read(lambda store: store.live.get(key))
    offer = [commands.put(key_of(SECRET_VERSIONS, name), Offer(round(call.wall(), 3)).dump())]
    steps, present = offer if secrets.is_version(name) else [], None
    try:
        present = await read_secret(call, args)
    except ArgosyError as error:
        if error.code not in _ABSENT:
            raise
    if is_substitute(await call.read(lambda store: store.live.get(key_of(SECRET_VERSIONS, name)))):
        present = None
    if present is None:
        await check_value(call, secrets.secret_of(name), args.value)
        steps.append(commands.put(key, await call.ask(keys_actor(call), Encrypt(name, args.value), KEYS_S)))
    if not await call.transaction([commands.modified_at(key, item.mod if item is not None else 0)], steps):
        raise Failed(f"the secret {name} is being changed right now")
    return present is None or hmac.compare_digest(present, args.value)


async def image_tag(call: Call, args: ImageArguments) -> str:
    """The tag with which to push an image, so that no other image loses its own."""
    found = await call.read(lambda store: find_pushed(store, args.tag))
    if found is None or found[0] == args.digest:
        return args.tag
    return f"{image_names.split(args.tag)[0]}:restored-{args.digest.removeprefix('sha256:')[:12]}"


async def check(call: Call, args: CheckArguments) -> Checked:
    """Choose the machines for a backup's volumes; raises whatever would prevent its release."""
    fleet, name, saved = call.fleet, args.name, args.inventory
    request, _ = await _request(call, name)
    volumes = {volume for group in saved.volumes.values() for volume in group}
    present = await stored_specs(call, name) if key_of(APPS, name) in fleet.items(APPS) else []
    new = Contents() if request.data_only else await app_contents.read_restored(call, name, saved.contents)
    specs = await specs_of(call, new)
    if not request.trust:
        beyond = await app_trust.unconfined_units(call, name, new)
        if beyond := beyond + await app_trust.foreign_names(call, name, saved, [*specs, *present]):
            raise Failed(
                f"the backup reaches beyond its application ({'; '.join(beyond)}). An administrator must confirm "
                "this, because any machine that makes backups could forge one. If you deployed it that way, add "
                "--trust"
            )
    used, known = {volume for spec in present for volume in spec.volumes}, known_volumes(fleet)
    for volume in sorted(volumes):
        units = [unit for copy in known.copies(volume).values() for unit in copy.units]
        if units and volume not in used and not volume.startswith(scoped(name, "")) and not request.overwrite:
            raise Failed(
                f"the volume {volume} has data of {units[0]}, and {name} does not use it; --overwrite replaces it"
            )
    is_intact = bool(present) and all(fleet.is_alive(home) for volume in used for home in known.copies(volume))
    if saved.omitted and not (is_intact or request.partial or request.data_only):
        raise Failed(f"the backup lacks {'; '.join(saved.omitted[:5])}. Put that data in place, then add --partial")
    if request.machine and not fleet.is_alive(request.machine):
        raise Failed(f"{fleet.machine_name(request.machine)} is lost")
    async with view_of(call) as view:
        homes = storage.homes(view.state, specs, saved.volumes, request.machine)
    restored = storage.with_inner(homes, [*specs, *present])
    kept = sorted(used - restored.keys() - storage.path_volumes(present))
    warnings = [f"the volume {volume} is not in the backup, and stays as it is" for volume in kept]
    warnings += architectures.of_restore(specs or present, saved.architectures, architectures_of(call, homes))
    chosen = _storage_choices(saved, specs or present) if app_settings.has_storage(fleet) else {}
    is_rebuild = await is_being_rebuilt(call)
    if is_rebuild:  # a volume that was local may not fit into the storage, and stays local
        chosen = {volume: choice for volume, choice in chosen.items() if volume in saved.sync}
    replicated = app_settings.replicated_among(fleet, volumes)
    for volume in sorted(volumes.intersection(saved.sync).difference(replicated)):
        if volume not in chosen or known.copies(volume):  # a volume that exists keeps its kind
            warnings.append(app_settings.about_local_volume(fleet, volume))
    if request.data_only:
        return Checked(homes, {}, warnings, chosen)
    for volume, machine in (restored | _homes_of_paths(fleet, specs, request)).items():
        for other in list(known.copies(volume)):
            known.set(volume, other, None)
        known.set(volume, machine, VolumeCopy(fleet.machine_name(machine), ()))
    carried = await app_exposure.for_restore(call, name, new, request.old_routes)
    machines, notes = await app_releases.check_restored(call, name, carried.contents, known)
    machines = {unit: machine for unit, machine in machines.items() if unit in saved.contents.parts}
    return Checked(homes, machines, warnings + notes, chosen, carried.notes, is_rebuild)


def _storage_choices(saved: Inventory, specs: list[UnitSpec]) -> dict[str, StorageChoice]:
    """The settings of the volumes that become replicated if they are new."""
    users = choices.users_of(specs)
    found = {
        volume: choices.for_restored(volume, users, saved.sync.get(volume), volume in saved.settings.shared)
        for group in saved.volumes.values()
        for volume in group
    }
    return {volume: choice for volume, choice in found.items() if choice is not None}


def _homes_of_paths(fleet: FleetMirror, specs: list[UnitSpec], request: RestoreRecord) -> dict[str, str]:
    """The machine on which the operator has put back the paths that no live machine is known to have."""
    known = known_volumes(fleet)
    absent = [one for one in storage.path_volumes(specs) if not any(map(fleet.is_alive, known.copies(one)))]
    if absent and not request.machine:
        raise Failed("its services mount host paths: use --machine to name the machine that has them now")
    return dict.fromkeys(absent, request.machine)


async def fetch(call: Call, args: FetchArguments) -> None:
    """Have a machine fetch a unit's image; raises :class:`Failed` if that cannot be had."""
    logins = list(filter(secrets.is_login, parser.secret_names(parser.load_shared(args.unit, args.content))))
    has_login = await call.read(lambda store: any(key_of(SECRETS, login) in store.live for login in logins))
    machine, records = args.machine, call.fleet.machines()
    if has_login and machine in records and records[machine].role == "agent":  # it gets logins only with its units
        machine = call.host.machine
        if not records[machine].engine:
            return
    request = deploy_verbs.FETCH_HERE(args.unit, args.content, has_login, within=FETCH_S - _REPORT_S)
    if why := await call.on(machine, request, FETCH_S):
        raise Failed(f"{args.unit} on {call.fleet.machine_name(machine)}: {why}")


async def stop(call: Call, args: AppArguments) -> list[str]:
    """Stop an application's services, timers and running jobs; returns those that have not ended yet."""
    fleet, name = call.fleet, args.name
    request, guard = await _request(call, name)
    units = stored_units(fleet, name) if key_of(APPS, name) in fleet.items(APPS) else []
    active = [unit for unit in units if not _is_completed(fleet, name, unit)]
    if launched := fleet.stored_units().launched(active):
        stopped = tuple(sorted({*request.stopped, *launched}))
        await _commit(call, name, [guard], [_put(name, replace(request, stopped=stopped))])
        await _want(call, launched, Desired.LOADED)
    return [unit for unit in active if any(state.is_busy for state in fleet.states_of(unit).values())]


def _is_completed(fleet: FleetMirror, name: str, unit: str) -> bool:
    spec = fleet.stored_units().spec(unit)
    return spec is not None and spec.type == "oneshot" and unit_states(fleet).seen(name, [unit])[unit].is_up(unit)


async def _want(call: Call, units: list[str], desired: Desired) -> None:
    revision = await change_units(call, units, lambda known, left: want(call.fleet, known, left, desired))
    await call.fleet.catch_up(UNITS, revision)


async def switch(call: Call, args: SwitchArguments) -> None:
    """Let the staged data replace the old, if all of it is still there.  The stopped units then stay stopped."""
    request, guard = await _request(call, args.name)
    items, waiting = call.fleet.items(VOLUME_OPERATIONS), []
    for key in (key_of(VOLUME_OPERATIONS, one) for one in args.operations):
        if key not in items:
            raise Missing("the restore of a volume is no longer known")
        operation = VolumeOperation.load(items[key].value)
        if not operation.is_held:
            continue
        if operation.canceled or not operations.is_waiting(operation) or not call.fleet.is_alive(operation.target):
            raise Failed(f"the volume {operation.volume} is no longer ready on {operation.target_name}")
        waiting.append(
            (commands.modified_at(key, items[key].mod), commands.put(key, operations.proceed(operation).dump()))
        )
    window = await window_for_restore(call, args.name, request.window)
    changes = [(guard, _put(args.name, replace(request, stopped=()))), *window, *waiting]
    for batch in batches(changes, lambda _: 0, _SWITCH_BATCH, 1):
        await _commit(call, args.name, [guard for guard, _ in batch], [step for _, step in batch])


async def release(call: Call, args: ReleaseArguments) -> int:
    """Begin the backup's release; returns its number."""
    request, _ = await _request(call, args.name)
    if number := _own_release(call.fleet, args.name, request):
        return number
    new = await app_contents.read_restored(call, args.name, args.contents)
    fleet, known = call.fleet, known_volumes(call.fleet)
    for volume, machine in _homes_of_paths(fleet, await specs_of(call, new), request).items():
        steps = [commands.delete(key_of(VOLUMES, lost, volume)) for lost in known.copies(volume) if lost != machine]
        steps.append(commands.put(key_of(VOLUMES, machine, volume), VolumeCopy(fleet.machine_name(machine), ()).dump()))
        await fleet.catch_up(VOLUMES, await call.transaction([], steps))
    new, _ = await app_exposure.for_restore(call, args.name, new, request.old_routes)
    return (await app_releases.begin_restored(call, args.name, new, request, args.commit)).release


async def end(call: Call, args: EndArguments) -> list[str]:
    """Cancel what has not replaced any data, and start what was stopped for it; returns the volumes that are busy."""
    fleet, name, key = call.fleet, args.name, key_of(RESTORES, args.name)
    await catch_up(call, name)
    own = [one for one in inventory.volume_operations(fleet.items) if one.application == name]
    for operation in own:
        if operation.is_held and not operation.canceled and not operation.phase.is_over:
            await volume_operations.cancel(call, VolumeArguments(operation.volume))
    if await call.read(lambda store: key in store.live):
        request, guard = await _request(call, name)
        if stopped := [unit for unit in request.stopped if fleet.unit(unit) is not None]:
            await _want(call, stopped, Desired.LAUNCHED)
        step = _put(name, replace(request, stopped=())) if args.may_resume else commands.delete(key)
        await _commit(call, name, [guard], [step])
    busy = (one for one in own if not one.phase.is_over or one.target in one.leftovers)
    return [one.volume for one in busy if fleet.is_alive(one.target)]
