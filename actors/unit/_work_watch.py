"""Watches a container that has never been ready for signs of work. ``fleet/container/_work.py`` has the rules."""

from __future__ import annotations

from collections.abc import Callable, Collection

from fleet.container._work import LOOK_S, Work
from fleet.workloads import Activity, LogPage

from .context import UnitContext

#: The most lines of the log that one look reads.
_LINES_MAX = 100


class WorkWatch:
    """Follows the starts of one unit, and calls ``on_change`` when one of its attributes has changed."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self.is_at_work = False
        #: The ports on which the program accepts connections, even if only from its own container.
        self.accepting: tuple[int, ...] = ()
        self._context = context
        self._on_change = on_change
        # It grows when a watch begins and ends. The results of an earlier round are ignored.
        self._round = 0

    def begin(self, ports: Collection[int], is_adopted: bool) -> None:
        """Watch a start. One that an earlier host process has begun counts as being at work until it has been seen."""
        self.cancel()
        self.is_at_work = is_adopted
        self._context.turns.start_task(self._watch(ports, is_adopted, self._round))

    def cancel(self) -> None:
        """End the watch, because the run is ready or has ended."""
        self._round += 1
        self.is_at_work = False
        self.accepting = ()

    async def _watch(self, ports: Collection[int], is_adopted: bool, round_: int) -> None:
        turns = self._context.turns
        wall = self._context.ports.clock.wall
        read_until = self._context.workload.notes.began
        work = Work(turns.now() - max(0.0, wall() - read_until))
        unknown_until = turns.now() + 3 * LOOK_S if is_adopted else 0.0
        while True:
            await turns.sleep(LOOK_S)
            activity = await self._measure() if round_ == self._round else None
            if activity is None:
                break
            lines = [line for line in (await self._read_log(read_until)).lines if line.time > read_until]
            if round_ != self._round:
                return
            read_until = max((line.time for line in lines), default=read_until)
            work.note(activity, (line.text for line in lines), ports, turns.now())
            self._update(work.is_going_on(turns.now()) or turns.now() < unknown_until, activity.accepting)
        if round_ == self._round:
            self._update(False, ())

    def _update(self, is_at_work: bool, accepting: tuple[int, ...]) -> None:
        if (is_at_work, accepting) != (self.is_at_work, self.accepting):
            self.is_at_work = is_at_work
            self.accepting = accepting
            self._on_change()

    async def _measure(self) -> Activity | None:
        handle = self._context.workload.handle
        activity: Activity | None = await self._context.turns.outcome(
            lambda done: handle.measure_activity(lambda found: done(found, None))
        )
        return activity

    async def _read_log(self, since: float) -> LogPage:
        context = self._context
        page: LogPage = await context.turns.outcome(
            lambda done: context.ports.processes.read_log(
                context.unit, _LINES_MAX, "", since, lambda found: done(found, None)
            )
        )
        return page
