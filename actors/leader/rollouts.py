"""Rolls out new versions of units, and carries out rolling restarts, on the Raft leader.

``fleet/deploy/rollout.py`` decides what to change next.  This actor collects the state of the targets, and writes the
decision in a transaction that fails if the same units have changed meanwhile.  All of its state is stored, so the next
leader continues.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, ClassVar

from msgspec.structs import replace

from brain import commands
from brain.commands import Compare, Operation
from brain.kv import TXN_OPERATIONS_MAX
from brain.store import Item
from fleet.deploy import gates, rollout
from fleet.deploy.restart import RESTARTS, RestartRecord
from fleet.deploy.rollout import Target, surge_names
from fleet.records import (
    ALIVE,
    DONE,
    PLACES,
    ROLLOUTS,
    STATES,
    UNITS,
    VERSIONS,
    Desired,
    JobEnd,
    NextVersion,
    RolloutKind,
    RolloutPhase,
    RolloutRecord,
    StateRecord,
    UnitRecord,
    UnitVersion,
    dump_list,
    key_of,
    load_versions,
    name_in,
)
from fleet.troubles.units import RESULTS
from fleet.unitfile import names
from kernel._aliases import keep_old_names
from transport.router import Router

from ..ports import Ports
from . import restarts
from .fetches import Fetch, Fetches
from .indexed import IndexedActor
from .leader_actor import NotWritten, Transaction
from .scheduler import Unplaced
from .stored_units import StoredUnits, new_record, skip

logger = logging.getLogger("argosy.rollouts")

#: Seconds between polls while a rollout is in progress, and for which changes are collected before one.
POLL_S, DEBOUNCE_S = 1.0, 0.05
#: The maximum number of targets that one step changes.
CHANGES_MAX = (TXN_OPERATIONS_MAX - 10) // 2
#: Each change of a unit or a state asks whether a restart is under way.
_restart_record = lru_cache(64)(RestartRecord.load)


class Rollouts(IndexedActor):
    """Advances the stored rollouts, one step at a time, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (ROLLOUTS, RESTARTS, UNITS, VERSIONS, ALIVE)

    def __init__(self, machine: str, ports: Ports, raft_ref: Any, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self._fetches: dict[str, Fetches] = {}  # of each rollout that waits for images
        self._unplaced: dict[str, str] = {}  # why units had no machine when the scheduler was last asked
        self._armed = False
        self._last = ""  # the rollout that was written last: the others come first next time

    def on_start(self) -> None:
        """Wait for leadership; poll while a rollout is in progress."""
        super().on_start()
        self.every(POLL_S, self._poll_again)

    def on_lead(self) -> None:
        """Forget which machines have pulled their images."""
        super().on_lead()
        self._fetches = {}

    def on_mirror_ready(self) -> None:
        """Check whether a rollout is in progress."""
        self._arm()

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """Poll soon if a rollout is in progress, or if a unit was destroyed."""
        if self._is_busy() or (item is None and key.startswith(UNITS)):
            self._arm()

    async def _poll_again(self) -> None:
        if not self._is_busy():
            self._unplaced = {}
            return
        try:
            self._unplaced = await self.ask(self.system.find("scheduler"), Unplaced(), POLL_S)
        except Exception:  # it is busy or restarting; the rollout only lacks a reason
            self._unplaced = {}
        self._arm()

    def _under_way(self) -> dict[str, RolloutRecord]:
        """The rollouts that are not over, by unit or template."""
        records = {name_in(ROLLOUTS, k): RolloutRecord.load(item.value) for k, item in self.items(ROLLOUTS).items()}
        return {name: record for name, record in sorted(records.items()) if not record.phase.is_over}

    def _restarts(self) -> dict[str, Item]:
        """The rolling restarts that have not failed."""
        items = sorted(self.items(RESTARTS).items())
        return {name_in(RESTARTS, key): item for key, item in items if not _restart_record(item.value).failure}

    def _is_busy(self) -> bool:
        return bool((self.items(ROLLOUTS) and self._under_way()) or (self.items(RESTARTS) and self._restarts()))

    def _arm(self) -> None:
        if not self._armed:
            self._armed = True
            self.after(DEBOUNCE_S, self._poll)

    async def _poll(self) -> None:
        """Advance one rollout by a step."""
        self._armed = False
        if self.active and self._pictures:
            for prefix in (STATES, PLACES, DONE):  # there are many of them
                self.follow(prefix, self._is_busy())
        if not self.may_decide:
            return
        transaction = self._forget_destroyed() or self._advance_restarts()
        if transaction is None:
            waiting = self._under_way()
            self._fetches = {name: one for name, one in self._fetches.items() if name in waiting}
            for name in sorted(waiting, key=lambda name: (name <= self._last, name)):
                transaction = self._advance(name, waiting[name])
                if transaction is not None:
                    self._last = name
                    break
        if transaction is None:
            return
        try:
            await self.decide(*transaction)
        except NotWritten as error:
            logger.info("a step of a rollout was not written: %s", error)  # the next poll retries
        else:
            self._arm()

    def _forget_destroyed(self) -> Transaction | None:
        """Delete the versions and rollouts of destroyed units, and the instances that ran beside them."""
        units = self.items(UNITS)

        def is_destroyed(name: str, item: Item) -> bool:
            unit = units.get(key_of(UNITS, name))
            return unit is None or unit.create > item.mod  # another unit has its name already

        for key, item in self.items(ROLLOUTS).items():
            name = name_in(ROLLOUTS, key)
            if is_destroyed(name, item):
                beside = [key_of(UNITS, unit) for unit in surge_names(name, RolloutRecord.load(item.value))]
                left = [unit for unit in beside if unit in units]
                if left:
                    return [commands.modified_at(unit, units[unit].mod) for unit in left], [
                        commands.delete(unit) for unit in left
                    ]
        gone = [
            (key_of(UNITS, name_in(prefix, key)), key, item.mod)
            for prefix in (ROLLOUTS, VERSIONS)
            for key, item in self.items(prefix).items()
            if is_destroyed(name_in(prefix, key), item)
        ][:CHANGES_MAX]
        if not gone:
            return None
        guards = [commands.modified_at(unit, units[unit].mod if unit in units else 0) for unit, _, _ in gone]
        guards += [commands.modified_at(key, mod) for _, key, mod in gone]
        return guards, [commands.delete(key) for _, key, _ in gone]

    def _advance_restarts(self) -> Transaction | None:
        """The next step of a rolling restart, or the deletion of one whose units are gone.  A rollout goes first."""
        units = self.items(UNITS)
        for key, item in self.items(RESTARTS).items():
            if not any(key_of(UNITS, unit) in units for unit in _restart_record(item.value).units):
                return [commands.modified_at(key, item.mod)], [commands.delete(key)]
        if not (active := self._restarts()):
            return None
        stored, updated = self.stored, self._under_way()

        def state_of(unit: str) -> Target:
            return self._instance(unit, stored[unit].record)

        now = self._ports.clock.wall()
        steps = (
            restarts.advance(name, item, stored, state_of, now) for name, item in active.items() if name not in updated
        )
        return next(filter(None, steps), None)

    # -- one rollout -------------------------------------------------------------------------

    def _advance(self, name: str, record: RolloutRecord) -> Transaction | None:
        """The next step of a rollout; None while there is nothing to write."""
        stored = self.stored
        if record.jobs and record.phase in (RolloutPhase.CANARY, RolloutPhase.ROLLING):
            return self._pass_gate(name, record, stored)
        if record.kind is RolloutKind.GLOBAL:
            machines, own = self.machines_of(PLACES, name), self._states(name)
            targets = {m: target_of(stored[name].record.on(m), own, m) for m in machines}
        else:
            units = stored.instances(name) if record.kind is RolloutKind.TEMPLATE else [name]
            targets = {unit: self._instance(unit, stored[unit].record) for unit in units}
        surge = [unit for unit in surge_names(name, record) if unit in stored]
        beside = {unit: self._instance(unit, stored[unit].record) for unit in surge}
        is_fetching = record.fetch and record.phase in (RolloutPhase.CANARY, RolloutPhase.ROLLING)
        contents = self._contents(stored, name)
        images = self._images(name, record, targets, contents[record.new]) if is_fetching else {}
        now = self._ports.clock.wall()
        step = rollout.step(replace(record, targets=tuple(sorted(targets))), targets, now, beside, images)
        if not is_fetching or None not in images.values():
            self._fetches.pop(name, None)  # a resumed or repeated rollout pulls again
        if (seconds := rollout.monitored_for(record, targets, now)) is not None and seconds < POLL_S:
            self.after(seconds, self._arm)
        guards, edits = self._edits(stored, name, step, contents)
        key = key_of(ROLLOUTS, name)
        item, value = self.items(ROLLOUTS)[key], step.record.dump()
        if value == item.value and not edits:
            return None
        if step.record.phase is not record.phase:
            logger.info("rollout of %s: %s: %s", name, step.record.phase, step.record.reason)
        return [commands.modified_at(key, item.mod), *guards], [commands.put(key, value), *edits]

    def _pass_gate(self, name: str, record: RolloutRecord, stored: StoredUnits) -> Transaction | None:
        """The next step of a rollout that waits for jobs."""
        jobs, rollouts = {}, self.items(ROLLOUTS)
        for unit in stored.launched(list(record.jobs)):
            last = rollouts.get(key_of(ROLLOUTS, unit)) or rollouts.get(key_of(ROLLOUTS, names.parse(unit).template))
            state = self._instance(unit, stored[unit].record)
            jobs[unit] = gates.Job(state, RolloutRecord.load(last.value) if last is not None else None)
        after, key = gates.step(record, jobs, self._ports.clock.wall()), key_of(ROLLOUTS, name)
        if after == record:
            return None
        units = [unit for unit in record.launches if unit in stored] if not after.jobs else []
        steps = {unit: step for unit in units if (step := stored.change(unit, Desired.LAUNCHED, False)) is not None}
        some = list(steps)[:CHANGES_MAX]
        written = [commands.put(key, after.dump())] if len(some) == len(steps) else []
        return [commands.modified_at(key, rollouts[key].mod), *map(stored.guard, some)], written + [
            steps[u] for u in some
        ]

    def _instance(self, unit: str, wanted: UnitRecord) -> Target:
        """The state of a unit that runs on one machine."""
        end = self.items(DONE).get(key_of(DONE, unit))
        if end is not None and (done := JobEnd.load(end.value)).run_id == wanted.run_id:
            return Target(wanted.hash, True, since=done.at)
        states = self._states(unit)
        if wanted.desired is Desired.LAUNCHED and not states and unit in self._unplaced:
            return Target(wanted.hash, False, reason=f"no machine can take it: {self._unplaced[unit]}", unplaced=True)
        return target_of(wanted, states)

    def _states(self, unit: str) -> dict[str, StateRecord]:
        """The states of a unit by machine."""
        return {machine: StateRecord.load(item.value) for machine, item in self.items_of(STATES, unit).items()}

    def _contents(self, stored: StoredUnits, name: str) -> dict[str, str]:
        """The stored versions of a unit's file, by hash."""
        record = stored[name].record
        return {**{version.hash: version.content for version in self._versions(name)}, record.hash: record.content}

    def _versions(self, name: str) -> list[UnitVersion]:
        item = self.items(VERSIONS).get(key_of(VERSIONS, name))
        return load_versions(item.value) if item is not None else []

    # -- images --------------------------------------------------------------------------------

    def _images(self, name: str, record: RolloutRecord, targets: Iterable[str], content: str) -> dict[str, str | None]:
        """Ask the targets' machines to pull the new image.  The result is ``images`` of :func:`rollout.step`."""
        found: dict[str, str | None] = {}
        is_global = record.kind is RolloutKind.GLOBAL
        fetches = self._fetches.setdefault(name, Fetches(self, self._machine, self._router, self._arm))
        for unit in [name] if is_global else targets:
            for machine in self.machines_of(PLACES, unit):
                if key_of(ALIVE, machine) in self.items(ALIVE):  # else it will run somewhere else
                    found[machine if is_global else unit] = fetches.outcome(Fetch(machine, unit, record.new), content)
        return found

    # -- what a step changes -----------------------------------------------------------------------

    def _edits(self, stored: StoredUnits, name: str, step: rollout.Step, contents: dict[str, str]) -> Transaction:
        """The conditions and steps that carry out a step of a rollout."""
        record, now = step.record, stored[name].record
        changed: dict[str, UnitRecord | None] = {}  # None: deleted
        guards: list[Compare] = []
        edits: list[Operation] = []
        if record.kind is RolloutKind.GLOBAL:
            changed[name] = _next_global(now, step, contents)
        else:
            for unit in step.change[:CHANGES_MAX]:
                changed[unit] = new = replace(stored[unit].record, hash=step.version, content=contents[step.version])
                if record.skips_old:  # each change is a run of its own
                    changed[unit] = new = replace(new, run=new.run + 1)
                    edits += [skip(unit, new, self._ports.clock.wall())] if step.version == record.old else []
            for unit in step.restart:
                changed[unit] = replace(stored[unit].record, run=stored[unit].record.run + 1)
            # a template gets the new file last, unless an operator gave it another one meanwhile
            if record.kind is RolloutKind.TEMPLATE and record.phase is RolloutPhase.DONE and now.hash == record.old:
                changed[name] = replace(now, hash=record.new, content=contents[record.new])
        for unit in surge_names(name, record):
            if not step.surge:
                changed[unit] = None
            elif unit not in stored:
                changed[unit] = replace(new_record(contents[record.new], now), desired=Desired.LAUNCHED)
        for unit, value in changed.items():
            if value != (stored[unit].record if unit in stored else None):
                guards.append(stored.guard(unit))
                key = key_of(UNITS, unit)
                edits.append(commands.put(key, value.dump()) if value is not None else commands.delete(key))
        if record.phase.is_over:
            verdict = "good" if record.phase is RolloutPhase.DONE and not record.failed else "bad"
            versions = [replace(v, verdict=verdict) if v.hash == record.new else v for v in self._versions(name)]
            edits.append(commands.put(key_of(VERSIONS, name), dump_list(versions)))
        return guards, edits


def target_of(wanted: UnitRecord, states: Mapping[str, StateRecord], machine: str = "") -> Target:
    """The state of a unit, on one machine if it is named, compared with what is wanted."""
    if wanted.desired is not Desired.LAUNCHED:
        return Target(wanted.hash, True)
    for where, state in states.items():
        if state.run_id != wanted.run_id or machine not in ("", where):
            continue
        is_checked = "HealthCheck=" not in wanted.content or state.health == "passing" or state.is_over
        detail = state.problem or state.health_detail or state.last_exit or ""
        failed = state.active == "failed"
        reason = f"{state.active} ({state.sub})" + (f", {detail}" if detail else "")
        if failed:
            reason = ", ".join(filter(None, (RESULTS.get(state.result or "", state.result), detail)))
        return Target(wanted.hash, state.is_well(wanted.run_id) and is_checked, failed, reason, state.since)
    return Target(wanted.hash, False, reason="it has not started")


def _next_global(wanted: UnitRecord, step: rollout.Step, contents: dict[str, str]) -> UnitRecord:
    """A global unit's record: its next version, and the machines that have it already."""
    record = step.record
    if record.phase.is_over:
        final = record.new if record.phase is RolloutPhase.DONE else record.old
        return replace(wanted, next=None, hash=final, content=contents[final])
    following = wanted.next or NextVersion(record.new, contents[record.new], ())
    machines, changed = set(following.machines), set(step.change[:CHANGES_MAX])
    machines = machines | changed if step.version == record.new else machines - changed
    return replace(wanted, next=replace(following, machines=tuple(sorted(machines))))


keep_old_names(globals())
