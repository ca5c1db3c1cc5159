"""Decides when the grace period of a stalled machine is over.  A part of the Raft peer, on the leader.

It only ever withdraws a favour: the lease then ends when its TTL has passed, as it would without knocks.
"""

from __future__ import annotations

import logging
import math
from typing import Final

from msgspec.structs import replace

from argosy_core.rules.cluster.grace import GRACE, PAST_STALLS, STUCK_S, GracePeriod, PastStalls
from argosy_core.rules.cluster.stalls import STALLS, StallRecord
from argosy_core.rules.records import ALIVE, MACHINES, STATES, AliveRecord, StateRecord, key_of, name_in
from argosy_core.rules.storage import doubts
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Item, prefix_end
from kernel.ports.guard_reports import CALM_REPORT_S, Finding, GuardReport
from kernel.ports.protocols import Net

from .state import Replica

logger = logging.getLogger("argosy.raft")

#: A guard counts as one that used to answer if it has reported so many seconds before its host's last renewal.
_HEARD_S: Final = 3 * CALM_REPORT_S
#: Seconds between two searches for records of past stalls that no longer matter.
_TIDY_S: Final = 10.0


class Grace:
    """Its methods return the writes that are due; they are called again until the store shows them."""

    def __init__(self, replica: Replica, net: Net) -> None:
        self._replica = replica
        self._net = net
        self._tidied_at = -math.inf

    @property
    def seconds(self) -> float:
        """The grace period."""
        item = self._replica.store.live.get(GRACE)
        return (GracePeriod.load(item.value) if item is not None else GracePeriod()).seconds

    def judge(self, machine: str, stall: Item, unrenewed_s: float, listened_s: float) -> list[Operation]:
        """End a stalled machine's grace period if there is a reason, or ask for the witnesses that may give one.

        ``unrenewed_s``: the time since its last renewal.  ``listened_s``: for how long no report can have been missed.
        """
        record = StallRecord.load(stall.value)
        report = self._report(machine, unrenewed_s)
        if record.is_over:
            return []
        doubt = self._replica.store.live.get(doubts.guard_doubt(machine))
        is_down = report is not None and report.finding is Finding.DOWN
        past = self._past(machine)
        now_ms = self._replica.log_time_ms()
        if record.is_canceled:
            reason = "an administrator has ended it"
        elif past.used_s(record.since_ms) + (now_ms - record.since_ms) / 1000 >= self.seconds:
            reason = "it is used up"
        elif report is not None and min(report.age_s, unrenewed_s, listened_s) >= STUCK_S:
            reason = "its container guard is silent, too"
        elif is_down and doubt is not None and doubts.is_alone(machine, doubt.mod, self._testimonies()):
            reason = "one of its containers is down, and the storage serves other machines"
        elif is_down and doubt is None:
            return [commands.put_leased(doubts.guard_doubt(machine), b"", stall.lease)]
        else:
            return [commands.delete(doubts.guard_doubt(machine))] if doubt is not None and not is_down else []
        logger.warning("the grace period of the stalled machine %s is over: %s", self._alive(machine).name, reason)
        return [
            commands.put_leased(key_of(STALLS, machine), replace(record, is_over=True).dump(), stall.lease),
            self._remember(machine, record, ends_lease=True),
        ]

    def on_recovered(self, machine: str, stall: Item) -> list[Operation]:
        """The writes that go with the deletion of a stall's record."""
        record = StallRecord.load(stall.value)
        changes = [commands.delete(doubts.guard_doubt(machine))]
        return changes if record.is_over else [*changes, self._remember(machine, record, ends_lease=False)]

    def tidy(self, now: float) -> list[Operation]:
        """Forget the stalls of machines that have their whole grace period again, or were removed."""
        if now - self._tidied_at < _TIDY_S:
            return []
        self._tidied_at = now
        store = self._replica.store
        now_ms = self._replica.log_time_ms()
        changes = []
        for key, item in store.range(PAST_STALLS, prefix_end(PAST_STALLS)):
            machine = name_in(PAST_STALLS, key)
            is_well = key_of(ALIVE, machine) in store.live and key_of(STALLS, machine) not in store.live
            is_forgiven = is_well and not PastStalls.load(item.value).used_s(now_ms)
            if is_forgiven or key_of(MACHINES, machine) not in store.live:
                changes.append(commands.delete(key))
        return changes

    def _alive(self, machine: str) -> AliveRecord:
        item = self._replica.store.live.get(key_of(ALIVE, machine))
        return AliveRecord.load(item.value) if item is not None else AliveRecord()

    def _report(self, machine: str, unrenewed_s: float) -> GuardReport | None:
        """The last report of a machine's guard, if more are expected."""
        report = self._net.guard_report(self._alive(machine).guard)
        if report is None or report.finding is Finding.NONE or report.age_s > unrenewed_s + _HEARD_S:
            return None
        return report

    def _testimonies(self) -> list[tuple[bytes, bytes]]:
        found = self._replica.store.range(doubts.TESTIMONIES, prefix_end(doubts.TESTIMONIES))
        return [(key, item.value) for key, item in found]

    def _past(self, machine: str) -> PastStalls:
        item = self._replica.store.live.get(key_of(PAST_STALLS, machine))
        return PastStalls.load(item.value) if item is not None else PastStalls()

    def _remember(self, machine: str, record: StallRecord, ends_lease: bool) -> Operation:
        past = self._past(machine).with_stall(record.since_ms, self._replica.log_time_ms(), self.seconds, ends_lease)
        if ends_lease:
            past = replace(past, units=self._units_with_unnamed_volumes(machine))
        return commands.put(key_of(PAST_STALLS, machine), past.dump())

    def _units_with_unnamed_volumes(self, machine: str) -> tuple[str, ...]:
        prefix = key_of(STATES, machine, "")
        states = (StateRecord.load(item.value) for _, item in self._replica.store.range(prefix, prefix_end(prefix)))
        return tuple(state.unit for state in states if state.has_unnamed_volumes)
