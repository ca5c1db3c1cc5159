"""Promotes machines to voters and replaces lost voters, on the Raft leader.

``fleet/cluster/voters.py`` decides what to change, from what the leader knows of its followers.  A new leader starts
the wait for lost voters again.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from typing import Any, ClassVar

from brain.store import Item
from fleet.cluster import voters
from fleet.cluster.voters import Change, Member
from fleet.records import ELECTORATE, MACHINES, MachineRecord, VoterCount, key_of
from fleet.retirement.records import RETIREMENT, Phase

from ..ports import Ports
from ..replica.membership import CAUGHT_UP_ENTRIES
from ..replica.messages import ChangeConfig, ReplicaStatus, Status
from .leader_actor import LeaderActor, Round
from .retirements import running_retirement

logger = logging.getLogger("argosy.electorate")

#: Seconds between two polls of the members.
POLL_S = 0.5
#: Seconds before a failed change is tried again.
AGAIN_S = 2.0


def size_of(items: Mapping[bytes, Item]) -> int:
    """The largest number of voters."""
    item = items.get(ELECTORATE)
    return VoterCount.load(item.value).voters if item is not None else voters.VOTERS


class VoterManager(LeaderActor):
    """Promotes and demotes machines, so that the cluster keeps its number of voters."""

    reported_as = "Electorate"
    PREFIXES: ClassVar[tuple[bytes, ...]] = (ELECTORATE, MACHINES, RETIREMENT)
    gather_s = POLL_S

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._silent_since: dict[str, float] = {}
        self.changes = Counter[str]()  # by verb

    def on_lead(self) -> None:
        """Forget which members were silent in the previous term."""
        self._silent_since = {}

    async def reconcile(self) -> Round:
        """Make the next change, if there is one.  It polls: a member that falls silent changes no key."""
        try:
            status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 3.0)
        except Exception:  # the replica is busy or restarting
            return Round(again_s=POLL_S)
        if (status.role, status.term) == ("leader", self.term) and self.may_decide and not status.external:
            change = voters.next_change(self._members(status), status.id, size_of(self.items(ELECTORATE)))
            if change is not None:
                await self._make(change, status)
        return Round(again_s=POLL_S)

    async def _make(self, change: Change, status: ReplicaStatus) -> None:
        about = f"{change.verb} {status.name_of(change.member)}"
        about += f" instead of {status.name_of(change.instead_of)}" if change.instead_of else ""
        try:
            await self.ask(self.raft_ref, ChangeConfig(change.verb, change.member, (change.instead_of, "", "")), 10.0)
        except Exception as error:
            logger.info("votes: %s failed: %s", about, error)
            await self.sleep(AGAIN_S - POLL_S)
        else:
            self.changes[change.verb] += 1
            logger.info("votes: %s", about)

    def _members(self, status: ReplicaStatus) -> list[Member]:
        """The members, with how long each has been silent and whether it may get a vote."""
        now, heard = self.now(), {*status.active, status.id}
        self._silent_since = {m: since for m, since in self._silent_since.items() if m not in heard}
        members = []
        for member in (*status.voters, *status.learners):
            silent = 0.0 if member in heard else max(now - self._silent_since.setdefault(member, now), 1e-3)
            item = self.items(MACHINES).get(key_of(MACHINES, member))
            index = status.match.get(member, 0)
            has_log = index > 0 and status.commit_index - index <= CAUGHT_UP_ENTRIES
            record = MachineRecord.load(item.value) if item is not None else None
            is_ready = has_log and record is not None and record.role == "voter" and not record.cannot_write
            members.append(Member(member, member in status.voters, silent, is_ready))
        leaving = self._leaving_member()
        return [member for member in members if member.id != leaving]

    def _leaving_member(self) -> str:
        """Return the machine that is about to retire, if any. It is not counted, so that a standby takes its place."""
        retirement = running_retirement(self.items(RETIREMENT).get(RETIREMENT))
        if retirement is None or retirement.phase not in (Phase.VOTE, Phase.REMOVAL):
            return ""
        return retirement.machine
