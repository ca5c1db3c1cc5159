"""The stored versions and rollouts of units, and the transaction that gives a unit a new file."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules.deploy import rollout
from argosy_core.rules.deploy.rollout import surge_names
from argosy_core.rules.records import (
    ROLLOUTS,
    UNITS,
    VERSIONS,
    RolloutKind,
    RolloutPhase,
    RolloutPolicy,
    RolloutRecord,
    UnitVersion,
    dump_list,
    key_of,
    load_versions,
)
from argosy_core.rules.unitfile import names, parser
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Item
from kernel.errors import BadRequest, Missing

from .stored_units import StoredUnits

#: The most versions of a unit that are retained, and their bytes; the newest two are always retained.
VERSIONS_KEPT = 10
VERSIONS_BYTES_MAX = 256 * 1024
#: The most units whose files are replaced in one transaction.
AT_ONCE_MAX = 50


class Begun(Struct, frozen=True, omit_defaults=True):
    """How a unit gets a new file: ``none``, ``under way``, ``replaced`` or ``rollout``."""

    unit: str
    change: str
    to: str = ""  # the hash of the file that a rollback returns to


class Gate(Struct, frozen=True):
    """What a rollout has to do with jobs; ``RolloutRecord`` describes the fields."""

    jobs: dict[str, str] = {}
    launches: tuple[str, ...] = ()
    skips_old: bool = False


NO_GATE = Gate()


@dataclass(slots=True)
class StoredVersions:
    """Versions and rollouts at one revision; the units are no older, and follow the store between turns."""

    units: StoredUnits
    rollouts: Mapping[bytes, Item]
    versions: Mapping[bytes, Item]

    def rollout(self, unit: str) -> RolloutRecord | None:
        """The last rollout of a unit."""
        item = self.rollouts.get(key_of(ROLLOUTS, unit))
        return RolloutRecord.load(item.value) if item is not None else None

    def active(self, unit: str) -> RolloutRecord | None:
        """The rollout of a unit that is under way."""
        record = self.rollout(unit)
        return record if record is not None and not record.phase.is_over else None

    def versions_of(self, unit: str) -> list[UnitVersion]:
        """The versions of a unit that are kept, the newest last."""
        item = self.versions.get(key_of(VERSIONS, unit))
        return load_versions(item.value) if item is not None else []

    def content(self, unit: str, digest: str) -> str:
        """The file of a version; the present one if that version is not kept."""
        found = (version.content for version in self.versions_of(unit) if version.hash == digest)
        return next(found, self.units[unit].record.content)

    def wanted(self, unit: str) -> str:
        """The file that a unit has, or that its rollout brings."""
        active = self.active(unit)
        if active is None:
            return self.units[unit].record.content
        return self.content(unit, active.old if active.phase is RolloutPhase.ROLLING_BACK else active.new)

    def revision(self, prefix: bytes, unit: str) -> int:
        """The revision at which a unit's rollout, or its versions, were written; 0 if there are none."""
        item = (self.rollouts if prefix == ROLLOUTS else self.versions).get(key_of(prefix, unit))
        return item.mod if item is not None else 0

    def guard(self, prefix: bytes, unit: str) -> Compare:
        """The condition that a unit's rollout, or its versions, have not changed."""
        return commands.modified_at(key_of(prefix, unit), self.revision(prefix, unit))


@dataclass(frozen=True, slots=True)
class PlannedChange[T]:
    """A transaction, and what the command answers once it is written."""

    answer: T
    guards: list[Compare]
    steps: list[Operation]
    #: the new file of each unit that gets one, now or by a rollout
    files: dict[str, str] = field(default_factory=dict)


