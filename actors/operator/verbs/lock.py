"""Verbs about the reboot lock."""

from __future__ import annotations

from msgspec import Struct

from ..arguments import Arguments, MachineArguments
from ..verb import Deferred, Verb
lazy from .lock_status import GroupStatus


class GroupArguments(Arguments, frozen=True):
    """A group of machines that share a lock; empty for all of them."""

    group: str = ""


class HolderArguments(Arguments, frozen=True):
    """A machine that takes or releases a slot of its group's lock; ``by``: the program that does it."""

    machine: str
    group: str = "default"
    by: str = "operator"


class AcquireArguments(HolderArguments, frozen=True):
    """``wait``: seconds to wait for a free slot."""

    reason: str = ""
    wait: float = 0.0


class ReleaseArguments(HolderArguments, frozen=True):
    """``token``: the one of the holder, needed unless ``force``."""

    token: int = 0
    force: bool = False


class MaxArguments(Arguments, frozen=True, kw_only=True):
    """``max``: machines of the group that may hold the lock at once; 0 pauses all grants."""

    max: int
    group: str = "default"


class Grant(Struct):
    """The outcome of a request for a slot.  A holder releases its slot with the token."""

    granted: bool
    token: int = 0


class Released(Struct):
    """The outcome of a release."""

    released: bool


@Deferred
def _groups() -> type[list[GroupStatus]]:
    return list[GroupStatus]


STATUS = Verb("lock.status", GroupArguments).answering(_groups)
ACQUIRE = Verb("lock.acquire", AcquireArguments).answering(Grant)
RELEASE = Verb("lock.release", ReleaseArguments).answering(Released)
ALLOW = Verb("lock.allow", MachineArguments).answering(bool)
SET_MAX = Verb("lock.set-max", MaxArguments)
