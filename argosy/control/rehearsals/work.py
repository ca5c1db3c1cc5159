"""The context of a background task that the leader runs for one application.

It sends commands on a user's behalf, stores the task's progress, and stops the task when it is no longer wanted. The
user is called the *sponsor*: the person who asked for the run or set up its schedule.

The sponsor's grant is looked up for each step, so that a revocation stops schedules. It never counts for a higher role
than it had at the request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from http import HTTPStatus

import msgspec
from msgspec.structs import replace

from actors.leader.leader_actor import WRITE_S, LeaderActor
from actors.operator.command import Command
from actors.ports import Ports
from actors.replica.messages import Query
from argosy_core.rules import claims, conflicts
from argosy_core.rules.apps.records import APPS, AppRecord, Phase
from argosy_core.rules.apps.rehearsals.records import (
    CANDIDATES,
    LINE_CHARS_MAX,
    LINES_MAX,
    REHEARSALS,
    Outcome,
    Purpose,
    Rehearsals,
    Report,
    Run,
    Sponsor,
)
from argosy_core.rules.conflicts import Conflict, Request
from argosy_core.rules.notify.records import REPORTED, Group, Notice, Reported, notice_key
from argosy_core.rules.records import key_of
from argosy_core.rules.standby import takeover as takeovers
from argosy_core.rules.standby.claims import of_takeover
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from kernel.errors import ArgosyError, ExpectedError, outcome_of

from ..access import OnBehalf

#: The seconds to wait for the answer to one command.
COMMAND_S = 300.0
#: The seconds that a whole run may take. Its clone expires after the same time.
RUN_S = 12 * 3600.0
#: How often a command or a transaction is tried before the task is interrupted.
TRIES = 10
#: The seconds between two tries of a command, and between two checks during a pause.
PAUSE_S = 1.0


class Interrupted(ExpectedError):
    """Raised when a task cannot continue for now. The leader starts it again later if it is still wanted."""


class Ended(ExpectedError):
    """The outcome of a run, which is raised to skip the run's remaining steps.

    ``log`` has the lines of evidence for the report. ``rejects`` has the images that no update should try again, each
    with the reason.
    """

    def __init__(
        self, outcome: Outcome, reason: str, log: Iterable[str] = (), rejects: dict[str, str] | None = None
    ) -> None:
        super().__init__(reason)
        self.outcome = outcome
        self.reason = reason
        self.log = lines(log)
        self.rejects = rejects or {}


class EndedByUnit(Ended):
    """An outcome whose reason may quote a unit's health check, and so is left out of notifications."""


def lines(texts: Iterable[str]) -> tuple[str, ...]:
    """Fit texts into a report: keep the last ``LINES_MAX``, and truncate each to ``LINE_CHARS_MAX``."""
    return tuple(text[:LINE_CHARS_MAX] for text in texts)[-LINES_MAX:]


def group_in_takeover(actor: LeaderActor, name: str) -> takeovers.Group | None:
    """Return an application's group while a takeover keeps it down."""
    item = actor.items(takeovers.TAKEOVER).get(takeovers.TAKEOVER)
    group = takeovers.Takeover.load(item.value).of_application(name) if item is not None else None
    return group if group is not None and group.is_down else None


