"""The scheduler decides which machine each unit runs on.

Every voter runs a scheduler and keeps its *view*, an index of the stored fleet, up to date (``view_keeper.py``). Only
the scheduler on the Raft leader acts. It works in *passes*: a pass compares the desired units with the stored machines,
placements and states, and writes the placements that make them agree. This module decides when a pass runs and which
units it examines; ``phases.py`` has what it does with them.

A pass decides from what is stored, not from events, so a missed event does no harm. It examines only the units that
have changed, the units that depend on them, and the units that are waiting, so its cost does not grow with the fleet.

A unit never runs twice, because it is placed elsewhere only by a transaction that finds no state of it on any other
machine. A machine *claims* a unit by writing that state before it starts the unit, and deletes the state after the unit
has ended. The states of a lost machine are deleted when its lease expires.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Any, ClassVar, get_args

from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.leases import KEEP_ALIVE_S, KEEP_ALIVE_SHARE, LEASE_S, is_large_fleet
from argosy_core.rules.cluster.stalls import STALLS
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    SECRETS,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    StateRecord,
    name_in,
    names_in,
)
from argosy_core.rules.scheduling.backlog import Backlog
from argosy_core.rules.scheduling.cold_start import Returns
from argosy_core.rules.scheduling.obstacles import Obstacle
from argosy_core.rules.scheduling.unconfirmed import Unconfirmed
from argosy_core.rules.steering import records as steering
from argosy_core.rules.storage.volumes import REPLICATED
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import Item
from kernel.actor import Ref, Timer, handles
from kernel.defects import report_if_defect
from kernel.stats import Histogram
from metrics.sample import Sample

from ...ports import Ports
from ...replica.messages import Silent, Unrenewed
from ..leader_actor import NotWritten
from .decisions import Pass, Reason
from .host_names import unrecorded_name
from .insights import concerned_by, watched_in
from .losses import Losses
from .phases import Phases, UpdatePhases
from .placing import is_stranded
from .served import is_awaited
from .starved import keeps_being_killed
from .successors import Forecast, Successors
from .trials import is_on_trial
from .view import View
from .view_keeper import ViewKeeper

logger = logging.getLogger("argosy.scheduler")

#: Seconds to wait before a pass, so that it handles a burst of changes together.
DEBOUNCE_S = 0.02
#: A machine is *silent* when the renewal of its lease is overdue by this many seconds. Soon after a machine is lost,
#: silent machines count as lost too in the decision whether to engage the brake (see :attr:`CoreScheduler.braking`).
SILENT_S = LEASE_S / 2 - KEEP_ALIVE_S
#: The buckets, in seconds, of the histogram of the time from a machine's loss until its units run again.
RECOVERY_BOUNDS_S = (0.25, 0.5, 1.0, 2.0, 3.0, 5.0, 7.5, 10.0, 20.0, 30.0, 60.0, 300.0)
#: The maximum number of units that are named in one warning about units that no machine accepts.
REFUSED_LOGGED_MAX = 10
#: Seconds between passes while any unit is unplaced or is waiting for a delay to end.
RETRY_S = 1.0
#: Seconds before the next pass after a write has failed.
WRITE_RETRY_S = 0.2
#: The maximum number of units that a pass takes from the backlog. The host handles other messages between passes.
PASS_UNITS_MAX = 500
#: The next pass waits while this many placements are *unconfirmed*: written, but not yet claimed by their machines.
UNCONFIRMED_MAX = 2_000
#: Seconds after which the scheduler stops waiting for a placement to be confirmed.
UNCONFIRMED_S = LEASE_S
#: Replaces ``UNCONFIRMED_S`` in a large fleet. It covers a slow claim of a unit; with a shorter time, the
#: scheduler would keep adding work for voters that are already overloaded.
_UNCONFIRMED_LARGE_S = 20.0
#: The number of machines on which one pass aims to place units. Each machine sends the voters three requests, however
#: few units it gets, so placing units on thousands of machines at once would delay all commands.
PASS_MACHINES = 100
#: The next pass waits while more machines than this have unconfirmed placements.
UNCONFIRMED_MACHINES_MAX = 100
#: The number of recently changed units that every voter remembers. A new leader examines them before the unchanged
#: ones, because the previous leader may not have acted on them.
RECENT_MAX = 20_000
#: The budget of a pass for retrying unplaced units, as the number of units times the number of machines.
RETRY_COMPARISONS = 50_000
#: The number of unplaced units that a pass retries even if that exceeds the budget.
RETRY_MIN = 50
#: The maximum number of unplaced units that a pass retries.
RETRY_MAX = 2_000


@dataclass(frozen=True, slots=True)
class Unplaced:
    """Ask the local scheduler which units could not be placed.

    The reply maps each such unit to the reason. If ``units`` is given, the reply is limited to those units.
    """

    units: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class Obstacles:
    """Ask the local scheduler what prevents these units from being placed, so that a remedy can be suggested.

    The reply maps each unplaced unit to its :class:`Obstacle`, or to None if the obstacle is not of a known kind.
    """

    units: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Stranded:
    """Ask the local scheduler which of these units are waiting for a machine or a volume to become available again.

    The reply is the set of those units.
    """

    units: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Staying:
    """Ask the local scheduler why these units have not left their machines. The reply has the reason for each."""

    units: tuple[str, ...]


class CoreScheduler(ViewKeeper):
    """This actor reconciles the placements with the desired units and the live machines, while its host leads."""

    #: A host runs the subclass in ``../updates/scheduler.py``, which adds its phases here.
    UPDATE_PHASES: ClassVar[type[UpdatePhases]] = UpdatePhases

    def __init__(self, ports: Ports, raft_ref: Any, collector: Ref | None = None) -> None:
        super().__init__(ports, raft_ref, collector)
        #: The timer of the next pass. It stays set while that pass asks for silent machines, so no second one begins.
        self._pass_timer: Timer | None = None
        #: Whether the view has yet to be used by a pass of this term.
        self._is_view_new = False
        self._returns = Returns()
        self._losses = Losses(self._returns, ports.processes.boot_id)
        self._phases = Phases(self._forecasts, self.UPDATE_PHASES())
        #: The backlog of units that the coming passes must examine.
        self._due = Backlog()
        #: The units that the latest changes affected, oldest first.
        self._recent: deque[str] = deque(maxlen=RECENT_MAX)
        #: Units whose placements were just written. The next pass checks them, as their machines may have changed.
        self._just_placed: set[str] = set()
        #: Units that the last pass placed and that can skip this check, unless something else changes first.
        self._final: set[str] = set()
        self._unconfirmed = Unconfirmed()
        #: How many units the last large pass examined for each machine on which it placed any.
        self._units_per_machine = 1
        #: Units to examine again after a delay.
        self._waiting: set[str] = set()
        #: Whether the last pass left work, such as a drain, that needs another pass after a delay.
        self._is_pending = False
        #: Whether machines may have changed, so that the placements of all global units must be checked.
        self._machines_changed = False
        #: Whether the next pass retries the unplaced and the waiting units, for example because capacity was freed.
        self._room_changed = False
        #: Where the next round-robin retry begins in the list of unplaced units.
        self._retry_offset = 0
        #: Whether a machine is being drained or is shutting down. A change of any unit's state may matter then.
        self._is_draining = False
        #: For each unit that is failing over, the time at which its machine was lost.
        self._recovering: dict[str, float] = {}
        #: Units that every machine refuses, and about which a warning has been logged already.
        self._refused: set[str] = set()
        #: The units that were asked to leave their machines and stay, each with the reason.
        self._staying: dict[str, str] = {}
        #: The units that could not be placed, each with the reason.
        self.unplaced: dict[str, str] = {}
        #: The time from the loss of a machine until each of its units was running elsewhere.
        self.recovery_seconds = Histogram(RECOVERY_BOUNDS_S)
        #: The number of placements that this scheduler has decided on.
        self.placements = 0
        #: The number of units that had to leave their machines, by reason.
        self.reschedules = Counter[Reason]()

    @property
    def braking(self) -> bool:
        """Return whether the brake is engaged: so many machines were lost at once that none is failed over."""
        return self._losses.braking

    def metrics(self) -> Iterator[Sample]:
        """Yield the scheduler's metrics: its placements and moves, the unplaced units, and the failover times."""
        yield Sample("argosy_scheduler_active", self.active)
        yield Sample("argosy_scheduler_unplaced_units", len(self.unplaced))
        yield Sample("argosy_scheduler_brake", self.braking)
        yield Sample("argosy_scheduler_placements", self.placements)
        yield Sample("argosy_scheduler_recovery_seconds", self.recovery_seconds)
        for reason in get_args(Reason):
            yield Sample("argosy_scheduler_reschedules", self.reschedules[reason], (reason,))

    def on_start(self) -> None:
        """Subscribe to changes of leadership, and start the timer that retries unplaced and waiting units."""
        super().on_start()
        self.every(RETRY_S, self._retry)

    @handles(Unplaced)
    def _on_unplaced(self, message: Unplaced) -> dict[str, str]:
        """Reply with the reason why each unplaced unit has no machine."""
        if message.units is None:
            return dict(self.unplaced)
        return {unit: self.unplaced[unit] for unit in message.units if unit in self.unplaced}

    @handles(Staying)
    def _on_staying(self, message: Staying) -> dict[str, str]:
        return {unit: self._staying[unit] for unit in message.units if unit in self._staying}

    @handles(Obstacles)
    def _on_obstacles(self, message: Obstacles) -> dict[str, Obstacle | None]:
        """Reply with the obstacle of each requested unit that is unplaced and has a valid unit file."""
        view = self._view
        if view is None:
            return {}
        specs = {unit: view.specs.get(unit) for unit in message.units if unit in self.unplaced}
        return {unit: self._losses.obstacle(view, spec) for unit, spec in specs.items() if spec is not None}

    @handles(Stranded)
    def _on_stranded(self, message: Stranded) -> set[str]:
        """Reply with the requested units that are waiting for a machine or a volume to become available again."""
        view = self._view
        if view is None:
            return set()
        return {unit for unit in message.units if is_stranded(view, unit)}

    @handles(Successors)
    def _on_successors(self, message: Successors) -> Forecast:
        """Reply with the machines to which the containers of one would move, and queue those that lack an image."""
        if self._view is None or self._is_reading:
            return Forecast([])
        found = self._forecasts.of(self._view, message.machine)
        stuck = [need.unit for need in found.needs if need.failure]
        if stuck:
            self._due.add(stuck)
            self._schedule_pass()
        return found

    def on_lead(self) -> None:
        """Discard the previous term's bookkeeping when the leader changes. The view remains valid, and is kept."""
        self._losses = Losses(self._returns, self._ports.processes.boot_id)
        self._phases = Phases(self._forecasts, self.UPDATE_PHASES())
        self._recovering = {}
        self._staying = {}
        self.unplaced = {}
        self._due = Backlog()
        self._waiting = set()
        self._just_placed = set()
        self._final = set()
        self._refused = set()
        self._unconfirmed = Unconfirmed()
        self._is_view_new = True

    def on_current(self) -> None:
        """Schedule the first pass of this term, now that the mirrors have all that earlier leaders committed."""
        self._schedule_pass()

    def _on_view_loaded(self) -> None:
        self._is_view_new = True
        self._schedule_pass()

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Apply a changed key to the view and, on the leader, queue the units that it affects for the next pass.

        ``item`` is None if the key was deleted, and ``before`` is None if it was created.
        """
        touched = self._view.update(key) if self._view is not None else set()
        if key.startswith(APPS):
            parser.make_room(len(self.items(APPS)))
            if self.active and self._view is not None and (watched := watched_in(self._view, name_in(APPS, key))):
                self._due.add(watched)
                self._schedule_pass()
            # The view needs only an application's platforms, which apply to units that its release stores later.
            return
        if key.startswith(HOLDERS):
            return  # The next forecast queues the units that have waited for the image.
        if key.startswith((ROUTES, steering.HOLDER, SECRETS)):
            return  # They matter only when a unit leaves its machine.
        self._recent.extend(touched)
        if item is not None and key.startswith(ALIVE):
            self._losses.note_registration(name_in(ALIVE, key), item, before, self.now())
        if not self.active:
            self._schedule_pass()
            return
        if key.startswith(STATES):
            machine, unit = names_in(STATES, key)
            self._forecasts.note_state(machine, item)
            self._on_state(unit, item)
            return
        if key.startswith((MACHINES, ALIVE, ORDERS, STALLS, REACH)):
            self._machines_changed = True
            self._room_changed = True
        elif key.startswith((VOLUME_OPERATIONS, REPLICATED)) or (item is None and key.startswith((PLACES, VOLUMES))):
            self._room_changed = True

        # A change that the last pass did not make may invalidate its placements, unless it only creates a unit.
        is_own = self._is_own_change(key, item, touched)
        if self._final and not is_own and not (before is None and key.startswith(UNITS)):
            self._final = set()

        # Track the placements that machines have yet to claim. The units of a lost machine jump the queue.
        is_placed = item is not None and key.startswith(PLACES)
        if is_placed and before is None:
            machine, unit = names_in(PLACES, key)
            self._unconfirmed.add(unit, machine, self.now())
        elif item is None and key.startswith(ALIVE):
            self._unconfirmed.remove_machine(name_in(ALIVE, key), self.now())
            self._due.add_urgent(touched)
        elif item is None and key.startswith(PLACES):
            self._unconfirmed.remove_placement(*names_in(PLACES, key))

        if is_placed or is_own:
            self._just_placed.update(touched)
        else:
            self._due.add(touched)
        self._schedule_pass()

    def _is_own_change(self, key: bytes, item: Item | None, units: set[str]) -> bool:
        """Return whether a change is only the result of the last pass placing units that need no further check.

        Such a pass writes the new placement. In a failover it also records the move, and deletes the placement on the
        lost machine. ``units`` are the units that the change affects.
        """
        if self._view is None or not units <= self._final:
            return False
        if item is None:
            return key.startswith(PLACES) and names_in(PLACES, key)[0] not in self._view.machines.alive
        return key.startswith((PLACES, MOVES))

    def _on_state(self, unit: str, item: Item | None) -> None:
        """Handle a change of a unit's state: confirm its placement, and record the recovery time after a failover.

        Most state changes need no decision. The unit is queued for a pass only if its state was deleted, a machine is
        being drained or shut down, it keeps running out of memory, or the state matters to a job, to ``Reschedule=``,
        to a dependency or to the records of written data.
        """
        self._unconfirmed.remove(unit)
        view = self._view
        needs_decision = view is not None and (
            unit in view.kinds.watched
            or view.dependencies.is_involved(unit)
            or is_on_trial(view, unit)
            or is_awaited(view, unit)
            or view.may_report_data(unit)
        )
        has_new_name = view is not None and unrecorded_name(view, unit, item)
        if keeps_being_killed(item):
            self._phases.killed.add(unit)
        if item is None or self._is_draining or needs_decision or has_new_name or unit in self._phases.killed:
            if item is None:
                self._room_changed = True
            self._due.add([unit])
            self._schedule_pass()
        if view is not None and (concerned := concerned_by(view, unit, item)):
            self._due.add(concerned)
            self._schedule_pass()
        if item is not None and unit in self._recovering:
            state = StateRecord.load(item.value)
            if state.active == "active" and state.health != "failing":
                lost_at = self._recovering.pop(unit)
                self.recovery_seconds.observe(self.now() - lost_at)

    def _retry(self) -> None:
        """Schedule a pass if any work is waiting, because a delay can end without any change in the store."""
        self._take_measurements()
        if self.active and (self.unplaced or self._is_pending or self._waiting):
            self._room_changed = True
            self._schedule_pass()

    def _schedule_pass(self) -> None:
        """Schedule a pass after the debounce delay, unless one is already scheduled."""
        if self._pass_timer is None:
            self._pass_timer = self.after(DEBOUNCE_S, self._pass)

    def _schedule_pass_now(self) -> None:
        """Schedule the next pass without the debounce delay, replacing one that is already scheduled."""
        if self._pass_timer is not None:
            self._pass_timer.cancel()
        self._pass_timer = self.after(0, self._pass)

    # -- one pass ------------------------------------------------------------------------

    async def _pass(self) -> None:
        """Run one pass: decide on the units that are due, and write the decisions to the store.

        Soon after a machine is lost, the pass first asks the Raft peer which other machines are silent, so that a large
        outage engages the brake before any unit is moved. After what may be a cold start, it also asks which have not
        renewed their leases in this term. On a follower, a pass only updates the view's indexes.
        """
        if not self.active:
            self._pass_timer = None
            if self._view is not None:
                self._view.begin(self._ports.clock.wall())
            return
        silent_leases: set[int] = set()
        was_ready = self._is_ready()
        if was_ready:
            losses = self._losses
            losses.note(self._current_view(), self.now())
            try:
                if losses.needs_roll_call:
                    losses.unrenewed = await self.ask(self.raft_ref, Unrenewed(), timeout=2.0)
                if losses.are_recent:
                    silent_leases = await self.ask(self.raft_ref, Silent(SILENT_S, KEEP_ALIVE_SHARE), timeout=2.0)
            except Exception as error:  # The Raft peer is restarting, or is no longer the leader.
                report_if_defect(error)
                self._pass_timer = None
                self._schedule_pass()
                return
            # A new term, or the first sign of a cold start, may have arrived during those requests.
            was_ready = losses is self._losses and not (losses.needs_roll_call and losses.unrenewed is None)
        self._pass_timer = None
        # Readiness is checked again, because other messages were handled during the request above.
        if was_ready and self._is_ready() and not self._is_ahead():
            turn = self._decide(silent_leases)
            await self._write(turn)
        elif self._is_ready():
            self._schedule_pass()

    def _is_ready(self) -> bool:
        """Return whether a pass may decide now: this host leads, no write is in flight, and the view is complete."""
        return self.may_decide and self._view is not None and not self._is_reading

    def _is_ahead(self) -> bool:
        """Return whether so many placements are unconfirmed that the scheduler must let the machines catch up.

        This is backpressure: with more placements, the machines' claims would time out and be repeated. Placements that
        have been unconfirmed for too long are dropped from the count first.
        """
        is_large = is_large_fleet(len(self.items(ALIVE)))
        timeout_s = _UNCONFIRMED_LARGE_S if is_large else UNCONFIRMED_S
        self._unconfirmed.expire(self.now() - timeout_s)
        # A failover must not wait long, so placements from before the latest loss always get the shorter timeout.
        self._unconfirmed.expire(min(self._unconfirmed.lost_at, self.now() - UNCONFIRMED_S))
        return self._unconfirmed.units >= UNCONFIRMED_MAX or self._unconfirmed.machines > UNCONFIRMED_MACHINES_MAX

    def _decide(self, silent_leases: set[int]) -> Pass:
        """Run all phases of a pass on the units that are due, and return the decisions without writing them.

        ``silent_leases`` are the IDs of the leases whose renewal is overdue.
        """
        self._take_measurements()
        view = self._current_view()
        units = self._next_units(view)
        self._losses.note(view, self.now())
        was_braking = self.braking
        self._losses.brake(view, silent_leases)
        machines_changed = self._machines_changed or was_braking != self.braking
        self._machines_changed = False
        turn = Pass(view, units, self._losses)
        self._phases.run(turn, self.now(), machines_changed, len(self.unplaced))
        self._keep_results(turn)
        return turn

    def _current_view(self) -> View:
        """Return the view, reset to what is stored now: assumptions of the previous pass are dropped.

        The first use of a view in a term also queues every unit, because the previous leader may have left work undone.
        Units with a missing or outdated placement come first. The others are examined when nothing else is due,
        beginning with those that changed most recently.
        """
        view = self._view
        assert view is not None
        view.begin(self._ports.clock.wall())
        if self._is_view_new:
            self._is_view_new = False
            newest_first = dict.fromkeys(reversed(self._recent))
            self._due.set_idle(chain(newest_first, view.all_names()))
            outdated_or_missing = view.places.outdated.union(*view.missing.values())
            self._due.add(sorted(outdated_or_missing))
            self.unplaced = {}
            self._machines_changed = True
            self._room_changed = True
        return view

    def _next_units(self, view: View) -> list[str]:
        """Take the next batch from the backlog, and return the sorted names of all units that this pass examines.

        Besides the batch, these are the units that were just placed and need a check, and the units whose decisions
        depend on the batch or on a new placement.
        """
        if self._room_changed:
            self._room_changed = False
            self._due.add([*self._unplaced_to_retry(view), *sorted(self._waiting)])
            self._waiting = set()
        batch_size = PASS_UNITS_MAX
        if len(view.machines.alive) > PASS_MACHINES:
            batch_size = min(PASS_MACHINES * self._units_per_machine, PASS_UNITS_MAX)
        # The view knows which units wait for which only after every unit has been examined in this term.
        knows_waits = not self._due.has_idle
        batch = self._due.take(batch_size, view.importance)
        for unit in batch:
            if unit not in view.units:  # The unit was destroyed.
                self._recovering.pop(unit, None)
                self._phases.upheld.pop(unit, None)
        just_placed = self._just_placed
        self._just_placed = set()
        examined = view.dependencies.affected(just_placed.union(batch), knows_waits)
        examined.update(batch, just_placed - self._final)
        view.dependencies.forget_waits(examined)
        return sorted(examined)

    def _unplaced_to_retry(self, view: View) -> list[str]:
        """Return the unplaced units that this pass retries, within a budget that shrinks as the fleet grows.

        If they do not all fit, half of the budget goes to the most important units. The other half goes round-robin
        through all of them, so that none is starved.
        """
        candidates = [unit for unit in view.ranked(self.unplaced) if unit not in self._due]
        affordable = RETRY_COMPARISONS // max(1, len(view.machines.alive))
        budget = min(max(affordable, RETRY_MIN), RETRY_MAX)
        if len(candidates) <= budget:
            return candidates
        half = budget // 2
        offset = self._retry_offset % len(candidates)
        self._retry_offset += half
        rotated = candidates[offset:] + candidates[:offset]
        return candidates[:half] + rotated[:half]

    def _keep_results(self, turn: Pass) -> None:
        """Copy from a finished pass what later passes and the metrics need, and warn of newly refused units."""
        self._final = turn.final
        self._waiting |= turn.waiting | turn.view.this_pass.successors
        self._is_pending = turn.is_pending
        if turn.view.checks.is_checking:  # A MaxUnavailable= check needs more passes to cover all instances.
            self._room_changed = True
            self._schedule_pass()
        self._is_draining = bool(turn.view.machines.draining or turn.view.machines.shutting_down)
        self.placements += turn.placed
        if len(turn.units) >= PASS_MACHINES:
            machine_count = len(turn.targets) or 1
            self._units_per_machine = len(turn.units) // machine_count or 1
        self.reschedules += turn.moved
        for unit, seconds_since_loss in turn.recovering.items():
            self._recovering.setdefault(unit, self.now() - seconds_since_loss)
        for unit in turn.units:
            self.unplaced.pop(unit, None)
            self._staying.pop(unit, None)
        self.unplaced |= turn.unplaced
        self._staying |= turn.staying

        newly_refused = [unit for unit in turn.refused if unit not in self._refused]
        still_refused = {unit for unit in self._refused if unit in self.unplaced}
        self._refused = still_refused.union(newly_refused)
        if newly_refused:
            reasons = "; ".join(f"{unit}: {self.unplaced[unit]}" for unit in newly_refused[:REFUSED_LOGGED_MAX])
            logger.warning("units that no machine takes, %d: %s (`argosy unit why UNIT`)", len(newly_refused), reasons)

    async def _write(self, turn: Pass) -> None:
        """Write the decisions of a pass to the store, and schedule the next pass if there may be more to do.

        The transactions are written in rounds, each of which relies on the rounds before it. If a transaction's
        conditions fail or its outcome is unknown, the remaining rounds are dropped and all units of the pass are queued
        again.
        """
        rounds = turn.steps.rounds()
        for transactions in rounds:
            retry_delay_s = 0.0
            try:
                if await self.decide_all(transactions):
                    continue
            except NotWritten as error:
                logger.info("placements were not written: %s", error)
                retry_delay_s = WRITE_RETRY_S
            # The round has failed, so the pass must be decided again from what is stored.
            self._final = set()
            self._due.add(turn.units)
            self._machines_changed = True
            self._room_changed = True
            if retry_delay_s:
                self.after(retry_delay_s, self._schedule_pass)
            else:
                self._schedule_pass()
            return
        if rounds and self._due.has_queued:
            self._schedule_pass_now()
        elif rounds or self._due:
            self._schedule_pass()
