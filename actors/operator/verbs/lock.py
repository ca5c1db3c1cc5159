"""Verbs about the reboot lock."""

from __future__ import annotations

from ..arguments import Arguments
from ..verb import Verb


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


STATUS = Verb("lock.status", GroupArguments)
ACQUIRE = Verb("lock.acquire", AcquireArguments)
RELEASE = Verb("lock.release", ReleaseArguments)
SET_MAX = Verb("lock.set-max", MaxArguments)
