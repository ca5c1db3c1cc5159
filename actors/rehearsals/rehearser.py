"""The leader's actor that starts the work which the records of rehearsals ask for: one task for each application."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import ClassVar

from brain import commands
from brain.store import Item
from fleet.apps.records import APPS, AppRecord
from fleet.apps.rehearsals import updates
from fleet.apps.rehearsals.records import CANDIDATES, LINE_CHARS_MAX, REHEARSALS, Purpose, Rehearsals, Run
from fleet.records import key_of, name_in
from kernel.errors import code_of

from ..leader.leader_actor import LeaderActor, Round, Transaction
from . import runs, updating
from .trial import remove_clone
from .work import Interrupted, RunWork, Work

logger = logging.getLogger("argosy.rehearsals")

#: Seconds before interrupted work is started again, and the longest sleep, after which the clock is read again.
AGAIN_S, SLEEP_S_MAX = 2.0, 600.0
_Task = Callable[[Work], Awaitable[None]]


class Rehearser(LeaderActor):
    """Requested runs begin at once.  Scheduled ones take turns, so that their clones need little room."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (REHEARSALS,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (APPS,)

    def on_lead(self) -> None:
        """The tasks of an earlier term end by themselves."""
        self._tasks: dict[str, _Task] = {}
        self._interruptions: dict[str, str] = {}  # by application, until a run's work ends without one
        self._loaded: dict[str, tuple[int, Rehearsals]] = {}

    @property
    def is_busy(self) -> bool:
        """Whether any application has used the feature."""
        return bool(self.items(REHEARSALS))

    async def reconcile(self) -> Round:
        """Start what is due, and delete the records of removed applications."""
        now, deletions, scheduled, is_taken = self._ports.clock.wall(), list[Transaction](), [], False
        for key, item in list(self.items(REHEARSALS).items()):
            name = name_in(REHEARSALS, key)
            record, app = self._record(name, item), self.items(APPS).get(key_of(APPS, name))
            is_taken |= bool(record.clone or (record.active and not record.active.release))
            if name in self._tasks:
                is_taken |= self._tasks[name] is not _carry_out
            elif record.clone:
                self._start(name, remove_clone)
            elif app is None or app.create > item.create:
                steps = [commands.delete(key), commands.delete(key_of(CANDIDATES, name))]
                deletions.append(([commands.modified_at(key, item.mod)], steps))
                del self._loaded[name]
                self._interruptions.pop(name, None)
            elif record.active is not None:
                self._start(name, _carry_out)
            else:
                scheduled += [(updates.next_time(record, one), name, one, app.value) for one in record.schedules]
        for due, name, purpose, value in [] if is_taken else sorted(scheduled):
            if due > now:
                return Round(deletions, min(due - now, SLEEP_S_MAX))
            if AppRecord.load(value).deployment is None:
                self._start(name, updating.search if purpose is Purpose.UPDATE else _add_drill)
                break
        return Round(deletions)

    def _record(self, name: str, item: Item) -> Rehearsals:
        if name not in self._loaded or self._loaded[name][0] != item.mod:
            self._loaded[name] = item.mod, Rehearsals.load(item.value)
        return self._loaded[name][1]

    def _start(self, name: str, task: _Task) -> None:
        self._tasks[name] = task
        work = Work(self, name, self._ports, self._interruptions.get(name, ""))
        self.start_task(self._work(work, self._tasks, self._interruptions))

    async def _work(self, work: Work, tasks: dict[str, _Task], interruptions: dict[str, str]) -> None:
        pause = AGAIN_S
        try:
            await tasks[work.name](work)
            pause = 0.0
            if tasks[work.name] is _carry_out:
                interruptions.pop(work.name, None)
        except Interrupted as error:
            logger.info("the rehearsal of %s was interrupted: %s", work.name, error)
            interruptions[work.name] = str(error)[:LINE_CHARS_MAX]
        except Exception as error:  # the other applications' runs must go on
            logger.warning("the rehearsal of %s was interrupted: %r", work.name, error)
            interruptions[work.name] = f"the leader met an error ({code_of(error)})"
        await self.sleep(pause)
        del tasks[work.name]
        self.wake()


async def _carry_out(work: Work) -> None:
    await runs.carry_out(RunWork(work))


async def _add_drill(work: Work) -> None:
    def change(record: Rehearsals) -> Rehearsals:
        if (schedule := record.schedules.get(Purpose.DRILL)) is None or record.active is not None:
            return record
        run = Run(Purpose.DRILL, schedule.sponsor, work.wall(), work.app.current, schedule.tests, is_scheduled=True)
        return record.with_schedule(Purpose.DRILL, updates.advanced(schedule, run.began)).adding(run)

    await work.edit(change)
