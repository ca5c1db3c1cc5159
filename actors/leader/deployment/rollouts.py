"""The actor that carries out rolling updates and rolling restarts of units. It is active only on the Raft leader.

A rollout brings its *targets* to a new version of a unit file. The targets are the instances of a template, a single
unit, or the machines of a global unit. The pure function ``step`` in ``argosy_core/rules/deploy/rollout.py`` decides
what to change next. This actor collects the state of the targets, and writes each decision in a transaction that fails
if the same units have changed in the meantime. All progress is in the store, so the next leader can continue.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache, partial
from typing import Any, ClassVar

from msgspec.structs import replace

from argosy_core.rules.apps.records import owner_of
from argosy_core.rules.deploy import gates, health, overlap, rollout
from argosy_core.rules.deploy.census import Census, Target
from argosy_core.rules.deploy.migrations import Migrations
from argosy_core.rules.deploy.restart import RESTARTS, RestartRecord
from argosy_core.rules.deploy.rollout import surge_names
from argosy_core.rules.ingress.pauses import PAUSES, Pause
from argosy_core.rules.records import (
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
from argosy_core.rules.unitfile import names
from argosy_core.store import commands
from argosy_core.store.kv import TXN_OPERATIONS_MAX
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from transport.router import Router

from ...ports import Ports
from ...replica.window import scan
from ...stored_units import StoredUnits, dumped, new_record, skip, template_of
from ..indexed import IndexedActor
from ..leader_actor import Round, Transaction
from ..scheduling.scheduler import Unplaced
from . import restarts
from .fetches import Fetch, Fetches
from .rollout_targets import TURN_TARGETS, RolloutTargets

logger = logging.getLogger("argosy.rollouts")

#: The seconds between two polls while a rollout is in progress.
POLL_S = 1.0
#: The seconds for which changes in the store are collected before the next round.
DEBOUNCE_S = 0.05
#: The seconds that each target in progress adds to the pause between rounds, since every round examines and stores it.
TARGET_S = 0.0002
#: The maximum total size, in characters, of the unit files that one step writes.
STEP_CHARS_MAX = 4 * 1024 * 1024
#: The maximum number of targets that one transaction changes.
CHANGES_MAX = (TXN_OPERATIONS_MAX - 10) // 2
#: Decodes a rolling restart. It is cached because every change of a unit or state checks for restarts in progress.
_restart_record = lru_cache(64)(RestartRecord.load)
#: Decodes a placement. It is cached because the instances of a template have identical placement records.
_place_record = lru_cache(64)(PlaceRecord.load)


class Rollouts(IndexedActor):
    """Advances the stored rollouts and rolling restarts, one step at a time, while this host is the leader."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (ROLLOUTS, RESTARTS, UNITS, VERSIONS, ALIVE)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (STATES, PLACES, DONE)
    _KEEPS_MIRRORS: ClassVar[bool] = True
    OBSERVE_S: ClassVar[float] = POLL_S
    gather_s = DEBOUNCE_S

    def __init__(self, machine: str, ports: Ports, raft_ref: Any, router: Router) -> None:
        super().__init__(ports, raft_ref)
        self._machine = machine
        self._router = router
        # The rollouts in progress, by the name of their unit or template.
        self._under_way: dict[str, RolloutRecord] = {}
        # The targets of each rollout that has been examined.
        self._targets: dict[str, RolloutTargets] = {}
        # Whether a destroyed unit may have left versions or a rollout behind in the store.
        self._may_have_orphans = True
        # The scheduler's latest reason for each unit that has no machine.
        self._unplaced: dict[str, str] = {}
        # The rollout that was examined last. The next round starts after it, so that none is starved.
        self._last_examined = ""

    def on_lead(self) -> None:
        """Reset everything that was observed in an earlier Raft term, because it may be out of date."""
        super().on_lead()
        self._under_way = {}
        self._targets = {}

    def on_mirror_ready(self) -> None:
        """Find the rollouts in progress, and discard what is known of their targets, since changes may have been
        missed.
        """
        self._under_way = {}
        self._targets = {}
        self._may_have_orphans = True
        for key, item in self.items(ROLLOUTS).items():
            self._note_rollout(name_in(ROLLOUTS, key), item)
        self.wake()

    def on_indexed(self, key: bytes, item: Item | None) -> None:
        """Update the bookkeeping for one changed key, and schedule a round if there may be work to do."""
        if key.startswith(ROLLOUTS):
            self._note_rollout(name_in(ROLLOUTS, key), item)
        elif self._targets and key.startswith((STATES, PLACES)):
            prefix = STATES if key.startswith(STATES) else PLACES
            machine, unit = names_in(prefix, key)
            self._touch(unit, machine)
        elif self._targets and key.startswith((UNITS, DONE)):
            prefix = UNITS if key.startswith(UNITS) else DONE
            self._touch(name_in(prefix, key))
        if key.startswith(VERSIONS) or (item is None and key.startswith(UNITS)):
            self._may_have_orphans = True
        if self._may_have_orphans or self.is_busy:
            self.wake()

    def _note_rollout(self, name: str, item: Item | None) -> None:
        """Track a rollout that was written or deleted, and discard its targets if they must be counted afresh."""
        before = self._under_way.pop(name, None)
        record = RolloutRecord.load(item.value) if item is not None else None
        if record is not None and not record.phase.is_over:
            self._under_way[name] = record
        if record is None or before is None or _census_key(record) != _census_key(before):
            self._targets.pop(name, None)
            self._may_have_orphans = True

    def _touch(self, unit: str, machine: str = "") -> None:
        """Mark a unit as changed, so that the rollouts that cover it judge its health again.

        The targets of a global unit are its machines: only ``machine`` is marked, or all of them if none is given.
        """
        targets = self._targets.get(unit)
        if targets is not None:
            kind = self._under_way[unit].kind
            if kind is RolloutKind.GLOBAL:
                machines = [machine] if machine else self.machines_of(PLACES, unit)
                for target in machines:
                    targets.touch(target)
            elif kind is RolloutKind.UNIT:
                targets.touch(unit)
        template_targets = self._targets.get(template_of(unit))
        if template_targets is not None:
            template_targets.touch(unit)

    async def observe(self) -> None:
        """Ask the scheduler why units have no machine, and mark the units whose reason has changed."""
        try:
            unplaced: dict[str, str] = await self.ask(self.system.find("scheduler"), Unplaced(), POLL_S)
        except Exception as error:  # The scheduler is busy or restarting, so the previous reasons stay.
            report_if_defect(error)
            unplaced = self._unplaced
        for unit, _ in sorted(unplaced.items() ^ self._unplaced.items()):
            self._touch(unit)
        self._unplaced = unplaced
        self.wake()

    def _active_restarts(self) -> dict[str, Item]:
        """Return the stored rolling restarts that have not failed, by name."""
        items = sorted(self.items(RESTARTS).items())
        return {name_in(RESTARTS, key): item for key, item in items if not _restart_record(item.value).failure}

    @property
    def is_busy(self) -> bool:
        """Whether a rollout or a rolling restart is in progress."""
        return bool(self._under_way or (self.items(RESTARTS) and self._active_restarts()))

    async def reconcile(self) -> Round:
        """Return the transactions of one round.

        A round does the first of these that has work: clean up after destroyed units, advance a rolling restart, or
        advance the rollouts.
        """
        if not self.is_busy:
            self._unplaced = {}
        if any(_restart_record(item.value).services for item in self._active_restarts().values()):
            self.follow(PAUSES, True)  # Only these restarts need it. It is kept until the term ends.
            if not self.is_mirrored:
                return Round()
        cleanup = self._forget_destroyed() if self._may_have_orphans else None
        self._may_have_orphans = cleanup is not None
        self.gather_s = DEBOUNCE_S
        urgent = cleanup or self._advance_restarts()
        return Round([urgent] if urgent is not None else self._advance_rollouts())

    def _advance_rollouts(self) -> list[Transaction]:
        """Return the next steps of as many rollouts as fit into one round, taking them round-robin.

        A round has a budget of ``TURN_TARGETS`` targets to examine or change, so that it does not block the event loop.
        """
        transactions: list[Transaction] = []
        budget = TURN_TARGETS
        now = self._ports.clock.wall()
        for name in sorted(self._under_way, key=lambda name: (name <= self._last_examined, name)):
            record = self._under_way[name]
            if name not in self.stored or record.phase in (RolloutPhase.PAUSED, RolloutPhase.WAITING):
                continue
            self._last_examined = name
            if record.jobs and record.phase is not RolloutPhase.ROLLING_BACK:
                gate_step = self._pass_gate(name, record, self.stored)
                steps = [gate_step] if gate_step else []
            else:
                targets = self._targets_of(name, record)
                budget -= targets.refresh(partial(self._target, name, record.kind), now, budget)
                if not budget:  # Some targets may not have been examined yet: continue in a new round at once.
                    self.gather_s = 0.0
                    self.wake()
                    break
                steps = self._advance(name, record)
            transactions += steps
            self.gather_s = min(self.gather_s + TARGET_S * (len(record.changed) + len(record.failed)), POLL_S)
            budget -= CHANGES_MAX * len(steps)
            if budget <= 0:
                break
        return transactions

    def _forget_destroyed(self) -> Transaction | None:
        """Return a transaction that deletes what destroyed units have left behind, or None if nothing is left.

        The surge instances of their rollouts are deleted first, because only the rollout's record names them. Later
        transactions delete the rollouts and the stored versions.
        """
        units = self.items(UNITS)

        def is_destroyed(name: str, item: Item) -> bool:
            unit = units.get(key_of(UNITS, name))
            # A unit that was created after the item was written is a different unit with the same name.
            return unit is None or unit.create > item.mod

        for key, item in self.items(ROLLOUTS).items():
            name = name_in(ROLLOUTS, key)
            if is_destroyed(name, item):
                surge_keys = [key_of(UNITS, unit) for unit in surge_names(name, RolloutRecord.load(item.value))]
                remaining = [unit_key for unit_key in surge_keys if unit_key in units]
                if remaining:
                    guards = [commands.modified_at(unit_key, units[unit_key].mod) for unit_key in remaining]
                    return guards, [commands.delete(unit_key) for unit_key in remaining]
        orphans = [
            (key_of(UNITS, name_in(prefix, key)), key, item.mod)
            for prefix in (ROLLOUTS, VERSIONS)
            for key, item in self.items(prefix).items()
            if is_destroyed(name_in(prefix, key), item)
        ][:CHANGES_MAX]
        if not orphans:
            return None
        guards = [
            commands.modified_at(unit_key, units[unit_key].mod if unit_key in units else 0)
            for unit_key, _, _ in orphans
        ]
        guards += [commands.modified_at(key, revision) for _, key, revision in orphans]
        return guards, [commands.delete(key) for _, key, _ in orphans]

    def _advance_restarts(self) -> Transaction | None:
        """Return the next step of a rolling restart, or the deletion of a restart whose units are all gone.

        The result is None if there is nothing to do.
        """
        units = self.items(UNITS)
        for key, item in self.items(RESTARTS).items():
            if not any(key_of(UNITS, unit) in units for unit in _restart_record(item.value).units):
                return [commands.modified_at(key, item.mod)], [commands.delete(key)]
        active = self._active_restarts()
        if not active:
            return None
        now = self._ports.clock.wall()
        for item in active.values():
            if seconds := restarts.monitoring_left(_restart_record(item.value), self.stored, self._unit_state, now):
                self.wake(seconds)  # The next poll may come a second later.
        pauses = self.items(PAUSES).items()
        pausing = {name_in(PAUSES, key) for key, item in pauses if Pause.load(item.value).is_active(now)}
        steps = (
            restarts.advance(name, item, self.stored, self._unit_state, self._under_way, pausing, now)
            for name, item in active.items()
        )
        return next(filter(None, steps), None)

    # -- one rollout -------------------------------------------------------------------------

    def _targets_of(self, name: str, record: RolloutRecord) -> RolloutTargets:
        """Return the object that tracks the targets of a rollout, creating it on first use."""
        if name not in self._targets:
            target_names: Iterable[str] = [name]
            if record.kind is RolloutKind.GLOBAL:
                target_names = self.machines_of(PLACES, name)
            elif record.kind is RolloutKind.TEMPLATE:
                target_names = self.stored.scan_instances(name)
            is_fetching = record.fetch and record.phase is not RolloutPhase.ROLLING_BACK
            fetches = Fetches(self, self._machine, self._router, self.wake) if is_fetching else None
            self._targets[name] = RolloutTargets(record.goal, target_names, fetches)
        return self._targets[name]

    def _target(self, name: str, kind: RolloutKind, target: str) -> Target | None:
        """Return the state of one target of the rollout ``name``, or None if it is not a target (any more)."""
        if kind is RolloutKind.GLOBAL:
            return self._unit_state(name, target) if key_of(PLACES, target, name) in self.items(PLACES) else None
        is_surge = kind is RolloutKind.TEMPLATE and "@surge-" in target
        return self._unit_state(target) if target in self.stored and not is_surge else None

    def _advance(self, name: str, record: RolloutRecord) -> list[Transaction]:
        """Return the transactions for the next step of a rollout. The census of its targets must be up to date.

        A large step takes several transactions. Each requires that the rollout's record is unchanged, so all of them
        fail if somebody else has changed it. Only the last one writes the new record.
        """
        stored = self.stored
        targets = self._targets[name]
        now = self._ports.clock.wall()
        surge = {unit: self._unit_state(unit) for unit in surge_names(name, record) if unit in stored}
        contents = self._contents_by_hash(stored, name)
        if record.goal not in contents:
            return []  # The mirror of the versions lags behind that of the rollouts.
        images = None
        if targets.fetches is not None:
            images = targets.images(partial(self._pull_image, targets.fetches, name, record, contents[record.new]))
        step = rollout.step(record, targets.census, now, surge, images, partial(self._migrations_around, name))
        remaining_s = rollout.monitored_for(record, targets.census, now)
        if remaining_s is not None and remaining_s < POLL_S:  # A target's monitoring ends before the next poll.
            self.after(remaining_s, self.wake)
        key = key_of(ROLLOUTS, name)
        batches = _batches([*self._target_edits(name, step, contents, now), *self._own_edits(name, step, contents)])
        _, first_edits = batches[0]
        if step.record == record and not first_edits:
            return []
        if step.record.phase is not record.phase:
            logger.info("rollout of %s: %s: %s", name, step.record.phase, step.record.reason)
        _, last_edits = batches[-1]
        last_edits.append(commands.put(key, step.record.dump()))
        record_guard = commands.modified_at(key, self.items(ROLLOUTS)[key].mod)
        return [([record_guard, *guards], edits) for guards, edits in batches]

    def _pass_gate(self, name: str, record: RolloutRecord, stored: StoredUnits) -> Transaction | None:
        """Return the next step of a rollout that waits for jobs, such as a migration, or None if nothing has changed.

        When it has no more jobs to wait for, the units that were held back for them are started.
        """
        jobs = {}
        rollouts = self.items(ROLLOUTS)
        for unit in stored.launched(list(record.jobs)):
            item = rollouts.get(key_of(ROLLOUTS, unit)) or rollouts.get(key_of(ROLLOUTS, names.parse(unit).template))
            state = self._unit_state(unit)
            jobs[unit] = gates.Job(state, RolloutRecord.load(item.value) if item is not None else None)
        updated = gates.step(record, jobs, self._ports.clock.wall())
        key = key_of(ROLLOUTS, name)
        if updated == record:
            return None
        held_units = [unit for unit in record.launches if unit in stored] if not updated.jobs else []
        launches = {}
        for unit in held_units:
            launch = stored.change(unit, Desired.LAUNCHED, False)
            if launch is not None:
                launches[unit] = launch
        batch = list(launches)[:CHANGES_MAX]
        # The record is written with the last batch, so that later rounds start the units that did not fit.
        record_writes = [commands.put(key, updated.dump())] if len(batch) == len(launches) else []
        guards = [commands.modified_at(key, rollouts[key].mod), *map(stored.guard, batch)]
        return guards, record_writes + [launches[unit] for unit in batch]

    def _unit_state(self, unit: str, only: str = "") -> Target:
        """Judge the health of a unit from its mirrored records. For a global unit, ``only`` selects one machine."""
        places: dict[str, PlaceRecord] = {}
        states: dict[str, StateRecord] = {}
        machines = [only] if only else self.machines_of(PLACES, unit)
        for machine in machines:
            places[machine] = _place_record(self.items(PLACES)[key_of(PLACES, machine, unit)].value)
        for machine in [only] if only else self.machines_of(STATES, unit):  # It may still be stopping elsewhere.
            item = self.items(STATES).get(key_of(STATES, machine, unit))
            if item is not None:
                states[machine] = StateRecord.load(item.value)
        done = self.items(DONE).get(key_of(DONE, unit))
        end = JobEnd.load(done.value) if done is not None else None
        return health.judge(unit, self.stored[unit].record, places, states, end, self._unplaced.get(unit, "")).state

    def _migrations_around(self, name: str) -> Migrations:
        """Find the migrations in the application of a unit or template, if it has one."""
        owner = owner_of(self.stored[name].record)
        keys = scan(self.items(UNITS), key_of(UNITS, f"{owner}-")) if owner else ()
        units = (name_in(UNITS, key) for key in keys)
        own = (unit for unit in units if (spec := self.stored.spec(unit)) and spec.application == owner)
        return Migrations((unit, self._unit_state(unit)) for unit in own)

    def _contents_by_hash(self, stored: StoredUnits, name: str) -> dict[str, str]:
        """Return the text of every stored version of a unit's file, including the current one, by hash."""
        record = stored[name].record
        return {**{version.hash: version.content for version in self._versions(name)}, record.hash: record.content}

    def _versions(self, name: str) -> list[UnitVersion]:
        """Return the stored history of a unit's file, with the newest version last."""
        item = self.items(VERSIONS).get(key_of(VERSIONS, name))
        return load_versions(item.value) if item is not None else []

    # -- images --------------------------------------------------------------------------------

    def _pull_image(self, fetches: Fetches, name: str, record: RolloutRecord, content: str, target: str) -> str | None:
        """Ask a target's machine to pull the new image, and return the result so far.

        The result is an error message if the pull has failed, None while it is in progress, and otherwise empty.
        """
        is_global = record.kind is RolloutKind.GLOBAL
        machines = [target] if is_global else self.machines_of(PLACES, target)
        for machine in machines:
            unit = name if is_global else target
            if key_of(ALIVE, machine) in self.items(ALIVE) and key_of(PLACES, machine, unit) in self.items(PLACES):
                return fetches.outcome(Fetch(machine, unit, record.new), content)
        return ""  # The target has no live machine, so it is not known where the image will be needed.

    # -- what a step changes -----------------------------------------------------------------------

    def _target_edits(
        self, name: str, step: rollout.Step, contents: dict[str, str], now: float
    ) -> Iterator[Transaction]:
        """Yield the edits that update or restart the units that a step names.

        Updates beyond ``STEP_CHARS_MAX`` are left out, and the next step names those units again. The targets of a
        global unit are machines, which have no unit records to edit.
        """
        record = step.record
        stored = self.stored
        if record.kind is RolloutKind.GLOBAL:
            return
        fitting = step.change[: STEP_CHARS_MAX // len(contents[step.version])] if step.change else ()
        for unit in fitting:
            before = stored[unit].record
            run = before.run + 1 if record.skips_old else before.run  # Each change of a job is a new run.
            updated = replace(before, hash=step.version, content=contents[step.version], run=run)
            target = self._targets[name].census[unit]
            if before.previous is not None and before.previous.hash == step.version:
                updated = overlap.returned(before, target.well)
            elif record.keeps_previous:
                is_kept = target.is_worth_keeping and before.desired is Desired.LAUNCHED  # A stopped unit is well.
                updated = overlap.started_first(before, updated, is_kept, rollout.trial_time(record))
            elif before.trial is not None:
                updated = overlap.stopped_first(updated)
            guards, edits = self._edit(unit, updated)
            if record.skips_old and step.version == record.old:  # A rollback does not run a completed job again.
                edits.append(skip(unit, updated, now))
            yield guards, edits
        for unit in step.restart:
            yield self._edit(unit, replace(stored[unit].record, run=stored[unit].record.run + 1))

    def _own_edits(self, name: str, step: rollout.Step, contents: dict[str, str]) -> Iterator[Transaction]:
        """Yield the edits of everything but the targets.

        These are the template or global unit itself, its surge instances, and at the end of the rollout the verdict on
        the new version in the unit's history.
        """
        record = step.record
        unit_record = self.stored[name].record
        if record.kind is RolloutKind.GLOBAL:
            yield self._edit(name, _next_global(unit_record, step, contents, self._targets[name].census))
        elif (
            record.kind is RolloutKind.TEMPLATE and record.phase is RolloutPhase.DONE and unit_record.hash == record.old
        ):
            # A template gets the new file last, unless an operator has given it another one in the meantime.
            yield self._edit(name, replace(unit_record, hash=record.new, content=contents[record.new]))
        for unit in surge_names(name, record):
            if not step.surge:
                yield self._edit(unit, None)
            elif unit not in self.stored:
                yield self._edit(unit, replace(new_record(contents[record.new], unit_record), desired=Desired.LAUNCHED))
        if record.phase.is_over:
            verdict = "good" if record.phase is RolloutPhase.DONE and not record.failed else "bad"
            versions = [
                replace(version, verdict=verdict) if version.hash == record.new else version
                for version in self._versions(name)
            ]
            yield [], [commands.put(key_of(VERSIONS, name), dump_list(versions))]

    def _edit(self, unit: str, record: UnitRecord | None) -> Transaction:
        """Return the guard and the write that store a unit's record, or that delete the unit if ``record`` is None.

        Both lists are empty if the store already agrees.
        """
        stored = self.stored
        key = key_of(UNITS, unit)
        current = stored[unit].record if unit in stored else None
        if record == current:
            return [], []
        return [stored.guard(unit)], [commands.put(key, dumped(record)) if record is not None else commands.delete(key)]


def _census_key(record: RolloutRecord) -> tuple[float, str, RolloutPhase, bool]:
    """Return the fields of a rollout whose change invalidates what is known about its targets.

    The phase and the start time are among them, so a rollout that is resumed or repeated pulls its image again.
    """
    return record.began, record.goal, record.phase, record.fetch


def _batches(changes: list[Transaction]) -> list[Transaction]:
    """Merge the edits of single units into transactions of at most ``CHANGES_MAX`` units.

    There is always at least one transaction, even if it is empty, so that the caller can add the rollout's record.
    """
    changes = [(guards, edits) for guards, edits in changes if edits]
    batches: list[Transaction] = []
    for start in range(0, len(changes) or 1, CHANGES_MAX):
        group = changes[start : start + CHANGES_MAX]
        batch_guards = [guard for guards, _ in group for guard in guards]
        batch_edits = [edit for _, edits in group for edit in edits]
        batches.append((batch_guards, batch_edits))
    return batches


def target_of(wanted: UnitRecord, states: Mapping[str, StateRecord], machine: str = "") -> Target:
    """Judge the health of a unit from its states by machine, for a caller that does not know its placements.

    The first state of the wanted run counts. If ``machine`` is given, only that machine's state does.
    """
    current = (
        state for reporter, state in states.items() if state.run_id == wanted.run_id and machine in ("", reporter)
    )
    state = next(current, None)
    return health.of_state(state.unit if state is not None else "", wanted, state).state


def _next_global(wanted: UnitRecord, step: rollout.Step, contents: dict[str, str], census: Census) -> UnitRecord:
    """Return the record of a global unit after a step of its rollout.

    The record has room for two versions: the main one, and ``next``, which lists the machines that run it instead. If a
    rollout brings a third version, that replaces the one that fewer machines run, on all of them at once.
    """
    goal = step.record.goal
    other = wanted.next
    if step.record.phase.is_over and not census.todo:
        return replace(wanted, next=None, hash=goal, content=contents[goal])
    if not step.change:
        return wanted
    machines = set(other.machines if other is not None else ())
    if other is not None and goal == wanted.hash:  # The machines of this step return to the main version.
        return replace(wanted, next=replace(other, machines=tuple(sorted(machines.difference(step.change)))))
    if other is not None and goal != other.hash and machines:
        if 2 * len(machines) > len(census):
            wanted = replace(wanted, hash=other.hash, content=other.content)
            machines = set(census) - machines
    else:
        machines.update(step.change)
    return replace(wanted, next=NextVersion(goal, contents[goal], tuple(sorted(machines))))
