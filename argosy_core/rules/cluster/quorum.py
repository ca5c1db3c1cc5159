"""Decides whether voters form a quorum. Nothing outside the log counts votes in any other way.

A quorum is a leader and the voters that it reaches, if they are a majority and all can store entries.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import StrEnum
from itertools import combinations
from typing import NamedTuple

from .failure_domains import Location

#: The ids of two voters that are up, and cannot reach each other.
Link = frozenset[str]


class Fault(StrEnum):
    """Why a quorum cannot rely on a member, in the words that follow its name."""

    LOST = "is down"
    STALLED = "is stalled"
    CANNOT_WRITE = "cannot write"
    GOING_DOWN = "is rebooting"


class Votes(NamedTuple):
    """The machines that may vote, those that do, and those that work, by their ids."""

    members: Mapping[str, Location]
    voters: frozenset[str]
    working: frozenset[str]
    #: An external store has the quorum, and the voters are the hosts that may lead.
    is_external: bool = False
    faults: Mapping[str, Fault] = {}
    broken_links: frozenset[Link] = frozenset()
    names: Mapping[str, str] = {}

    @property
    def working_voters(self) -> frozenset[str]:
        """The voters that store entries now, and are not about to go down."""
        return self.voters & self.working

    @property
    def needed(self) -> int:
        """The size of a quorum."""
        return 1 if self.is_external else len(self.voters) // 2 + 1

    @property
    def reached(self) -> int:
        """The number of working voters that the best connected one reaches, including itself."""
        voters = self.working_voters
        counts = (sum(Link((leader, voter)) not in self.broken_links for voter in voters) for leader in voters)
        return max(counts, default=0)

    @property
    def has_quorum(self) -> bool:
        """Whether a leader could be elected, and could commit entries."""
        return self.reached >= self.needed

    @property
    def margin(self) -> int:
        """How many more voters may be lost, whichever they are. It is -1 without a quorum."""
        voters = self.working_voters
        spare = max(len(voters) - self.needed, -1)
        for count in range(spare + 1) if self.broken_links and not self.is_external else ():
            if not all(self.without(lost).has_quorum for lost in combinations(voters, count)):
                return count - 1
        return spare

    def without(self, machines: Collection[str]) -> Votes:
        """Return the votes while these machines are down."""
        return self._replace(working=self.working.difference(machines))

    def removing(self, machine: str) -> Votes:
        """Return the votes once a machine is no longer a member."""
        members = {member: location for member, location in self.members.items() if member != machine}
        return self.without([machine])._replace(members=members, voters=self.voters - {machine})

    def causes(self) -> str:
        """Name the voters that do not work, and the broken links between the others."""
        causes = [f"{self.names[voter]} {fault}" for voter, fault in self.faults.items() if voter in self.voters]
        causes += [f"{one} cannot reach {other}" for one, other in self.named_links()]
        return " and ".join(causes)

    def named_links(self) -> list[tuple[str, str]]:
        """Return the broken links between working voters, each as the names of its ends."""
        ends = ([self.names[end] for end in link] for link in self.broken_links if link <= self.working_voters)
        return sorted((min(names), max(names)) for names in ends)

    def reboot_objection(self, machine: str, holders: Collection[str]) -> str:
        """Say why a reboot would cost the quorum, if the reboot lock's own rule would overlook that.

        That rule knows only the leases, and the ``holders`` of the lock.
        """
        down = {machine, *holders}
        faults = {member: fault for member, fault in self.faults.items() if member not in down}
        leased = self.working.union(member for member in faults if faults[member] is not Fault.LOST) - down
        writing = leased - {member for member in faults if faults[member] is not Fault.GOING_DOWN}
        by_leases = self._replace(working=leased, broken_links=frozenset())
        actual = self._replace(working=writing, faults=faults)
        if machine not in self.voters or actual.has_quorum or not by_leases.has_quorum:
            return ""
        return f"the quorum needs {self.names[machine]}, because {actual.causes()}"
