"""The actor that starts rehearsals, automatic updates and backup verifications. It is active only on the Raft leader.

Commands only store what they want in an application's ``Rehearsals`` record. This actor watches those records, and runs
at most one background task for each application.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import ClassVar

from actors.leader.leader_actor import LeaderActor, Round, Transaction
from argosy_core.rules import claims
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.records import CANDIDATES, LINE_CHARS_MAX, REHEARSALS, Purpose, Rehearsals, Run
from argosy_core.rules.records import key_of, name_in
from argosy_core.rules.standby.takeover import TAKEOVER
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.errors import code_of

from . import runs, updating
from .trial import remove_clone
from .work import Interrupted, RunWork, Work, group_in_takeover

logger = logging.getLogger("argosy.rehearsals")

#: The seconds before a task that was interrupted is started again.
AGAIN_S = 2.0
#: The maximum seconds to sleep until a schedule is due. The wall clock is then read again, in case it was changed.
SLEEP_S_MAX = 600.0
_Task = Callable[[Work], Awaitable[None]]


class Rehearser(LeaderActor):
    """Starts the runs that commands have requested, and those that schedules make due.

    A requested run begins at once. A scheduled one waits until no other application is using a clone, so that the
    cluster needs little spare room.
    """

    PREFIXES: ClassVar[tuple[bytes, ...]] = (REHEARSALS,)
    WHILE_BUSY: ClassVar[tuple[bytes, ...]] = (APPS, TAKEOVER)

    def on_lead(self) -> None:
        """Start a Raft term with no tasks. Those of an earlier term notice the change, and end by themselves."""
        # The task that is running for each application.
        self._tasks: dict[str, _Task] = {}
        # Why each application's last task was interrupted. It is kept until a run is carried out to its end.
        self._interruptions: dict[str, str] = {}
        # Each application's decoded record, with the revision at which it was stored.
        self._decoded: dict[str, tuple[int, Rehearsals]] = {}

    @property
    def is_busy(self) -> bool:
        """Whether any application has a record of rehearsals, without which the applications need not be mirrored."""
        return bool(self.items(REHEARSALS))

    async def reconcile(self) -> Round:
        """Start the tasks that are due, and return transactions that delete the records of removed applications."""
        now = self._ports.clock.wall()
        deletions: list[Transaction] = []
        scheduled = []
        must_wait = False  # Whether other work keeps scheduled runs from starting.
        for key, item in list(self.items(REHEARSALS).items()):
            name = name_in(REHEARSALS, key)
            record = self._load_record(name, item)
            app = self.items(APPS).get(key_of(APPS, name))
            if record.clone or (record.active and not record.active.release):
                must_wait = True
            if name in self._tasks:
                if self._tasks[name] is not _carry_out:
                    must_wait = True
            elif record.clone:  # A run that has ended or was interrupted has left its clone behind.
                self._start(name, remove_clone)
            elif app is None or app.create > item.create:  # The application was removed, and maybe created anew.
                steps = [commands.delete(key), commands.delete(key_of(CANDIDATES, name))]
                deletions.append(([commands.modified_at(key, item.mod)], steps))
                del self._decoded[name]
                self._interruptions.pop(name, None)
            elif record.active is not None:
                self._start(name, _carry_out)
            else:
                for purpose in record.schedules:
                    scheduled.append((updates.next_time(record, purpose), name, purpose, app.value))
        if must_wait:
            return Round(deletions)
        for due, name, purpose, stored_app in sorted(scheduled):
            if due > now:
                return Round(deletions, min(due - now, SLEEP_S_MAX))
            application = AppRecord.load(stored_app)
            if purpose is Purpose.UPDATE and claims.of_failed_migration(name, application):
                continue
            if application.deployment is None and group_in_takeover(self, name) is None:
                self._start(name, updating.search if purpose is Purpose.UPDATE else _add_drill)
                break
        return Round(deletions)

    def _load_record(self, name: str, item: Item) -> Rehearsals:
        """Decode an application's record of rehearsals, reusing the previous result if it has not changed."""
        if name not in self._decoded or self._decoded[name][0] != item.mod:
            self._decoded[name] = item.mod, Rehearsals.load(item.value)
        return self._decoded[name][1]

    def _start(self, name: str, task: _Task) -> None:
        """Start a background task for an application, and register it so that no second one is started."""
        self._tasks[name] = task
        work = Work(self, name, self._ports, self._interruptions.get(name, ""))
        self.start_task(self._run_task(work, self._tasks, self._interruptions))

    async def _run_task(self, work: Work, tasks: dict[str, _Task], interruptions: dict[str, str]) -> None:
        """Run an application's task to its end, note why if it was interrupted, and schedule the next round.

        ``tasks`` and ``interruptions`` are passed in because they belong to the term in which the task began: a task
        that outlives its term must not change those of the next one.
        """
        pause_s = AGAIN_S
        try:
            await tasks[work.name](work)
            pause_s = 0.0
            if tasks[work.name] is _carry_out:
                interruptions.pop(work.name, None)
        except Interrupted as error:
            logger.info("the rehearsal of %s was interrupted: %s", work.name, error)
            interruptions[work.name] = str(error)[:LINE_CHARS_MAX]
        except Exception as error:  # An error must not stop the actor, which also serves the other applications.
            report_if_defect(error)
            logger.warning("the rehearsal of %s was interrupted: %r", work.name, error)
            interruptions[work.name] = f"the leader met an error ({code_of(error)})"
        await self.sleep(pause_s)
        del tasks[work.name]
        self.wake()


async def _carry_out(work: Work) -> None:
    """Carry out the application's active run."""
    await runs.carry_out(RunWork(work))


async def _add_drill(work: Work) -> None:
    """Add a run that verifies the application's newest backup, and advance the schedule that made it due."""

    def change(record: Rehearsals) -> Rehearsals:
        schedule = record.schedules.get(Purpose.DRILL)
        if schedule is None or record.active is not None:
            return record
        run = Run(Purpose.DRILL, schedule.sponsor, work.wall(), work.app.current, schedule.tests, is_scheduled=True)
        return record.with_schedule(Purpose.DRILL, updates.advanced(schedule, run.began)).adding(run)

    await work.edit(change)
