"""What an operation on volumes reads from the store, and the transaction that advances it."""

from __future__ import annotations

from dataclasses import dataclass, field

from msgspec.structs import replace

from argosy_core.rules.apps.data import partial_restores
from argosy_core.rules.apps.data import volume_conversions as conversions
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.restore_record import RESTORES, RestoreRecord
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.deploy.stops import long_grace_periods
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    PLACES,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    Desired,
    PlaceRecord,
    StateRecord,
    UnitRecord,
    VolumeCopy,
    VolumeOperation,
    VolumePhase,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.snapshots import SNAPSHOTS, Snapshots
from argosy_core.rules.storage.volumes import CLIENTS, USAGE, Clients, ReplicatedVolume
from argosy_core.rules.unitfile import parser
from argosy_core.rules.volumes.operations import Facts, Update, holds
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item, Store, prefix_end

from ..leader_actor import Transaction
from . import storage_ledger


@dataclass(frozen=True, slots=True)
class _Restore:
    """The restore of an application to which an operation belongs."""

    app: Item
    request: Item | None
    operations: list[tuple[VolumeOperation, int]]  # each with its revision, the newest last

    def marking(self, ended: VolumeOperation) -> Transaction:
        """Return what the end of an operation adds to its transaction: the last one sets or clears ``half_restored``.

        The restore's service may have been canceled or killed, so the mark cannot be left to it.
        """
        name = ended.application
        restores = [ended if operation.id == ended.id else operation for operation, _ in self.operations]
        if unfinished := partial_restores.being_switched(restores):  # Two that end at once must not rely on each other.
            revision = next(revision for operation, revision in self.operations if operation is unfinished[-1])
            return [commands.modified_at(key_of(VOLUME_OPERATIONS, unfinished[-1].id), revision)], []
        record = AppRecord.load(self.app.value)
        request = RestoreRecord.load(self.request.value) if self.request is not None else None
        mark = partial_restores.mark_after(record, restores, request is None or not request.starts_release)
        guards = [
            commands.modified_at(key_of(APPS, name), self.app.mod),
            commands.modified_at(key_of(RESTORES, name), self.request.mod if self.request is not None else 0),
        ]
        # The release that the service is about to begin learns from the mark where the original data is kept.
        is_left_to_service = mark is None and request is not None and request.awaits_volumes
        if mark == record.half_restored or is_left_to_service:
            return guards, []
        return guards, [commands.put(key_of(APPS, name), replace(record, half_restored=mark).dump())]


@dataclass(frozen=True, slots=True)
class _Undo:
    """A half restored application, of which an operation restores a single volume."""

    name: str
    app: Item
    operations: list[tuple[VolumeOperation, int]]  # those of its volumes, each with its revision, the newest last

    def marking(self, ended: VolumeOperation) -> Transaction:
        """Return what the end of an operation adds to its transaction: the last undo clears ``half_restored``."""
        key = key_of(APPS, self.name)
        guards = [commands.modified_at(key, self.app.mod)]
        guards += [  # Two that end at once must not rely on each other.
            commands.modified_at(key_of(VOLUME_OPERATIONS, other.id), revision)
            for other, revision in self.operations
            if not other.phase.is_over
        ]
        record = AppRecord.load(self.app.value)
        if not partial_restores.is_undone(record, [ended if one.id == ended.id else one for one, _ in self.operations]):
            return guards, []
        return guards, [commands.put(key, replace(record, half_restored=None).dump())]


