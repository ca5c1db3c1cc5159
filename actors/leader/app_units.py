"""The stored units of an application, as ``fleet/apps/release.py`` sees and changes them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from dataclasses import replace as changed

from msgspec.structs import replace

from brain import commands
from brain.store import Item
from fleet.apps.parts import Run, Seen
from fleet.apps.records import owner_of, set_of
from fleet.apps.release import Delete, Edit, Put, Revert, Roll
from fleet.deploy import rollout
from fleet.deploy.rollout import Target
from fleet.records import (
    DONE,
    ROLLOUTS,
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
from fleet.unitfile import names

from ..operator.commands.versions import StoredVersions, begin, with_version
from .leader_actor import Transaction
from .rollouts import target_of
from .stored_units import StoredUnits, new_record, skip


@dataclass(frozen=True, slots=True)
class UnitStates:
    """The records that tell how units are doing; each function gives those of a unit, by machine."""

    stored: StoredUnits
    items: Callable[[bytes], Mapping[bytes, Item]]
    states_of: Callable[[str], Mapping[str, StateRecord]]
    places_of: Callable[[str], Mapping[str, PlaceRecord]]

    def seen(self, application: str, parts: Iterable[str]) -> dict[str, Seen]:
        """What is stored under the names of an application's parts."""
        return {name: self._part(application, name) for name in parts}

    def _part(self, application: str, name: str) -> Seen:
        stored = self.stored
        units = stored.instances(name) if names.parse(name).is_template else [name] * (name in stored)
        runs = {unit: self._run(unit, stored[unit].record) for unit in units}
        if name not in stored:
            return Seen(runs=runs, is_foreign=any(self.owner(unit) != application for unit in units))
        record, item = stored[name].record, self.items(ROLLOUTS).get(key_of(ROLLOUTS, name))
        is_own = item is not None and item.mod > stored.created(name)  # else it is that of a destroyed unit
        last = RolloutRecord.load(item.value) if item is not None and is_own else None
        extra = [unit for unit in rollout.surge_names(name, last) if unit in stored] if last is not None else []
        beside = {unit: self._run(unit, stored[unit].record) for unit in extra}
        return Seen(record.hash, record.replicas, runs, last, self.owner(name) != application, beside)

    def owner(self, unit: str) -> str:
        """The application of a stored unit; empty if it has none.  Its file tells if a ``unit`` command has made it."""
        return owner_of(self.stored[unit].record) or (spec.application if (spec := self.stored.spec(unit)) else "")

    def _run(self, unit: str, wanted: UnitRecord) -> Run:
        is_launched, end = wanted.desired is Desired.LAUNCHED, self.items(DONE).get(key_of(DONE, unit))
        if unit.endswith(".timer") or (end is not None and JobEnd.load(end.value).run_id == wanted.run_id):
            return Run(Target(wanted.hash, True), is_launched, has_ended=not unit.endswith(".timer"))
        states, places = self.states_of(unit), self.places_of(unit)
        spec = self.stored.spec(unit) if not places and wanted.desired is not Desired.INACTIVE else None
        if spec is not None and spec.is_global:  # the scheduler reports only the others
            target = Target(wanted.hash, not is_launched, reason="no machine can take it", unplaced=True)
            return Run(target, is_launched, is_placed=False, is_troubled=True)
        if not places:
            return Run(Target(wanted.hash, not is_launched, reason="it has no machine"), is_launched, is_placed=False)
        targets = {machine: target_of(wanted.on(machine), states, machine) for machine in places}
        updated = [machine for machine in targets if targets[machine].version != wanted.hash]  # of a global unit
        machine = min(updated or targets, key=lambda m: (not targets[m].failed, targets[m].well, -targets[m].since))
        wanted, target, place, state = wanted.on(machine), targets[machine], places[machine], states.get(machine)
        if place.hold and place.run_id == wanted.run_id:
            return Run(changed(target, reason=place.hold), is_launched, is_troubled=bool(place.blocked))
        if state is None or state.run_id != wanted.run_id:
            return Run(target, is_launched)
        return Run(
            target,
            is_launched,
            is_starting=state.active == "activating" and state.sub != "auto-restart",
            is_checked=state.health == "passing",
            is_troubled=state.health == "failing" and not state.starting,
            has_ended=state.is_over,
            restarts=state.restarts,
        )


def transaction(application: str, number: int, edits: Iterable[Edit], known: StoredVersions, now: float) -> Transaction:
    """The conditions and operations that make the edits of a step of release ``number``."""
    guards, steps = [], []
    for edit in edits:
        unit = edit.unit
        guards.append(known.units.guard(unit))
        match edit:
            case Delete():
                steps.append(commands.delete(key_of(UNITS, unit)))
            case Put():
                steps += _put(application, number, edit, known, now)
            case Roll():
                begun = begin(known, unit, edit.part.content, edit.policy, now, of_release=True)
                guards += begun.guards
                steps += begun.steps
            case Revert():
                active = known.active(unit)
                assert active is not None
                guards.append(known.guard(ROLLOUTS, unit))
                steps.append(commands.put(key_of(ROLLOUTS, unit), rollout.back(active, "its release failed").dump()))
    return guards, steps


def _put(application: str, number: int, edit: Put, known: StoredVersions, now: float) -> list[commands.Operation]:
    unit, part = edit.unit, edit.part
    exists = unit in known.units
    # a machine may still report a destroyed unit of this name, whose runs had lower numbers
    before = known.units[unit].record if exists else replace(new_record(part.content), run=number)
    record = replace(
        before,
        content=part.content,
        hash=part.hash,
        next=None,
        desired=edit.desired or before.desired,
        run=before.run + edit.again,
        set=set_of(application),
        replicas=part.replicas if names.parse(unit).is_template else None,
    )
    steps = [commands.put(key_of(UNITS, unit), record.dump())]
    if exists and before.hash != part.hash and not names.parse(unit).template:
        versions = with_version(known, unit, part.hash, part.content, now)
        steps.append(commands.put(key_of(VERSIONS, unit), dump_list(versions)))
    return [*steps, skip(unit, record, now)] if edit.is_skipped else steps
