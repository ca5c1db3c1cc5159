"""The handlers with which ``argosy cluster rebuild`` makes a new cluster take the place of a lost one.

1. :func:`examine`, :func:`list_snapshots` and :func:`open_backup` read the cluster and the backup, and store nothing.
2. :func:`begin` adopts the recovery key, puts the cluster on hold, and stores the secrets that the restores need.
3. :func:`advance` records each stage that the client reaches. Leaving the first one ends the hold.
4. :func:`copy` stores the lost cluster's records, once the rebuild is confirmed.

A crash leaves the last recorded stage, and perhaps a part of the keys, secrets or records of the next. Every handler
can be repeated, so the operator continues by running the command again.
"""

from __future__ import annotations

from itertools import islice

from msgspec.structs import replace

from actors.backups.repositories import open_repository
from actors.operator.verbs.backups import volume_backup as backup_verbs
from actors.operator.verbs.backups.rebuild import (
    AdvanceArguments,
    BeginArguments,
    CopyArguments,
    ExamineArguments,
    ListArguments,
    OpenArguments,
    SourceArguments,
    Target,
)
from actors.operator.verbs.backups.volume_backup import ReadDumpArguments
from actors.operator.verbs.secret import RecoverArguments
from actors.operator.verbs.traffic.ingress import EnableArguments
from actors.replica.messages import OVERLOADED, ReplicaError
from actors.secret_keys import Decrypt, Encrypt
from actors.storage.access import cluster_of
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups import listing_pages
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.figures.values import SAMPLE_S
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.network.records import CONFIG as NETWORK_CONFIG
from argosy_core.rules.rebuild import contents
from argosy_core.rules.rebuild.capacity import NewMachine
from argosy_core.rules.rebuild.records import REBUILD, RECOVERY_KEY_SAVED, Rebuild, RebuildStage
from argosy_core.rules.records import CURRENT_KEY, SECRETS, UNITS, CurrentKey, MachineRecord, key_of, name_in
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.url_passwords import without_password
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item, Store, prefix_end
from kernel.errors import BadRequest, Failed
from kernel.ports.backups import Repository, Snapshot

from ...call import Call
from ...state.repositories import list_on, sample_on
from ...state.secrets import KEYS_S, keys_actor
from ..security import secrets
from ..traffic import ingress_front
from .app_backups import CHECKED_MAX
from .cluster_backups import checked_address, key_problems

#: Seconds to wait for the first figures of machines that have just joined.
_FIGURES_S = 2 * SAMPLE_S


async def examine(call: Call, args: ExamineArguments) -> Target:
    """Describe this cluster. Raise :class:`Failed` if it is in use, and so cannot take the place of another."""
    fleet = call.fleet
    rebuild, _guard = await _stored_rebuild(call)
    if rebuild is None:
        _require_unused(call)
    deadline = call.actor.now() + _FIGURES_S
    while call.host.ports.meter is not None and call.actor.now() < deadline:
        if all(fleet.figures.machine(machine) is not None for machine in _live_machines(call)):
            break
        await call.actor.sleep(0.5)
    storage = cluster_of(fleet.items(CLUSTER).get(CLUSTER))
    applications = [name_in(APPS, key) for key, item in fleet.items(APPS).items() if AppRecord.load(item.value).current]
    return Target(
        cluster=call.host.cluster,
        rebuild=rebuild,
        machines=[_describe(call, machine, record) for machine, record in _live_machines(call).items()],
        has_network=await call.read(lambda store: NETWORK_CONFIG in store.live),
        storage_room=storage.room if storage is not None and storage.is_ready else None,
        applications=sorted(applications),
        is_key_saved=not await call.read(key_problems),
        time=call.wall(),
        is_storage_changing=storage is not None and not storage.is_ready,
        external_pool=(storage.fsid, storage.pool) if storage is not None and storage.is_external else None,
        floating_problem=await _floating_problem(call, args.floating_addresses),
    )


async def _floating_problem(call: Call, addresses: list[str]) -> str:
    """Return why ``ingress enable`` would refuse these floating addresses, or an empty string."""
    try:
        await ingress_front.floating_of(call, None, IngressConfig(), EnableArguments(floating_addresses=addresses))
    except (BadRequest, Failed) as error:
        return str(error).removeprefix("nothing was changed: ")
    return ""


