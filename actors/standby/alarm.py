"""Tells the cluster's targets when the standby of an only voter cannot reach that voter, and when that is over.

It has no quorum then, so it reads the targets, their URLs and the planned work from its own replica.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any

import msgspec

from argosy_core.rules.cluster.standby import heirs
from argosy_core.rules.notify import delivery, standby_alarm
from argosy_core.rules.notify.port import Sender
from argosy_core.rules.notify.records import TARGETS, Target
from argosy_core.rules.notify.standby_alarm import PLANNED_S, SILENT_S, Alarm
from argosy_core.rules.rebuild.records import REBUILD, is_held
from argosy_core.rules.records import LOCKS, MACHINES, ORDERS, MachineRecord, Orders, key_of, name_in
from argosy_core.rules.troubles.excuses import SERVICE_S
from argosy_core.store import locks
from argosy_core.store.store import Store, prefix_end
from kernel.actor import handles
from kernel.ports.protocols import Clock, PrivateFile
from transport.router import Router

from ..notify_urls import send_to
from ..replica.membership import Rejected
from ..replica.messages import HearsLeader, ReplicaStatus
from ..replica.state import Replica
from ..store_client import StoreClient

logger = logging.getLogger("argosy.notify")

#: Seconds between two questions to the voter, and that it has to answer one.
ASK_S = 2.0
ANSWER_S = 4.0
#: Seconds between two looks on a host that is no standby, and has nothing to deliver.
IDLE_S = 10.0
#: A longer time between two looks means that this host was stalled, and so could not have heard an answer.
STALLED_S = 20.0


def _targets(store: Store) -> dict[str, Target]:
    return {name_in(TARGETS, key): Target.load(item.value) for key, item in store.range(TARGETS, prefix_end(TARGETS))}


def _orders(store: Store, machine: str) -> Orders:
    item = store.live.get(key_of(ORDERS, machine))
    return Orders.load(item.value) if item is not None else Orders()


def _is_planned(store: Store, machine: str, lost_at: float) -> bool:
    """Return whether a machine was being updated, drained, or holding the reboot lock when it fell silent."""
    orders = _orders(store, machine)
    turn, drain = orders.turn, orders.drain
    if orders.rebooting is not None or (turn is not None and not turn.is_over and lost_at < turn.deadline):
        return True
    if drain is not None and drain.by is None and lost_at < drain.since + SERVICE_S:
        return True
    holders = {
        name
        for key, item in store.range(LOCKS, prefix_end(LOCKS))
        for name, holder in locks.load(item.value, name_in(LOCKS, key)).holders.items()
        if lost_at < holder.since_ms / 1000 + holder.deadline_s
    }
    item = store.live.get(key_of(MACHINES, machine))
    if item is None:
        return False
    record = MachineRecord.load(item.value)
    # Zincati and locksmith hold the lock under names that are no machine's.
    return not holders.isdisjoint((machine, record.name)) or (bool(holders) and record.shuts_down)


class StandbyAlarm(StoreClient):
    """Runs on every member, because any may become a standby, and one that has taken over must end its alarm."""

    def __init__(
        self, machine: str, cluster: str, sender: Sender, file: PrivateFile, clock: Clock, raft_ref: Any, router: Router
    ) -> None:
        super().__init__(raft_ref)
        self._cluster = cluster
        self._sender = sender
        self._file = file
        self._clock = clock
        self._router = router
        self._alarm = Alarm(machine)
        self._silent_since = self._looked_at = 0.0
        self._sending: set[str] = set()
        self._is_removed = False

    def on_start(self) -> None:
        """Continue the alarm of the previous host process.  The silence is counted anew."""
        with suppress(OSError, msgspec.DecodeError):
            if (stored := Alarm.load(self._file.read())).standby == self._alarm.standby:
                self._alarm = stored
        self._silent_since = self._looked_at = self.now()
        self.system.subscribe(Rejected, self.actor_ref, replay=True)
        self.start_task(self._watch())

    @handles(Rejected)
    def _on_rejected(self, _: Rejected) -> None:
        self._is_removed = True

    async def _watch(self) -> None:
        await self.sleep(ASK_S)
        while not self._is_removed:
            first = ""
            if (replica := self._replica) is not None:
                status = replica.status()
                if status.id in heirs(status.voters, status.learners) and not status.external:
                    (first,) = status.voters
                await self._look(status, first)
            await self.sleep(ASK_S if first or self._alarm.first or self._alarm.targets else IDLE_S)

    @property
    def _replica(self) -> Replica | None:
        """None while it is loading.  Queries would not do: after a start, they wait for a leader."""
        replica: Replica | None = self.raft_ref.view
        if replica is None or not replica.is_up:
            return None
        return replica if replica.is_current or replica.raft.log.applied >= replica.raft.log.commit else None

    async def _look(self, status: ReplicaStatus, first: str) -> None:
        """Raise or end the alarm, and deliver it.  ``first`` is the only voter, if this host is its standby."""
        is_silent = bool(first) and not await self._answers(first)
        now = self.now()
        if not is_silent or now > self._looked_at + STALLED_S:
            self._silent_since = now
        self._looked_at = now
        if (replica := self._replica) is None or self._is_removed:
            return
        if self._alarm.first and not (is_silent and first == self._alarm.first):
            self._end(status, replica.store)
        elif not self._alarm.first and now >= self._silent_since + SILENT_S:
            self._raise(status, replica.store, first, now - self._silent_since)
        self._deliver(status.name_of(status.id), replica.store)

    async def _answers(self, voter: str) -> bool:
        """Ask the voter itself: a standby whose disk is full or slow may know no leader, although there is one."""
        (answer,) = await self.ask_all([(self._router.ref(voter, "raft"), HearsLeader())], ANSWER_S)
        return isinstance(answer, bool)

    def _raise(self, status: ReplicaStatus, store: Store, first: str, silent_s: float) -> None:
        since = self._clock.wall() - silent_s
        is_planned = _is_planned(store, first, since)
        if is_planned and silent_s < PLANNED_S:
            return
        # A member never gets the entry that removes it, so its retirement is the last that it knows.
        if _orders(store, status.id).is_retiring or (REBUILD in store.live and is_held(store.live[REBUILD].value)):
            return
        entry = standby_alarm.unreachable(status.name_of(status.id), status.name_of(first), since, is_planned)
        logger.warning("%s: %s", entry.summary, entry.reason)
        self._keep(standby_alarm.raised(self._alarm, first, entry, _targets(store), self._clock.wall()))

    def _end(self, status: ReplicaStatus, store: Store) -> None:
        first = self._alarm.first
        if first in (*status.voters, *status.learners):
            reason = f"{status.name_of(first)} answers again"
        elif status.voters == [status.id]:
            reason = f"{status.name_of(status.id)} has taken over; 'argosy doctor' shows what is left to do"
        else:
            reason = "the cluster has other voters now"
        self._keep(standby_alarm.ended(self._alarm, reason, _targets(store), self._clock.wall()))

    def _deliver(self, standby: str, store: Store) -> None:
        """Each target has a task of its own, so that none waits for another."""
        stored = _targets(store)
        now = self._clock.wall()
        for name, target in self._alarm.targets.items():
            if name in self._sending:
                continue
            if name not in stored or stored[name].added_at != target.added_at:
                self._keep(self._alarm.with_progress(name, None))
            elif delivery.next_attempt_at(target, None, now) <= now:
                self._sending.add(name)
                self.start_task(self._attempt(name, delivery.begun(target), standby, store))

    async def _attempt(self, name: str, target: Target, standby: str, store: Store) -> None:
        message, number = delivery.next_message(target, self._alarm.pending(target), self._cluster, standby)
        self._keep(self._alarm.with_progress(name, target))
        outcome = await send_to(self, self._sender, name, target, message, store)
        self._keep(self._alarm.with_progress(name, delivery.finished(target, number, outcome, self._clock.wall())))
        self._sending.discard(name)

    def _keep(self, alarm: Alarm) -> None:
        self._alarm = alarm
        with suppress(OSError):  # With a full disk, a restart may repeat a message, which is better than none.
            self._file.write(alarm.dump())
