"""The leader's work for one application: it sends commands on somebody's behalf, and records its progress."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from http import HTTPStatus
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from brain import commands
from brain.store import Item
from fleet import claims, conflicts
from fleet.apps.records import APPS, AppRecord, Phase
from fleet.apps.rehearsals.records import (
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
from fleet.conflicts import Conflict, Request
from fleet.notify.records import REPORTED, Group, Notice, Reported, notice_key
from fleet.records import key_of
from kernel.errors import ArgosyError, outcome_of

from ..leader.leader_actor import WRITE_S, LeaderActor
from ..operator.access import OnBehalf
from ..operator.command import Command
from ..ports import Ports
from ..replica.messages import Query

T = TypeVar("T")
#: Seconds for one command, and for a whole run; its clone expires after the same time.
COMMAND_S, RUN_S = 300.0, 12 * 3600.0
#: How often a command is sent while the cluster is unavailable, and the seconds between the attempts.
TRIES, PAUSE_S = 10, 1.0


class Interrupted(Exception):
    """The work cannot go on now; the leader starts it again if it is still wanted."""


class Ended(Exception):
    """A run has reached its outcome before its last step.  ``rejects``: images that are not to be tried again."""

    def __init__(
        self, outcome: Outcome, reason: str, log: Iterable[str] = (), rejects: dict[str, str] | None = None
    ) -> None:
        super().__init__(reason)
        self.outcome, self.reason, self.log, self.rejects = outcome, reason, lines(log), rejects or {}


def lines(texts: Iterable[str]) -> tuple[str, ...]:
    """The last texts, within the limits of a report."""
    return tuple(text[:LINE_CHARS_MAX] for text in texts)[-LINES_MAX:]


class Work:
    """It ends with :class:`Interrupted` when the leader's term is over."""

    def __init__(self, actor: LeaderActor, name: str, ports: Ports, interruption: str = "") -> None:
        self.actor, self.name, self.ports, self.wall = actor, name, ports, ports.clock.wall
        self._term = actor.term
        #: why this leader's previous work for the application was interrupted; empty if it was not
        self.interruption = interruption

    def _item(self, prefix: bytes) -> Item:
        item = self.actor.items(prefix).get(key_of(prefix, self.name))
        if item is None or not self.actor.active or self.actor.term != self._term:
            raise Interrupted("the leader has changed, or the application was removed")
        return item

    @property
    def record(self) -> Rehearsals:
        """The application's runs and schedules."""
        return Rehearsals.load(self._item(REHEARSALS).value)

    @property
    def app(self) -> AppRecord:
        """The application itself."""
        return AppRecord.load(self._item(APPS).value)

    def check(self) -> None:
        """Raise an exception if the work must stop."""
        self._item(REHEARSALS)

    async def send(self, sponsor: Sponsor | None, command: Command, kind: type[T], tries: int = TRIES) -> T:
        """Execute a command with a sponsor's rights, or with the host's; a refusal is an ``ArgosyError``."""
        message, why = command if sponsor is None else OnBehalf(sponsor, self.name, command), ""
        for _ in range(tries):
            self.check()
            try:
                return msgspec.convert(
                    await self.actor.ask(self.actor.system.find("control"), message, COMMAND_S), kind
                )
            except Exception as error:
                if outcome_of(error).http != HTTPStatus.SERVICE_UNAVAILABLE:
                    raise
                why = str(error)
            await self.actor.sleep(PAUSE_S)
        raise Interrupted(f"the cluster did not answer {command.verb}: {why}")

    async def pause(self, seconds: float) -> None:
        """Wait, unless the work must stop."""
        end = self.actor.now() + seconds
        while self.actor.now() < end:
            await self.actor.sleep(PAUSE_S)
            self.check()

    async def read(self, key: bytes) -> Item | None:
        """A key that the actor does not mirror."""
        query = Query(lambda store: store.live.get(key), linearizable=False)
        item: Item | None = await self.actor.ask(self.actor.raft_ref, query, WRITE_S)
        return item

    async def edit(self, change: Callable[[Rehearsals], Rehearsals], news: Group | None = None) -> None:
        """Change the record.  ``news`` becomes a notice in the same transaction, so that it is sent exactly once."""
        key = key_of(REHEARSALS, self.name)
        for _ in range(TRIES):
            targets = await self.read(REPORTED) if news is not None else None
            guards, record = [commands.modified_at(key, self._item(REHEARSALS).mod)], change(self.record)
            guards += self._admit(record)
            steps = [commands.put(key, record.dump())]
            steps += [commands.delete(key_of(CANDIDATES, self.name))] if record.active is None else []
            if news is not None and targets is not None:
                reported = Reported.load(targets.value)
                notice = Notice(reported.number + 1, self.wall(), (news,))
                guards.append(commands.modified_at(REPORTED, targets.mod))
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
        """If a change begins a scheduled run, admit that, and return the guards of the admission."""
        run, earlier = changed.active, self.record.active
        if run is None or (earlier is not None and earlier.number == run.number):
            return []
        running = [claims.of_release(self.name, self.app)]
        if earlier is not None:
            running.append(claims.of_run(self.name, earlier, self.app))
        request = Request(claims.kind_of_run(run.purpose, run.is_scheduled), (self.name,))
        try:
            conflicts.decide(filter(None, running), request)
        except Conflict as conflict:
            raise Interrupted(str(conflict)) from None
        return [commands.modified_at(key_of(APPS, self.name), self._item(APPS).mod)]