def begin(
    stored: StoredVersions,
    unit: str,
    content: str,
    how: RolloutPolicy | None,
    now: float,
    of_release: bool = False,
    gate: Gate = NO_GATE,
    is_undo: bool = False,
    keeps_previous: bool = False,
    is_return: bool = False,
) -> PlannedChange[Begun]:
    """Bring a unit, or the instances of a template, to a new file; by a rollout if any of them is started.

    ``of_release``: the machines have the image, and instances with a health check are monitored side by side.
    ``is_undo``: it is the file that a failed release returns to.
    ``keeps_previous``: each target overlaps with its previous run, so a template needs no surge instances.
    ``is_return``: it is the file of a release that has been live, and the next target follows when one is ready.
    """
    if unit not in stored.units:
        raise Missing(f"unknown unit {unit}; submit its file first")
    digest = parser.content_hash(content)
    spec = parser.load_shared(unit, content) if unit.endswith(".service") else None
    is_template = names.parse(unit).is_template
    targets = stored.units.instances(unit) if is_template else [unit]
    active = stored.active(unit)
    if active is None:
        records = (stored.units[name].record for name in (unit, *targets))
        if not gate.launches and all(one.hash == digest and one.next is None for one in records):
            return PlannedChange(Begun(unit, "none"), [], [])
    elif active.new == digest and active.phase is not RolloutPhase.ROLLING_BACK:
        return PlannedChange(Begun(unit, "under way"), [], [])
    is_at_rest = not stored.units.launched(targets) and not gate.launches
    if spec is None or (is_at_rest and len(targets) <= AT_ONCE_MAX):
        return replace_files(stored, unit, content, now)
    policy = how or spec.update
    if policy.order == "start-first" and not is_template and not spec.application:
        raise BadRequest(
            f"{unit}: order start-first is for templates and for the services of applications, because any other "
            "unit can only run once at a time"
        )
    kind = RolloutKind.TEMPLATE if is_template else RolloutKind.GLOBAL if spec.is_global else RolloutKind.UNIT
    old = active.old if active is not None else stored.units[unit].record.hash
    record = rollout.begin(old, digest, targets, policy, now, kind, fetch=spec.container is not None)
    record = replace(record, jobs=dict(gate.jobs), launches=gate.launches, skips_old=gate.skips_old)
    if keeps_previous or not is_template:
        record = replace(record, surge=0, keeps_previous=keeps_previous)
    if of_release:
        record = replace(record, fetch=False, overlaps=spec.is_checked, is_undo=is_undo, again=is_undo)
    if is_return and (spec.is_checked or spec.container is not None or kind is RolloutKind.UNIT):
        record = replace(record, is_return=True)  # Nothing shows that one of several unchecked processes serves.
    over = _surge_left(stored, unit, active) - set(surge_names(unit, record))
    guards, kept = _new_version(stored, unit, content, now)
    steps = [commands.put(key_of(ROLLOUTS, unit), record.dump()), kept]
    steps += [commands.delete(key_of(UNITS, name)) for name in sorted(over)]
    return PlannedChange(Begun(unit, "rollout"), guards, steps, dict.fromkeys([unit, *targets], content))


def _new_version(stored: StoredVersions, unit: str, content: str, now: float) -> tuple[list[Compare], Operation]:
    """The conditions that nobody else gives a unit a file, and the step that keeps this one among its versions."""
    versions = with_version(stored, unit, parser.content_hash(content), content, now)
    guards = [stored.guard(ROLLOUTS, unit), stored.guard(VERSIONS, unit)]
    return guards, commands.put(key_of(VERSIONS, unit), dump_list(versions))


def replace_files(stored: StoredVersions, unit: str, content: str, now: float) -> PlannedChange[Begun]:
    """Give a unit, or a template and its instances, a new file at once; a rollout that is under way ends."""
    units = [unit, *(stored.units.instances(unit) if names.parse(unit).is_template else ())]
    guards, kept = _new_version(stored, unit, content, now)
    digest = parser.content_hash(content)
    steps = [
        commands.put(
            key_of(UNITS, name), replace(stored.units[name].record, content=content, hash=digest, next=None).dump()
        )
        for name in units
    ]
    steps += halt(stored, unit, now)
    guards = [*map(stored.units.guard, units), *guards]
    return PlannedChange(Begun(unit, "replaced"), guards, [*steps, kept], dict.fromkeys(units, content))


def halt(stored: StoredVersions, unit: str, now: float) -> list[Operation]:
    """The steps that end the rollout of a unit, if it has one, because the unit gets another file."""
    if (active := stored.active(unit)) is None:
        return []
    steps = [commands.put(key_of(ROLLOUTS, unit), rollout.halt(active, "a newer file came", now).dump())]
    return steps + [commands.delete(key_of(UNITS, name)) for name in sorted(_surge_left(stored, unit, active))]


def _surge_left(stored: StoredVersions, unit: str, active: RolloutRecord | None) -> set[str]:
    """The instances that run beside the targets of a rollout."""
    return {name for name in surge_names(unit, active) if name in stored.units} if active is not None else set()


def with_version(stored: StoredVersions, unit: str, digest: str, content: str, now: float) -> list[UnitVersion]:
    """The versions to keep of a unit: with the one that is stored and the one that comes."""
    record = stored.units[unit].record
    versions = stored.versions_of(unit)
    if not any(version.hash == record.hash for version in versions):
        versions.append(UnitVersion(record.hash, record.content, 0.0, "good"))
    versions = [version for version in versions if version.hash != digest]
    versions.append(UnitVersion(digest, content, round(now, 3), ""))
    while len(versions) > 2 and (
        len(versions) > VERSIONS_KEPT or sum(len(version.content) for version in versions) > VERSIONS_BYTES_MAX
    ):
        versions.remove(next(version for version in versions if version.hash != record.hash))
    return versions
