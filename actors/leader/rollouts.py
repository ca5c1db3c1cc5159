"""Rolls out new versions of units, and carries out rolling restarts, on the Raft leader.

``fleet/deploy/rollout.py`` decides what to change next.  This actor collects the state of the targets, and writes the
decision in a transaction that fails if the same units have changed meanwhile.  All of its state is stored, so the next
leader continues.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache, partial
from typing import Any, ClassVar

from msgspec.structs import replace

from brain import commands
from brain.kv import TXN_OPERATIONS_MAX
from brain.store import Item
from fleet.deploy import gates, health, rollout
from fleet.deploy.census import Census, Target
from fleet.deploy.restart import RESTARTS, RestartRecord
from fleet.deploy.rollout import surge_names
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
    PlaceRecord,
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
    names_in,
)
from fleet.unitfile import names
from kernel._aliases import keep_old_names
from transport.router import Router

from ..ports import Ports
from ..stored_units import StoredUnits, dumped, new_record, skip, template_of
from . import restarts
from .fetches import Fetch, Fetches
from .indexed import IndexedActor
from .leader_actor import Round, Transaction
from .rollout_targets import TURN_TARGETS, RolloutTargets
from .scheduler import Unplaced

logger = logging.getLogger("argosy.rollouts")

#: Seconds between polls while a rollout is in progress, and for which changes are collected before one.
POLL_S, DEBOUNCE_S = 1.0, 0.05
#: Seconds that each target in progress adds to the time between steps, all of which examine and store it.
TARGET_S = 0.0002
#: The characters of unit files after which a step changes no further targets.
STEP_CHARS_MAX = 4 * 1024 * 1024
#: The maximum number of targets that one transaction changes.
CHANGES_MAX = (TXN_OPERATIONS_MAX - 10) // 2
#: Each change of a unit or a state asks whether a restart is under way.
_restart_record = lru_cache(64)(RestartRecord.load)
#: The instances of a template have equal placements.
_place_record = lru_cache(64)(PlaceRecord.load)


class Rollouts(IndexedActor):
    """Advances the stored rollouts, one step at a time, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (ROLLOUTS, RESTARTS, UNITS, VERSIONS, ALIVE)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (STATES, PLACES, DONE)
    _KEEPS_MIRRORS: ClassVar[bool] = True
    OBSERVE_S: ClassVar[float] = POLL_S
    gather_s = DEBOUNCE_S

    def __init__(self, machine: str, ports: Ports, raft_ref: Any, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        self._under_way: dict[str, RolloutRecord] = {}  # the rollouts that are not over, by unit or template
        self._targets: dict[str, RolloutTargets] = {}  # of those that have been examined
        self._may_have_orphans = True  # a unit may have been destroyed that has versions or a rollout
        self._unplaced: dict[str, str] = {}  # why units had no machine when the scheduler was last asked
        self._last = ""  # the rollout that was examined last: the others come first next time

    def on_lead(self) -> None:
        """Forget what another term has observed."""
        super().on_lead()
        self._under_way, self._targets = {}, {}

    def on_mirror_ready(self) -> None:
        """Find the rollouts in progress; changes of their targets may have been missed."""
        self._under_way, self._targets, self._may_have_orphans = {}, {}, True
        for key, item in self.items(ROLLOUTS).items():
            self._note_rollout(name_in(ROLLOUTS, key), item)
        self.wake()

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """Poll soon if a rollout is in progress, or if a unit was destroyed."""
        if key.startswith(ROLLOUTS):
            self._note_rollout(name_in(ROLLOUTS, key), item)
        elif self._targets and key.startswith((STATES, PLACES)):
            machine, unit = names_in(STATES if key.startswith(STATES) else PLACES, key)
            self._touch(unit, machine)
        elif self._targets and key.startswith((UNITS, DONE)):
            self._touch(name_in(UNITS if key.startswith(UNITS) else DONE, key))
        self._may_have_orphans |= key.startswith(VERSIONS) or (item is None and key.startswith(UNITS))
        if self._may_have_orphans or self.is_busy:
            self.wake()

    def _note_rollout(self, name: str, item: Item | None) -> None:
        before, record = self._under_way.pop(name, None), RolloutRecord.load(item.value) if item is not None else None
        if record is not None and not record.phase.is_over:
            self._under_way[name] = record
        if record is None or before is None or _stretch(record) != _stretch(before):
            self._targets.pop(name, None)
            self._may_have_orphans = True

    def _touch(self, unit: str, machine: str = "") -> None:
        """Judge a unit again, in the rollouts that have it or its machines as targets."""
        if (targets := self._targets.get(unit)) is not None:
            kind = self._under_way[unit].kind
            if kind is RolloutKind.GLOBAL:
                for one in [machine] if machine else self.machines_of(PLACES, unit):
                    targets.touch(one)
            elif kind is RolloutKind.UNIT:
                targets.touch(unit)
        if (targets := self._targets.get(template_of(unit))) is not None:
            targets.touch(unit)

    async def observe(self) -> None:
        """Ask the scheduler why units have no machine."""
        try:
            unplaced: dict[str, str] = await self.ask(self.system.find("scheduler"), Unplaced(), POLL_S)
        except Exception:  # it is busy or restarting; the rollout only lacks newer reasons
            unplaced = self._unplaced
        for unit, _ in sorted(unplaced.items() ^ self._unplaced.items()):
            self._touch(unit)
        self._unplaced = unplaced
        self.wake()

    def _restarts(self) -> dict[str, Item]:
        """The rolling restarts that have not failed."""
        items = sorted(self.items(RESTARTS).items())
        return {name_in(RESTARTS, key): item for key, item in items if not _restart_record(item.value).failure}

    @property
    def is_busy(self) -> bool:
        """Whether a rollout or a rolling restart is in progress."""
        return bool(self._under_way or (self.items(RESTARTS) and self._restarts()))

    async def reconcile(self) -> Round:
        """Advance the rollouts by a step."""
        if not self.is_busy:
            self._unplaced = {}
        forgotten = self._forget_destroyed() if self._may_have_orphans else None
        self._may_have_orphans, self.gather_s = forgotten is not None, DEBOUNCE_S
        first = forgotten or self._advance_restarts()
        return Round([first] if first is not None else self._advance_rollouts())

    def _advance_rollouts(self) -> list[Transaction]:
        """The next steps of as many rollouts as fit into a turn."""
        transactions, left, now = list[Transaction](), TURN_TARGETS, self._ports.clock.wall()
        for name in sorted(self._under_way, key=lambda name: (name <= self._last, name)):
            record = self._under_way[name]
            if name not in self.stored or record.phase in (RolloutPhase.PAUSED, RolloutPhase.WAITING):
                continue
            self._last = name
            if record.jobs and record.phase is not RolloutPhase.ROLLING_BACK:
                steps = list(filter(None, [self._pass_gate(name, record, self.stored)]))
            else:
                left -= self._targets_of(name, record).refresh(partial(self._target, name, record.kind), now, left)
                if not left:
                    self.gather_s = 0.0
                    self.wake()
                    break
                steps = self._advance(name, record)
            transactions += steps
            self.gather_s = min(self.gather_s + TARGET_S * (len(record.changed) + len(record.failed)), POLL_S)
            left -= CHANGES_MAX * len(steps)
            if left <= 0:
                break
        return transactions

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
        now = self._ports.clock.wall()
        steps = (
            restarts.advance(name, item, self.stored, self._instance, now)
            for name, item in active.items()
            if name not in self._under_way
        )
        return next(filter(None, steps), None)

    # -- one rollout -------------------------------------------------------------------------

    def _targets_of(self, name: str, record: RolloutRecord) -> RolloutTargets:
        if name not in self._targets:
            found: Iterable[str] = [name]
            if record.kind is RolloutKind.GLOBAL:
                found = self.machines_of(PLACES, name)
            elif record.kind is RolloutKind.TEMPLATE:
                found = self.stored.scan_instances(name)
            is_fetching = record.fetch and record.phase is not RolloutPhase.ROLLING_BACK
            fetches = Fetches(self, self._machine, self._router, self.wake) if is_fetching else None
            self._targets[name] = RolloutTargets(record.goal, found, fetches)
        return self._targets[name]

    def _target(self, name: str, kind: RolloutKind, target: str) -> Target | None:
        """The state of a target of the rollout ``name``; None if there is no such target."""
        if kind is RolloutKind.GLOBAL:
            return self._instance(name, target) if key_of(PLACES, target, name) in self.items(PLACES) else None
        is_surge = kind is RolloutKind.TEMPLATE and "@surge-" in target
        return self._instance(target) if target in self.stored and not is_surge else None

    def _advance(self, name: str, record: RolloutRecord) -> list[Transaction]:
        """The next step of a rollout whose census is up to date.

        A large step takes several transactions.  The record is in the last, so all fail if somebody has changed it.
        """
        stored, targets, now = self.stored, self._targets[name], self._ports.clock.wall()
        beside = {unit: self._instance(unit) for unit in surge_names(name, record) if unit in stored}
        contents, images = self._contents(stored, name), None
        if targets.fetches is not None:
            images = targets.images(partial(self._image, targets.fetches, name, record, contents[record.new]))
        step = rollout.step(record, targets.census, now, beside, images)
        if (seconds := rollout.monitored_for(record, targets.census, now)) is not None and seconds < POLL_S:
            self.after(seconds, self.wake)
        key = key_of(ROLLOUTS, name)
        batches = _batches([*self._target_edits(step, contents, now), *self._own_edits(name, step, contents)])
        if step.record == record and not batches[0][1]:
            return []
        if step.record.phase is not record.phase:
            logger.info("rollout of %s: %s: %s", name, step.record.phase, step.record.reason)
        batches[-1][1].append(commands.put(key, step.record.dump()))
        return [
            ([commands.modified_at(key, self.items(ROLLOUTS)[key].mod), *guards], edits) for guards, edits in batches
        ]

    def _pass_gate(self, name: str, record: RolloutRecord, stored: StoredUnits) -> Transaction | None:
        """The next step of a rollout that waits for jobs."""
        jobs, rollouts = {}, self.items(ROLLOUTS)
        for unit in stored.launched(list(record.jobs)):
            last = rollouts.get(key_of(ROLLOUTS, unit)) or rollouts.get(key_of(ROLLOUTS, names.parse(unit).template))
            state = self._instance(unit)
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

    def _instance(self, unit: str, only: str = "") -> Target:
        """The state of a unit; of a global one, ``only`` on that machine."""
        places, states = dict[str, PlaceRecord](), dict[str, StateRecord]()
        for machine in [only] if only else self.machines_of(PLACES, unit):
            places[machine] = _place_record(self.items(PLACES)[key_of(PLACES, machine, unit)].value)
            if (item := self.items(STATES).get(key_of(STATES, machine, unit))) is not None:
                states[machine] = StateRecord.load(item.value)
        done = self.items(DONE).get(key_of(DONE, unit))
        end = JobEnd.load(done.value) if done is not None else None
        return health.judge(unit, self.stored[unit].record, places, states, end, self._unplaced.get(unit, "")).state

    def _contents(self, stored: StoredUnits, name: str) -> dict[str, str]:
        """The stored versions of a unit's file, by hash."""
        record = stored[name].record
        return {**{version.hash: version.content for version in self._versions(name)}, record.hash: record.content}

    def _versions(self, name: str) -> list[UnitVersion]:
        item = self.items(VERSIONS).get(key_of(VERSIONS, name))
        return load_versions(item.value) if item is not None else []

    # -- images --------------------------------------------------------------------------------

    def _image(self, fetches: Fetches, name: str, record: RolloutRecord, content: str, target: str) -> str | None:
        """Ask a target's machine to pull the new image; see :meth:`Fetches.outcome`."""
        is_global = record.kind is RolloutKind.GLOBAL
        for machine in [target] if is_global else self.machines_of(PLACES, target):
            unit = name if is_global else target
            if key_of(ALIVE, machine) in self.items(ALIVE) and key_of(PLACES, machine, unit) in self.items(PLACES):
                return fetches.outcome(Fetch(machine, unit, record.new), content)
        return ""  # it will run somewhere else

    # -- what a step changes -----------------------------------------------------------------------

    def _target_edits(self, step: rollout.Step, contents: dict[str, str], now: float) -> Iterator[Transaction]:
        """The changes of the units that a step names; the next step names those again that do not fit."""
        record, stored = step.record, self.stored
        if record.kind is RolloutKind.GLOBAL:
            return
        for unit in step.change[: STEP_CHARS_MAX // len(contents[step.version])] if step.change else ():
            before = stored[unit].record  # each change of a job is a run of its own
            new = replace(before, hash=step.version, content=contents[step.version], run=before.run + record.skips_old)
            guards, edits = self._edit(unit, new)
            yield guards, edits + ([skip(unit, new, now)] if record.skips_old and step.version == record.old else [])
        for unit in step.restart:
            yield self._edit(unit, replace(stored[unit].record, run=stored[unit].record.run + 1))

    def _own_edits(self, name: str, step: rollout.Step, contents: dict[str, str]) -> Iterator[Transaction]:
        """The changes of a template or a global unit, of its extra instances, and of its versions."""
        record, own = step.record, self.stored[name].record
        if record.kind is RolloutKind.GLOBAL:
            yield self._edit(name, _next_global(own, step, contents, self._targets[name].census))
        elif record.kind is RolloutKind.TEMPLATE and record.phase is RolloutPhase.DONE and own.hash == record.old:
            # a template gets the new file last, unless an operator gave it another one meanwhile
            yield self._edit(name, replace(own, hash=record.new, content=contents[record.new]))
        for unit in surge_names(name, record):
            if not step.surge:
                yield self._edit(unit, None)
            elif unit not in self.stored:
                yield self._edit(unit, replace(new_record(contents[record.new], own), desired=Desired.LAUNCHED))
        if record.phase.is_over:
            verdict = "good" if record.phase is RolloutPhase.DONE and not record.failed else "bad"
            versions = [replace(v, verdict=verdict) if v.hash == record.new else v for v in self._versions(name)]
            yield [], [commands.put(key_of(VERSIONS, name), dump_list(versions))]

    def _edit(self, unit: str, record: UnitRecord | None) -> Transaction:
        """Store a unit's record, or delete it (None)."""
        stored, key = self.stored, key_of(UNITS, unit)
        if record == (stored[unit].record if unit in stored else None):
            return [], []
        return [stored.guard(unit)], [commands.put(key, dumped(record)) if record is not None else commands.delete(key)]


def _stretch(record: RolloutRecord) -> tuple[float, str, RolloutPhase, bool]:
    """While this stays the same, a rollout keeps its census.  One that is resumed or repeated pulls its image again."""
    return record.began, record.goal, record.phase, record.fetch


def _batches(changes: list[Transaction]) -> list[Transaction]:
    """Join the changes of single units into transactions; there is at least one."""
    changes = [change for change in changes if change[1]]
    groups = [changes[at : at + CHANGES_MAX] for at in range(0, len(changes) or 1, CHANGES_MAX)]
    return [([g for guards, _ in group for g in guards], [e for _, edits in group for e in edits]) for group in groups]


def target_of(wanted: UnitRecord, states: Mapping[str, StateRecord], machine: str = "") -> Target:
    """As :func:`health.judge`, for a caller without placements; on one machine if it is named."""
    current = (one for where, one in states.items() if one.run_id == wanted.run_id and machine in ("", where))
    state = next(current, None)
    return health.of_state(state.unit if state is not None else "", wanted, state).state


def _next_global(wanted: UnitRecord, step: rollout.Step, contents: dict[str, str], census: Census) -> UnitRecord:
    """A global unit's record after a step.  It has room for two versions, so a third replaces the rarer one at once."""
    goal, other = step.record.goal, wanted.next
    if step.record.phase.is_over and not census.todo:
        return replace(wanted, next=None, hash=goal, content=contents[goal])
    if not step.change:
        return wanted
    machines = set(other.machines if other is not None else ())
    if other is not None and goal == wanted.hash:
        return replace(wanted, next=replace(other, machines=tuple(sorted(machines.difference(step.change)))))
    if other is not None and goal != other.hash and machines:
        if 2 * len(machines) > len(census):
            wanted, machines = replace(wanted, hash=other.hash, content=other.content), set(census) - machines
    else:
        machines.update(step.change)
    return replace(wanted, next=NextVersion(goal, contents[goal], tuple(sorted(machines))))


keep_old_names(globals())
