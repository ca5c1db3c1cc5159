"""How a new volume is stored, given the units that mount it.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from ..apps.project import scoped
from ..apps.storage import mounts
from ..records import StorageChoice
from ..unitfile.spec import UnitSpec
from ..unitfile.volume_storage import VolumeStorage
from ..volumes.usage import contains, mounted
from .volumes import ReplicatedVolume, new_volume

#: The folders of servers that sync each commit themselves.  MongoDB, Redis and SQLite do not, or not always.
_SYNCS_ITSELF = re.compile(r"(/var/lib/(postgresql|mysql)|/bitnami/(postgresql|mysql|mariadb))(/.*)?")

Users = Mapping[str, Sequence[UnitSpec]]


def users_of(specs: Iterable[UnitSpec]) -> Users:
    """The units that mount each volume."""
    found: dict[str, list[UnitSpec]] = {}
    for spec in specs:
        for volume in mounted(spec):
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
        if spec.name.template and volume in spec.movable_volumes and spec.on_volume_loss == "start-empty":
            return "a replica can start without it"
        if spec.name.template and volume not in spec.with_volumes and spec.name.instance not in volume:
            return "each instance has its own of this name"
    return "" if volume in users else "no unit mounts it"


def choose(volume: str, users: Sequence[UnitSpec]) -> StorageChoice:
    """The settings of a volume that is to be replicated."""
    line = next(iter(asked(volume, users)), VolumeStorage(volume))
    sync = not holds_database(volume, users) if line.sync is None else line.sync
    return StorageChoice("shared" if line.kind == "shared" else "block", line.size, sync)


def for_new(volume: str, users: Users) -> StorageChoice | None:
    """As :func:`choose`; None for a volume that stays local."""
    return None if why_local(volume, users) else choose(volume, users[volume])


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
