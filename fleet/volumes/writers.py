"""Which units a backup of a volume must pause, and which of them write a dump instead.  Pure."""

from __future__ import annotations

import posixpath

from msgspec import Struct

from ..unitfile.spec import UnitSpec
from .usage import BACKUP_PROGRAM, STATE_ROOT, contains, used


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
        sources += used(spec)
    return any(contains(source, volume) or contains(volume, source) for source in sources)


def dumped_volume(spec: UnitSpec) -> str:
    """The volume that DumpCommand= stands for, if any; raises ``ValueError`` if DumpOf= must choose or is wrong."""
    own = {path: source for path, source in _sources(spec).items() if source in used(spec)}
    paths = ", ".join(sorted(own))
    if not spec.dump_of and len(set(own.values())) > 1:
        raise ValueError(f"DumpOf= (in Compose: dump_of) must say which volume it replaces: one of {paths}")
    if spec.dump_of and posixpath.normpath(spec.dump_of) not in own:
        raise ValueError(f"no writable volume is at {spec.dump_of}" + (f", only at {paths}" if own else ""))
    return own[posixpath.normpath(spec.dump_of)] if spec.dump_of else next(iter(own.values()), "")


def _sources(spec: UnitSpec) -> dict[str, str]:
    """The volumes and paths that a unit can change, by the paths at which it sees them."""
    if spec.container is None:
        return {f"{STATE_ROOT}/{name}": f"{STATE_ROOT}/{name}" for name in spec.directories.get("state", ())}
    binds = [(*bind.split(":", 2), "") for bind in spec.container.binds]
    found = {target: source for source, target, options, *_ in binds if "ro" not in options.split(",")}
    mounts = (*spec.container.mounts, *spec.container.volumes)
    found |= {one["Target"]: one["Source"] for one in mounts if "Source" in one and not one["ReadOnly"]}
    return {posixpath.normpath(target): source for target, source in found.items()}