def _require_unused(call: Call) -> None:
    """Raise :class:`Failed` if the cluster has units other than those of the ingress and the storage."""
    for key in call.fleet.items(UNITS):
        unit = name_in(UNITS, key)
        if unit not in INGRESS_UNITS and unit not in STORAGE_UNITS:
            raise Failed(
                f"this cluster is in use: it has the unit {unit}. A rebuild needs a new cluster, as "
                "'argosy machine add --bootstrap' creates it; check that --context names the new one"
            )


def _live_machines(call: Call) -> dict[str, MachineRecord]:
    """Return the machines that are up, the voters first."""
    live = [(machine, record) for machine, record in call.fleet.machines().items() if call.fleet.is_alive(machine)]
    live.sort(key=lambda entry: (entry[1].role == "agent", entry[1].name))
    return dict(live)


def _describe(call: Call, machine: str, record: MachineRecord) -> NewMachine:
    """Return what the client must know about a machine to decide whether the backups fit."""
    figures = call.fleet.figures.machine(machine)
    disks = figures.disks if figures is not None else ()
    return NewMachine(
        name=record.name,
        is_voter=record.role != "agent",
        free=next((disk.free_bytes for disk in disks if "data" in disk.uses), None),
        free_for_volumes=sum(disk.free_bytes for disk in disks) if disks else None,
        has_engine=record.engine,
        programs=tuple(record.distribution.programs) if record.distribution is not None else None,
        cannot_mount=record.cannot_mount or "",
        metadata=call.fleet.orders(machine).merged(record.metadata),
    )


async def _open_source(call: Call, args: SourceArguments) -> Repository:
    """Open the lost cluster's repository for reading only."""
    await call.fleet.wait_until_ready()
    return backups.read_only(await open_repository(call.actor, checked_address(args.repository), args.credentials))


async def list_snapshots(call: Call, args: SourceArguments) -> list[Snapshot]:
    """Return the snapshots in a repository.  Every machine that may have to restore one must see them."""
    repository = await _open_source(call, args)
    after = args.after if isinstance(args, ListArguments) else None
    if not after:
        await _check_source(call, repository)
    snapshots = await list_on(call, call.host.machine, repository)
    return snapshots if after is None else listing_pages.page_after(snapshots, after)


async def _check_source(call: Call, repository: Repository) -> None:
    """Raise :class:`Failed` unless the machines can open a repository, and see the same one."""
    ids: set[str] = set()
    for machine, record in islice(_live_machines(call).items(), CHECKED_MAX):
        try:
            seen = await sample_on(call, machine, repository)
        except Failed as error:
            remedy = "every machine needs restic, and the repository"
            if not ids:
                remedy = (
                    "check that the repository is reachable at this address, with credentials such as --password-file"
                )
            raise Failed(f"{error}; {remedy}") from None
        if ids and ids.isdisjoint(seen):
            shown = without_password(repository.address)
            raise Failed(f"{record.name} sees another repository at {shown}; a directory must be a network share")
        ids = seen


async def open_backup(call: Call, args: OpenArguments) -> ReadDumpArguments:
    """Begin to read the backup of a cluster."""
    try:
        backups.check_snapshot(args.snapshot)
    except ValueError:
        raise BadRequest("--snapshot: expected 'latest', or the id of a backup of a cluster") from None
    command = backup_verbs.OPEN_DUMP_HERE(await _open_source(call, args), args.snapshot)
    return ReadDumpArguments(call.host.machine, await call.on(call.host.machine, command))


async def begin(call: Call, args: BeginArguments) -> None:
    """Put this cluster on hold, and store what it needs to read backups and to pull images."""
    stored, guard = await _stored_rebuild(call)
    if args.rebuild.source == call.host.cluster:
        raise Failed("this cluster has made that backup itself; check that --context names the new cluster")
    if stored is None:
        _require_unused(call)
    elif stored.source != args.rebuild.source:
        raise Failed(f"this cluster is a copy of the cluster {stored.source[:8]}; rebuild another one on new machines")
    elif stored.stage is not RebuildStage.HELD:
        return
    await _adopt_keys(call, args.keys)
    await _commit(call, [guard], [commands.put(REBUILD, replace(args.rebuild, stage=RebuildStage.HELD).dump())])
    for name, value in args.secrets.items():
        await _put_secret(call, name, value)


