"""How a new volume is stored, given the units that mount it.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from kernel.errors import BadRequest

from ...records import StorageChoice
from ...storage.cluster import StorageCluster
from ...storage.volumes import ReplicatedVolume, new_volume
from ...unitfile.directives.volume_storage import VolumeStorage
from ...unitfile.spec import UnitSpec
from ...unitfile.volumes import mounted_volumes
from ...volumes.loss import OnLoss, on_loss
from ...volumes.usage import contains
from ..project import scoped
from .storage import mounts

#: The folders of servers that sync each commit themselves.  MongoDB, Redis and SQLite do not, or not always.
_SYNCS_ITSELF = re.compile(r"(/var/lib/(postgresql|mysql)|/bitnami/(postgresql|mysql|mariadb))(/.*)?")
#: What users are told when a volume that holds no such database becomes replicated without ``sync``.
UNSYNCED = (
    "as on a local disk, a power cut can lose the last seconds of writes that a program has not synced, such as "
    "uploads or SQLite's commits; 'x-argosy: {sync: true}' in a volume loses none, and makes small writes far slower"
)

Users = Mapping[str, Sequence[UnitSpec]]


def users_of(specs: Iterable[UnitSpec]) -> Users:
    """The units that mount each volume."""
    found: dict[str, list[UnitSpec]] = {}
    for spec in specs:
        for volume in mounted_volumes(spec):
            found.setdefault(volume, []).append(spec)
    return found


def asked(volume: str, users: Sequence[UnitSpec]) -> list[VolumeStorage]:
    """The different lines of ``VolumeStorage=`` about a volume."""
    return list(dict.fromkeys(one for spec in users for one in spec.volume_storage if one.volume == volume))


def obstacle(volume: str, users: Users) -> str:
    """Why a volume cannot be replicated; empty if it can."""
    for spec in users.get(volume, ()):
        settings = spec.container.volume_files.get(volume) if spec.container is not None else None
        if settings is not None and (settings.driver not in ("", "local") or "device" in settings.options):
            return "its driver keeps the data"
        if spec.has_dynamic_user:
            return f"{spec.name.full} has DynamicUser="
        if volume not in spec.volumes and not asked(volume, [spec]):
            return f"{spec.name.full} has its own on each machine"
    for other in users if volume.startswith("/") else ():
        if other != volume and (contains(other, volume) or contains(volume, other)):
            return f"it overlaps with {other}"
    return ""


def why_local(volume: str, users: Users) -> str:
    """Why a new volume stays on its machine although the cluster has replicated storage; empty if it does not."""
    if why := obstacle(volume, users):
        return why
    for line in asked(volume, users.get(volume, ())):
        return "its file says so" if line.kind == "local" else ""
    for spec in users.get(volume, ()):
        if not spec.application or not volume.startswith(("/", scoped(spec.application, ""))):
            return "it is not the application's own"
        if spec.name.template and volume in spec.movable_volumes and on_loss(spec) is OnLoss.START_EMPTY:
            return "a replica can start without it"
        if spec.name.template and volume not in spec.with_volumes and spec.name.instance not in volume:
            return "each instance has its own of this name"
    return "" if volume in users else "no unit mounts it"


def syncs(line: VolumeStorage, cluster: StorageCluster | None) -> bool:
    """Whether every write to a new volume waits for its copies.  The dirty data of a shared one cannot be limited."""
    if line.sync is not None:
        return line.sync
    return line.kind == "shared" or cluster is None or cluster.default_sync is not False


def choose(volume: str, users: Sequence[UnitSpec], cluster: StorageCluster | None = None) -> StorageChoice:
    """The settings of a volume that is to be replicated."""
    line = next(iter(asked(volume, users)), VolumeStorage(volume))
    sync = syncs(line, cluster) and (line.sync is not None or not holds_database(volume, users))
    return StorageChoice("shared" if line.kind == "shared" else "block", line.size, sync)


def for_conversion(
    volume: str, users: Sequence[UnitSpec], cluster: StorageCluster | None, is_shared: bool, size: int
) -> StorageChoice:
    """As :func:`choose`, with the options of ``volume replicate``; raises :class:`BadRequest`."""
    if is_shared and holds_database(volume, users):
        raise BadRequest(f"{volume} holds a database, which two servers could then open; leave out --shared")
    choice = choose(volume, users, None if is_shared else cluster)
    return replace(choice, kind="shared" if is_shared else choice.kind, size=size or choice.size)


def warnings_of(choice: StorageChoice | None, volume: str, users: Sequence[UnitSpec]) -> tuple[str, ...]:
    """Return what a volume can still lose after its conversion. ``choice`` is None if it stays local."""
    return () if choice is None or choice.sync or holds_database(volume, users) else (UNSYNCED,)


def for_new(volume: str, users: Users, cluster: StorageCluster | None = None) -> StorageChoice | None:
    """As :func:`choose`; None for a volume that stays local."""
    return None if why_local(volume, users) else choose(volume, users[volume], cluster)


def for_restored(volume: str, users: Users, sync: bool | None, is_shared: bool = False) -> StorageChoice | None:
    """As :func:`for_new`, for a volume of a backup.

    A backup records ``sync`` for each replicated volume.  Such a volume is replicated again even if a new one would not
    be, because ``volume replicate`` leaves no trace in the unit files.
    """
    if sync is None:
        return for_new(volume, users)
    if obstacle(volume, users):
        return None
    choice = choose(volume, users.get(volume, ()))
    return replace(choice, kind="shared" if is_shared else choice.kind, sync=sync)


def record_of(volume: str, unique: str, choice: StorageChoice, size: int) -> ReplicatedVolume:
    """The record of a new volume, which grows by itself unless a size was asked for."""
    return replace(new_volume(volume, unique, choice.kind, size, choice.sync), grows=not choice.size)


def holds_database(volume: str, users: Sequence[UnitSpec]) -> bool:
    """Whether all that write to a volume are known database servers."""
    folders = list(_written_at(volume, users))
    return bool(folders) and all(map(_SYNCS_ITSELF.fullmatch, folders))


def _written_at(volume: str, users: Sequence[UnitSpec]) -> Iterator[str]:
    if volume.startswith("/"):
        yield volume
    else:
        yield from (use.target for spec in users for use in mounts(spec) if use.source == volume and use.writes)
