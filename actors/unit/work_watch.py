"""Watches a new container or job, and keeps the times of what it shows.

``argosy_core/rules/container/work.py`` says what a look means, and ``argosy_core/rules/deploy/work_times.py`` for how
long it counts: a program pauses between its steps, and has yet to boot afterwards. A sign of life counts until the
check would fail. Neither counts in a clone, whose start is watched only to tell a wrong port from a slow start.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from typing import NamedTuple

from msgspec.structs import replace

from argosy_core.rules.container.lock_waits import LockWait, without_standby
from argosy_core.rules.container.start_checks import may_migrate
from argosy_core.rules.container.work import LOOK_S, PAUSE_S, Look, Stage, Verdict, Work, judge
from argosy_core.rules.deploy import work_times as times
from argosy_core.rules.deploy.replacement import SERVED_DEADLINES
from argosy_core.rules.ingress.outages.hangs import HANG_S
from argosy_core.rules.records import StateRecord
from argosy_core.rules.records.units import Insight
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import databases
from argosy_core.rules.workloads import Activity, LogPage

from .context import UnitContext

#: The seconds for which a run that is ready at once may boot before it migrates.
_BOOT_S = 60.0
#: The most ports that a state names as those to which its run is connected.
_PEER_PORTS_MAX = 16


class _Wait(NamedTuple):
    """What else is known about a run that has awaited one statement for a while."""

    peer_ports: tuple[int, ...] = ()
    is_for_lock: bool | None = None


class Start(NamedTuple):
    """What the checks of a start know about it."""

    #: The ports at which it answers once its start is over, or none if any port will do.
    ports: Callable[[], Collection[int]] = tuple
    #: Whether it serves another route, or passes its check, although it lacks a port.
    serves_elsewhere: Callable[[], bool] = lambda: False
    has_check: bool = False


class WorkWatch:
    """Follows the containers of one unit, and calls ``on_change`` when what it tells has changed."""

    def __init__(self, context: UnitContext, insight: Callable[[], Insight], on_change: Callable[[], None]) -> None:
        self.shows_life = False
        #: The ports on which the program accepts connections, even if only from its own container.
        self.accepting: tuple[int, ...] = ()
        #: When it last computed, or worked on data.
        self.busy_at = -math.inf
        #: When it last worked on data.
        self.worked_at = -math.inf
        self._context = context
        self._workload = context.workload
        self._insight = insight
        self._on_change = on_change
        # The file of the container that is being watched.
        self._spec: UnitSpec | None = None
        self._is_ready = False
        # It has awaited one statement for so long that it may be waiting for a lock.
        self._awaits_statement = False
        self._wait = _Wait()
        self._lock_wait = LockWait()
        # When it was first seen to use a database or a volume, or 0. The leader then gives an insight.
        self._uses_data_since = 0.0
        # When a look has last shown a migration beyond doubt, in seconds since 1970, or 0.
        self._migrated_at = 0.0
        # It grows when a watch begins and ends. The results of an earlier round are ignored.
        self._round = 0

    @property
    def is_at_work(self) -> bool:
        """Whether the run has lately worked on data, perhaps before its container was restarted."""
        return self._wall() < self._workload.notes.at_work_until

    @property
    def _may_backfill(self) -> bool:
        return self._spec is not None and self._wall() < self._workload.notes.may_backfill_until

    def begin(self, spec: UnitSpec, start: Start, is_ready: bool, is_adopted: bool) -> None:
        """Watch a container. One that an earlier host process has watched may have been at work until just now."""
        self._forget()
        notes = self._workload.notes
        is_long_idle = not (notes.at_work_until or notes.may_backfill_until) and self._age_s() > _BOOT_S
        if notes.is_settled or (is_ready and is_long_idle):
            return
        self._spec = spec
        self._is_ready = is_ready
        if is_adopted and may_migrate(spec) and (notes.is_unproven or (is_ready and notes.at_work_until)):
            self.shows_life = not is_ready
            self._note_work(PAUSE_S if is_ready else spec.update.deadline)
        if is_adopted and notes.may_backfill_until:
            self._note_jobs(spec)
        self._uses_data_since = notes.began if is_adopted and (self.is_at_work or self._may_backfill) else 0.0
        self._context.turns.start_task(self._watch(spec, start, self._round))

    def note_ready(self) -> None:
        """Go on watching a run that has become ready only if it may be migrating all the same."""
        spec = self._spec
        if spec is None or self._is_ready:
            return
        self._is_ready = True
        self.shows_life = False
        self._limit_work(PAUSE_S)
        if not may_migrate(spec):
            self._forget()
        elif databases.written(spec):
            self._settle()

    def cancel(self) -> None:
        """End the watch, because the container ends. A start may exit once after its migration, and then boot."""
        if self._spec is not None:
            notes = self._workload.notes
            if self._spec.type == "oneshot" or notes.restarts != notes.restarts_before_work:
                self._limit_work(0.0)
        self._forget()

    def shown(self, state: StateRecord) -> StateRecord:
        """Return a state with what is known about the work of its run."""
        until = self._workload.notes.at_work_until
        if not (until or self._uses_data_since):
            return state
        is_at_work = self.is_at_work and state.active in ("active", "activating")
        return replace(
            state,
            is_at_work=is_at_work,
            work_ended=0.0 if self.is_at_work else until,
            may_backfill=self._may_backfill,
            awaits_statement=self._awaits_statement if is_at_work else None,
            peer_ports=self._wait.peer_ports,
            awaits_lock=self._wait.is_for_lock,
            uses_data_since=self._uses_data_since,
        )

    def _forget(self) -> None:
        self._round += 1
        self._spec = None
        self.shows_life = False
        self._awaits_statement = False
        self._wait = _Wait()
        self._lock_wait = LockWait()
        self._uses_data_since = 0.0
        self._migrated_at = 0.0
        self.accepting = ()
        self.busy_at = -math.inf
        self.worked_at = -math.inf

    def _settle(self) -> None:
        """End the watch for the rest of the run, so that its later work never counts."""
        self._limit_work(0.0)
        self._forget()
        self._workload.note(replace(self._workload.notes, is_settled=True))

    async def _watch(self, spec: UnitSpec, start: Start, round_: int) -> None:
        turns = self._context.turns
        read_until = self._workload.notes.began
        work = Work(turns.now())
        alive_at = turns.now() if self.shows_life else -math.inf
        told = self._told()
        while round_ == self._round:
            await turns.sleep(LOOK_S)
            activity = await self._measure() if round_ == self._round else None
            needs_log = activity is not None and self._workload.notes.is_unproven
            lines = (await self._read_log(read_until)).lines if needs_log else ()
            if round_ != self._round:
                return
            printed_at = max((line.time for line in lines), default=read_until)
            changes = self._insight().changes
            busy_ports = changes.busy_ports if changes is not None else None
            look = Look()
            if activity is not None:
                activity = without_standby(activity, changes) if self._is_ready else activity
                self._lock_wait.note(activity, changes, turns.now())
                look = work.note(activity, printed_at > read_until, turns.now(), busy_ports)
            read_until = max(read_until, printed_at)
            self.accepting = activity.accepting if activity is not None else ()
            answers = activity is None or (bool(self.accepting) and set(start.ports()).issubset(self.accepting))
            if look.is_busy and not answers:
                self.busy_at = turns.now()
            if may_migrate(spec):
                self._follow_work(spec, start, look, answers)
            self._wait = self._wait_of(activity)
            # Once a program accepts connections somewhere, its lines may be those of its health check.
            is_alive = look.is_busy or self.is_at_work or (look.stirs and not self.accepting)
            if is_alive and not answers:
                alive_at = turns.now()
            is_lately_alive = turns.now() - alive_at < times.silence_s(spec) and self._has_time_left(spec)
            self.shows_life = self._workload.notes.is_unproven and is_lately_alive
            if self._is_over(spec):
                self._settle()
            if told != (told := self._told()):
                self._on_change()
            if activity is None and not (self.is_at_work or self._may_backfill or self.shows_life):
                return

    def _wait_of(self, activity: Activity | None) -> _Wait:
        if activity is None or not self._awaits_statement:
            return _Wait()
        return _Wait(tuple(sorted(activity.peer_ports)[:_PEER_PORTS_MAX]), self._lock_wait.verdict)

    def _stage(self, spec: UnitSpec, start: Start, answers: bool) -> Stage:
        if self._is_ready:
            return Stage.READY if self._insight().is_new and not self._has_proven_itself(start) else Stage.STARTED
        if self.accepting and not answers and start.serves_elsewhere():
            return Stage.STARTED
        is_expected = bool(start.ports() or databases.written(spec))
        return Stage.CLOSED if is_expected and not answers else Stage.UNREADY

    def _has_proven_itself(self, start: Start) -> bool:
        """Return whether a ready run is a server that has passed its check. A worker's check says less."""
        return self._is_ready and start.has_check and bool(self.accepting)

    def _follow_work(self, spec: UnitSpec, start: Start, look: Look, answers: bool) -> None:
        """Prolong the time for which the run is at work, if a look gives a reason, or shorten it."""
        insight = self._insight()
        self._note_use_of_data(spec, look)
        stage = self._stage(spec, start, answers)
        verdict = judge(look, stage, insight)
        is_routine_job = spec.type == "oneshot" and not insight.is_new  # It runs by a timer, or by hand.
        if is_routine_job or times.keeps_failing(self._workload.notes):
            verdict = Verdict.NO_WORK
        seconds = times.allowance_s(spec, self._age_s(), self._is_ready, answers or stage is Stage.STARTED)
        self._limit_work(seconds)
        if verdict is Verdict.MIGRATION:
            self._note_work(seconds)
            self._migrated_at = round(self._wall(), 3)
        elif verdict is Verdict.LOOK_ALIKE:
            self._note_look_alike(spec, seconds)
        elif verdict is Verdict.JOBS:
            self._note_jobs(spec)
        elif self._has_proven_itself(start) and not look.statement_s:
            self._settle()
            return
        self._awaits_statement = max(look.statement_s, self._lock_wait.seconds) >= HANG_S

    def _note_use_of_data(self, spec: UnitSpec, look: Look) -> None:
        """Ask for an insight from the first use of data on, but not for ever if the run never becomes ready."""
        is_young = self._age_s() < SERVED_DEADLINES * spec.update.deadline
        if not (is_young or self.is_at_work) or databases.written(spec):
            self._uses_data_since = 0.0
        elif not self._uses_data_since and (look.talks or look.writes_steadily):
            self._uses_data_since = round(self._wall(), 3)

    def _note_look_alike(self, spec: UnitSpec, seconds: float) -> None:
        """Count what may be a migration until its limit. If it outlasts that it was none, and has excused nobody."""
        notes = self._workload.notes
        limit = times.end_of_doubt(notes, spec)
        if self._wall() < limit:
            self._note_work(seconds, limit)
        elif notes.at_work_until == limit:
            self._workload.note(replace(notes, at_work_until=self._migrated_at))

    def _is_over(self, spec: UnitSpec) -> bool:
        """Return whether the work of a ready run has ended or has never begun, or a job is none of a release."""
        if self._spec is None or self.is_at_work or self._may_backfill:
            return False
        if spec.type == "oneshot":
            return self._age_s() > _BOOT_S and not self._insight().is_new
        return self._is_ready and (self.worked_at > -math.inf or self._age_s() > _BOOT_S)

    def _has_time_left(self, spec: UnitSpec) -> bool:
        """Return whether signs of life still count. After that, a failing check ends a move or raises an alert."""
        deadlines = SERVED_DEADLINES if self._workload.notes.is_on_trial else 1
        return self.is_at_work or self._age_s() < deadlines * spec.update.deadline

    def _told(self) -> tuple[object, ...]:
        work_ended = None if self.is_at_work else self._workload.notes.at_work_until
        return (
            work_ended,
            self._may_backfill,
            self.shows_life,
            self._awaits_statement,
            self._wait,
            self._uses_data_since,
        )

    def _note_work(self, seconds: float, limit: float = math.inf) -> None:
        self.worked_at = self._context.turns.now()
        self._workload.note(times.prolonged(self._workload.notes, self._wall() + seconds, limit))

    def _limit_work(self, seconds: float) -> None:
        self._workload.note(times.shortened(self._workload.notes, self._wall() + seconds))

    def _note_jobs(self, spec: UnitSpec) -> None:
        self._workload.note(times.with_jobs(self._workload.notes, spec, self._wall()))

    def _wall(self) -> float:
        return self._context.ports.clock.wall()

    def _age_s(self) -> float:
        return self._wall() - self._workload.notes.began

    async def _measure(self) -> Activity | None:
        handle = self._workload.handle
        activity: Activity | None = await self._context.turns.outcome(
            lambda done: handle.measure_activity(lambda found: done(found, None))
        )
        return activity

    async def _read_log(self, since: float) -> LogPage:
        context = self._context
        page: LogPage = await context.turns.outcome(
            lambda done: context.ports.processes.read_log(context.unit, 1, "", since, lambda found: done(found, None))
        )
        return page