async def _adopt_keys(call: Call, text: str) -> None:
    """Continue with the newest key of a recovery key, so that the saved file also opens this cluster's backups."""
    await secrets.recover(call, RecoverArguments(text))
    keyring = Keyring(text)
    newest_key = list(keyring.keys)[-1]
    await _commit(call, [], [commands.put(CURRENT_KEY, CurrentKey(newest_key).dump())])

    def with_other_keys(store: Store) -> list[tuple[bytes, Item]]:
        return [(key, item) for key, item in store.range(SECRETS, prefix_end(SECRETS)) if keyring.lacks(item.value)]

    for key, item in await call.read(with_other_keys):  # a new cluster has a few, such as the ingress's authority
        name = name_in(SECRETS, key)
        values = await call.ask(keys_actor(call), Decrypt({name: item.value}), KEYS_S)
        await _put_secret(call, name, values[name], commands.modified_at(key, item.mod))
    await _commit(call, [], [commands.put(RECOVERY_KEY_SAVED, newest_key.encode())])


async def _put_secret(call: Call, name: str, value: bytes, *guards: Compare) -> None:
    """Encrypt a secret with the current key, and store it."""
    encrypted = await call.ask(keys_actor(call), Encrypt(name, value), KEYS_S)
    await _commit(call, list(guards), [commands.put(key_of(SECRETS, name), encrypted)])


async def advance(call: Call, args: AdvanceArguments) -> None:
    """Record that a rebuild has reached a stage.  Leaving the first one ends the hold."""
    rebuild, guard = await _begun_rebuild(call)
    if not rebuild.stage.has_reached(args.to):
        await _commit(call, [guard], [commands.put(REBUILD, replace(rebuild, stage=args.to).dump())])


async def copy(call: Call, args: CopyArguments) -> None:
    """Store records of the lost cluster, except for those that exist here and are not to be replaced."""
    rebuild, guard = await _begun_rebuild(call)
    if rebuild.stage is not RebuildStage.CONFIRMED:
        raise Failed("this rebuild has already copied the records of the lost cluster")
    for key, _ in args.records:
        if not contents.may_be_copied(key):
            raise BadRequest(f"a rebuild does not copy the key {key[:100]!r}")

    def wanted(store: Store) -> list[tuple[bytes, bytes]]:
        return [(key, value) for key, value in args.records if key not in store.live or key in contents.AUTHORITIES]

    records = await call.read(wanted)
    if records:
        guards = [guard, *(commands.absent(key) for key, _ in records if key not in contents.AUTHORITIES)]
        await _commit(call, guards, [commands.put(key, value) for key, value in records])


async def _stored_rebuild(call: Call) -> tuple[Rebuild | None, Compare]:
    """Return the record, and the condition that it has not changed.  The mirrors are up to date afterwards."""
    await call.fleet.wait_until_ready()
    item: Item | None = await call.read(lambda store: store.live.get(REBUILD))
    await call.actor.events_taken()
    if item is None:
        return None, commands.absent(REBUILD)
    return Rebuild.load(item.value), commands.modified_at(REBUILD, item.mod)


async def _begun_rebuild(call: Call) -> tuple[Rebuild, Compare]:
    """Return the record and its guard, or raise :class:`Failed` if no rebuild has begun."""
    rebuild, guard = await _stored_rebuild(call)
    if rebuild is None:
        raise Failed("no rebuild has begun in this cluster")
    return rebuild, guard


async def _commit(call: Call, guards: list[Compare], steps: list[Operation]) -> None:
    """Commit a transaction. If a guard fails, raise an error that asks the client to repeat its command."""
    if not await call.transaction(guards, steps):
        raise ReplicaError(OVERLOADED, "the cluster was changed at the same time; repeat the command")
