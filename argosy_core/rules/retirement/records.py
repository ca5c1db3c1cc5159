"""The stored state of a retirement, and the plan that precedes it."""

from __future__ import annotations

import zlib
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from ..records import Drain, Record

#: The key of the current or last :class:`Retirement`. Machines retire one at a time.
RETIREMENT = b"/_argosy/retirement"
#: The most volumes and units that the record names. Further ones move too, to machines that are chosen later.
NAMED_MAX = 1_000
#: Seconds without progress after which a retirement is reported as a problem. It still goes on.
STALLED_S = 1800.0
#: The number of activities that a retirement remembers, in order to notice that it goes round in circles.
_STEPS_MAX = 100


class Phase(StrEnum):
    """What a retirement is taking off its machine, or how it has ended."""

    UNITS = "units"
    TRAFFIC = "traffic"
    STORAGE = "storage"
    IMAGES = "images"
    VOTE = "vote"
    REMOVAL = "removal"
    DONE = "done"
    FAILED = "failed"
    CANCELED = "canceled"

    @property
    def is_over(self) -> bool:
        """Whether the leader has stopped working on the retirement."""
        return self in (Phase.DONE, Phase.FAILED, Phase.CANCELED)


class Retirement(Record, frozen=True, kw_only=True):
    """The progress of a retirement. Machines are given by ID, and times in seconds since 1970."""

    machine: str
    name: str
    phase: Phase = Phase.UNITS
    #: What the cluster is doing or waiting for, or why the retirement has failed.
    activity: str = "draining"
    #: When the phase or the activity last changed, or a copy last advanced.
    since: float
    #: The drain that an operator had ordered before, which applies again after a failure.
    former_drain: Drain | None = None
    #: The machine that must get all local volumes, if the operator has chosen one.
    destination: str = ""
    #: The machine that the plan has shown for each volume.
    targets: dict[str, str] = {}
    #: The services that were healthy on the machine, and must be healthy again before it is removed.
    services: tuple[str, ...] = ()
    #: The ID of the last volume operation that the retirement has begun.
    operation: str = ""
    #: The checksums of its latest activities.
    steps: tuple[int, ...] = ()
    #: Since when it has only returned to earlier activities, or 0 if it has advanced since.
    repeats_since: float = 0.0

    def at_step(self, phase: Phase, activity: str, now: float) -> Retirement:
        """Return the retirement once it has begun another activity. One that it has had before is no progress."""
        following = replace(self, phase=phase, activity=activity, since=now)
        step = zlib.crc32(activity.encode())
        if step in self.steps:
            return replace(following, repeats_since=self.repeats_since or now)
        return replace(following, steps=(*self.steps, step)[-_STEPS_MAX:], repeats_since=0.0)

    def is_stalled(self, now: float) -> bool:
        """Return whether the retirement is running, but has made no progress for a long time."""
        return not self.phase.is_over and now - (self.repeats_since or self.since) >= STALLED_S


class Blocker(Struct, frozen=True):
    """Something that cannot leave a machine."""

    reason: str
    remedy: str
    #: The commands that carry out the remedy, in order. Words in capitals are for the operator to fill in.
    commands: tuple[str, ...] = ()


class VolumeMove(Struct, frozen=True):
    """Local volumes that are copied to another machine together."""

    volumes: tuple[str, ...]
    target: str
    target_name: str
    #: The running units that are stopped during the copy.
    stopped: tuple[str, ...]
    #: The bytes to copy, or 0 if they were not measured.
    size: int = 0
    #: Whether the scheduler begins the move by itself, because the volumes are movable.
    is_automatic: bool = False


class Plan(Struct, kw_only=True):
    """What the retirement of a machine would do, and what prevents it."""

    machine: str
    name: str
    #: The services that restart on other machines without a copy.
    units: list[str] = []
    moves: list[VolumeMove] = []
    #: The number of pushed images of which the machine keeps a copy.
    images: int = 0
    #: The members that take over its copies of the replicated storage, if it has any.
    storage_members: list[str] = []
    #: The floating addresses that it may hold.
    floating: list[str] = []
    votes: bool = False
    #: The machine's own addresses, and the names of routes that the client must check against them.
    addresses: list[str] = []
    hosts: list[str] = []
    #: What the operator must change outside the cluster.
    updates: list[str] = []
    warnings: list[str] = []
    blockers: list[Blocker] = []