class Work:
    """Gives a background task access to one application's records, and to the cluster's commands.

    Its methods raise :class:`Interrupted` once the Raft term in which it was created is over, or the application is
    removed. That keeps a former leader from competing with the new one.
    """

    def __init__(self, actor: LeaderActor, name: str, ports: Ports, interruption: str = "") -> None:
        self.actor = actor
        self.name = name
        self.ports = ports
        self.wall = ports.clock.wall
        self._term = actor.term
        #: Why this leader's previous task for the application was interrupted, or an empty string if it was not.
        self.interruption = interruption

    def _item(self, prefix: bytes) -> Item:
        """Return the application's mirrored item below a prefix. Raise :class:`Interrupted` if the task must stop."""
        item = self.actor.items(prefix).get(key_of(prefix, self.name))
        if item is None or not self.actor.active or self.actor.term != self._term:
            raise Interrupted("the leader has changed, or the application was removed")
        return item

    @property
    def record(self) -> Rehearsals:
        """The current record of the application's runs and schedules."""
        return Rehearsals.load(self._item(REHEARSALS).value)

    @property
    def app(self) -> AppRecord:
        """The current record of the application and its releases."""
        return AppRecord.load(self._item(APPS).value)

    def check(self) -> None:
        """Raise :class:`Interrupted` if the leader has changed or the application was removed."""
        self._item(REHEARSALS)

    async def send[T](self, sponsor: Sponsor | None, command: Command, kind: type[T], tries: int = TRIES) -> T:
        """Execute a command with the rights of ``sponsor``, or of the host if that is None, and return the answer.

        The answer is converted to the type ``kind``. While the cluster is unavailable, the command is tried up to
        ``tries`` times, and then :class:`Interrupted` is raised. Any other error, such as a refusal, is passed on.
        """
        message = command if sponsor is None else OnBehalf(sponsor, self.name, command)
        last_error = ""
        for _ in range(tries):
            self.check()
            try:
                answer = await self.actor.ask(self.actor.system.find("control"), message, COMMAND_S)
                return msgspec.convert(answer, kind)
            except Exception as error:
                report_if_defect(error)
                if outcome_of(error).http != HTTPStatus.SERVICE_UNAVAILABLE:
                    raise
                last_error = str(error)
            await self.actor.sleep(PAUSE_S)
        raise Interrupted(f"the cluster did not answer {command.verb}: {last_error}")

    async def pause(self, seconds: float) -> None:
        """Sleep for at least ``seconds``, checking regularly whether the task must stop."""
        end = self.actor.now() + seconds
        while self.actor.now() < end:
            await self.actor.sleep(PAUSE_S)
            self.check()

    async def read(self, key: bytes) -> Item | None:
        """Read a key that the actor does not mirror from this host's replica of the store."""
        query = Query(lambda store: store.live.get(key), linearizable=False)
        item: Item | None = await self.actor.ask(self.actor.raft_ref, query, WRITE_S)
        return item

    async def edit(self, change: Callable[[Rehearsals], Rehearsals], news: Group | None = None) -> None:
        """Apply ``change`` to the application's record of rehearsals, and retry if somebody else changes it first.

        ``news`` is queued as a notification in the same transaction, so that it is queued exactly once. When no run is
        active any more, the stored candidate release is deleted.
        """
        key = key_of(REHEARSALS, self.name)
        for _ in range(TRIES):
            reported_item = await self.read(REPORTED) if news is not None else None
            guards = [commands.modified_at(key, self._item(REHEARSALS).mod)]
            record = change(self.record)
            guards += self._admit(record)
            steps = [commands.put(key, record.dump())]
            if record.active is None:
                steps.append(commands.delete(key_of(CANDIDATES, self.name)))
            if news is not None and reported_item is not None:
                reported = Reported.load(reported_item.value)
                notice = Notice(reported.number + 1, self.wall(), (news,))
                guards.append(commands.modified_at(REPORTED, reported_item.mod))
                steps.append(commands.put(notice_key(notice.number), notice.dump()))
                steps.append(commands.put(REPORTED, replace(reported, number=notice.number).dump()))
            try:
                result = await self.actor.change(commands.txn(guards, steps), WRITE_S, self._term)
            except ArgosyError as error:
                raise Interrupted(str(error)) from None
            await self.actor.events_taken()
            if result["succeeded"]:
                return
        raise Interrupted("its record is changing too fast")

    def _admit(self, changed: Rehearsals) -> list[commands.Compare]:
        """If the ``changed`` record begins a new run, check that it does not conflict with a release or another run.

        Return the guards that keep this check valid until the change is committed. Raise :class:`Interrupted` on a
        conflict.
        """
        run = changed.active
        earlier = self.record.active
        if run is None or (earlier is not None and earlier.number == run.number):
            return []
        running = [claims.of_release(self.name, self.app), claims.of_failed_migration(self.name, self.app)]
        if (group := group_in_takeover(self.actor, self.name)) is not None:
            running.append(of_takeover(group))
        if earlier is not None:
            running.append(claims.of_run(self.name, earlier, self.app))
        request = Request(claims.kind_of_run(run.purpose, run.is_scheduled), (self.name,))
        try:
            conflicts.decide(filter(None, running), request)
        except Conflict as conflict:
            raise Interrupted(str(conflict)) from None
        return [commands.modified_at(key_of(APPS, self.name), self._item(APPS).mod)]