@dataclass(frozen=True, slots=True)
class Stored:
    """An operation and its facts, as of one revision."""

    operation: VolumeOperation
    facts: Facts
    items: dict[bytes, Item | None]  # the keys that a step may write
    room: storage_ledger.StoredLedger = field(default_factory=lambda: storage_ledger.StoredLedger(Ledger(), []))
    restore: _Restore | _Undo | None = None

    def transaction(self, update: Update) -> Transaction:
        """Return the transaction that stores an update and its effects, unless a key has changed since the read."""
        guards = [commands.modified_at(key, item.mod if item is not None else 0) for key, item in self.items.items()]
        changes = [commands.put(key_of(VOLUME_OPERATIONS, self.operation.id), update.operation.dump())]
        for (machine, volume), copy in update.copies.items():
            key = key_of(VOLUMES, machine, volume)
            changes.append(commands.put(key, copy.dump()) if copy is not None else commands.delete(key))
        if update.operation.phase is VolumePhase.DONE and not self.operation.phase.is_over:
            changes += [commands.put(key, record.dump()) for key, record in self._relocated_backups().items()]
            changes += self._restarts()
            replaced = conversions.record_of(self.operation, self.room.ledger)
            if replaced is not None:
                changes += self._inheritance(replaced)
        record = conversions.record_after(self.operation, update.operation, self.room.ledger)
        if record is not None and record != conversions.record_of(self.operation, self.room.ledger):
            guards += self.room.guards
            changes.append(storage_ledger.put_volume(self.operation.volume, record))
        if self.restore is not None and update.operation.phase.is_over and not self.operation.phase.is_over:
            mark_guards, mark_changes = self.restore.marking(update.operation)
            guards += mark_guards
            changes += mark_changes
        return guards, changes

    def _restarts(self) -> list[Operation]:
        """Return the writes that restart those of the operation's dependents that should be running."""
        keys = (key_of(UNITS, unit) for unit in self.operation.dependents)
        records = {key: UnitRecord.load(item.value) for key in keys if (item := self.items.get(key)) is not None}
        launched = {key: record for key, record in records.items() if record.desired is Desired.LAUNCHED}
        return [commands.put(key, replace(record, run=record.run + 1).dump()) for key, record in launched.items()]

    def _inheritance(self, replaced: ReplicatedVolume) -> list[Operation]:
        """Return the writes that record the snapshot of the replaced data, and hand the volume's records to a clone.

        Those include the clients that must still be fenced.
        """
        operation = self.operation
        ledger = self.room.ledger
        name = operation.clone or replaced.name
        snapshots = Snapshots(ledger.snapshots_of(replaced))
        changes = []
        if conversions.keeps_snapshot(operation):
            snapshots = snapshots.with_new(conversions.safety_snapshot(operation), ledger.used(replaced))
        if operation.clone:
            clients = self.items.get(key_of(CLIENTS, replaced.name))
            changes.append(commands.put(key_of(CLIENTS, name), clients.value if clients else Clients().dump()))
            changes += [commands.delete(key_of(prefix, replaced.name)) for prefix in (CLIENTS, USAGE, SNAPSHOTS)]
            usage = ledger.usage.get(replaced.name)
            if usage is not None:
                changes.append(commands.put(key_of(USAGE, name), usage.dump()))
        return [*changes, commands.put(key_of(SNAPSHOTS, name), snapshots.dump())] if snapshots.entries else changes

    def _relocated_backups(self) -> dict[bytes, UnitRecord]:
        """Return new records for the volumes' backup services, if the target's engine has the data at another path."""
        services = {}
        for volume, path in self.operation.paths.items():
            item = self.items.get(_backup_key(volume))
            if item is not None:
                record = UnitRecord.load(item.value)
                content = backups.relocated(record.content, path)
                if content != record.content:
                    services[_backup_key(volume)] = replace(record, content=content, hash=parser.content_hash(content))
        return services


def read(store: Store, operation_id: str, now: float) -> Stored | None:
    """Return an operation with its facts, or None if it is gone."""
    operation_key = key_of(VOLUME_OPERATIONS, operation_id)
    if operation_key not in store.live:
        return None
    operation = VolumeOperation.load(store.live[operation_key].value)
    machines = sorted({operation.source, operation.target, *operation.leftovers} - {""})
    copy_keys = {
        (machine, volume): key_of(VOLUMES, machine, volume) for machine in machines for volume in operation.volumes
    }
    related = [*map(_backup_key, operation.copied), *(key_of(UNITS, unit) for unit in operation.dependents)]
    related += [key_of(CLIENTS, operation.stored)] if operation.clone else []
    items = {key: store.live.get(key) for key in (operation_key, *copy_keys.values(), *related)}
    copies = {
        names: VolumeCopy.load(item.value) for names, key in copy_keys.items() if (item := items[key]) is not None
    }
    alive = frozenset(machine for machine in machines if key_of(ALIVE, machine) in store.live)
    is_stopping = operation.phase is VolumePhase.STOPPING and operation.source in alive
    room = storage_ledger.read(store)
    mirrors = storage_ledger.items_in(store)
    record = conversions.record_of(operation, room.ledger)
    is_shared = record is not None and record.kind == "shared"
    known_units = {unit for copy in copies.values() for unit in copy.units}.union(operation.units if is_shared else ())
    users = []
    if is_stopping:
        places = [name_in(ALIVE, key) for key in mirrors(ALIVE)] if is_shared else [operation.source]
        users = [unit for machine in places for unit in _users(store, operation, known_units, machine)]
    substitutes = storage_ledger.mounters(mirrors) if record is not None and operation.target not in alive else {}
    facts = Facts(
        now=now,
        alive=alive,
        known=frozenset(machine for machine in machines if key_of(MACHINES, machine) in store.live),
        copies=copies,
        users=tuple(users),
        is_held_by_other=_is_held_by_other(store, operation),
        is_shared=is_shared,
        substitute=next(iter(substitutes.items()), None),
        is_abandoned=_is_abandoned(store, operation),
        grace_s=_grace_periods(store, {*known_units, *operation.units, *operation.dependents}) if is_stopping else 0.0,
    )
    return Stored(operation, facts, items, room, _restore_of(store, operation) or _undo_of(store, operation))


