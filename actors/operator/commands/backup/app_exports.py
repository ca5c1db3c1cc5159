"""The commands with which the service of a backup reads an application."""

from __future__ import annotations

from collections.abc import Iterator
from http import HTTPStatus

import msgspec
from msgspec.structs import replace

from brain.store import Store, prefix_end
from fleet.apps.backups import image_tags, storage
from fleet.apps.backups.manifest import Image, Inventory
from fleet.apps.project import scoped
from fleet.apps.records import Contents
from fleet.conflicts import Kind, Request
from fleet.files.records import piece_key
from fleet.images import names as image_names
from fleet.images.records import IMAGES, ImageRecord
from fleet.images.usage import images_in
from fleet.records import MACHINES, SECRETS, MachineRecord, key_of, name_in
from fleet.storage.volumes import REPLICATED, ReplicatedVolume
from fleet.unitfile import parser, pins, secrets
from fleet.unitfile.spec import UnitSpec
from fleet.volumes.usage import Volumes
from kernel.errors import Failed, Missing, outcome_of
from kernel.findings import Findings, Question

from ....blobs.kinds import LAYER
from ....blobs.pieces import Piece
from ....images.messages import UNAVAILABLE
from ....leader import storage_ledger
from ....pace import Pace
from ....replica.messages import TIMED_OUT, ReplicaError
from ....secret_keys import Decrypt, readable_piece
from ...access import Forbidden
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...verbs import blob
from ...verbs import volume as volume_verbs
from ...verbs.app import AppArguments
from ...verbs.app_backup import FileArguments, LayerArguments, StoredSecretArguments
from ..admission import admit
from ..app.app_records import catch_up, contents, find_app, unit_states, with_extras
from ..deployment.app_data import SEARCH_S
from ..deployment.shipped import require_stored
from ..security.secrets import KEYS_S, keys_actor
from ..unit.edits import is_timer
from ..volume.volumes import all_copies
from . import app_settings, app_trust


async def show_inventory(call: Call, args: AppArguments) -> Inventory | None:
    """What a backup must hold; None during a deployment, when the data may fit neither release."""
    await catch_up(call, args.name)
    if find_app(call.fleet, args.name).deployment:
        return None
    saved = await live_inventory(call, args.name)
    settings = app_settings.settings_of(call.fleet, args.name, saved.sync)
    beyond = await app_trust.in_another_cluster(call, args.name, saved, await specs_of(call, saved.contents))
    migration = find_app(call.fleet, args.name).failed_migration
    return replace(saved, settings=settings, beyond=beyond, failed_migration=migration)


async def live_inventory(call: Call, name: str) -> Inventory:
    """What the live release needs; raises :class:`Failed` if some of that cannot be read now."""
    fleet = call.fleet
    admit(call, Request(Kind.BACKUP, (name,)))
    if not (number := find_app(fleet, name).current):
        raise Failed(f"{name} has no live release; 'argosy volume backup' saves single volumes")
    live = contents(fleet, name, number)
    await require_stored(call, live.texts())
    specs = await specs_of(call, live)
    covered = storage.coverage([*specs, *await stored_specs(call, name)], known_volumes(fleet), call.host.machine)
    for machine, volumes in covered.volumes.items():
        if not fleet.is_alive(machine):
            raise Failed(
                f"the volume {volumes[0]} is on {all_copies(fleet)[volumes[0], machine].machine}, which is lost"
            )
    started = {unit for part in live.parts.values() for unit in part.units}
    created = await _created(call, covered.volumes, storage.sources(one for one in specs if one.name.full in started))
    files, images, pace = set[str](), set[str](), Pace(call.actor)
    needed = {secret for spec in specs for secret in parser.secret_names(spec)}
    for text in live.texts():
        pinned = pins.of_unit(text)
        files.update(pinned.files)
        needed.update(pinned.secrets, pinned.secrets.values())
        images.update(images_in(text))
        await pace.spend(len(text))
    pushed = {image_names.pushed_digest(image): image for image in sorted(images) if image_names.pushed_digest(image)}
    pulled = sorted(
        {spec.container.image for spec in specs if spec.container is not None and not spec.container.is_pod}
    )
    ledger, _ = await call.read(storage_ledger.read)
    volumes = [volume for own in created.values() for volume in own]
    sync = {volume: record.sync for volume in volumes if (record := ledger.active(volume))}
    machines_apart = len(created) if len(sync) < len(volumes) else 0  # replicated volumes are of one moment
    release = find_app(fleet, name).find_release(number)
    return Inventory(
        number,
        live,
        created,
        await call.read(lambda store: [_image(store, name, digest, image) for digest, image in pushed.items()]),
        sorted(files),
        await call.read(lambda store: _secrets(store, name, needed)),
        covered.omitted,
        list(_notes(fleet, name, live, pulled, machines_apart)),
        sync,
        commit=release.commit if release is not None else None,
        architectures=architectures_of(call, {volume: home for home, own in covered.volumes.items() for volume in own}),
    )


def architectures_of(call: Call, homes: dict[str, str]) -> dict[str, str]:
    """Return the architecture of each volume's machine."""
    records = {volume: call.fleet.find(MachineRecord, MACHINES, home) for volume, home in homes.items()}
    return {volume: record.architecture for volume, record in records.items() if record is not None}