class RunWork(Work):
    """The work on the active run, which also ends when that is canceled or overtaken."""

    def __init__(self, work: Work) -> None:
        super().__init__(work.actor, work.name, work.ports, work.interruption)
        self.run = work.record.runs[-1]

    @property
    def release(self) -> int:
        """The release in production that this run has begun; 0 if there is none."""
        return next((one.number for one in self.app.releases if one.rehearsal == self.run.number), 0)

    def check(self) -> None:
        """Stop if the run was canceled.  Hosts before 0.6.0 begin a release or a removal without canceling it."""
        self._with_run(self.record)
        app = self.app
        if app.deployment is not None and app.deployment.phase is Phase.REMOVING:
            raise Ended(Outcome.CANCELED, f"{self.name} is being removed")
        if self.release:
            return
        if (newest := app.releases[-1]).number != self.run.after and self.run.purpose is not Purpose.DRILL:
            raise Ended(Outcome.CANCELED, f"it was canceled because {newest.who} started release {newest.number}")
        if self.wall() > self.run.began + RUN_S:
            raise Ended(Outcome.INCONCLUSIVE, f"it has not ended within {RUN_S / 3600:g} hours")

    async def do(self, command: Command, kind: type[T], tries: int = TRIES) -> T:
        """Execute a command with the rights of the run's sponsor."""
        return await self.send(self.run.sponsor, command, kind, tries)

    async def save(
        self, run: Run, also: Callable[[Rehearsals], Rehearsals] = lambda record: record, news: Group | None = None
    ) -> None:
        """Store the run's new state, perhaps with another change of the record."""
        self.run = run
        await self.edit(lambda record: also(self._with_run(record)), news)

    async def begin_attempt(self, attempts_max: int) -> None:
        """Count an attempt at the run, and record why it is needed if it is not the first."""
        run = self.run
        if run.attempts:
            why = self.interruption or "the leader has changed"
            restart = f"{why}; starting again ({run.attempts + 1} of {attempts_max})"
            run = replace(run, restarts=(*run.restarts, restart))
        await self.save(replace(run, attempts=run.attempts + 1, verdict=None, report=Report()))

    async def step(self, text: str) -> None:
        """Tell those who follow the run what happens next."""
        if text != self.run.step:
            await self.save(replace(self.run, step=text))

    def note(self, *texts: str) -> None:
        """Add remarks to the report; the next :meth:`save` stores them."""
        report = self.run.report
        self.run = replace(self.run, report=replace(report, notes=lines(dict.fromkeys([*report.notes, *texts]))))

    def _with_run(self, record: Rehearsals) -> Rehearsals:
        if record.active is None or record.active.number != self.run.number:
            raise Interrupted("it was canceled")
        return record.with_run(self.run)
