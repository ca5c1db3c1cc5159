"""Reads what a repository has of a lost cluster.  Nothing here changes the repository or the new cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from actors.operator.verbs.backups import rebuild as verbs
from actors.operator.verbs.backups import volume_backup as backup_verbs
from argosy.control.handlers.settings.stored import read_settings
from argosy.drivers.restic import layout
from argosy_core.rules.apps.data_jobs import WHOLE_CLUSTER
from argosy_core.rules.backups import listing_pages
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.catalog import MANIFEST, AppBackup, application_of, backups_of
from argosy_core.rules.cluster.keyring import Keyring, SecretError
from argosy_core.rules.rebuild import catalog, envelope
from argosy_core.rules.rebuild.contents import SavedState
from argosy_core.rules.rebuild.settings import with_repositories, without_public_addresses
from argosy_core.rules.records import ACCESS, SECRETS, Access, key_of, name_in
from argosy_core.rules.settings.model import Settings
from argosy_core.rules.settings.spelling import masked
from argosy_core.rules.unitfile import secrets
from argosy_core.store import snapshot
from argosy_core.store.store import Store, prefix_end
from argosy_core.store.wal import DamagedLogError
from kernel.ports.backups import Snapshot

from ..commands.backups.app import REPOSITORY_S
from ..output import show
from ..session import FAILED, USAGE, ClientSession, die

#: Seconds by which the time of a backup in the repository may differ from the authenticated one.
_TIME_ERROR_S = 1.0


@dataclass(frozen=True, slots=True)
class SavedApplication:
    """An application of the lost cluster, with its backup or the reason why there is none."""

    name: str
    repository: str
    backup: AppBackup | None
    problem: str = ""
    #: whether it has backups, or may have some, although none could be chosen
    may_have_backups: bool = False

    @property
    def is_expected(self) -> bool:
        """Whether the rebuild is incomplete without it."""
        return self.backup is not None or self.may_have_backups

    def volume_sizes(self) -> dict[str, int]:
        """Return the bytes of each volume.  Backups of earlier versions have not recorded them, and count as empty."""
        parts = self.backup.volumes if self.backup is not None else {}
        layouts = {volume: layout.of_snapshot(part) for volume, part in parts.items()}
        return {volume: found.size if found is not None else 0 for volume, found in layouts.items()}


class LostCluster:
    """The authenticated backup of a cluster, and the backups of its applications.  Errors end the command."""

    def __init__(
        self, session: ClientSession, repository: str, credentials: Mapping[str, bytes], keyring: Keyring, wanted: str
    ) -> None:
        self._session = session
        self.repository = repository
        self.keyring = keyring
        self._credentials = dict(credentials)
        self._listings = {repository: self._list(repository, self._credentials)}
        self._unreadable: set[str] = set()
        try:
            self.backup = catalog.choose(self._listings[repository], keyring.keys, wanted)
        except ValueError as error:
            die(show.cell(str(error)), FAILED)
        self.header, self._store = self._read()
        self.state = SavedState(partial(_lasting, self._store))
        #: where the lost cluster knew this repository; it may have been moved or copied since
        self.former_address = self.state.repository_of(WHOLE_CLUSTER) or repository
        saved = with_repositories(read_settings(self._store), self._present_address)
        #: These have the passwords in the addresses of repositories, so they must not be shown.
        self.settings = without_public_addresses(saved)
        self.had_public_addresses = self.settings != saved
        self.applications = [self._find_application(name) for name in self.state.applications]

    def _present_address(self, saved: str) -> str:
        return self.repository if saved.rstrip("/") == self.former_address.rstrip("/") else saved

    def with_passwords(self, settings: Settings) -> Settings:
        """Put the saved passwords back into the addresses that ``--show-settings`` has masked."""
        addresses = {masked(address): address for address in self._listings}
        return with_repositories(settings, lambda address: addresses.get(address, address))

    def _list(self, repository: str, credentials: dict[str, bytes]) -> list[Snapshot]:
        """Return the snapshots of a repository, the newest last."""
        snapshots: list[Snapshot] = []
        last_id = ""
        while True:
            page = self._session.fetch(verbs.LIST.query(repository, credentials, last_id), REPOSITORY_S)
            snapshots += page
            if not listing_pages.is_full(page):
                return sorted(snapshots, key=lambda found: (found.time, found.volume))
            last_id = max(found.id for found in page)

    def _read(self) -> tuple[envelope.Header, Store]:
        try:
            header, content = envelope.decrypt(self._download(), self.keyring)
            if header.cluster != self.backup.cluster or abs(header.time - self.backup.time) > _TIME_ERROR_S:
                raise ValueError(f"it is a relabeled copy of the backup from {show.stamp(header.time)}")
            return header, snapshot.load("its snapshot", snapshot.unseal(content))[1]
        except (ValueError, DamagedLogError) as error:
            others = catalog.cluster_backups(self._listings[self.repository])
            earlier = ", ".join(backup.id[:8] for backup in others[: others.index(self.backup)][-3:])
            remedy = f"; --snapshot chooses an earlier one, such as {earlier}" if earlier else ""
            die(f"backup {self.backup.id[:8]} cannot be used: {error}{remedy}", FAILED)

    def _download(self) -> bytes:
        dump = self._session.fetch(verbs.OPEN.query(self.repository, self._credentials, self.backup.id), REPOSITORY_S)
        content = bytearray()
        while piece := self._session.fetch(
            backup_verbs.READ_DUMP.query(dump.machine, dump.session, len(content)), REPOSITORY_S
        ):
            content += piece
            if len(content) > envelope.BYTES_MAX:
                raise ValueError("it is larger than any backup of a cluster")
        return bytes(content)

    def _find_application(self, name: str) -> SavedApplication:
        repository = self._present_address(self.state.repository_of(name)) or self.repository
        if repository not in self._listings:
            self._listings[repository] = self._list_other(repository)
        if repository in self._unreadable:
            return SavedApplication(name, repository, None, "its repository cannot be read", may_have_backups=True)
        snapshots = self.state.lineage(self.header.cluster).applied(self._listings[repository])
        try:
            backup = catalog.choose_for_application(snapshots, name, self.header.cluster)
        except ValueError as error:
            return SavedApplication(name, repository, None, str(error), bool(backups_of(snapshots, name)))
        return SavedApplication(name, repository, backup)

    def _list_other(self, repository: str) -> list[Snapshot]:
        """List the repository of an application.  If that is lost too, the other applications can still come back."""
        try:
            return self._list(repository, self._credentials_of(repository))
        except SystemExit as ended:
            if ended.code not in (FAILED, USAGE):
                raise
            self._unreadable.add(repository)
            return []

    def _credentials_of(self, repository: str) -> dict[str, bytes]:
        """Return the credentials that were given, and for another repository the missing ones from the backup."""
        saved = self._secrets(list(backups.secrets_of(repository))) if repository != self.repository else {}
        return saved | self._credentials

    def secrets_for_reading(self) -> dict[str, bytes]:
        """Return the secrets that open the repositories and the registries, by their stored names."""
        names = (name_in(SECRETS, key) for key, _ in _lasting(self._store, SECRETS))
        found = self._secrets([name for name in names if secrets.is_login(name)])
        for repository in self._listings:
            found |= self._credentials_of(repository)
        return found

    def _secrets(self, names: list[str]) -> dict[str, bytes]:
        return {name: value for name in names if (value := self.secret(name)) is not None}

    def secret(self, name: str) -> bytes | None:
        """Return the value of a secret; None if there was none, or if its key had already been lost."""
        item = self._store.live.get(key_of(SECRETS, name))
        try:
            return self.keyring.decrypt(name, item.value) if item is not None else None
        except SecretError:
            return None

    def unknown_applications(self) -> list[str]:
        """Return the applications that the cluster backed up after its state, and that this state lacks."""
        later = (backup for backup in self._listings[self.repository] if backup.time > self.header.time)
        manifests = (backup for backup in later if backup.volume == MANIFEST and backup.cluster == self.header.cluster)
        return sorted({application_of(manifest.series) for manifest in manifests}.difference(self.state.applications))

    def grants(self) -> list[tuple[str, Access]]:
        """Return the grants by name."""
        return [(name_in(ACCESS, key), Access.load(value)) for key, value in _lasting(self._store, ACCESS)]


def _lasting(store: Store, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys that have neither a lease nor a TTL.  The others belonged to processes that are gone."""
    for key, item in store.range(prefix, prefix_end(prefix)):
        if not item.lease and not item.expires:
            yield key, item.value
