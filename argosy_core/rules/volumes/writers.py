"""Which units a backup of a volume must pause, and which of them write a dump instead.  Pure."""

from __future__ import annotations

from msgspec import Struct

from ..unitfile.spec import UnitSpec
from ..unitfile.volumes import _sources, dumped_volume, used_volumes
from .usage import BACKUP_PROGRAM, contains


class Writer(Struct, frozen=True):
    """A unit that can change a volume."""

    unit: str
    dump: tuple[str, ...] = ()  # the command that dumps this volume, if the unit has one and is up
    failed_migration: int = 0  # the release that keeps its application in maintenance


def of(spec: UnitSpec, volume: str, is_up: bool, failed_migration: int = 0) -> Writer:
    """A unit as a writer of a volume."""
    dumps = is_up and spec.dump_command and dumped_volume(spec) == volume
    return Writer(spec.name.full, spec.dump_command if dumps else (), failed_migration)


def writes_to(spec: UnitSpec, volume: str) -> bool:
    """Whether a unit can change a volume.  In a container that mounts no path, WithVolumes= only places it."""
    if any(command.words[0] == BACKUP_PROGRAM for command in spec.exec_start):
        return False
    sources = list(_sources(spec).values())
    if spec.container is None or spec.directories.get("state") or any(source.startswith("/") for source in sources):
        sources += used_volumes(spec)
    return any(contains(source, volume) or contains(volume, source) for source in sources)
