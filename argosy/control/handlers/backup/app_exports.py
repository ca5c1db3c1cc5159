"""The handlers with which the service of a backup reads an application. None of them changes anything.

The service first asks for the *inventory*, and then reads the files, images and secrets that it names. See
``argosy/cli/apps/backups/backup.py`` for its steps.
"""

from __future__ import annotations

from collections.abc import Iterator
from http import HTTPStatus

import msgspec
from msgspec.structs import replace

from actors.blobs.kinds import LAYER
from actors.blobs.pieces import Piece
from actors.images.messages import UNAVAILABLE
from actors.leader.scheduling.inventory import volume_operations
from actors.leader.volumes import storage_ledger
from actors.operator.verbs import blob
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.apps.app import AppArguments
from actors.operator.verbs.backups.app_backup import (
    FileArguments,
    InventoryArguments,
    LayerArguments,
    StoredSecretArguments,
)
from actors.pace import Pace
from actors.replica.messages import TIMED_OUT, ReplicaError
from actors.secret_keys import Decrypt, readable_piece
from argosy_core.rules.apps import way_back
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import AppRecord, Contents
from argosy_core.rules.apps.releases import release_backups
from argosy_core.rules.backups import image_tags, storage
from argosy_core.rules.backups.changes import Changes
from argosy_core.rules.backups.manifest import Image, Inventory
from argosy_core.rules.conflicts import Kind, Request
from argosy_core.rules.files.records import piece_key
from argosy_core.rules.images import names as image_names
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.images.usage import images_in
from argosy_core.rules.records import MACHINES, SECRETS, MachineRecord, key_of, name_in
from argosy_core.rules.unitfile import parser, pins, secrets
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Store, prefix_end
from kernel.errors import Failed, Missing, outcome_of
from kernel.ports.findings import Findings, Question

from ...access import Forbidden
from ...call import Call
from ...changes.admission import admit
from ...fleet_mirror import FleetMirror
from ...state.app_records import catch_up, contents, find_app, unit_states
from ...state.app_services import specs_of, stored_specs
from ...state.host_paths import SEARCH_S
from ...state.secrets import KEYS_S, keys_actor
from ...state.shipped_files import require_stored
from ...state.takeovers import is_being_taken_over, takeover_of
from ...state.volumes import all_copies, known_volumes, refuse_emptied
from . import app_settings, app_tasks, app_trust


async def show_inventory(call: Call, args: InventoryArguments) -> Inventory | None:
    """Return what a backup must hold, or None during a deployment or a takeover, when the data may fit no release.

    The backup before a release gets its answer only while that release waits for it.
    """
    await catch_up(call, args.name)
    record = find_app(call.fleet, args.name)
    is_due = release_backups.is_awaited(record, args.before_release) if args.before_release else not record.deployment
    if not is_due or is_being_taken_over(call.fleet, args.name):
        return None
    saved = await live_inventory(call, args.name)
    settings = app_settings.settings_of(call.fleet, args.name, saved.sync)
    beyond = await app_trust.in_another_cluster(call, args.name, saved, await specs_of(call, saved.contents))
    record = find_app(call.fleet, args.name)
    migration, ways_back = record.failed_migration, _ways_back(record, call.wall())
    return replace(saved, settings=settings, beyond=beyond, failed_migration=migration, ways_back=ways_back)


async def show_changes(call: Call, args: AppArguments) -> Changes:
    """Return the releases and restores of an application, by which a backup judges what it has captured."""
    await catch_up(call, args.name)
    await call.actor.events_taken()
    record = find_app(call.fleet, args.name)
    return Changes(
        releases=[(release.number, release.began) for release in record.releases],
        restores={one.id: one.began for one in volume_operations(call.fleet.items) if one.application == args.name},
        is_restoring=app_tasks.is_restoring(call.fleet, args.name),
        ways_back=_ways_back(record, call.wall()),
    )


def _ways_back(record: AppRecord, now: float) -> list[str]:
    undoable = way_back.alternatives(record, now)
    return [one.backed_up for one in record.releases if one.backed_up and one.number in undoable]


