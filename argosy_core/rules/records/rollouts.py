"""Records of the rollouts and versions of units."""

from __future__ import annotations

from enum import StrEnum

import msgspec
from msgspec import field

from .base import Record
lazy from ..causes import Cause, cause_of_old_message


class RolloutPolicy(Record, frozen=True):
    """``Update=`` of [X-Argosy]; times in seconds."""

    parallel: int = 1  # targets that are changed at once
    order: str = "stop-first"  # or start-first
    canary: int = 0  # targets that are changed before an operator promotes the others
    monitor: float = 10.0  # how long a target must be healthy before the next is changed
    on_failure: str = "rollback"  # or pause, or continue
    deadline: float = 300.0  # a target that is not healthy this long after its change has failed


class RolloutPhase(StrEnum):
    """What a rollout does."""

    CANARY = "canary"  # the first targets are changed
    WAITING = "waiting"  # the canaries are healthy; an operator promotes, or rolls back
    ROLLING = "rolling"
    PAUSED = "paused"
    ROLLING_BACK = "rolling-back"
    DONE = "done"
    ROLLED_BACK = "rolled-back"
    FAILED = "failed"  # and nothing more is done about it

    @property
    def is_over(self) -> bool:
        """Whether nothing more will happen."""
        return self in (RolloutPhase.DONE, RolloutPhase.ROLLED_BACK, RolloutPhase.FAILED)


class RolloutKind(StrEnum):
    """What the targets of a rollout are."""

    TEMPLATE = "template"  # the instances of a template
    UNIT = "unit"  # the unit itself
    GLOBAL = "global"  # the machines of a global unit


class RolloutFailure(Record, frozen=True, omit_defaults=True):
    """Why a rollout does not reach its new version."""

    cause: Cause
    reason: str
    target: str = ""  # the unit or machine that ``reason`` speaks of
    is_start_cut: bool = False  # that was still starting, and may have half changed its data

    def __str__(self) -> str:
        return f"{self.target}: {self.reason}" if self.target else self.reason


class RolloutRecord(Record, frozen=True, kw_only=True, omit_defaults=True):
    """A rollout: it brings targets from one version to another.  Times in seconds since 1970.

    Version 0.1.0 reads the fields without a default unconditionally.
    """

    old: str = field(name="from")  # the hashes of both files
    new: str = field(name="to")
    kind: RolloutKind
    targets: tuple[str, ...]  # the first ones by name; see ``counts``
    policy: RolloutPolicy
    phase: RolloutPhase
    resume: str  # the phase to return to after a pause; empty if there was none
    reason: str
    began: float
    ended: float  # 0 while it is under way
    changed: dict[str, float]  # when each target was changed, until it has passed its monitoring or failed
    ailing: tuple[str, ...]  # targets that were already unhealthy when they were changed
    failed: tuple[str, ...]
    surge: int  # instances that run beside the targets meanwhile (start-first)
    fetch: bool = False  # whether machines have to fetch the new image first
    fetched: float | None = None  # when all had it
    again: bool = False  # an operator resumed it: failed targets are started again
    cause: str = ""  # why it returns to the old version
    #: once a target has passed its monitoring, the next is changed as soon as the one before is healthy
    overlaps: bool = False
    #: the jobs that must complete before anything is changed, each with the hash of its file;
    #: see ``../deploy/gates.py``
    jobs: dict[str, str] = {}
    launches: tuple[str, ...] = ()  # units that are started when they have
    skips_old: bool = False  # it is of a job whose old version has completed: a rollback does not run that again
    is_given_up: bool = False  # it has failed, and an update has asked for the file that the unit has
    healthy: tuple[str, ...] = ()  # those of ``changed`` that have been healthy since
    is_proven: bool = False  # a target has passed its monitoring
    is_undo: bool = False  # ``new`` is the version that a failed release returns to
    #: if ``targets`` lacks some: how many there are, and how many of them have the version that they are to get
    counts: tuple[int, int] | None = None
    failure: RolloutFailure | None = None  # records from before 0.6.0 have none
    #: A healthy target keeps its previous run until the new one has passed its monitoring.
    keeps_previous: bool = False
    #: ``new`` has been live before, and a release monitors it, so a ready target is done.  Hosts before 0.12.0 drop it.
    is_return: bool = False

    @property
    def goal(self) -> str:
        """The version that the targets are to get."""
        return self.old if self.cause or self.phase is RolloutPhase.ROLLING_BACK else self.new


def failure_in(record: RolloutRecord) -> RolloutFailure:
    """Why a rollout has failed or is returning; in a record from before 0.6.0, as far as its message tells."""
    if record.failure is not None:
        return record.failure
    text = (record.cause or record.reason).removeprefix("rolled back, because ")
    target, separator, reason = text.partition(": ")
    if separator and " " not in target:
        return RolloutFailure(cause_of_old_message(text), reason, target)
    return RolloutFailure(cause_of_old_message(text), text)


class UnitVersion(Record, frozen=True):
    """A past, current or upcoming version of a unit's file."""

    hash: str
    content: str
    at: float  # when it came, in seconds since 1970; 0 is not known
    verdict: str  # good, bad, or empty while that is not known


_VERSIONS = msgspec.json.Decoder(list[UnitVersion])


def load_versions(value: bytes) -> list[UnitVersion]:
    """The versions of a unit that are kept, the newest last."""
    return _VERSIONS.decode(value)
