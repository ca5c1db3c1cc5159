"""Watches a container that has never been ready, and keeps the times of what it shows.

``fleet/container/_work.py`` says what a look means. Work on data counts for one more ``deadline``, because a program
has yet to boot after its migration. A sign of life counts for as long as the container's check takes to fail.
Neither counts in a clone, whose start is watched only to tell a wrong port from a slow start.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection

from msgspec.structs import replace

from fleet.container._start_checks import may_migrate
from fleet.container._work import LOOK_S, Look, Work
from fleet.deploy._replacement import SERVED_DEADLINES
from fleet.ingress._hangs import HANG_S
from fleet.unitfile.spec import UnitSpec
from fleet.workloads import Activity, LogPage

from .context import UnitContext


class WorkWatch:
    """Follows the starts of one unit, and calls ``on_change`` when what it tells has changed."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self.shows_life = False
        #: It has awaited one statement for so long that it may be waiting for a lock.
        self.awaits_statement = False
        #: The ports on which the program accepts connections, even if only from its own container.
        self.accepting: tuple[int, ...] = ()
        #: When it last computed, or worked on data.
        self.busy_at = -math.inf
        #: When it last worked on data.
        self.worked_at = -math.inf
        self._context = context
        self._on_change = on_change
        # It grows when a watch begins and ends. The results of an earlier round are ignored.
        self._round = 0

    @property
    def is_at_work(self) -> bool:
        """Whether the run has worked on data within its deadline, perhaps before its container was restarted."""
        return self._context.ports.clock.wall() < self._context.workload.notes.at_work_until

    def begin(
        self, spec: UnitSpec, ports: Callable[[], Collection[int]], has_started: Callable[[], bool], is_adopted: bool
    ) -> None:
        """Watch a start. One that an earlier host process has begun may have been at work until just now."""
        self.cancel()
        if is_adopted and may_migrate(spec):
            self.shows_life = True
            self._note_work(spec)
        self._context.turns.start_task(self._watch(spec, ports, has_started, self._round))

    def cancel(self) -> None:
        """End the watch, because the run is ready or its container has ended."""
        self._round += 1
        self.shows_life = False
        self.awaits_statement = False
        self.accepting = ()
        self.busy_at = -math.inf
        self.worked_at = -math.inf

    async def _watch(
        self, spec: UnitSpec, ports: Callable[[], Collection[int]], has_started: Callable[[], bool], round_: int
    ) -> None:
        assert spec.container is not None
        turns = self._context.turns
        silence_s = spec.container.health_interval * spec.container.health_retries + LOOK_S
        read_until = self._context.workload.notes.began
        work = Work(turns.now())
        alive_at = turns.now() if self.shows_life else -math.inf
        told = self._told()
        while True:
            await turns.sleep(LOOK_S)
            activity = await self._measure() if round_ == self._round else None
            lines = (await self._read_log(read_until)).lines if activity is not None else ()
            if round_ != self._round:
                return
            printed_at = max((line.time for line in lines), default=read_until)
            look = Look(answers=True)
            if activity is not None:
                look = work.note(activity, printed_at > read_until, ports(), turns.now(), has_started())
            read_until = max(read_until, printed_at)
            if look.works_on_data and may_migrate(spec):
                self._note_work(spec)
            if look.is_busy:
                self.busy_at = turns.now()
            if may_migrate(spec) and (look.shows_life or (self.is_at_work and not look.answers)):
                alive_at = turns.now()
            self.shows_life = turns.now() - alive_at < silence_s and self._has_time_left(spec)
            self.awaits_statement = look.statement_s >= HANG_S
            self.accepting = activity.accepting if activity is not None else ()
            if told != (told := self._told()):
                self._on_change()
            if activity is None and not (self.is_at_work or self.shows_life):
                return

    def _has_time_left(self, spec: UnitSpec) -> bool:
        """Return whether signs of life still count. After that, a failing check ends a move or raises an alert."""
        notes = self._context.workload.notes
        deadlines = SERVED_DEADLINES if notes.is_on_trial else 1
        return self.is_at_work or self._context.ports.clock.wall() < notes.began + deadlines * spec.update.deadline

    def _told(self) -> tuple[bool, bool, bool]:
        return self.is_at_work, self.shows_life, self.awaits_statement

    def _note_work(self, spec: UnitSpec) -> None:
        self.worked_at = self._context.turns.now()
        workload = self._context.workload
        until = round(self._context.ports.clock.wall() + spec.update.deadline, 3)
        workload.note(replace(workload.notes, at_work_until=max(until, workload.notes.at_work_until)))

    async def _measure(self) -> Activity | None:
        handle = self._context.workload.handle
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
