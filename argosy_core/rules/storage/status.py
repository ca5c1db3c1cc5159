"""What the leader has last seen of the storage's servers."""

from __future__ import annotations

from enum import StrEnum

from ..records import Record
from .cluster import COPIES, COPIES_MIN, STORAGE

#: :class:`StorageStatus`, which the leader writes when it changes.  Without the key, nothing has been seen.
STATUS = STORAGE + b"status"


class Health(StrEnum):
    """The state of the data that is worst off."""

    HEALTHY = "healthy"  # all copies are current
    REPAIRING = "repairing"  # all servers run, and copies are being brought up to date
    DEGRADED = "degraded"  # a server is missing or too old, or has damaged copies; writes go on
    BLOCKED = "blocked"  # writes wait: too few copies, or a disk that is full or stuck
    UNKNOWN = "unknown"  # the monitors do not answer


class MemberStatus(Record, frozen=True):
    """The servers of one machine."""

    machine: str  # its id
    name: str
    is_up: bool = False  # its disk serves
    size: int = 0
    used: int = 0  # bytes, to a hundredth of the size
    problem: str = ""
    domain: str | None = None  # its site or provider, once no data has two copies in the same one


class Notice(Record, frozen=True):
    """Something about a member that needs attention; ``notices.py`` has the kinds."""

    kind: str
    member: str  # the name of its daemons
    name: str  # of its machine
    since: float
    detail: str = ""


class StorageStatus(Record, frozen=True):
    """Copies, repair and room."""

    health: Health = Health.UNKNOWN
    reason: str = "the storage has not been examined yet"  # empty while it is healthy
    copies: int = 0  # the fewest current copies that any data has
    repaired_percent: int = 0  # the share of the data that has all its copies
    size: int = 0  # bytes of the fullest disk
    used: int = 0
    members: tuple[MemberStatus, ...] = ()
    notices: tuple[Notice, ...] = ()
    ceph: int = 0  # the oldest major version that a new member may have; 0: not known
    has_aes256k: bool = False  # the type of its keys
    copies_min: int = COPIES_MIN  # that a write needs
    #: The names of the members whose Ceph is too old for the shared volumes, if fewer than two others can serve those.
    outdated: tuple[str, ...] = ()
    #: In that case, the id of the only machine that can; empty if there is none.
    sole_server: str = ""

    @property
    def is_complete(self) -> bool:
        """Whether all servers run and all copies are current, even if the shared volumes cannot fail over."""
        is_current = self.repaired_percent == 100 and self.copies >= COPIES
        is_only_outdated = bool(self.outdated) and is_current and not any(one.problem for one in self.members)
        return self.survives_a_loss or (self.health is Health.DEGRADED and is_only_outdated)

    @property
    def has_one_copy(self) -> bool:
        """Whether the storage serves data that the loss of one more disk would destroy."""
        return self.copies == 1 and self.health in (Health.DEGRADED, Health.REPAIRING)

    def writes_without(self, machine: str) -> bool:
        """Return whether writes go on although the disk of this member does not serve."""
        return self.health is Health.DEGRADED and any(one.machine == machine and not one.is_up for one in self.members)

    @property
    def survives_a_loss(self) -> bool:
        """Whether writes go on when any one machine fails."""
        return self.health is Health.HEALTHY