def _restore_of(store: Store, operation: VolumeOperation) -> _Restore | None:
    """Return the restore for which an operation is switching its volume, if the cluster has that application."""
    name = operation.application
    app = store.live.get(key_of(APPS, name)) if partial_restores.being_switched([operation]) else None
    if app is None:
        return None
    stored = ((VolumeOperation.load(item.value), item.mod) for _, item in _below(store, VOLUME_OPERATIONS))
    own = [(other, revision) for other, revision in stored if other.application == name]
    return _Restore(app, store.live.get(key_of(RESTORES, name)), sorted(own, key=lambda pair: pair[0].began))


def _undo_of(store: Store, operation: VolumeOperation) -> _Undo | None:
    """Return the half restored application to which the restore of a single volume may bring former data back."""
    if operation.application or operation.kind != "restore" or operation.phase.is_over:
        return None
    stored = [(VolumeOperation.load(item.value), item.mod) for _, item in _below(store, VOLUME_OPERATIONS)]
    stored.sort(key=lambda pair: pair[0].began)
    switches = [other for other, _ in stored if partial_restores.is_switch(other)]
    name = next((other.application for other in reversed(switches) if other.volume == operation.volume), "")
    app = store.live.get(key_of(APPS, name)) if name else None
    if app is None or AppRecord.load(app.value).half_restored is None:
        return None
    volumes = {other.volume for other in switches if other.application == name}
    return _Undo(name, app, [(other, revision) for other, revision in stored if other.volume in volumes])


def _grace_periods(store: Store, units: set[str]) -> float:
    """Return the seconds that the long grace periods of these units add to the wait for their stop."""
    items = ((unit, store.live.get(key_of(UNITS, unit))) for unit in sorted(units))
    return long_grace_periods((unit, UnitRecord.load(item.value).content) for unit, item in items if item is not None)


def _is_abandoned(store: Store, operation: VolumeOperation) -> bool:
    """Return whether a held operation belongs to a release that will never let it proceed."""
    if not operation.release or not operation.is_held:
        return False
    item = store.live.get(key_of(APPS, operation.application))
    app = AppRecord.load(item.value) if item is not None else None
    if app is None or app.deployment is None:
        return True
    return operation.id not in app.deployment.restores or bool(app.releases[-1].failure)


def _backup_key(volume: str) -> bytes:
    return key_of(UNITS, f"{backups.unit_stem(volume)}.service")


def _below(store: Store, prefix: bytes) -> list[tuple[bytes, Item]]:
    return store.range(prefix, prefix_end(prefix))


def _users(store: Store, operation: VolumeOperation, known: set[str], machine: str) -> tuple[str, ...]:
    """Return the units that are placed on a machine with the volumes, and the ``known`` ones that are still ending."""
    places = {
        names_in(PLACES, key)[1]: PlaceRecord.load(item.value)
        for key, item in _below(store, key_of(PLACES, machine, ""))
    }
    users = {unit for unit, place in places.items() if operation.volume in dict(place.mounts)}
    if key_of(VOLUMES, machine, operation.volume) in store.live or not operation.stored:
        users |= {unit for unit, place in places.items() if _uses(unit, place.content, operation.volumes)}
    for key, item in _below(store, key_of(STATES, machine, "")):
        unit = names_in(STATES, key)[1]
        if unit in known and (unit not in places or places[unit].hash != StateRecord.load(item.value).hash):
            users.add(unit)
    return tuple(sorted(users))


def _uses(unit: str, content: str, volumes: tuple[str, ...]) -> bool:
    try:
        return any(volume in volumes for volume in parser.load_shared(unit, content).volumes)
    except ValueError:  # the scheduler removes a unit that it cannot read
        return False


def _is_held_by_other(store: Store, operation: VolumeOperation) -> bool:
    """Return whether another operation bars units from one of the same volumes on the same source."""
    others = (VolumeOperation.load(item.value) for _, item in _below(store, VOLUME_OPERATIONS))
    return any(
        holds(other) and other.source == operation.source and not set(other.volumes).isdisjoint(operation.volumes)
        for other in others
        if other.id != operation.id
    )