class RunWork(Work):
    """The context of the task that carries out the active run. It also stops if the run is canceled or superseded.

    ``run`` is the working copy of the run's state. Changes to it are stored by the next :meth:`save`.
    """

    def __init__(self, work: Work) -> None:
        super().__init__(work.actor, work.name, work.ports, work.interruption)
        self.run = work.record.runs[-1]

    @property
    def release(self) -> int:
        """The number of the release that this run has begun in production, or 0 if it has begun none."""
        return next((release.number for release in self.app.releases if release.rehearsal == self.run.number), 0)

    def check(self) -> None:
        """Raise :class:`Interrupted` or :class:`Ended` if the run was canceled or superseded, or has taken too long.

        Hosts before 0.6.0 begin a release or a removal without canceling the run, so that is checked here too.
        """
        self._with_run(self.record)
        app = self.app
        if app.deployment is not None and app.deployment.phase is Phase.REMOVING:
            raise Ended(Outcome.CANCELED, f"{self.name} is being removed")
        if self.release:
            return
        newest = app.releases[-1]
        if newest.number != self.run.after and self.run.purpose is not Purpose.DRILL:
            raise Ended(Outcome.CANCELED, f"it was canceled because {newest.who} started release {newest.number}")
        if self.wall() > self.run.began + RUN_S:
            raise Ended(Outcome.INCONCLUSIVE, f"it has not ended within {RUN_S / 3600:g} hours")

    async def do[T](self, command: Command, kind: type[T], tries: int = TRIES) -> T:
        """Execute a command with the rights of the run's sponsor."""
        return await self.send(self.run.sponsor, command, kind, tries)

    async def save(
        self, run: Run, also: Callable[[Rehearsals], Rehearsals] = lambda record: record, news: Group | None = None
    ) -> None:
        """Store the run's new state. The same transaction applies ``also`` to the record, and queues ``news``."""
        self.run = run
        await self.edit(lambda record: also(self._with_run(record)), news)

    async def begin_attempt(self, attempts_max: int) -> None:
        """Count a new attempt at the run and clear its report. If it is not the first, record why it is needed."""
        run = self.run
        if run.attempts:
            why = self.interruption or "the leader has changed"
            restart = f"{why}; starting again ({run.attempts + 1} of {attempts_max})"
            run = replace(run, restarts=(*run.restarts, restart))
        await self.save(replace(run, attempts=run.attempts + 1, verdict=None, report=Report()))

    async def step(self, text: str) -> None:
        """Store a progress message, which clients that follow the run will show."""
        if text != self.run.step:
            await self.save(replace(self.run, step=text))

    def note(self, *texts: str) -> None:
        """Add remarks to the run's report, leaving out duplicates. The next :meth:`save` stores them."""
        report = self.run.report
        self.run = replace(self.run, report=replace(report, notes=lines(dict.fromkeys([*report.notes, *texts]))))

    def _with_run(self, record: Rehearsals) -> Rehearsals:
        """Return the record with the working copy of the run. Raise :class:`Interrupted` if the run is not active."""
        if record.active is None or record.active.number != self.run.number:
            raise Interrupted("it was canceled")
        return record.with_run(self.run)
