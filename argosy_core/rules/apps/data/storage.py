"""The storage that the units of a release mount, and what a change of release does to its data.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...unitfile.container.section import VolumeSpec, named_volumes
from ...unitfile.spec import UnitSpec
lazy from ...volumes import host_paths
lazy from ...volumes.machine_paths import is_of_every_machine
lazy from ...volumes.usage import Volumes


class Use(NamedTuple):
    """A mount of an engine's volume, or of a path of the machine."""

    unit: str
    source: str
    target: str
    writes: bool

    @property
    def is_path(self) -> bool:
        """Whether its source is a path."""
        return self.source.startswith("/")

    @property
    def only_reads_path(self) -> bool:
        """Whether it mounts a path read-only."""
        return self.is_path and not self.writes


def uses(spec: UnitSpec) -> list[Use]:
    """The mounts with data that a unit stays with."""
    if not spec.volumes and not spec.machine_id:
        return []
    return [
        use for use in mounts(spec) if (_is_data_path(spec, use.source) if use.is_path else use.source in spec.volumes)
    ]


def _is_data_path(spec: UnitSpec, path: str) -> bool:
    is_managed = any(f"{path}/".startswith(f"{volume}/") for volume in spec.volumes)
    return not is_managed and not is_of_every_machine(path)


def mounts(spec: UnitSpec) -> Iterator[Use]:
    """All volumes and paths that a unit's container mounts."""
    if (inner := spec.container) is not None:
        for source, target, options, *_ in (f"{bind}:".split(":") for bind in inner.binds):
            yield Use(spec.name.full, source, target, "ro" not in options.split(","))
        for mount in (*inner.volumes, *inner.mounts):
            if "Source" in mount:
                yield Use(spec.name.full, mount["Source"], mount["Target"], not mount["ReadOnly"])


def groups(specs: Sequence[UnitSpec]) -> Iterator[list[UnitSpec]]:
    """The units that share volumes, also through others."""
    users: dict[str, list[UnitSpec]] = {}
    for spec in specs:
        for volume in spec.volumes:
            users.setdefault(volume, []).append(spec)
    left = {spec.name.full: spec for spec in specs}
    for first in specs:
        group = [first] if left.pop(first.name.full, None) else []
        for member in group:  # it grows
            others = (other for volume in member.volumes for other in users.pop(volume, ()))
            group += [other for other in others if left.pop(other.name.full, None)]
        if group:
            yield group


def warnings(specs: Sequence[UnitSpec], live: Sequence[UnitSpec], volumes: Volumes) -> list[str]:
    """About the data that a release leaves behind or gets back, and about options that it cannot apply."""
    before = _kept(live)
    after = _kept(specs)
    new = [use for spec in specs for use in mounts(spec) if use.source not in before]
    successors = {("", use.target): use for use in new} | {(use.unit, use.target): use for use in new}
    remaining = {spec.name.full for spec in specs}
    found = []
    replaced = set(map(host_paths.path_of, after))
    movable = {volume for spec in live for volume in spec.movable_volumes}
    for source, old in before.items():
        if source in after or source in replaced:
            continue
        what = source if old.is_path else f"the volume {source}"
        text = f"{old.unit} leaves its data behind in {what}{_on(volumes, source)}, which is not deleted"
        if successor := successors.get((old.unit if old.unit in remaining else "", old.target)):
            text += f"; {successor.unit} gets {successor.source} at {old.target} instead"
            if not old.is_path and not _is_of_others(source, live[0].application, volumes):
                text += f". To keep the data, mount a volume with 'name: {source}' there"
        elif old.unit in remaining and source in movable:
            text += f"; it may start with an empty {old.target}"
        found.append(text)
    found += [
        f"{use.unit} gets the data that an earlier unit has left in the volume {source}{_on(volumes, source)}"
        for source, use in after.items()
        if source not in before and source.startswith(f"{specs[0].application}.")
        if any(copy.units for copy in volumes.copies(source).values())
    ]
    return found + list(_unapplied(_settings(specs), _settings(live)))


def users_of(volume: str, volumes: Volumes) -> list[str]:
    """The units that keep their data in a volume, whether they still exist or not."""
    local = (unit for copy in volumes.copies(volume).values() for unit in copy.units)
    return sorted({*local, *volumes.markers.get(volume, ())})


def _is_of_others(volume: str, application: str, volumes: Volumes) -> bool:
    """Whether a volume has the data of units outside an application, so that no advice may lead there."""
    if volume.startswith(f"{application}."):
        return False
    return any(not unit.startswith(f"{application}-") for unit in users_of(volume, volumes))


def split_remedy(spec: UnitSpec, volumes: Volumes) -> str:
    """How to bring a unit's volumes to one machine; empty if they are on one."""
    homes = {
        volume: copy.machine
        for volume in spec.volumes
        for copy in volumes.copies(volume).values()
        if len(volumes.copies(volume)) == 1
    }
    target = next(iter(homes.values()), "")
    moves = [f"'argosy volume move {volume} {target}'" for volume, home in homes.items() if home != target]
    return f"bring its volumes together with {' and '.join(moves)}" if moves else ""


def _kept(specs: Sequence[UnitSpec]) -> dict[str, Use]:
    """The volumes, state directories and written paths of a release, each with one of its uses."""
    found: dict[str, Use] = {}
    for spec in specs:
        named = set(named_volumes(spec.container)) if spec.container is not None else set()
        found |= {path: Use(spec.name.full, path, path, True) for path in spec.volumes if path.startswith("/")}
        for use in mounts(spec):
            if use.source in named or (use.is_path and use.writes and _is_data_path(spec, use.source)):
                found.setdefault(use.source, use)
    return found


def _on(volumes: Volumes, volume: str) -> str:
    machines = sorted(copy.machine for copy in volumes.copies(volume).values())
    return f" on {', '.join(machines[:3])}" if machines else ""


def _settings(specs: Sequence[UnitSpec]) -> dict[str, VolumeSpec]:
    return {one.name: one for spec in specs if spec.container for one in spec.container.volume_files.values()}


def _unapplied(new: dict[str, VolumeSpec], old: dict[str, VolumeSpec]) -> Iterator[str]:
    for name in sorted(new.keys() & old.keys()):
        wanted = _options(new[name])
        present = _options(old[name])
        if changed := [key for key in wanted | present if wanted.get(key) != present.get(key)]:
            yield (
                f"the change of {', '.join(changed)} is not applied to the volume {name}: Docker keeps the "
                "options that a volume was created with. Rename the volume to get an empty one with the new "
                "options"
            )


def _options(volume: VolumeSpec) -> dict[str, object]:
    options = {f"the option '{key}'": value for key, value in volume.options.items()}
    return {"the driver": volume.driver, **options, "the labels": volume.labels, "the owner": (volume.uid, volume.gid)}