async def _created(call: Call, volumes: dict[str, list[str]], certain: set[str]) -> dict[str, list[str]]:
    """The volumes by their machine's name, except for those that a timer's service has yet to create."""
    found, (ledger, _) = {}, await call.read(storage_ledger.read)
    replicated = {volume: one.name in ledger.created for volume, one in ledger.volumes.items() if one.is_active}
    for machine, own in volumes.items():
        if absent := set(own) - certain - replicated.keys():
            paths = {volume for volume in absent if volume.startswith("/")}
            search = volume_verbs.SEARCH_HERE(Question(tuple(sorted(absent - paths)), tuple(sorted(paths)), ()))
            try:
                absent -= msgspec.convert(await call.on(machine, search, SEARCH_S), Findings).found.keys()
            except UNAVAILABLE:  # as without an engine; in doubt a volume is backed up
                absent.clear()
        if present := [volume for volume in own if replicated.get(volume, volume not in absent)]:
            found[call.fleet.machine_name(machine)] = present
    return found


async def specs_of(call: Call, release: Contents) -> list[UnitSpec]:
    """The services of a release, with their instances."""
    pace, found = Pace(call.actor), []
    for name, part in release.parts.items():
        for unit in () if is_timer(name) else part.units or [name.replace("@.", "@1.")]:
            found.append(parser.load_shared(unit, part.content))
            await pace.spend(len(part.content))
    return found


def stored_units(fleet: FleetMirror, name: str) -> list[str]:
    """The units of an application as they are stored, which ``unit`` commands may have changed; no templates."""
    parts = contents(fleet, name, find_app(fleet, name).current).parts
    seen = unit_states(fleet).seen(name, with_extras(fleet, name, parts))
    return [unit for one in seen.values() if not one.is_foreign for unit in one.runs]


async def stored_specs(call: Call, name: str) -> list[UnitSpec]:
    """The services among :func:`stored_units`."""
    pace, found = Pace(call.actor), []
    for unit in stored_units(call.fleet, name):
        known = call.fleet.stored_units()
        if unit in known and (spec := known.spec(unit)) is not None:
            found.append(spec)
            await pace.spend(known.size(unit))
    return found


def known_volumes(fleet: FleetMirror) -> Volumes:
    """Which machines have which volumes."""
    known = Volumes()
    for (volume, machine), copy in all_copies(fleet).items():
        known.set(volume, machine, copy)
    for key, item in fleet.items(REPLICATED).items():
        known.set_replicated(name_in(REPLICATED, key), ReplicatedVolume.load(item.value))
    return known


def _image(store: Store, application: str, digest: str, name: str) -> Image:
    record = _image_record(store, digest, name)  # its tag is that of whoever has pushed it last
    blobs = sorted(record.blobs.items(), key=lambda one: (one[0] != digest, one))
    return image_tags.of_application(application, Image(digest, record.name, record.platform, blobs), name)


def _image_record(store: Store, digest: str, name: str) -> ImageRecord:
    if (item := store.live.get(key_of(IMAGES, digest))) is None:
        raise Failed(f"the image {image_names.shortened(name)} is not in the cluster; deploy the application again")
    return ImageRecord.load(item.value)


def _secrets(store: Store, application: str, needed: set[str]) -> list[str]:
    """Those that exist of the needed ones, and all of the application."""
    prefix = key_of(SECRETS, scoped(application, ""))
    own = {name_in(SECRETS, key) for key, _ in store.range(prefix, prefix_end(prefix))}
    wanted = needed | {name for name in own if not secrets.is_version(name)}
    return sorted(name for name in wanted if key_of(SECRETS, name) in store.live)


def _notes(fleet: FleetMirror, name: str, live: Contents, images: list[str], machines: int) -> Iterator[str]:
    if pulled := [image_names.shortened(image) for image in images if not image_names.is_reserved(image)]:
        yield f"these images were not pushed, so a restore needs them in a registry or an engine: {', '.join(pulled)}"
    if machines > 1:
        yield f"the volumes are on {machines} machines, and local ones on different machines are of different instants"
    for unit, seen in unit_states(fleet).seen(name, live.parts).items():
        if seen.differs(live.parts[unit]) or seen.replicas != live.parts[unit].replicas:
            yield f"{unit} was changed by hand; the backup has it as it was deployed"


async def read_file(call: Call, args: FileArguments) -> bytes:
    """A piece of a shipped file."""
    item = await call.read(lambda store: store.live.get(piece_key(args.version, args.number)))
    if item is None:
        raise Missing(f"the shipped file {args.version[:80]} is no longer kept")
    return await readable_piece(call.actor, piece_key(args.version, args.number), item.value)


async def read_layer(call: Call, args: LayerArguments) -> Piece:
    """A piece of a pushed image, from the first of its machines that delivers it."""
    record = await call.read(lambda store: _image_record(store, args.image, args.image), linearizable=False)
    cause = "no live machine has it; deploy the application again"
    may_pass = False
    for machine in sorted(filter(call.fleet.is_alive, record.holders), key=lambda one: one != call.host.machine):
        try:
            for piece in await call.on(machine, blob.READ_HERE(LAYER.name, [args.position]), LAYER.timeout_s):
                return msgspec.convert(piece, Piece, builtin_types=(bytes,))
        except UNAVAILABLE as error:
            cause = f"{call.fleet.machine_name(machine)}: {error}"
            may_pass = may_pass or outcome_of(error).http == HTTPStatus.SERVICE_UNAVAILABLE
    message = f"the image {record.name} cannot be read: {cause}"
    if may_pass:  # A backup repeats a command that has timed out.
        raise ReplicaError(TIMED_OUT, message)
    raise Failed(message)


async def read_secret(call: Call, args: StoredSecretArguments) -> bytes:
    """The value of a secret, for a caller who could read this machine's keys as well."""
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
