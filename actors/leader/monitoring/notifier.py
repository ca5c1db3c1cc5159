"""The notifier: turns the cluster's troubles into notices, and delivers them to each target, on the Raft leader.

``argosy_core/rules/notify/`` decides what is due.  A notice is stored before it is sent, and so is the beginning of
each attempt. The same look at the troubles feeds the gauge of problems, and tells the heartbeat that they would be
reported.  Without a target, a scraper or a heartbeat, this actor only mirrors an empty range.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar

import msgspec

from argosy_core.rules.notify import delivery
from argosy_core.rules.notify.damping import Damper, Departures
from argosy_core.rules.notify.gauge import ProblemGauge
from argosy_core.rules.notify.patience import Patience
from argosy_core.rules.notify.port import SEND_S, Sender
from argosy_core.rules.notify.records import (
    NOTICES,
    NOTICES_MAX,
    NOTIFY,
    REPORTED,
    TARGETS,
    TESTS,
    WAITING,
    Notice,
    Reported,
    Result,
    Target,
    Waiting,
    notice_key,
)
from argosy_core.rules.records import DONE, MACHINES, UNITS, JobEnd, MachineRecord, UnitRecord, key_of, name_in
from argosy_core.rules.troubles.trouble import Kind, Troubles
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item, Store
from kernel.actor import handles
from kernel.defects import report_if_defect
from metrics.sample import Sample

from ...backups.errors import with_restic_errors
from ...notify_urls import send_to
from ...operator.verbs.monitoring import trouble as trouble_verbs
from ...ports import Ports
from ...replica.messages import Query
from ..leader_actor import LeaderActor, Round

logger = logging.getLogger("argosy.notify")

#: Seconds between two looks at the troubles.
POLL_S = 2.0
#: Seconds that the host which began an attempt has to store its result, before another repeats it.
TAKE_OVER_S = SEND_S + 10.0
#: Seconds for which the troubles are followed after a scrape, or after a question of the heartbeat.
WATCHED_S = 600.0
#: Seconds after which the last look at the troubles no longer counts.
STALE_S = 20.0
#: The kinds of troubles whose ids have that of a machine in the second place, if the machine is their subject.
_OF_MACHINES = (
    Kind.MACHINE_LOST,
    Kind.DISK_FULL,
    Kind.DISK_LOW,
    Kind.MEMORY_LOW,
    Kind.MACHINE_PROBLEM,
    Kind.CERTIFICATE,
)


@dataclass(frozen=True, slots=True)
class CheckNotifier:
    """Ask why a problem would not be reported now.  The answer is empty if it would, and None before the first look."""


def _departures(reported: Reported, store: Store) -> Departures:
    removed = set[str]()
    moved = set[str]()
    for key, trouble in reported.open.items():
        if trouble.kind in _OF_MACHINES and trouble.machine and trouble.name == trouble.machine:
            if key_of(MACHINES, key.split("/")[1]) not in store.live:
                removed.add(key)
        elif trouble.unit and _last_success(store, trouble.unit) not in ("", trouble.machine):
            moved.add(key)
    return Departures(frozenset(removed), frozenset(moved))


def _last_success(store: Store, unit: str) -> str:
    """Return the name of the machine on which a job has completed its current run; empty if it has not."""
    stored = store.live.get(key_of(UNITS, unit))
    done = store.live.get(key_of(DONE, unit))
    if (
        stored is None
        or done is None
        or (end := JobEnd.load(done.value)).run_id != UnitRecord.load(stored.value).run_id
    ):
        return ""
    machine = store.live.get(key_of(MACHINES, end.machine))
    return MachineRecord.load(machine.value).name if machine is not None else ""


class Notifier(LeaderActor):
    """Reports troubles while this host leads and a target exists."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (NOTIFY,)

    def __init__(self, cluster: str, sender: Sender, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._cluster = cluster
        self._sender = sender
        self._damper = Damper()
        self._gauge = ProblemGauge()
        self._patience: Patience | None = None
        self._watched_until = -math.inf
        self._looked_at = -math.inf  # when the troubles were last listed
        self._reported_at = -math.inf  # when all that was due had last been stored
        self._failure: str | None = None  # of the last look that has failed
        self._unchecked_routes = ""  # why the last look could not check the routes
        self._sending: set[str] = set()  # names of targets, also from an earlier term
        self._waiting: dict[str, tuple[int, float]] = {}  # for another's attempt: the target's revision, and until when

    def metrics(self) -> Iterator[Sample]:
        """The problems, and the targets that ``notify list`` shows as failing; only on the leader."""
        self.in_turn(self._keep_watching)()
        if self.active and self.now() < self._looked_at + STALE_S:
            yield from (Sample("argosy_problems", count, tuple(series)) for series, count in self._gauge.values.items())
        if self.may_decide:
            results = (
                delivery.last_result(Target.load(item.value), self._test(name_in(TARGETS, key)))
                for key, item in self._below(TARGETS).items()
            )
            yield Sample("argosy_notification_targets_failing", sum(bool(one and one.error) for one in results))

    @handles(CheckNotifier)
    def _on_check(self, _: CheckNotifier) -> str | None:
        self._keep_watching()
        if self.now() > self._reported_at + STALE_S:
            return self._failure
        targets = [Target.load(item.value) for item in self._below(TARGETS).values()]
        if targets and all(target.failures for target in targets):
            return "a notification is waiting, and no target accepts it"
        return ""

    def _keep_watching(self) -> None:
        if self.now() > self._watched_until:
            self.wake()
        self._watched_until = self.now() + WATCHED_S

    def on_lead(self) -> None:
        """What was seen in an earlier term may have changed unseen."""
        self._damper = Damper()
        self._gauge = ProblemGauge()
        self._patience = None
        self._reported_at = -math.inf
        self._failure = None

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """The first target may have been added."""
        if key == REPORTED and before is None:
            self.wake()

    @property
    def _has_targets(self) -> bool:
        return self.may_decide and REPORTED in self.items(NOTIFY)

    async def reconcile(self) -> Round:
        """Report and deliver, for as long as there is a target or somebody watches."""
        if not self._has_targets:
            self._damper = Damper()
            if self.now() > self._watched_until:
                self._patience = None
                return Round()
        try:
            await self._report()
        except Exception as error:  # no quorum, or the control actor is starting
            report_if_defect(error)
            logger.debug("problems are not reported now: %s", error)
            self._failure = f"problems cannot be listed or stored: {error}"
            self._damper.skip(self.now())
        else:
            if self._unchecked_routes:
                self._failure = f"an outage would go unnoticed: {self._unchecked_routes}"
            else:
                self._reported_at = self.now()
        if self._has_targets:
            self._deliver()
        return Round(again_s=POLL_S)

    async def _report(self) -> None:
        term = self.term
        answer = await self.ask(self.system.find("control"), trouble_verbs.LIST_HERE(with_held=True), 6.0)
        departures = await self._read_departures()
        if term != self.term:
            return
        now = self.now()
        wall = self._ports.clock.wall()
        stored = self.items(NOTIFY).get(WAITING)
        waited = Waiting.load(stored.value) if stored is not None else Waiting()
        if self._patience is None:
            self._patience = Patience(waited.excused, now)
        troubles = self._patience.limit(msgspec.convert(answer, Troubles), now, wall)
        excused = self._patience.beginnings
        self._gauge.observe(troubles, now)
        self._looked_at = now
        self._unchecked_routes = troubles.unchecked.get(Kind.ROUTE_DOWN, "")
        if not self._has_targets:
            return
        item = self.items(NOTIFY)[REPORTED]
        reported = Reported.load(item.value)
        changes = self._removals(reported)
        self._damper.resume(waited, now, wall)
        if change := self._damper.observe(troubles, reported, now, wall, departures):
            # Logs are read only when a notice is due, which is then worded again.
            troubles = await with_restic_errors(self, troubles, change.reported.open.keys() - reported.open.keys())
            if term != self.term:
                return
            change = self._damper.observe(troubles, reported, now, wall, departures) or change
            if change.notice.groups:
                changes.append(commands.put(notice_key(change.notice.number), change.notice.dump()))
            changes.append(commands.put(REPORTED, change.reported.dump()))
        # A trouble whose end is being reported does not wait, and neither does one whose beginning is.
        known = {*reported.open, *(change.reported.open if change else ())}
        waiting = Waiting(self._damper.waiting(known, now, wall).since, excused)
        if waiting.since.keys() != waited.since.keys() or excused != waited.excused:
            changes.append(commands.put(WAITING, waiting.dump()) if waiting != Waiting() else commands.delete(WAITING))
        if changes:
            await self.decide([commands.modified_at(REPORTED, item.mod)], changes)

    async def _read_departures(self) -> Departures:
        item = self.items(NOTIFY).get(REPORTED)
        if item is None or not (reported := Reported.load(item.value)).open:
            return Departures()
        found: Departures = await self.ask(self.raft_ref, Query(partial(_departures, reported), False), 6.0)
        return found

    def _removals(self, reported: Reported) -> list[Operation]:
        """Of the notices that every target has, and of those beyond the limit."""
        sent = min((Target.load(item.value).sent for item in self._below(TARGETS).values()), default=reported.number)
        first_kept = notice_key(max(sent, reported.number - NOTICES_MAX) + 1)
        is_needed = any(key < first_kept for key in self._below(NOTICES))
        return [commands.delete_range(NOTICES, first_kept)] if is_needed else []

    def _below(self, prefix: bytes) -> dict[bytes, Item]:
        return {key: item for key, item in self.items(NOTIFY).items() if key.startswith(prefix)}

    # -- delivery --------------------------------------------------------------------------------

    def _deliver(self) -> None:
        """Each target has a task of its own, so that none waits for another."""
        notices = sorted(self._below(NOTICES).items())
        for key, item in self._below(TARGETS).items():
            name = name_in(TARGETS, key)
            target = Target.load(item.value)
            pending = [stored for at, stored in notices if at > notice_key(target.sent)]
            if pending and self._is_due(name, target, item.mod):
                self._sending.add(name)
                self.start_task(self._attempt(name, target, item.mod, [Notice.load(one.value) for one in pending]))

    def _is_due(self, name: str, target: Target, revision: int) -> bool:
        if name in self._sending:
            return False
        if target.is_sending:
            if self._waiting.get(name, (0, 0.0))[0] != revision:
                self._waiting[name] = revision, self.now() + TAKE_OVER_S
            return self.now() >= self._waiting[name][1]
        now = self._ports.clock.wall()
        return delivery.next_attempt_at(target, self._test(name), now) <= now

    def _test(self, name: str) -> Result | None:
        item = self.items(NOTIFY).get(key_of(TESTS, name))
        return Result.load(item.value) if item is not None else None

    async def _attempt(self, name: str, target: Target, revision: int, notices: list[Notice]) -> None:
        target = delivery.begun(target)
        message, number = delivery.next_message(target, notices, self._cluster)
        try:
            if revision := await self._store(name, target, revision, self.term):
                outcome = await send_to(self, self._sender, name, target, message)
                await self._finish(name, delivery.finished(target, number, outcome, self._ports.clock.wall()), revision)
        except Exception as error:  # this host has ceased to lead
            report_if_defect(error)
            logger.info("the attempt to notify %s was not begun: %s", name, error)
        self._sending.discard(name)

    async def _finish(self, name: str, target: Target, revision: int) -> None:
        """Store the result in any term: a message must not be repeated only because another host leads now."""
        while True:
            try:
                await self._store(name, target, revision, 0)
            except Exception as error:  # no quorum
                report_if_defect(error)
                await self.sleep(POLL_S)
            else:
                return

    async def _store(self, name: str, target: Target, revision: int, term: int) -> int:
        """The record's new revision; 0 if it no longer had ``revision``."""
        key = key_of(TARGETS, name)
        transaction = commands.txn([commands.modified_at(key, revision)], [commands.put(key, target.dump())])
        result = await self.change(transaction, term=term)
        await self.events_taken()
        return int(result["revision"]) if result["succeeded"] else 0
