"""Promotes machines to voters, replaces lost voters and spreads votes over sites, on the Raft leader.

``argosy_core/rules/cluster/voters.py`` decides what to change, from what the leader knows of its followers.  A new
leader starts the wait for lost voters again.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from typing import Any, ClassVar

from argosy_core.rules.cluster import voters
from argosy_core.rules.cluster.failure_domains import Location
from argosy_core.rules.cluster.voters import Change, Member
from argosy_core.rules.reach.records import REACH
from argosy_core.rules.records import ELECTORATE, MACHINES, ORDERS, MachineRecord, Orders, VoterCount, key_of
from argosy_core.rules.retirement.records import RETIREMENT, Phase
from argosy_core.store.store import Item
from kernel.defects import report_if_defect
from transport.router import Router

from ...operator.verbs.monitoring.trouble import PROBE_HERE
from ...ports import Ports
from ...replica.membership import CAUGHT_UP_ENTRIES
from ...replica.messages import ChangeConfig, ReplicaStatus, Status
from ...stored_verdicts import broken_links
from ..leader_actor import LeaderActor, Round
from ..scheduling.inventory import orders
from .retirements import running_retirement

logger = logging.getLogger("argosy.electorate")

#: Seconds between two polls of the members.
POLL_S = 0.5
#: The same while there is only one. The record of a new member ends that wait.
_LONE_POLL_S = 10.0
#: Seconds before a failed change is tried again.
AGAIN_S = 2.0
#: Seconds within which a standby must have reached the voters.
_PROBE_S = 5.0
#: Seconds for which a standby that does not reach all voters is passed over.
_PASSED_OVER_S = 60.0


def size_of(items: Mapping[bytes, Item]) -> int:
    """The largest number of voters."""
    item = items.get(ELECTORATE)
    return VoterCount.load(item.value).voters if item is not None else voters.VOTERS


def _is_dependable(record: MachineRecord, order: Orders) -> bool:
    """Return whether a machine stores entries, and is not about to reboot or retire."""
    return not (record.cannot_write or record.shuts_down or order.is_retiring or order.is_updating)


class VoterManager(LeaderActor):
    """Promotes and demotes machines, so that the cluster keeps its number of voters."""

    reported_as = "Electorate"
    PREFIXES: ClassVar[tuple[bytes, ...]] = (ELECTORATE, MACHINES, ORDERS, RETIREMENT, REACH)
    gather_s = POLL_S

    def __init__(self, ports: Ports, raft_ref: Any, router: Router | None = None) -> None:
        super().__init__(ports, raft_ref)
        self._router = router
        #: The swap whose standby has reached all voters in the last round.
        self._probed: Change | None = None
        self._silent_since: dict[str, float] = {}
        self._heard_since: dict[str, float] = {}
        self.changes = Counter[str]()  # by verb

    def on_lead(self) -> None:
        """Forget which members were silent in the previous term."""
        self._silent_since = {}
        self._heard_since = {}
        self._probed = None

    async def reconcile(self) -> Round:
        """Make the next change, if there is one.  It polls: a member that falls silent changes no key."""
        try:
            status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 3.0)
        except Exception as error:  # the replica is busy or restarting
            report_if_defect(error)
            return Round(again_s=POLL_S)
        if (status.role, status.term) == ("leader", self.term) and self.may_decide and not status.external:
            links = broken_links(status.voters, lambda prefix, key: self.items(prefix).get(key))
            change = voters.next_change(self._members(status), status.id, size_of(self.items(ELECTORATE)), links)
            is_probed = change == self._probed
            self._probed = None
            if change is not None and change.instead_of in status.active and not is_probed:
                await self._probe(change, status)
            elif change is not None:
                await self._make(change, status)
        return Round(again_s=POLL_S if len(status.info) > 1 else _LONE_POLL_S)

    async def _probe(self, swap: Change, status: ReplicaStatus) -> None:
        """A voter that answers gives way only to a standby that reaches the others, as one behind NAT may not."""
        others = {*status.active, status.id}.intersection(status.voters) - {swap.instead_of}
        if await self._reaches(swap.member, sorted(others)):
            self._probed = swap
        else:
            logger.info("votes: %s gets no vote, because it does not reach all voters", status.name_of(swap.member))
            self._heard_since[swap.member] = self.now() + _PASSED_OVER_S

    async def _reaches(self, member: str, others: list[str]) -> bool:
        if self._router is None:
            return False
        try:
            return not await self.ask(self._router.ref(member, "control"), PROBE_HERE(machines=tuple(others)), _PROBE_S)
        except Exception as error:  # It has just been lost, or is restarting.
            report_if_defect(error)
            return False

    async def _make(self, change: Change, status: ReplicaStatus) -> None:
        about = f"{change.verb} {status.name_of(change.member)}"
        about += f" instead of {status.name_of(change.instead_of)}" if change.instead_of else ""
        try:
            await self.ask(self.raft_ref, ChangeConfig(change.verb, change.member, (change.instead_of, "", "")), 10.0)
        except Exception as error:
            report_if_defect(error)
            logger.info("votes: %s failed: %s", about, error)
            await self.sleep(AGAIN_S - POLL_S)
        else:
            self.changes[change.verb] += 1
            self._heard_since.pop(change.member, None)  # It needs the keys, and agents its address, before a swap.
            logger.info("votes: %s", about)

    def _members(self, status: ReplicaStatus) -> list[Member]:
        """The members, with how long each has been silent or unable to write, and whether it may get a vote."""
        now = self.now()
        records = self._records(status)
        unable = {member for member, record in records.items() if record.cannot_write}
        heard = {*status.active} - unable | {status.id}
        self._silent_since = {member: since for member, since in self._silent_since.items() if member not in heard}
        self._heard_since = {member: self._heard_since.get(member, now) for member in heard}
        leaving = self._leaving_member()
        members = []
        for member in (*status.voters, *status.learners):
            silent_s = 0.0 if member in heard else max(now - self._silent_since.setdefault(member, now), 1e-3)
            votes = member in status.voters
            record = records.get(member)
            if record is None or record.role != "voter":
                if votes:
                    members.append(Member(member, votes, silent_s, is_steady=False))
                continue
            order = orders(self.items(ORDERS).get(key_of(ORDERS, member)))
            index = status.match.get(member, 0)
            has_log = index > 0 and status.commit_index - index <= CAUGHT_UP_ENTRIES
            heard_s = now - self._heard_since.get(member, now)
            members.append(
                Member(
                    id=member,
                    votes=votes,
                    silent_s=silent_s,
                    is_ready=has_log and heard_s >= 0,
                    location=Location.of(order.merged(record.metadata)),
                    is_steady=heard_s >= voters.STEADY_S and not leaving and _is_dependable(record, order),
                )
            )
        return [member for member in members if member.id != leaving]

    def _records(self, status: ReplicaStatus) -> dict[str, MachineRecord]:
        stored = self.items(MACHINES)
        items = {member: stored.get(key_of(MACHINES, member)) for member in (*status.voters, *status.learners)}
        return {member: MachineRecord.load(item.value) for member, item in items.items() if item is not None}

    def _leaving_member(self) -> str:
        """Return the machine that is about to retire, if any. It is not counted, so that a standby takes its place."""
        retirement = running_retirement(self.items(RETIREMENT).get(RETIREMENT))
        if retirement is None or retirement.phase not in (Phase.VOTE, Phase.REMOVAL):
            return ""
        return retirement.machine
