"""The stored units of an application, as ``argosy_core/rules/apps/releases/release.py`` sees and changes them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from argosy_core.rules.apps.data.host_names import instance_of
from argosy_core.rules.apps.data_jobs import release_backup_unit
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import owner_of, set_of
from argosy_core.rules.apps.releases.edits import Delete, Edit, Halt, Put, Revert, Roll, Supersede, Unblock
from argosy_core.rules.backups import tasks
from argosy_core.rules.causes import Cause
from argosy_core.rules.deploy import health, overlap, rollout
from argosy_core.rules.deploy.health import Run
from argosy_core.rules.records import (
    DONE,
    PLACES,
    ROLLOUTS,
    STATES,
    UNITS,
    VERSIONS,
    Desired,
    JobEnd,
    PlaceRecord,
    RolloutRecord,
    StateRecord,
    UnitRecord,
    dump_list,
    key_of,
)
from argosy_core.rules.records.rollouts import RolloutFailure
from argosy_core.rules.scheduling.ordering import dependencies, start_order
from argosy_core.rules.scheduling.ordering.dependencies import Phase
from argosy_core.rules.scheduling.ordering.start_order import Instance
from argosy_core.rules.unitfile import names
from argosy_core.rules.volumes.writes import may_write, written_by
from argosy_core.store import commands
from argosy_core.store.store import Item

from ...stored_units import StoredUnits, new_record, skip, template_of
from ...stored_versions import StoredVersions, begin, halt, with_version
from ..leader_actor import Transaction

#: The records by which a unit is judged. Each key ends with the unit's name.
_EVIDENCE = (STATES, PLACES, UNITS, DONE)


class Verdicts:
    """Keeps what :class:`UnitStates` has derived, until the records change from which it was derived."""

    def __init__(self) -> None:
        #: The verdict on each unit.
        self.runs: dict[str, Run] = {}
        #: The file of each instance, by template.
        self.instances: dict[str, dict[str, str]] = {}

    def note(self, key: bytes) -> str:
        """Forget what depends on a key that has changed. Return the unit that it concerns, or an empty string."""
        if not key.startswith(_EVIDENCE):
            return ""
        unit = key.rpartition(b"/")[2].decode()
        self.runs.pop(unit, None)
        if key.startswith(UNITS):
            self.instances.pop(template_of(unit), None)
        return unit

    def forget_application(self, application: str) -> None:
        """Free the memory for the units of an application."""
        prefix = f"{application}-"
        self.runs = {unit: run for unit, run in self.runs.items() if not unit.startswith(prefix)}
        self.instances = {name: files for name, files in self.instances.items() if not name.startswith(prefix)}


@dataclass(frozen=True, slots=True)
class UnitStates:
    """The records that tell how units are doing; each function gives those of a unit, by machine."""

    stored: StoredUnits
    items: Callable[[bytes], Mapping[bytes, Item]]
    states_of: Callable[[str], Mapping[str, StateRecord]]
    places_of: Callable[[str], Mapping[str, PlaceRecord]]
    refusals: Mapping[str, str] = field(default_factory=dict)  # the scheduler's reasons for units without a machine
    #: The verdicts on units so far.  Whoever keeps them for longer must delete those whose records or refusals change.
    verdicts: dict[str, Run] = field(default_factory=dict)
    #: Likewise, the file of each instance by template; see :class:`Verdicts`.
    instances: dict[str, dict[str, str]] = field(default_factory=dict)

    def seen(self, application: str, parts: Iterable[str]) -> dict[str, Seen]:
        """What is stored under the names of an application's parts."""
        return {name: self._part(application, name) for name in parts}

    def awaited(self, service: str) -> Instance | None:
        """Return the instance that a client of a service would have to wait for, as the scheduler would find it."""
        instances = []
        for unit in self._files(service):
            wanted = self.stored[unit].record
            spec = self.stored.spec(unit)
            is_job = spec is not None and spec.type == "oneshot"
            is_released = any(place.releases(wanted.run_id) for place in self.places_of(unit).values())
            phase = dependencies.phase(wanted, is_released, self.states_of(unit).values())
            run = self._run(unit)
            if run.is_launched and run.state.well:  # It has completed, or one of two runs serves.
                phase = Phase.DONE if is_job or run.has_ended else Phase.UP
            instances.append(Instance(unit, phase, is_job))
        return start_order.deciding(instances)

    def backup_before(self, application: str, number: int) -> Run | None:
        """Return the state of the service that backs an application up before a release, if it is stored."""
        unit = release_backup_unit(application)
        if unit not in self.stored or tasks.release_in(self.stored[unit].record.content) != number:
            return None
        return self._judge(unit, self.stored[unit].record)

    def _part(self, application: str, name: str) -> Seen:
        stored = self.stored
        units = self._files(name)
        verdicts = self.verdicts
        runs = {unit: verdicts.get(unit) or self._run(unit) for unit in units}
        if name not in stored:
            is_foreign = any(self.owner(unit) != application for unit in units)
            return Seen(runs=runs, is_foreign=is_foreign, writes=self._writes(units, set()))
        record = stored[name].record
        item = self.items(ROLLOUTS).get(key_of(ROLLOUTS, name))
        is_own = item is not None and item.mod > stored.created(name)  # else it is that of a destroyed unit
        last = RolloutRecord.load(item.value) if item is not None and is_own else None
        extra = [unit for unit in rollout.surge_names(name, last) if unit in stored] if last is not None else []
        beside = {unit: self._run(unit) for unit in extra}
        files = {record.content, (record.next or record).content}
        if last is not None and not last.phase.is_over:
            known = StoredVersions(stored, {}, self.items(VERSIONS))
            files |= {version.content for version in known.versions_of(name) if version.hash in (last.old, last.new)}
        is_foreign = self.owner(name) != application
        return Seen(
            hash=record.hash,
            replicas=record.replicas,
            runs=runs,
            rollout=last,
            is_foreign=is_foreign,
            beside=beside,
            writes=self._writes(units, files),
        )

    def _files(self, name: str) -> dict[str, str]:
        """Return the stored units of a part, each with its file."""
        stored = self.stored
        if not names.parse(name).is_template:
            return {name: stored[name].record.content} if name in stored else {}
        files = self.instances.get(name) or {unit: stored[unit].record.content for unit in stored.instances(name)}
        if files:
            self.instances[name] = files
        return files

    def _writes(self, units: dict[str, str], files: set[str]) -> dict[str, Collection[str]]:
        """``Seen.writes`` of units that have the first files, and may get the second."""
        if not any(map(may_write, files.union(units.values()))):
            return {}
        found: dict[str, Collection[str]] = {unit: written_by(unit, content) for unit, content in units.items()}
        writing = [content for content in files if may_write(content)]
        found[""] = {storage for unit in units for content in writing for storage in written_by(unit, content)}
        return {unit: storage for unit, storage in found.items() if storage}

    def owner(self, unit: str) -> str:
        """The application of a stored unit; empty if it has none.  Its file tells if a ``unit`` command has made it."""
        return owner_of(self.stored[unit].record) or (spec.application if (spec := self.stored.spec(unit)) else "")

    def _run(self, unit: str) -> Run:
        if unit not in self.verdicts:
            self.verdicts[unit] = self._judge(unit, self.stored[unit].record)
        return self.verdicts[unit]

    def _judge(self, unit: str, wanted: UnitRecord) -> Run:
        done = self.items(DONE).get(key_of(DONE, unit))
        end = JobEnd.load(done.value) if done is not None else None
        return health.judge(unit, wanted, self.places_of(unit), self.states_of(unit), end, self.refusals.get(unit, ""))