async def live_inventory(call: Call, name: str) -> Inventory:
    """Return all that the live release needs, and raise :class:`Failed` if some of it cannot be read now."""
    fleet = call.fleet
    admit(call, Request(Kind.BACKUP, (name,)))
    if (group := takeover_of(fleet, name)) is not None and not group.has_data:
        raise Failed(f"{name} has not got its data back after the takeover: {group.detail}")
    number = find_app(fleet, name).current
    if not number:
        raise Failed(f"{name} has no live release; 'argosy volume backup' saves single volumes")
    live = contents(fleet, name, number)
    await require_stored(call, live.texts())
    specs = await specs_of(call, live)

    coverage = storage.coverage([*specs, *await stored_specs(call, name)], known_volumes(fleet), call.host.machine)
    _require_live_homes(fleet, coverage.volumes)
    refuse_emptied(fleet, (volume for group in coverage.volumes.values() for volume in group))
    started = {unit for part in live.parts.values() for unit in part.units}
    surely_created = storage.sources(spec for spec in specs if spec.name.full in started)
    volumes_by_machine = await _created(call, coverage.volumes, surely_created)

    files, images, needed_secrets = await _references(call, live, specs)
    pushed = {image_names.pushed_digest(image): image for image in sorted(images) if image_names.pushed_digest(image)}
    pulled = sorted(
        {spec.container.image for spec in specs if spec.container is not None and not spec.container.is_pod}
    )

    ledger, _ = await call.read(storage_ledger.read)
    volumes = [volume for group in volumes_by_machine.values() for volume in group]
    sync = {volume: record.sync for volume in volumes if (record := ledger.active(volume))}
    has_local_volumes = len(sync) < len(volumes)  # Only replicated volumes are saved at the same moment everywhere.
    machines_apart = len(volumes_by_machine) if has_local_volumes else 0
    homes = {volume: machine for machine, group in coverage.volumes.items() for volume in group}
    release = find_app(fleet, name).find_release(number)
    return Inventory(
        release=number,
        contents=live,
        volumes=volumes_by_machine,
        images=await call.read(lambda store: [_image(store, name, digest, image) for digest, image in pushed.items()]),
        files=sorted(files),
        secrets=await call.read(lambda store: _secrets(store, name, needed_secrets)),
        omitted=coverage.omitted,
        notes=list(_notes(fleet, name, live, pulled, machines_apart)),
        sync=sync,
        commit=release.commit if release is not None else None,
        architectures=architectures_of(call, homes),
    )


def _require_live_homes(fleet: FleetMirror, volumes_by_machine: dict[str, list[str]]) -> None:
    """Raise :class:`Failed` if a volume is on a lost machine."""
    for machine, volumes in volumes_by_machine.items():
        if not fleet.is_alive(machine):
            copy = all_copies(fleet)[volumes[0], machine]
            raise Failed(f"the volume {volumes[0]} is on {copy.machine}, which is lost")


async def _references(call: Call, release: Contents, specs: list[UnitSpec]) -> tuple[set[str], set[str], set[str]]:
    """Return the shipped files, the images and the secrets that a release refers to."""
    files: set[str] = set()
    images: set[str] = set()
    secret_names = {secret for spec in specs for secret in parser.secret_names(spec)}
    pace = Pace(call.actor)
    for text in release.texts():
        pinned = pins.of_unit(text)
        files.update(pinned.files)
        secret_names.update(pinned.secrets, pinned.secrets.values())
        images.update(images_in(text))
        await pace.spend(len(text))
    return files, images, secret_names


def architectures_of(call: Call, homes: dict[str, str]) -> dict[str, str]:
    """Return the architecture of each volume's machine."""
    records = {volume: call.fleet.find(MachineRecord, MACHINES, home) for volume, home in homes.items()}
    return {volume: record.architecture for volume, record in records.items() if record is not None}


async def _created(call: Call, volumes_by_machine: dict[str, list[str]], certain: set[str]) -> dict[str, list[str]]:
    """Return the volumes that exist, by their machine's name. A timer's service may not have created its own yet.

    The machines are not asked about the volumes in ``certain``.
    """
    ledger, _ = await call.read(storage_ledger.read)
    exists_in_storage = {
        volume: record.name in ledger.created for volume, record in ledger.volumes.items() if record.is_active
    }
    created = {}
    for machine, volumes in volumes_by_machine.items():
        absent = await _absent_on(call, machine, set(volumes) - certain - exists_in_storage.keys())
        present = [volume for volume in volumes if exists_in_storage.get(volume, volume not in absent)]
        if present:
            created[call.fleet.machine_name(machine)] = present
    return created


