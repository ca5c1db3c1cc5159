"""The targets of a rollout, grouped as they change, so that a step need not look at all of them.  Pure.

A new leader counts again.  That loses only the times since which targets are recovering, so they get longer.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from sortedcontainers import SortedDict, SortedSet

from ..causes import Cause

#: The seconds after which a stop counts as slow. A deadline is postponed in steps of this size, to limit the writes.
SLOW_STOP_S = 3.0


def deadline_start(since: float, awaits_stop: bool, deadline: float, now: float) -> float:
    """Return the time from which a ``deadline`` counts, which has counted from ``since`` so far.

    The time that an old instance takes to stop does not count against the new one. Its own machine limits that time.
    """
    return round(now, 3) if awaits_stop and now - since >= min(SLOW_STOP_S, deadline / 2) else since


@dataclass(frozen=True, slots=True)
class Target:
    """The present state of one target."""

    version: str  # the hash of the file that it is to run
    #: it runs that version, and is active and healthy, or has completed
    well: bool
    #: it failed with that version
    failed: bool = False
    reason: str = ""
    #: when it became healthy, by its machine's clock
    since: float = 0.0
    #: it has no machine, and ``reason`` says why
    unplaced: bool = False
    #: it is not healthy, but nothing speaks against its file: it is starting, moving, or waiting for another unit
    is_pending: bool = False
    #: its machine has yet to confirm that it stays up; the passing of time proves nothing if that has gone silent
    is_young: bool = False
    #: it is not healthy, and has been restarted again and again
    is_looping: bool = False
    #: what is to blame if it is not healthy
    cause: Cause = Cause.APPLICATION
    #: it cannot start until its old instance, or a unit that has its storage, has stopped
    awaits_stop: bool = False
    #: when its old instance got the stop signal, by its machine's clock; ``reason`` then says how long that may take
    signaled_at: float | None = None
    #: its previous run stays until this one has lasted
    is_on_trial: bool = False
    #: its previous run, on the other side, is stopping or is about to
    is_replacing: bool = False
    #: it has stayed ready for the whole of its trial
    has_passed_trial: bool = False
    #: it is up and has traffic, even if it is not healthy
    gets_requests: bool = False
    #: its automatic restarts in this run, unless they follow clean exits after a full life
    restarts: int = 0
    #: when its last start has ended, by its machine's clock
    exited_at: float = 0.0
    #: when each of the last starts in this run began that have ended with an error, by its machine's clock
    crashes: tuple[float, ...] = ()
    #: it runs, may be changing data, and has never been ready
    is_unproven: bool = False
    #: such a start has worked on data within its deadline
    is_at_work: bool = False
    #: when its last migration has ended: infinite while that runs, and 0 if it had none or is a database
    migration_end: float = 0.0
    #: others may connect to it: it has an open port, or that is not known
    may_listen: bool = True
    #: its start shows signs of life
    shows_life: bool = False
    #: its start has awaited one statement for so long that it may be waiting for a lock
    awaits_statement: bool = False
    #: it is not ready, and its previous run has the visitors
    is_covered: bool = False

    @property
    def is_worth_keeping(self) -> bool:
        """Whether somebody would miss it."""
        return self.well or self.gets_requests

    def is_slow_to_stop(self, now: float) -> bool:
        """Return whether its old instance has been stopping for long enough to tell a person."""
        return self.signaled_at is not None and now - self.signaled_at >= SLOW_STOP_S


class Census(Mapping[str, Target]):
    """Targets by name, in order.  One that has the version ``goal`` and is healthy is in none of the groups."""

    def __init__(self, goal: str) -> None:
        self.goal = goal
        self._targets: dict[str, Target] = SortedDict()
        #: those with another version, and the unhealthy ones among them; both in order
        self.todo: set[str] = SortedSet()
        self.down: set[str] = SortedSet()
        #: those that have the version and may become healthy, with the time since which they are not; oldest first
        self.recovering = OrderedDict[str, float]()
        #: those that have failed with it, or have been unhealthy for too long
        self.broken: set[str] = set()
        #: those that have been pending for too long
        self.absent: set[str] = set()
        self._ahead: dict[str, float] = {}  # reported times that lay in the future

    def __getitem__(self, name: str) -> Target:
        return self._targets[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._targets)

    def __len__(self) -> int:
        return len(self._targets)

    def note(self, name: str, target: Target | None, now: float) -> None:
        """Record the state of a target, or that it is gone."""
        if target is None:
            self._targets.pop(name, None)
            self._ahead.pop(name, None)
        else:
            self._targets[name] = self._dated(name, target, now)
        is_todo = target is not None and target.version != self.goal
        (self.todo.add if is_todo else self.todo.discard)(name)
        (self.down.add if target is not None and is_todo and not target.well else self.down.discard)(name)
        if target is None or is_todo or target.well:
            self._ungroup(name)
        elif target.failed:
            self._ungroup(name)
            self.broken.add(name)
        elif name not in self.recovering and name not in (self.absent if target.is_pending else self.broken):
            self._ungroup(name)
            self.recovering[name] = now

    def expire(self, before: float) -> None:
        """Wait no longer for the targets that have been recovering since before a time."""
        while self.recovering and next(iter(self.recovering.values())) < before:
            name, _ = self.recovering.popitem(last=False)
            (self.absent if self._targets[name].is_pending else self.broken).add(name)

    def _dated(self, name: str, target: Target, now: float) -> Target:
        """If the clock of a target's machine is ahead, it counts as healthy from when that was first noted."""
        is_known = self._ahead.pop(name, None) == target.since
        if not is_known and target.since <= now:
            return target
        self._ahead[name] = target.since
        return replace(target, since=self._targets[name].since if is_known else now)

    def _ungroup(self, name: str) -> None:
        self.recovering.pop(name, None)
        self.broken.discard(name)
        self.absent.discard(name)
