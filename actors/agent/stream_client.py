"""The agent's side of its stream, which carries the events of all its watches from one voter.

Only the answer to the latest request is used.  Each request repeats the changes to the set of watches that no answer
has confirmed yet, so requests and answers may be lost, repeated or reordered.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple

from msgspec import convert

from argosy_core.store.store import Event
from kernel.defects import report_if_defect
from kernel.turns import Turns

from .followers import Followers, event_from_wire
from .messages import STREAM_ADDED_MAX, STREAM_WAIT_S, AgentStream, StreamAnswer, StreamProgress, WantedWatch
from .shared_ranges import decode_events
from .urgency import is_vital

logger = logging.getLogger("argosy.agent")

#: Seconds for which new watches are collected into one request.
_GATHER_S = 0.001
#: Seconds after which a request that should be answered at once is repeated, if the voter has been quick so far.
_REPEAT_S = 1.0
#: The longest such time.  It doubles with each repetition, so that a slow voter gets no more work.
_REPEAT_S_MAX = 32.0
#: How many times longer than the last answer the next one may take.
_SLACK = 3.0
#: Seconds that an answer may take beyond the voter's longest wait.
_GRACE_S = 100.0
#: A status may overtake a large answer. So an answer that was requested again gets this time to arrive, and twice as
#: much after each further repetition.
_TRANSIT_S = 30.0
_TRANSIT_S_MAX = 240.0


class VoterLink(NamedTuple):
    """What the stream needs from the agent."""

    chosen: Callable[[], str]  # the voter that gets the requests
    ask: Callable[[Any, float], Awaitable[Any]]  # asks that voter, and chooses another one if it fails
    next_pause_s: Callable[[float], float]  # the pause after a failure, from the previous pause


class StreamClient:
    """Keeps one request open at the chosen voter, and passes the events in its answers to the watches."""

    def __init__(self, turns: Turns, followers: Followers, link: VoterLink) -> None:
        self._turns = turns
        self._followers = followers
        self._link = link
        self._voter = ""  # at which the stream is open; empty while it is closed
        self._stream = 0  # the voter's number for it; 0 until the first answer
        self._request = 0  # the number of the latest request
        self._taken = 0  # the request whose answer was used last
        self._accepted: set[int] = set()
        self._revision = 0  # up to which the accepted watches have all events
        self._missing: dict[int, None] = {}  # watches that the voter has not accepted yet
        self._dropped: set[int] = set()  # watches that the voter may still have
        self._waiting_since: float | None = None  # None unless the latest request only waits for events
        self._repeat_s = _REPEAT_S
        self._transit_s = 0.0
        self._pause_s = 0.0

    def add(self, watch: int) -> None:
        """Have the voter serve a new watch."""
        self._missing[watch] = None
        if self._waiting_since is not None or not self._voter:
            self._waiting_since = None
            self._turns.after(_GATHER_S, partial(self._send_after, self._request))

    def drop(self, watch: int) -> None:
        """Note that a watch has ended.  The voter learns that from the next request."""
        self._missing.pop(watch, None)
        self._accepted.discard(watch)
        self._dropped.add(watch)

    def move(self) -> None:
        """Open the stream at the chosen voter, unless it is there already."""
        if self._voter != self._link.chosen():
            self._send()

    def _close(self) -> None:
        """Stop asking.  Each watch then has the revision from which it must be continued."""
        self._request += 1
        self._waiting_since = None
        for watch in self._accepted & self._followers.keys():
            follower = self._followers[watch]
            follower.next = max(follower.next, self._revision + 1)
        self._voter = ""
        self._stream = 0
        self._transit_s = 0.0
        self._accepted = set()
        self._dropped = set()

    def note_progress(self, progress: StreamProgress | None, sent: float) -> None:
        """Use the voter's status, for which the agent asked at the time ``sent``."""
        if self._waiting_since is None:
            return
        is_here = self._voter == self._link.chosen()
        if is_here and progress is not None and (progress.stream, progress.request) == (self._stream, self._request):
            self._revision = max(self._revision, progress.revision)
            self._transit_s = 0.0
        elif self._waiting_since + (self._transit_s if is_here else 0.0) <= sent:  # the request or its answer was lost
            self._transit_s = min(max(_TRANSIT_S, 2 * self._transit_s), _TRANSIT_S_MAX)
            self._send()

    def _send_after(self, request: int) -> None:
        if request == self._request:
            self._send()

    def _repeat(self, request: int) -> None:
        if request == self._request:
            self._repeat_s = min(2 * self._repeat_s, _REPEAT_S_MAX)
            if self._voter == self._link.chosen():
                self._send()
            else:  # the agent moves the stream once the new voter has answered something else
                self._turns.after(self._repeat_s, partial(self._send_after, request))

    def _send(self) -> None:
        if self._voter != self._link.chosen():
            self._close()
            self._voter = self._link.chosen()
            self._missing = dict.fromkeys(self._followers)
        self._request += 1
        added = self._wanted()
        request = AgentStream(
            self._stream, self._request, self._taken, added, sorted(self._dropped), takes_encoded=True
        )
        self._turns.start_task(self._ask(request))

    def _wanted(self) -> list[WantedWatch]:
        """Return the watches to ask for next, vital ones first."""
        for watch in [watch for watch in self._missing if watch not in self._followers]:  # their actors have given up
            self.drop(watch)
        wanted = []
        for watch in self._missing:
            follower = self._followers[watch]
            wanted.append(WantedWatch(watch, follower.message.key, follower.message.end, follower.next))
        wanted.sort(key=lambda watch: not is_vital(watch.key))
        return wanted[:STREAM_ADDED_MAX]

    async def _ask(self, request: AgentStream) -> None:
        turns = self._turns
        sent = self._turns.now()
        is_change = not request.stream or bool(request.added)
        self._waiting_since = None if is_change else sent
        repetition = turns.after(self._repeat_s, partial(self._repeat, request.request)) if is_change else None
        try:
            answer = convert(await self._link.ask(request, STREAM_WAIT_S + _GRACE_S), StreamAnswer | None)
            parts = _events_in(answer)
        except Exception as error:
            report_if_defect(error)
            self._on_failure(request, error)
            return
        finally:
            if repetition is not None:
                repetition.cancel()
        if request.request != self._request:
            return
        self._pause_s = 0.0
        self._transit_s = 0.0
        if is_change:
            self._repeat_s = min(max(_REPEAT_S, _SLACK * (turns.now() - sent)), _REPEAT_S_MAX)
        if answer is not None and not answer.stream:  # the voter has forgotten it
            self._close()
        elif answer is not None:
            self._take(request, answer, parts)
        self._send()

    def _on_failure(self, request: AgentStream, error: Exception) -> None:
        if request.request != self._request:
            return
        self._waiting_since = None
        logger.debug("no events from voter %s: %s", self._voter, error)
        self._pause_s = self._link.next_pause_s(self._pause_s)
        self._turns.after(self._pause_s, partial(self._send_after, request.request))

    def _take(self, request: AgentStream, answer: StreamAnswer, parts: list[tuple[int, list[Event]]]) -> None:
        followers = self._followers
        self._stream = answer.stream
        self._taken = request.request
        self._revision = answer.revision
        self._dropped.difference_update(request.dropped)
        for watch in answer.accepted:
            if watch in followers and watch in self._missing:
                del self._missing[watch]
                self._accepted.add(watch)
                followers.accept(watch)
        for watch, events in parts:
            if watch in self._accepted:
                followers.deliver(watch, events)
                if watch not in followers:
                    self.drop(watch)
        for watch, code, text in answer.ended:
            self.drop(watch)
            if watch in followers:
                followers.end(watch, code, text)


def _events_in(answer: StreamAnswer | None) -> list[tuple[int, list[Event]]]:
    parts = answer.parts if answer is not None else []
    return [
        (watch, decode_events(events) if isinstance(events, bytes) else list(map(event_from_wire, events)))
        for watch, events in parts
    ]
