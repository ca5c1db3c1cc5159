"""The watches that the actors of an agent have opened."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.store.store import Change, Event, StoreError
from kernel.actor import Actor, Timer
from kernel.mailbox import Promise

from ..replica.messages import NO_LEADER, WATCH_REFUSED, WATCH_S, ReplicaError, Watch, Watched, WatchEnded, Watching
from .messages import unpacked

#: The source of the machine's problem.
_PROBLEM = "watches"
#: Seconds without a refusal after which that problem is over.  A refused mirror tries again much earlier.
_REFUSED_S = 20.0


@dataclass(slots=True)
class FollowedRange:
    """A watch of an actor of this host."""

    message: Watch
    next: int  # the first revision that it has not received
    opening: tuple[Promise, Timer] | None  # the answer to the actor and its deadline, until a voter accepts the watch


class Followers(dict[int, FollowedRange]):
    """The open watches by their numbers.  An actor learns the number only when a voter has accepted its watch."""

    def __init__(self, owner: Actor, on_refusal: Callable[[str], None]) -> None:
        """``on_refusal`` gets the code with which a voter has refused a watch."""
        super().__init__()
        self._on_refusal = on_refusal
        self._owner = owner
        self._last_number = owner.actor_inbox.incarnation << 32
        self._problem_end: Timer | None = None

    def open(self, message: Watch, answer: Promise) -> int:
        """Add a watch, and return its number."""
        self._last_number += 1
        deadline = self._owner.after(WATCH_S, partial(self._give_up, self._last_number))
        self[self._last_number] = FollowedRange(message, message.start, (answer, deadline))
        return self._last_number

    def accept(self, watch: int) -> None:
        """Note that a voter serves a watch."""
        follower = self[watch]
        if (answer := _take_opening(follower)) is not None:
            answer.reply(Watching(watch, follower.message.start - 1))

    def deliver(self, watch: int, events: list[Event]) -> None:
        """Pass on the events that are new to a watch.  The watch ends if its actor has ended."""
        follower = self[watch]
        events = [event for event in events if event.revision >= follower.next]
        if events:
            follower.next = events[-1].revision + 1
        events = [event for event in events if event.changes]  # the others only report progress
        if events and not follower.message.subscriber.offer(Watched(watch, events)):
            del self[watch]

    def end(self, watch: int, code: str, text: str) -> None:
        """End a watch that a voter cannot continue, or refuses.  Its actor reads the range again."""
        follower = self.pop(watch)
        is_refused = code != "compacted"
        if is_refused:
            self._on_refusal(code)
        answer = _take_opening(follower)
        if answer is None:
            follower.message.subscriber.offer(WatchEnded(watch, is_refused))
        elif is_refused:
            answer.fail(ReplicaError(WATCH_REFUSED, text))
            self._report(text)  # only now: a voter that refuses the range altogether also refuses to read it
        else:
            answer.fail(StoreError(code, text))

    def clear_problem(self) -> None:
        """Withdraw the machine's problem."""
        self._problem_end = None
        self._owner.system.problems.clear(_PROBLEM)

    def _report(self, refusal: str) -> None:
        if self._problem_end is not None:
            self._problem_end.cancel()
        else:
            text = f"this machine misses changes of the cluster, so its units may not start: {refusal}"
            self._owner.system.problems.report(_PROBLEM, f"{ProblemCode.WATCH_REFUSED}: {text}")
        self._problem_end = self._owner.after(_REFUSED_S, self.clear_problem)

    def _give_up(self, watch: int) -> None:
        follower = self.pop(watch, None)
        if follower is not None and (answer := _take_opening(follower)) is not None:
            answer.fail(ReplicaError(NO_LEADER, "no voter has accepted the watch in time"))


def _take_opening(follower: FollowedRange) -> Promise | None:
    if follower.opening is None:
        return None
    answer, deadline = follower.opening
    follower.opening = None
    deadline.cancel()
    return answer


def event_from_wire(fields: Any) -> Event:
    """Read an event that a voter has sent.  Raises ``ValueError`` or ``TypeError`` if it is malformed."""
    revision, changes = fields
    if type(revision) is not int:
        raise ValueError("a revision must be an integer")
    return Event(revision, tuple(Change(*unpacked(change), None) for change in changes), None)
