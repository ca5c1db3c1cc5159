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

from ..ports import Ports
from ..replica.membership import CAUGHT_UP_ENTRIES
from ..replica.messages import ChangeConfig, ReplicaStatus, Status
from .leader_actor import LeaderActor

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
    PREFIXES: ClassVar[tuple[bytes, ...]] = (ELECTORATE, MACHINES)

    def __init__(self, ports: Ports, raft_ref: Any) -> None:
        super().__init__(ports, raft_ref)
        self._silent_since: dict[str, float] = {}
        self._looking = False
        self._not_before = 0.0
        self.changes = Counter[str]()  # by verb

    def on_start(self) -> None:
        """Poll periodically: a member that falls silent changes no key."""
        super().on_start()
        self.every(POLL_S, self._poll)

    def on_lead(self) -> None:
        """Forget which members were silent in the previous term."""
        self._silent_since = {}
        self._looking = False

    def on_mirror_ready(self) -> None:
        """Nothing to do: the next poll reads the mirrors."""

    def on_change(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """Nothing to do: the next poll reads the mirrors."""

    async def _poll(self) -> None:
        """Make the next change, if there is one."""
        if not self.may_decide or self._looking or self.now() < self._not_before:
            return
        self._looking, term = True, self.term
        status: ReplicaStatus | None = None
        try:
            status = await self.ask(self.raft_ref, Status(), 3.0)
        except Exception:  # the next poll asks again
            pass
        is_leader = status is not None and (status.role, status.term) == ("leader", term)
        if status is not None and is_leader and self.may_decide and not status.external:
            size = size_of(self.items(ELECTORATE))
            change = voters.next_change(self._members(status), status.id, size)
            if change is not None:
                await self._make(change, status)
        if term == self.term:
            self._looking = False

    async def _make(self, change: Change, status: ReplicaStatus) -> None:
        about = f"{change.verb} {status.name_of(change.member)}"
        about += f" instead of {status.name_of(change.instead_of)}" if change.instead_of else ""
        try:
            await self.ask(self.raft_ref, ChangeConfig(change.verb, change.member, (change.instead_of, "", "")), 10.0)
        except Exception as error:
            self._not_before = self.now() + AGAIN_S
            logger.info("votes: %s failed: %s", about, error)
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
        return members
