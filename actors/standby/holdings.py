"""Reads the cluster's local volumes, and where their backups go, from this host's own store. That needs no leader."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress

from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data_jobs import release_backup_unit
from argosy_core.rules.apps.records import APPS, owner_of
from argosy_core.rules.backups.history import HISTORIES, BackupHistory
from argosy_core.rules.backups.known_repositories import key_of_address
from argosy_core.rules.backups.storage import path_volumes
from argosy_core.rules.backups.tasks import backup_unit
from argosy_core.rules.backups.volume_backups import secrets_of, unit_stem
from argosy_core.rules.records import (
    DONE,
    MACHINES,
    SECRETS,
    STORAGE_ID,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    UnitRecord,
    VolumeCopy,
    VolumeOperation,
    key_of,
    names_in,
)
from argosy_core.rules.standby.sources import Group, Holding, rewinds_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container.mounts import PATH_VOLUME
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import loss, old_copies, usage
from argosy_core.store.store import Store, prefix_end

from ..backups.repositories import chosen_repositories
from ..stored_units import template_of, unit_record


def read_groups(store: Store) -> list[Group]:
    """Return all local volumes by application, except old copies."""
    repositories = dict(chosen_repositories(store))
    records = list(_local_records(store))
    operations = list(_operations(store))
    homes = Counter(volume for _, volume, _ in records)
    grouped: dict[tuple[str, str], list[Holding]] = {}
    for machine, volume, record in records:
        application = _application_of(store, volume, record)
        exclusion = "several machines have a volume of this name" if homes[volume] > 1 else ""
        if key_of(CLONES, application) in store.live:
            exclusion = "it belongs to a clone, which has no backups"
        elif PATH_VOLUME in volume and volume in path_volumes(_specs(store, record.units[-1:])):
            exclusion = "it stands for host paths, which no backup holds"
        repository = repositories.get(backup_unit_of(volume), "")
        holding = Holding(volume, machine, repository, exclusion, rewinds_of(volume, operations))
        grouped.setdefault((application or volume, application), []).append(holding)
    return [_group(store, *names, holdings, repositories) for names, holdings in sorted(grouped.items())]


def _local_records(store: Store) -> Iterator[tuple[str, str, VolumeCopy]]:
    for key, item in store.range(VOLUMES, prefix_end(VOLUMES)):
        machine, volume = names_in(VOLUMES, key)
        record = VolumeCopy.load(item.value)
        if machine != STORAGE_ID and not record.is_home and old_copies.origin(record) is None:
            yield machine, volume, record


def backup_unit_of(volume: str) -> str:
    """Return the service of ``volume backup``."""
    return f"{unit_stem(volume)}.service"


def _group(store: Store, name: str, application: str, holdings: list[Holding], repositories: dict[str, str]) -> Group:
    repository = repositories.get(backup_unit(application), "")
    group = Group(name, application, tuple(holdings), repository)
    services = [backup_unit(application), release_backup_unit(application)]
    services += [backup_unit_of(holding.volume) for holding in holdings]
    keys = [key_of(DONE, service) for service in services]
    keys += [key_of(SECRETS, secret) for address in group.repositories for secret in secrets_of(address)]
    group = group._replace(revision=max((store.live[key].mod for key in keys if key in store.live), default=0))
    if (item := store.live.get(key_of(HISTORIES, application))) is not None:
        history = BackupHistory.load(item.value)
        if history.repository == key_of_address(repository).decode():
            return group._replace(recorded_time=history.newest_safe)
    return group


def _stored(store: Store, unit: str) -> UnitRecord | None:
    item = store.live.get(key_of(UNITS, template_of(unit))) or store.live.get(key_of(UNITS, unit))
    return unit_record(item.value) if item is not None else None


def _specs(store: Store, units: Iterable[str]) -> list[UnitSpec]:
    specs = []
    for unit in units:
        if (record := _stored(store, unit)) is not None:
            with suppress(ValueError):  # Another version has accepted it.
                specs.append(parser.load_shared(unit, record.content))
    return specs


def _application_of(store: Store, volume: str, record: VolumeCopy) -> str:
    """Return the application that a volume is named after, or else the first one that uses it."""
    prefix, dot, _ = volume.partition(".")
    if dot and (key_of(APPS, prefix) in store.live or key_of(CLONES, prefix) in store.live):
        return prefix
    users = (_stored(store, unit) for unit in record.units)
    return next((owner for user in users if user is not None and (owner := owner_of(user))), "")


def may_start_empty(store: Store, machine: str, volume: str) -> bool:
    """Return whether all units of a volume fail over without it."""
    if (item := store.live.get(key_of(VOLUMES, machine, volume))) is None:
        return False
    record = VolumeCopy.load(item.value)
    specs = _specs(store, record.units)
    return bool(specs) and all(
        volume in spec.movable_volumes and loss.may_give_up(spec, record.is_unwritten) for spec in specs
    )


def is_lost(store: Store, machine: str, first: str) -> bool:
    """Return whether a takeover from ``first`` would lose a machine, or a recovery has left it behind."""
    return machine == first or key_of(MACHINES, machine) not in store.live


def volumes_in_need(store: Store, first: str) -> set[str]:
    """Return the volumes whose copies must stay: those of lost machines, and those that wait for a restore."""
    records = _local_records(store)
    needed = {volume for home, volume, _ in records if is_lost(store, home, first)}
    for operation in _operations(store):
        if operation.kind == "restore" and (not operation.phase.is_over or usage.is_awaited(operation)):
            needed.update(operation.volumes)
    return needed


def volumes_sent_to(store: Store, machine: str) -> set[str]:
    """Return the volumes that are being moved to a machine or restored on it. Each takes the place of its copy."""
    running = (operation for operation in _operations(store) if not operation.phase.is_over)
    return {volume for operation in running if operation.target == machine for volume in operation.volumes}


def _operations(store: Store) -> Iterator[VolumeOperation]:
    for _, item in store.range(VOLUME_OPERATIONS, prefix_end(VOLUME_OPERATIONS)):
        yield VolumeOperation.load(item.value)
