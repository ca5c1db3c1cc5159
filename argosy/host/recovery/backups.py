"""Lists a cluster's latest backups with the secrets of a stopped host.  It only reads the repositories."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path

from actors.backups.repositories import chosen_repositories
from argosy.drivers.storage.sealing import SealedFile, SealError
from argosy.drivers.volumes import restic
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.catalog import MANIFEST, application_of, backups_of
from argosy_core.rules.backups.parts import oldest_data
from argosy_core.rules.cluster.keyring import Keyring, SecretError
from argosy_core.rules.rebuild.catalog import CLUSTER_STATE
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.url_passwords import without_password
from argosy_core.store.store import Store
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError
from transport.tls import PrivateFile

from ..membership import keyring_path


@dataclass(frozen=True, slots=True)
class LatestBackup:
    """The latest backup of an application, a volume or the cluster's state in one repository."""

    subject: str
    repository: str  # without credentials
    snapshot: str
    time: float  # when it ended
    data_time: float = 0.0  # when its oldest data was read


@dataclass(frozen=True, slots=True)
class Backups:
    """What the repositories of a cluster hold."""

    latest: list[LatestBackup] = field(default_factory=list)
    unreadable: dict[str, str] = field(default_factory=dict)  # the reason for each repository


def find_backups(folder: Path, store: Store, clusters: Collection[str]) -> Backups:
    """Return the backups that were made under these ids.  A repository that fails must not prevent a recovery."""
    found = Backups()
    for address in sorted({address for _, address in chosen_repositories(store)}):
        shown = without_password(address)
        try:
            snapshots = _list(folder, store, address)
        except (VolumeError, SecretError, SealError, OSError, ValueError) as error:
            found.unreadable[shown] = str(error)
            continue
        latest = {_subject(one): one for one in snapshots if one.is_complete and one.cluster in (*clusters, "")}
        found.latest.extend(
            LatestBackup(subject, shown, snapshot.id, snapshot.time, _data_time(snapshot, snapshots))
            for subject, snapshot in sorted(latest.items())
            if subject
        )
    return found


def _data_time(snapshot: Snapshot, snapshots: list[Snapshot]) -> float:
    """Return the time of a backup's data. An application's manifest is written only after all its volumes."""
    of_application = backups_of(snapshots, application_of(snapshot.series))
    return next((oldest_data(backup) for backup in of_application if backup.id == snapshot.id), snapshot.time)


def _list(folder: Path, store: Store, address: str) -> list[Snapshot]:
    keyring = Keyring(SealedFile.peek(PrivateFile(keyring_path(folder))).decode())
    secrets = {}
    for name in backups.secrets_of(address):
        if (item := store.live.get(key_of(SECRETS, name))) is None:
            raise ValueError(f"the secret {name} is not set")
        secrets[name] = keyring.decrypt(name, item.value)
    repository = backups.read_only(backups.opened(address, secrets))
    return restic.without_notes(restic.read_snapshots(repository, restic.snapshot_ids(repository), base=folder))


def _subject(snapshot: Snapshot) -> str:
    """Say what a snapshot is a backup of.  The result is empty for the parts of an application's backup.

    It is also empty for the data that a restore has replaced, which no restore chooses by itself.
    """
    if snapshot.series == backups.BEFORE_RESTORE:
        return ""
    if application := application_of(snapshot.series):
        return f"application {application}" if snapshot.volume == MANIFEST else ""
    return "the cluster's state" if snapshot.volume == CLUSTER_STATE else f"volume {snapshot.volume}"
