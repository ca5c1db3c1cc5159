"""The scheduler: decides which machine each unit runs on.

Every voter has one, which keeps its view up to date; only the one on the Raft leader acts.  It compares the units that
are wanted with the machines, placements and states that are stored, and writes placements until they
agree.  A pass starts from what is stored, not from events, so a lost event does no harm.  It examines
only units that have changed, those that depend on them, and those that wait: its cost does not grow with the fleet.

A unit never runs twice: it is placed elsewhere only in a transaction that finds no state of it on
any other machine.  A machine writes that state before it starts the unit and removes it after the
unit has ended; the state of a lost machine ends with its lease.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Any, ClassVar, get_args

from brain.store import Item
from fleet.apps.records import APPS
from fleet.cluster.grace import PAST_STALLS
from fleet.cluster.leases import KEEP_ALIVE_S, KEEP_ALIVE_SHARE, LARGE_FLEET, LEASE_S
from fleet.cluster.stalls import STALLS
from fleet.records import (
    ALIVE,
    DONE,
    LAST_VOLUME_OPERATION,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    REACTED,
    REBALANCE,
    STATES,
    UNITS,
    VOLUME_OPERATIONS,
    VOLUMES,
    MachineRecord,
    StateRecord,
    name_in,
    names_in,
)
from fleet.scheduling.backlog import Backlog
from fleet.scheduling.obstacles import Obstacle, find_obstacle
from fleet.scheduling.unconfirmed import Unconfirmed
from fleet.storage.cluster import CLUSTER
from fleet.storage.snapshots import SNAPSHOTS
from fleet.storage.volumes import REPLICATED
from fleet.version import KEEPS_VOLUMES, lacking
from kernel.actor import Timer, handles
from kernel.stats import Histogram
from metrics.sample import Sample

from ..ports import Ports
from ..replica.messages import Silent
from .decisions import Pass, Reason
from .downgrade import mark_volumes
from .impaired import leave_engineless
from .leader_actor import LeaderActor, NotWritten
from .leaving import drain, drop_unwanted, leave_failed, leave_halted, leave_stalled, rebalance
from .losses import Losses
from .placing import is_stranded, keep_data, place_globals, place_missing, update_places
from .reactions import finish_jobs, forget_destroyed, react
from .replicated import create_volumes, move_volumes
from .view import View, spec_of

logger = logging.getLogger("argosy.scheduler")

#: Seconds to collect changes before a pass.
DEBOUNCE_S = 0.02
#: Once a machine is lost, others count as lost, too, when the renewals of their leases are overdue by so long.
SILENT_S = LEASE_S / 2 - KEEP_ALIVE_S
#: Upper bounds in seconds of the histogram of recoveries.
RECOVERY_BOUNDS_S = (0.25, 0.5, 1.0, 2.0, 3.0, 5.0, 7.5, 10.0, 20.0, 30.0, 60.0, 300.0)
#: Refused units that one line of the log names.
REFUSED_LOGGED_MAX = 10
#: Seconds between passes while units wait for time to pass.
RETRY_S = 1.0
#: Seconds before the next pass after a write has failed.
WRITE_RETRY_S = 0.2
#: Units that one pass examines; the next one takes the others, after the host has handled other messages.
PASS_UNITS_MAX = 500
#: The number of unconfirmed placements that makes the next pass wait.
UNCONFIRMED_MAX = 2_000
#: Seconds for which an unconfirmed placement counts.
UNCONFIRMED_S = LEASE_S
#: The same time in a large fleet.  It outlasts several attempts of a claim, or overloaded voters would get ever more.
_UNCONFIRMED_LARGE_S = 20.0
#: The number of machines that a pass should reach.  Each costs the voters three requests, however few units it gets, so
#: thousands at once would delay all commands.
PASS_MACHINES = 100
#: The next pass waits while more machines than this have unconfirmed placements.
UNCONFIRMED_MACHINES_MAX = 100
#: Units of the last changes that every voter remembers: the previous leader may not have acted on these.
RECENT_MAX = 20_000
#: Keys that are read into a new view in one turn.
READ_KEYS_MAX = 200
#: The budget of a pass for retrying unplaced units, as the number of units times the number of machines.
RETRY_COMPARISONS = 50_000
#: The number of unplaced units that a pass retries even if that exceeds the budget.
RETRY_MIN = 50
#: The maximum number of unplaced units that a pass retries.
RETRY_MAX = 2_000


@dataclass(frozen=True, slots=True)
class Unplaced:
    """Ask the scheduler, on its own host: the units that have no machine, and why; only of ``units``, if given."""

    units: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class Obstacles:
    """Ask the scheduler, on its own host: what keeps each of these units from being placed, if that has a remedy."""

    units: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Stranded:
    """Ask the scheduler, on its own host: those of these units that wait for a machine or a volume to come back."""

    units: tuple[str, ...]


class Scheduler(LeaderActor):
    """Reconciles the placements with the wanted units and the live machines, while this host leads."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (
        UNITS,
        MACHINES,
        ALIVE,
        PLACES,
        STATES,
        REACTED,
        MOVES,
        ORDERS,
        DONE,
        REBALANCE,
        VOLUMES,
        VOLUME_OPERATIONS,
        LAST_VOLUME_OPERATION,
        REPLICATED,
        CLUSTER,
        SNAPSHOTS,
        STALLS,
        APPS,
        PAST_STALLS,
    )
    STANDS_BY: ClassVar[bool] = True

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._next: Timer | None = None  # the next pass; it is kept while that pass asks for silent machines
        self._view: View | None = None
        self._is_reading = False  # the view is not complete yet
        self._is_view_new = False  # no pass of this term has used it
        self._losses = Losses()
        self._due = Backlog()
        self._recent: deque[str] = deque(maxlen=RECENT_MAX)
        self._just_placed: set[str] = set()  # the next pass checks them: their machines may have changed meanwhile
        self._final: set[str] = set()  # those that need no check, unless something else changes first
        self._unconfirmed = Unconfirmed()
        self._units_per_machine = 1  # examined by the last large pass, for each machine that it gave some
        self._waiting: set[str] = set()  # units to examine again after a delay
        self._is_pending = False  # another pass is due after a delay
        self._machines_changed = False  # global units may belong elsewhere
        self._room_changed = False  # units that found no machine may find one
        self._first_retried = 0
        self._is_draining = False  # a machine is drained or shuts down: any state may matter
        self._upheld: dict[str, float] = {}  # when a unit was last started because another upholds it
        self._recovering: dict[str, float] = {}  # by unit of a lost machine: when that was lost
        self._refused: set[str] = set()  # units that every machine refuses, and that have been logged
        #: units that have no machine, and why
        self.unplaced: dict[str, str] = {}
        self.recovery_seconds = Histogram(RECOVERY_BOUNDS_S)
        self.placements = 0
        self.reschedules = Counter[Reason]()  # by reason

    @property
    def braking(self) -> bool:
        """Whether so many machines are lost that nothing moves."""
        return self._losses.braking

    def metrics(self) -> Iterator[Sample]:
        """Decisions, and what could not be decided."""
        yield Sample("argosy_scheduler_active", self.active)
        yield Sample("argosy_scheduler_unplaced_units", len(self.unplaced))
        yield Sample("argosy_scheduler_brake", self.braking)
        yield Sample("argosy_scheduler_placements", self.placements)
        yield Sample("argosy_scheduler_recovery_seconds", self.recovery_seconds)
        for reason in get_args(Reason):
            yield Sample("argosy_scheduler_reschedules", self.reschedules[reason], (reason,))

    def on_start(self) -> None:
        """Wait for leadership; periodically retry what waits for a delay."""
        super().on_start()
        self.every(RETRY_S, self._retry)

    @handles(Unplaced)
    def _on_unplaced(self, message: Unplaced) -> dict[str, str]:
        if message.units is None:
            return dict(self.unplaced)
        return {unit: self.unplaced[unit] for unit in message.units if unit in self.unplaced}

    @handles(Obstacles)
    def _on_obstacles(self, message: Obstacles) -> dict[str, Obstacle | None]:
        if (view := self._view) is None:
            return {}
        specs = {unit: view.specs.get(unit) for unit in message.units if unit in self.unplaced}
        return {unit: find_obstacle(spec, view.placements) for unit, spec in specs.items() if spec is not None}

    @handles(Stranded)
    def _on_stranded(self, message: Stranded) -> set[str]:
        return {unit for unit in message.units if self._view is not None and is_stranded(self._view, unit)}

    def on_lead(self) -> None:
        """Forget another term's losses and moves."""
        self._losses = Losses()
        self._recovering = {}
        self.unplaced = {}
        self._due = Backlog()
        self._waiting = set()
        self._just_placed = set()
        self._final = set()
        self._refused = set()
        self._upheld = {}
        self._unconfirmed = Unconfirmed()
        self._is_view_new = True

    def on_current(self) -> None:
        """Continue the work of the previous leader."""
        self._arm()

    def on_mirror_ready(self) -> None:
        """Build the view once all mirrors are complete."""
        self._view = None
        if self.is_mirrored:
            view = self._view = View(self.items, spec_of, self._ports.clock.wall(), True)
            self._is_view_new = True
            self.start_task(self._read_view(view))

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Keep the view up to date; the leader examines the units that a change affects."""
        touched = self._view.update(key) if self._view is not None else set()
        if key.startswith(APPS):  # its platforms matter only to the units that the release stores afterwards
            return
        self._recent.extend(touched)
        if not self.active:
            self._arm()
            return
        if key.startswith(STATES):
            self._on_state(names_in(STATES, key)[1], item)
            return
        if key.startswith((MACHINES, ALIVE, ORDERS, STALLS)):
            self._machines_changed = self._room_changed = True
        elif key.startswith((VOLUME_OPERATIONS, REPLICATED)) or (item is None and key.startswith((PLACES, VOLUMES))):
            self._room_changed = True
        is_own = self._is_own(key, item, touched)
        if self._final and not is_own and not (before is None and key.startswith(UNITS)):
            self._final = set()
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
        self._arm()

    def _is_own(self, key: bytes, item: Item | None, units: set[str]) -> bool:
        """Whether a change is a part of a final placement of the last pass."""
        if self._view is None or not units <= self._final:
            return False
        if item is None:
            return key.startswith(PLACES) and names_in(PLACES, key)[0] not in self._view.alive
        return key.startswith((PLACES, MOVES))

    def _on_state(self, unit: str, item: Item | None) -> None:
        """Most changes of states need no decision: only ends, and those that others wait for."""
        self._unconfirmed.remove(unit)
        view = self._view
        is_awaited = view is not None and (unit in view.watched or view.dependencies.is_involved(unit))
        if item is None or self._is_draining or is_awaited:
            self._room_changed = self._room_changed or item is None
            self._due.add([unit])
            self._arm()
        if item is not None and unit in self._recovering:
            state = StateRecord.load(item.value)
            if state.active == "active" and state.health != "failing":
                self.recovery_seconds.observe(self.now() - self._recovering.pop(unit))

    def _retry(self) -> None:
        if self.active and (self.unplaced or self._is_pending or self._waiting):
            self._room_changed = True
            self._arm()

    def _arm(self) -> None:
        if self._next is None:
            self._next = self.after(DEBOUNCE_S, self._pass)

    def _hurry(self) -> None:
        """Begin the next pass at once: there is no need to collect changes."""
        if self._next is not None:
            self._next.cancel()
        self._next = self.after(0, self._pass)

    # -- one pass ------------------------------------------------------------------------

    async def _pass(self) -> None:
        """Decide and write; soon after a loss, only once it is known which other machines are silent."""
        if not self.active:
            self._next = None
            if self._view is not None:
                self._view.begin(self._ports.clock.wall())
            return
        silent: set[int] = set()
        was_ready = self._is_ready()
        if was_ready:
            self._losses.note(self._current_view(), self.now())
            if self._losses.are_recent:
                try:
                    silent = await self.ask(self.raft_ref, Silent(SILENT_S, KEEP_ALIVE_SHARE), 2.0)
                except Exception:  # the Raft peer is restarting, or is no longer the leader
                    self._next = None
                    self._arm()
                    return
        self._next = None
        if was_ready and self._is_ready() and not self._is_ahead():
            await self._write(self._decide(silent))
        elif self._is_ready():
            self._arm()

    def _is_ready(self) -> bool:
        """Whether decisions can be made now."""
        return self.may_decide and self._view is not None and not self._is_reading

    async def _read_view(self, view: View) -> None:
        """Complete a view in short turns."""
        self._is_reading = True
        while self._view is view and not view.read_more(READ_KEYS_MAX):
            await self.sleep(0)
        if self._view is view:
            self._is_reading = False
            self._arm()

    def _is_ahead(self) -> bool:
        """Whether the machines are behind: with more placements, their claims would time out and be repeated."""
        is_large = len(self.items(ALIVE)) >= LARGE_FLEET
        self._unconfirmed.expire(self.now() - (_UNCONFIRMED_LARGE_S if is_large else UNCONFIRMED_S))
        self._unconfirmed.expire(min(self._unconfirmed.lost_at, self.now() - UNCONFIRMED_S))  # a failover is waiting
        return self._unconfirmed.units >= UNCONFIRMED_MAX or self._unconfirmed.machines > UNCONFIRMED_MACHINES_MAX

    def _decide(self, silent: set[int]) -> Pass:
        view = self._current_view()
        units = self._next_units(view)
        self._losses.note(view, self.now())
        self._losses.brake(view, silent)
        machines_changed = self._machines_changed
        self._machines_changed = False
        turn = Pass(view, units, self._losses)
        mark_volumes(turn)
        create_volumes(turn)
        keep_data(turn)
        drop_unwanted(turn)
        drain(turn)
        leave_halted(turn)
        leave_stalled(turn)
        leave_engineless(turn)
        rebalance(turn, self.items(REBALANCE).get(REBALANCE))
        leave_failed(turn)
        update_places(turn)
        place_globals(turn, machines_changed)
        place_missing(turn, len(self.unplaced))
        move_volumes(turn)
        react(turn, self._upheld)
        finish_jobs(turn)
        forget_destroyed(turn)
        self._store_data(turn)
        self._keep_results(turn)
        return turn

    def _current_view(self) -> View:
        """The view of what is stored now."""
        view = self._view
        assert view is not None
        view.begin(self._ports.clock.wall())
        if self._is_view_new:
            self._is_view_new = False
            self._due.set_idle(chain(dict.fromkeys(reversed(self._recent)), view.all_names()))
            self._due.add(sorted(view.outdated.union(*view.missing.values())))
            self.unplaced = {}
            self._machines_changed = self._room_changed = True
        return view

    def _next_units(self, view: View) -> list[str]:
        """Return the units to examine: those that are due, and those whose decisions depend on them."""
        if self._room_changed:
            self._room_changed = False
            self._due.add([*self._unplaced_again(view), *sorted(self._waiting)])
            self._waiting = set()
        most = PASS_MACHINES * self._units_per_machine if len(view.alive) > PASS_MACHINES else PASS_UNITS_MAX
        knows_waits = not self._due.has_idle  # every unit has been examined in this term
        units = self._due.take(min(most, PASS_UNITS_MAX), view.importance)
        for unit in units:
            if unit not in view.units:
                self._recovering.pop(unit, None)
                self._upheld.pop(unit, None)
        placed = self._just_placed
        self._just_placed = set()
        examined = view.dependencies.affected(placed.union(units), knows_waits)
        examined.update(units, placed - self._final)
        view.dependencies.forget_waits(examined)
        return sorted(examined)

    def _unplaced_again(self, view: View) -> list[str]:
        """Units to try again that found no machine: the most important ones, and some of the others in turn."""
        again = [unit for unit in view.ranked(self.unplaced) if unit not in self._due]
        most = min(max(RETRY_COMPARISONS // max(1, len(view.alive)), RETRY_MIN), RETRY_MAX)
        if len(again) <= most:
            return again
        first = self._first_retried % len(again)
        self._first_retried += most // 2
        return again[: most // 2] + (again[first:] + again[:first])[: most // 2]

    def _store_data(self, turn: Pass) -> None:
        """Store where volumes are, once no earlier version can lead: it would move their units regardless."""
        steps = list(turn.view.data_steps())
        if steps and lacking(KEEPS_VOLUMES, (MachineRecord.load(item.value) for item in self.items(MACHINES).values())):
            specs = turn.view.specs
            turn.waiting.update(u for u in turn.units if (spec := specs.get(u)) is not None and spec.volumes)
            return
        for guard, step in steps:
            turn.steps.add([guard], [step])

    def _keep_results(self, turn: Pass) -> None:
        """Keep what later passes and the metrics need."""
        self._final = turn.final
        self._waiting |= turn.waiting | turn.view.successors
        self._is_pending = turn.is_pending
        if turn.view.is_checking:
            self._room_changed = True
            self._arm()
        self._is_draining = bool(turn.view.draining or turn.view.shutting_down)
        self.placements += turn.placed
        if len(turn.units) >= PASS_MACHINES:
            self._units_per_machine = len(turn.units) // (len(turn.targets) or 1) or 1
        self.reschedules += turn.moved
        for unit, seconds in turn.recovering.items():
            self._recovering.setdefault(unit, self.now() - seconds)
        for unit in turn.units:
            self.unplaced.pop(unit, None)
        self.unplaced |= turn.unplaced
        fresh = [unit for unit in turn.refused if unit not in self._refused]
        self._refused = {unit for unit in self._refused if unit in self.unplaced}.union(fresh)
        if fresh:
            some = "; ".join(f"{unit}: {self.unplaced[unit]}" for unit in fresh[:REFUSED_LOGGED_MAX])
            logger.warning("units that no machine takes, %d: %s (`argosy unit why UNIT`)", len(fresh), some)

    async def _write(self, turn: Pass) -> None:
        """Write the decisions, round by round; examine units again whose conditions failed."""
        rounds = turn.steps.rounds()
        for transactions in rounds:
            pause = 0.0
            try:
                if await self.decide_all(transactions):
                    continue
            except NotWritten as error:
                logger.info("placements were not written: %s", error)
                pause = WRITE_RETRY_S
            self._final = set()
            self._due.add(turn.units)
            self._machines_changed = self._room_changed = True
            if pause:
                self.after(pause, self._arm)
            else:
                self._arm()
            return
        if rounds and self._due.has_queued:
            self._hurry()
        elif rounds or self._due:
            self._arm()