async def _absent_on(call: Call, machine: str, volumes: set[str]) -> set[str]:
    """Return the local volumes that a machine does not find. If it cannot search, they are all assumed to exist."""
    if not volumes:
        return set()
    paths = {volume for volume in volumes if volume.startswith("/")}
    search = volume_verbs.SEARCH_HERE(Question(tuple(sorted(volumes - paths)), tuple(sorted(paths)), ()))
    try:
        return volumes - msgspec.convert(await call.on(machine, search, SEARCH_S), Findings).found.keys()
    except UNAVAILABLE:
        return set()


def _image(store: Store, application: str, digest: str, name: str) -> Image:
    """Describe a pushed image for the inventory, with its manifest as the first blob."""
    record = _image_record(store, digest, name)  # Its tag is that of whoever has pushed it last.
    blobs = sorted(record.blobs.items(), key=lambda entry: (entry[0] != digest, entry))
    return image_tags.of_application(application, Image(digest, record.name, record.platform, blobs), name)


def _image_record(store: Store, digest: str, name: str) -> ImageRecord:
    item = store.live.get(key_of(IMAGES, digest))
    if item is None:
        raise Failed(f"the image {image_names.shortened(name)} is not in the cluster; deploy the application again")
    return ImageRecord.load(item.value)


def _secrets(store: Store, application: str, needed: set[str]) -> list[str]:
    """Return the secrets to save: the ``needed`` ones that exist, and all of the application's own."""
    prefix = key_of(SECRETS, scoped(application, ""))
    own = {name_in(SECRETS, key) for key, _ in store.range(prefix, prefix_end(prefix))}
    wanted = needed | {name for name in own if not secrets.is_version(name)}
    return sorted(name for name in wanted if key_of(SECRETS, name) in store.live)


def _notes(fleet: FleetMirror, name: str, live: Contents, images: list[str], machines: int) -> Iterator[str]:
    """Yield what the operator should know about the limits of this backup."""
    pulled = [image_names.shortened(image) for image in images if not image_names.is_reserved(image)]
    if pulled:
        yield f"these images were not pushed, so a restore needs them in a registry or an engine: {', '.join(pulled)}"
    if machines > 1:
        yield f"the volumes are on {machines} machines, and local ones on different machines are of different instants"
    for unit, seen in unit_states(fleet).seen(name, live.parts).items():
        if seen.differs(live.parts[unit]) or seen.replicas != live.parts[unit].replicas:
            yield f"{unit} was changed by hand; the backup has it as it was deployed"


async def read_file(call: Call, args: FileArguments) -> bytes:
    """Return a decrypted piece of a shipped file."""
    item = await call.read(lambda store: store.live.get(piece_key(args.version, args.number)))
    if item is None:
        raise Missing(f"the shipped file {args.version[:80]} is no longer kept")
    return await readable_piece(call.actor, piece_key(args.version, args.number), item.value)


async def read_layer(call: Call, args: LayerArguments) -> Piece:
    """Return a piece of a pushed image from the first machine that delivers it, beginning with this one."""
    record = await call.read(lambda store: _image_record(store, args.image, args.image), linearizable=False)
    cause = "no live machine has it; deploy the application again"
    is_transient = False
    for machine in sorted(filter(call.fleet.is_alive, record.holders), key=lambda holder: holder != call.host.machine):
        try:
            for piece in await call.on(machine, blob.READ_HERE(LAYER.name, [args.position]), LAYER.timeout_s):
                return msgspec.convert(piece, Piece, builtin_types=(bytes,))
        except UNAVAILABLE as error:
            cause = f"{call.fleet.machine_name(machine)}: {error}"
            is_transient = is_transient or outcome_of(error).http == HTTPStatus.SERVICE_UNAVAILABLE
    message = f"the image {record.name} cannot be read: {cause}"
    if is_transient:  # A backup repeats a command that has timed out.
        raise ReplicaError(TIMED_OUT, message)
    raise Failed(message)


async def read_secret(call: Call, args: StoredSecretArguments) -> bytes:
    """Return the value of a secret, but only to a caller who could read this machine's keys as well."""
    require_local(call)
    item = await call.read(lambda store: store.live.get(key_of(SECRETS, args.name)))
    if item is None:
        raise Missing(f"unknown secret {args.name[:250]}")
    values: dict[str, bytes] = await call.ask(keys_actor(call), Decrypt({args.name: item.value}), KEYS_S)
    return values[args.name]


def require_local(call: Call) -> None:
    """Raise :class:`Forbidden` unless the command came through this host's Unix socket."""
    if not call.is_local:
        raise Forbidden("secrets cannot be read back; only backups and restores do that, through a voter's Unix socket")
