"""Selects the records that a rebuilt cluster takes from the snapshot of the lost one.  Pure.

This is a list of what is taken, so a record that is added to Argosy later stays behind by default.  Nothing on the
list names the address of a machine, a Ceph cluster, a provider or a notification target.  Applications come from
their own backups, and settings are applied by their commands.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator

from msgspec.structs import replace

from ..apps import confinement, remembered
from ..apps.clones.records import CLONES
from ..apps.data_jobs import is_task
from ..apps.records import APPS, RELEASES, AppRecord, Contents, owner_of, release_key
from ..apps.remembered import REMEMBERED, Remembered
from ..backups import tasks
from ..cluster.lineage import LINEAGE, Lineage
from ..files.records import ARCHIVES, PIECES, SECRET_VERSIONS, ArchiveRecord, Offer, version_in
from ..images import names as image_names
from ..images.records import IMAGES, ImageRecord
from ..ingress.certificates.records import ACCOUNT, ACCOUNT_KEY, AUTHORITY, AUTHORITY_KEY, BUNDLES, CERTIFICATES
from ..ingress.claims import claims_of
from ..ingress.floating import INGRESS_UNITS
from ..ingress.records import ROUTES
from ..records import (
    DONE,
    SECRETS,
    STORAGE_ID,
    TIMERS,
    UNITS,
    VOLUMES,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from ..storage.cluster import CLUSTER, StorageCluster
from ..storage.daemons import STORAGE_UNITS
from ..storage.volumes import REPLICATED
from ..unitfile import pins, secrets
from ..unitfile.ingress.routes import TCP, TLS, host_of
from .records import unit_digest

#: Returns the keys with a prefix and their values, without those that end with a lease or a TTL.
Scan = Callable[[bytes], Iterable[tuple[bytes, bytes]]]

_OWN = b"/_argosy/"
#: The users and roles of the etcd API.
_AUTH = _OWN + b"auth"
#: The ingress's own authority and its ACME account.  They replace those that the new cluster has made for itself.
AUTHORITIES = (AUTHORITY, key_of(SECRETS, AUTHORITY_KEY), ACCOUNT, key_of(SECRETS, ACCOUNT_KEY))
_COPIED = (
    _AUTH,
    SECRET_VERSIONS,
    ARCHIVES,
    PIECES,
    *AUTHORITIES,
    CERTIFICATES,
    VOLUMES,
    DONE,
    TIMERS,
    UNITS,
    REMEMBERED,
)
#: Stands for the machine of a shared volume, which has none.
_LOST_STORAGE = "lost-storage"


def may_be_copied(key: bytes) -> bool:
    """Return whether a rebuild may take a key of this kind."""
    if key.startswith(SECRETS):
        name = name_in(SECRETS, key)
        return "/" not in name or key in AUTHORITIES or name.startswith(BUNDLES) or secrets.is_login(name)
    return not key.startswith(_OWN) or key.startswith(_COPIED)


class SavedState:
    """The store of a lost cluster."""

    def __init__(self, scan: Scan) -> None:
        self._scan = scan
        self._clones = {name_in(CLONES, key) for key, _ in scan(CLONES)}
        records = {name_in(APPS, key): AppRecord.load(value) for key, value in scan(APPS)}
        self._records = records
        #: the applications that had a live release
        self.applications = [name for name, record in records.items() if record.current and name not in self._clones]
        self._all_units = {name_in(UNITS, key): UnitRecord.load(value) for key, value in scan(UNITS)}
        #: the units that were submitted by themselves
        self.units = {unit: record for unit, record in self._all_units.items() if _is_standalone(unit, record)}

    def repository_of(self, application: str) -> str:
        """Return where an application was backed up; it is empty if no backups were set up."""
        record = self._all_units.get(tasks.backup_unit(application))
        task = tasks.BackupTask.of_unit(record.content) if record is not None else None
        return task.repository if task is not None else ""

    def _releases(self) -> Iterator[tuple[str, Contents]]:
        applications = set(self.applications)
        for key, value in self._scan(RELEASES):
            if (application := names_in(RELEASES, key)[0]) in applications:
                yield application, Contents.load(value)

    def storage(self) -> StorageCluster | None:
        """Return the record of the replicated storage, if there was any."""
        return next((StorageCluster.load(value) for key, value in self._scan(CLUSTER) if key == CLUSTER), None)

    def lineage(self, cluster: str) -> Lineage:
        """Return the recoveries that led to the cluster with this id."""
        return next((Lineage.load(value).of(cluster) for _, value in self._scan(LINEAGE)), Lineage())

    def replicated_volumes(self) -> set[str]:
        """Return the names of the volumes that were replicated."""
        return {name_in(REPLICATED, key) for key, _ in self._scan(REPLICATED)}

    def has_containers(self) -> bool:
        """Return whether a unit needs a container engine."""
        return any("[Container]" in record.content for record in self._all_units.values())

    def trusted_units(self) -> tuple[str, ...]:
        """Identify the unit files of the applications' releases that an ordinary restore would need --trust for."""
        found = set[str]()
        for application, release in self._releases():
            own = {unit for file, part in release.parts.items() for unit in (file, *part.units)}
            for unit, part in release.parts.items():
                if confinement.problem(application, unit, part.content, "", own, True):
                    found.add(unit_digest(application, unit, part.content))
        return tuple(sorted(found))

    def lost_volumes(self) -> Iterator[tuple[str, str, VolumeCopy]]:
        """Yield the machine, the name and the record of each volume of the standalone units."""
        for key, value in self._scan(VOLUMES):
            (machine, volume), copy = names_in(VOLUMES, key), VolumeCopy.load(value)
            if users := tuple(unit for unit in copy.units if unit in self.units):
                yield _LOST_STORAGE if machine == STORAGE_ID else machine, volume, VolumeCopy(copy.machine, users)

    def lost_images(self) -> list[str]:
        """Return the tags of the pushed images that the standalone units run."""
        used = {digest for record in self.units.values() for digest in image_names.DIGEST.findall(record.content)}
        return sorted(ImageRecord.load(value).name for key, value in self._scan(IMAGES) if name_in(IMAGES, key) in used)

    def host_names(self) -> set[str]:
        """Return the host names of the routes."""
        routes = (name_in(ROUTES, key) for key, _ in self._scan(ROUTES))
        return {host_of(route.removeprefix(TLS)) for route in routes if not route.startswith(TCP)}

    def authorities(self) -> list[tuple[bytes, bytes]]:
        """Return the records of :data:`AUTHORITIES`, which must be stored in one transaction with their keys."""
        return [(key, value) for wanted in AUTHORITIES for key, value in self._scan(wanted) if key == wanted]

    def records(self, now: float, backed_up_later: Collection[str]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values to copy, each after those that it needs.

        The secrets and routes of the applications in ``backed_up_later`` are left to their own, newer backups.
        """
        yield from self._scan(_AUTH)
        yield from ((key, value) for key, value in self._scan(b"") if not key.startswith(_OWN))
        pinned = [pins.of_unit(record.content) for record in self.units.values() if pins.may_have(record.content)]
        kept = self._remembered(backed_up_later)
        files = (file for record in kept.values() for file in record.contents.by_name().items())
        passwords = {claim.options.password_secret for file in files for claim in claims_of(*file)}
        versions = {version for pin in pinned for version in pin.secrets}.union(filter(secrets.is_version, passwords))
        yield from self._secrets(versions, backed_up_later, now)
        yield from ((key_of(REMEMBERED, name), record.dump()) for name, record in kept.items())
        yield from self._scan(CERTIFICATES)
        yield from self._files({version for pin in pinned for version in pin.files}, now)
        for machine, volume, copy in self.lost_volumes():  # their units wait for the data instead of starting empty
            yield key_of(VOLUMES, machine, volume), copy.dump()
        for prefix in (DONE, TIMERS):  # so that a job which has completed does not run again
            yield from ((key, value) for key, value in self._scan(prefix) if name_in(prefix, key) in self.units)
        for unit, record in self.units.items():
            yield key_of(UNITS, unit), replace(record, next=None).dump()

    def _remembered(self, left: Collection[str]) -> dict[str, Remembered]:
        """Return the routes, omissions and window with which each application is to start."""
        found = {name_in(REMEMBERED, key): Remembered.load(value) for key, value in self._scan(REMEMBERED)}
        releases = dict(self._scan(RELEASES))
        for name in self.applications:
            record = self._records[name]
            live = Contents.load(releases.get(release_key(name, record.current), b"{}"))
            found[name] = remembered.at_rebuild(record, live, found.get(name))
        return {name: record.without_snapshots() for name, record in found.items() if name not in left}

    def _secrets(self, versions: set[str], left: Collection[str], now: float) -> Iterator[tuple[bytes, bytes]]:
        for key, value in self._scan(SECRETS):
            name = name_in(SECRETS, key)
            owner = name.partition(".")[0] if "." in name else ""
            if name in versions:
                yield key_of(SECRET_VERSIONS, name), Offer(now).dump()
                yield key, value
            elif may_be_copied(key) and key not in AUTHORITIES and not secrets.is_version(name):
                if owner not in left and owner not in self._clones:
                    yield key, value

    def _files(self, versions: set[str], now: float) -> Iterator[tuple[bytes, bytes]]:
        """A file counts as just offered, or it would be collected before its unit arrives."""
        for key, value in self._scan(ARCHIVES):
            if name_in(ARCHIVES, key) in versions:
                yield key, replace(ArchiveRecord.load(value), offered=now).dump()
        yield from ((key, value) for key, value in self._scan(PIECES) if version_in(key) in versions)


def _is_standalone(unit: str, record: UnitRecord) -> bool:
    """Return whether a unit belongs neither to an application nor to the cluster itself."""
    if owner_of(record) or unit in INGRESS_UNITS or unit in STORAGE_UNITS or is_task(record.content):
        return False
    return not tasks.is_unit_of(unit.split(".")[1], unit)
