"""Steps that break something, and leave it broken while the next steps are taken."""

from __future__ import annotations

from typing import ClassVar

from ..admin import Admin
from ..model import OFFICE, Fault, PoolModel
from .base import PoolStep
from .losses import NOTICED_S


class LastingFault(PoolStep, frozen=True):
    """A fault that nobody repairs for a while."""

    FAULT: ClassVar[Fault]
    MEETS_FAULTS = True
    WEIGHT = 3
    CHOICES = {"steps": (2, 3)}

    steps: int = 2  # that follow before it is repaired

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return cls.FAULT not in model.faults

    def begin(self, user: Admin, event: str, *machines: str) -> None:
        user.note(event)
        user.has_problem = True
        user.model.faults[self.FAULT] = self.steps
        user.site.begin_fault(self.FAULT, *machines)
        user.watch_over(set())


class VoterFault(LastingFault, frozen=True):
    """A fault of voters, which the cluster can bear as long as it is the only one."""

    CHOICES = {**LastingFault.CHOICES, "voter": (0, 1, 2)}

    voter: int = 0  # counted from the leader

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return len(model.members) >= 3 and not model.is_quorum_at_risk

    def voters(self, user: Admin) -> list[str]:
        """Return the voters, beginning with the chosen one."""
        leader = user.machine_of("leader")
        voters = sorted(user.voters(), key=lambda name: name != leader)
        return voters[self.voter :] + voters[: self.voter]


class FillDisk(VoterFault, frozen=True):
    """Fills the disk that has a voter's log."""

    FAULT = "disk"

    def take(self, user: Admin) -> None:
        machine = self.voters(user)[0]
        self.begin(user, f"the disk of {machine} is full", machine)
        user.site.world.run(2 * NOTICED_S)


class BreakLink(VoterFault, frozen=True):
    """Breaks the link and the tunnel between two voters."""

    FAULT = "link"

    def take(self, user: Admin) -> None:
        one, other, *_ = self.voters(user)
        self.begin(user, f"{one} and {other} cannot reach each other", one, other)
        user.site.world.run(2 * NOTICED_S)


class RefusePulls(LastingFault, frozen=True):
    """Lets the registry refuse all pulls."""

    FAULT = "registry"
    WEIGHT = 2

    def take(self, user: Admin) -> None:
        self.begin(user, "the registry refuses all pulls")


class SpoilDependency(LastingFault, frozen=True):
    """Lets the check of the service fail for which the office's web server has waited. That goes on working."""

    FAULT = "dependency"
    WEIGHT = 2

    def take(self, user: Admin) -> None:
        self.begin(user, f"finder of {OFFICE} turns unhealthy")
        user.site.world.run(2)