def transaction(
    application: str,
    number: int,
    edits: Iterable[Edit],
    known: StoredVersions,
    now: float,
    host_names: Mapping[str, str] | None = None,
) -> Transaction:
    """The conditions and operations that make the edits of a step of release ``number``."""
    guards = []
    steps = []
    for edit in edits:
        unit = edit.unit
        guards.append(known.units.guard(unit))
        match edit:
            case Delete():
                steps.append(commands.delete(key_of(UNITS, unit)))
            case Put():
                steps += _put(application, number, edit, known, now, host_names or {})
            case Roll():
                begun = begin(
                    stored=known,
                    unit=unit,
                    content=edit.part.content,
                    how=edit.policy,
                    now=now,
                    of_release=True,
                    is_undo=edit.is_undo,
                    keeps_previous=edit.keeps_previous,
                    is_return=edit.is_return,
                )
                guards += begun.guards
                steps += begun.steps
                steps += _granting_replicas(unit, known, begun.steps)
            case Supersede():
                steps.append(
                    commands.put(
                        key_of(UNITS, unit), replace(known.units[unit].record, is_superseded=edit.is_on).dump()
                    )
                )
            case Unblock():
                steps.append(commands.put(key_of(UNITS, unit), overlap.unblocked(known.units[unit].record).dump()))
            case Halt():
                guards.append(known.guard(ROLLOUTS, unit))
                steps += halt(known, unit, now)
            case Revert():
                active = known.active(unit)
                assert active is not None
                guards.append(known.guard(ROLLOUTS, unit))
                failure = RolloutFailure(Cause.COMMAND, "its release failed")
                steps.append(commands.put(key_of(ROLLOUTS, unit), rollout.back(active, failure.reason, failure).dump()))
    return guards, steps


def _granting_replicas(unit: str, known: StoredVersions, steps: list[commands.Operation]) -> list[commands.Operation]:
    """Return the write that lets all replicas of a template preempt.  Its rollout would fail at one that waits."""
    key = key_of(UNITS, unit)
    record = known.units[unit].record
    if record.granted_replicas is None or key in map(commands.key_of, steps):
        return []
    return [commands.put(key, replace(record, granted_replicas=None).dump())]


def _put(
    application: str, number: int, edit: Put, known: StoredVersions, now: float, host_names: Mapping[str, str]
) -> list[commands.Operation]:
    unit = edit.unit
    part = edit.part
    exists = unit in known.units
    # a machine may still report a destroyed unit of this name, whose runs had lower numbers
    before = known.units[unit].record if exists else replace(new_record(part.content), run=number)
    if not exists and unit.endswith(".service") and not names.parse(unit).is_template:
        before = replace(before, host_name=host_names.get(instance_of(unit), ""))
    record = replace(
        before,
        content=part.content,
        hash=part.hash,
        next=None,
        desired=edit.desired or before.desired,
        run=before.run + edit.again,
        set=set_of(application),
        replicas=part.replicas if names.parse(unit).is_template else None,
        granted_replicas=None,
        is_superseded=before.is_superseded and edit.desired is Desired.LOADED,
    )
    if edit.stops_first:
        record = overlap.stopped_first(record)
    steps = [commands.put(key_of(UNITS, unit), record.dump())]
    if exists and before.hash != part.hash and not names.parse(unit).template:
        versions = with_version(known, unit, part.hash, part.content, now)
        steps.append(commands.put(key_of(VERSIONS, unit), dump_list(versions)))
    return [*steps, skip(unit, record, now)] if edit.is_skipped else steps
