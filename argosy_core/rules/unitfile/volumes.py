"""Finds the volumes that a unit file names."""

from __future__ import annotations

import posixpath

from .container.section import named_volumes
from .spec import DIRECTORY_ROOTS, UnitSpec

#: The parent of state directories.
STATE_ROOT = DIRECTORY_ROOTS["state"]


def used_volumes(spec: UnitSpec) -> list[str]:
    """The named volumes and state directories of a unit, including shared ones."""
    return list(dict.fromkeys([*mounted_volumes(spec), *spec.with_volumes]))


def mounted_volumes(spec: UnitSpec) -> list[str]:
    """As :func:`used_volumes`, without those that the unit only runs beside."""
    found = [f"{STATE_ROOT}/{name}" for name in spec.directories.get("state", ())]
    if spec.container is not None:
        found += named_volumes(spec.container)
    return list(dict.fromkeys(found))


def dumped_volume(spec: UnitSpec) -> str:
    """The volume that DumpCommand= stands for, if any; raises ``ValueError`` if DumpOf= must choose or is wrong."""
    own = {path: source for path, source in _sources(spec).items() if source in used_volumes(spec)}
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


def movable_mounts(spec: UnitSpec) -> dict[str, str]:
    """The movable volumes of a container, by their mount points."""
    binds = (bind.split(":") for bind in (spec.container.binds if spec.container is not None else ()))
    movable = set(spec.movable_volumes)
    return {target: source for source, target, *_ in binds if source in movable}
