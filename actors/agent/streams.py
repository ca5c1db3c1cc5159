"""The voter's side of the streams, each of which carries the events of all watches of one agent.

An agent has one request open, and the voter decides when to answer it.  Events count as delivered only when a later
request confirms the answer, so a lost answer is repeated.  See docs/decisions/large-fleets.md#an-agent-has-one-stream.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from argosy_core.store.store import Event, StoreError
from kernel.defects import report_if_defect
from kernel.mailbox import Promise
from transport.router import first_number

from ..replica.messages import NO_LEADER, OVERLOADED, ReplicaError, Watch
from ..replica.state import Replica
from ..replica.watches import bytes_of
from ..store_client import Feed, StoreClient
from . import rights
from .errors import NotAllowed
from .messages import ANSWER_BYTES_MAX, STREAM_WAIT_S, WATCHES_MAX, AgentStream, StreamProgress, WantedWatch, packed
from .range_logs import RangeLog, RangeLogs
from .shared_ranges import is_shared, join_events
from .urgency import awaited_by, is_vital

#: Watches of one agent.
AGENT_WATCHES_MAX = 20_000
#: Watches of all agents at one voter, at about 215 bytes each.  Vital ones are accepted beyond this limit and the next.
VOTER_WATCHES_MAX = 4_000_000
#: Different ranges that all agents follow at one voter, at about 1,300 bytes each.
VOTER_RANGES_MAX = 250_000
#: Seconds after which the stream of an agent that has not been heard of is dropped.
UNUSED_S = 60.0
#: Vital ranges that are accepted beyond that limit.
_VITAL_RANGES_MAX = 50_000
#: Past revisions that are examined for one request.  The agent asks again for the watches that are left.
_EXAMINED_MAX = 2_000
#: Streams that are answered in one turn, if their events cannot wait.
_PROMPT_PER_TURN = 50
#: Streams that are answered after each pause, if their events can wait.
_PACED_PER_TURN = 10
#: The length of that pause in seconds.  It ends late on a busy voter, which then sends fewer and larger answers.
_PACE_S = 0.01
#: After an answer with events, those that can wait are collected for this many seconds for each stream of the voter.
#: Every answer makes a machine reload its rules, so a burst of starts must reach it in few answers.
_COLLECT_S_PER_STREAM = 0.015
#: The limit of that time.
_COLLECT_S_MAX = 1.0

#: When a stream is due: not at all, at the voter's pace, in one of the next turns, or at once.
_IDLE: Final = 0
_PACED: Final = 1
_PROMPT: Final = 2
_AT_ONCE: Final = 3


class _Reader:
    """A watch of an agent, as a position in the log of its range."""

    def __init__(self, stream: _Stream, watch: int, log: RangeLog, start: int) -> None:
        self.stream = stream
        self.watch = watch
        self.log = log
        self.next = start  # the first revision that the agent has not confirmed
        self.is_vital = is_vital(log.key)


class _Stream:
    """The watches of one agent, and its open request."""

    def __init__(self, agent: str, number: int) -> None:
        self.agent = agent
        self.number = number
        self.readers: dict[int, _Reader] = {}
        self.pending: dict[_Reader, None] = {}  # those with events that the agent has not confirmed
        self.due = _IDLE  # because of events that were not sent yet
        self.request = 0  # the number of the latest one
        self.asker: Promise | None = None
        self.asked_at = 0.0
        self.seen_at = 0.0
        self.answered = 0  # the request that got the last answer, until that is confirmed
        self.sent: dict[_Reader, int] = {}  # where each reader continues after that answer
        self.collects_until = 0.0  # before then, it gets no answer for events that can wait
        self.is_collecting = False  # a timer is set for that time
        self.takes_encoded = False


class Streams:
    """Serves the streams of the agents that have chosen this voter."""

    def __init__(self, owner: StoreClient) -> None:
        self.watches = 0
        self._owner = owner
        self._streams: dict[str, _Stream] = {}
        self._last_number = 0
        self._logs: RangeLogs | None = None  # None while there is no stream
        self._store_watch = 0
        self._readers: dict[RangeLog, dict[_Reader, None]] = {}
        self._swept_revisions = [0, 0]  # the next revision at each of the last two sweeps
        self._prompt = _Queue(self, owner, 0.0, _PROMPT_PER_TURN)
        self._paced = _Queue(self, owner, _PACE_S, _PACED_PER_TURN)

    def __len__(self) -> int:
        return len(self._streams)

    @property
    def ranges(self) -> int:
        """The number of different ranges that are watched."""
        return len(self._logs) if self._logs is not None else 0

    @property
    def largest(self) -> int:
        """The most watches of one agent."""
        return max([len(stream.readers) for stream in self._streams.values()], default=0)

    def room(self) -> int:
        """Return how many watches of a further agent would be accepted, whichever ranges they have."""
        return max(0, min(AGENT_WATCHES_MAX, VOTER_WATCHES_MAX - self.watches, VOTER_RANGES_MAX - self.ranges))

    # -- requests ---------------------------------------------------------------------------------

    def ask(self, agent: str, message: AgentStream) -> Promise:
        """Take a request.  It is answered at once if it opens the stream or adds watches."""
        promise = Promise()
        is_change = not message.stream or bool(message.added)
        if is_change:
            self._check_replica()
        stream = self._streams.get(agent) if message.stream else self._open(agent)
        if stream is None or message.stream not in (0, stream.number):
            promise.reply(_no_stream())
            return promise
        if message.request <= stream.request:  # a later request has overtaken it
            promise.reply(None)
            return promise
        if stream.asker is not None:
            stream.asker.reply(None)
        stream.asker = promise
        stream.request = message.request
        stream.takes_encoded = message.takes_encoded
        stream.asked_at = self._owner.now()
        stream.seen_at = stream.asked_at
        self._confirm(stream, message.taken)
        for watch in message.dropped:
            self._remove(stream, watch)
        if is_change:
            accepted, ended = self._add_all(stream, message.added)
            self._answer(stream, accepted, ended)
        else:
            self._schedule(stream)
        return promise

    def keep(self, agent: str) -> None:
        """Note that an agent is still here, so that its stream stays open."""
        if agent in self._streams:
            self._streams[agent].seen_at = self._owner.now()

    def progress(self, agent: str) -> StreamProgress | None:
        """Describe the request of an agent, if one is waiting."""
        stream = self._streams.get(agent)
        if stream is None or stream.asker is None or self._logs is None:
            return None
        return StreamProgress(stream.number, stream.request, 0 if stream.pending else self._logs.revision)

    def _check_replica(self) -> None:
        """New watches read the store's history, so that store must be sound, and the one whose events arrive."""
        replica: Replica = self._owner.raft_ref.view
        if not replica.is_up:
            raise ReplicaError(NO_LEADER, "the voter's Raft peer is starting")
        replica.check_quarantine()
        if self._logs is not None and self._logs.store is not replica.store:
            self.end_all()

    def _open(self, agent: str) -> _Stream:
        if agent in self._streams:
            self._end(self._streams[agent])
        if self._logs is None:
            self._logs = RangeLogs(self._owner.raft_ref.view.store, VOTER_RANGES_MAX + _VITAL_RANGES_MAX)
            self._owner.start_task(self._follow_store(self._logs))
        # The number must differ from those of an earlier incarnation, which an agent may still use.
        self._last_number = max(self._last_number + 1, first_number(self._owner.now()))
        stream = _Stream(agent, self._last_number)
        self._streams[agent] = stream
        return stream

    def _confirm(self, stream: _Stream, taken: int) -> None:
        if stream.answered and stream.answered != taken:
            stream.due = _AT_ONCE if stream.pending else _IDLE  # the agent lacks the last answer
        else:
            for reader, revision in stream.sent.items():
                reader.next = revision
                if reader in stream.pending:
                    del stream.pending[reader]
                    if reader.log.has_events_from(revision):
                        stream.pending[reader] = None  # behind the others, so that every range gets its turn
        stream.answered = 0
        stream.sent = {}

    def _add_all(self, stream: _Stream, added: list[WantedWatch]) -> tuple[list[int], list[list[Any]]]:
        logs = self._logs
        assert logs is not None
        accepted: list[int] = []
        ended: list[list[Any]] = []
        examined_max = logs.examined + _EXAMINED_MAX
        for wanted in added:
            if logs.examined >= examined_max:
                break
            self._remove(stream, wanted.watch)
            try:
                self._add(stream, logs, wanted)
                accepted.append(wanted.watch)
            except (NotAllowed, StoreError) as error:
                ended.append([wanted.watch, error.code, str(error)])
        return accepted, ended

    def _add(self, stream: _Stream, logs: RangeLogs, wanted: WantedWatch) -> None:
        rights.check_watch(stream.agent, wanted.key, wanted.end)
        if len(stream.readers) >= AGENT_WATCHES_MAX:
            raise _limit_reached(f"{AGENT_WATCHES_MAX} watches for one agent")
        if not is_vital(wanted.key):
            if self.watches >= VOTER_WATCHES_MAX:
                raise _limit_reached(f"{VOTER_WATCHES_MAX} watches for all its agents")
            if len(logs) >= VOTER_RANGES_MAX and not logs.has(wanted.key, wanted.end):
                raise _limit_reached(f"{VOTER_RANGES_MAX} watched ranges for all its agents")
        log = logs.open(wanted.key, wanted.end, wanted.start)
        reader = _Reader(stream, wanted.watch, log, wanted.start)
        stream.readers[wanted.watch] = reader
        self._readers.setdefault(log, {})[reader] = None
        self.watches += 1
        if log.has_events_from(wanted.start):
            stream.pending[reader] = None

    def _remove(self, stream: _Stream, watch: int) -> None:
        """End a watch.  Its log stays until the next sweep, because the agent may be about to open it again."""
        reader = stream.readers.pop(watch, None)
        if reader is not None:
            stream.pending.pop(reader, None)
            del self._readers[reader.log][reader]
            self.watches -= 1

    # -- events -----------------------------------------------------------------------------------

    async def _follow_store(self, logs: RangeLogs) -> None:
        owner = self._owner
        feed = Feed(owner, partial(self._on_events_lost, logs))
        try:
            watch, early = await owner.watch_events(Watch(b"", b"", logs.revision + 1, feed), partial(self._take, logs))
        except Exception as error:  # the peer is busy, restarts, or is in quarantine
            report_if_defect(error)
            self._on_events_lost(logs)
            return
        if logs is self._logs:
            self._store_watch = watch
            self._take(logs, early)
        else:
            owner.unwatch(watch)

    def _on_events_lost(self, logs: RangeLogs, is_refused: bool = False) -> None:
        if logs is self._logs:
            self.end_all()

    def _take(self, logs: RangeLogs, events: list[Event]) -> None:
        if logs is not self._logs:
            return
        woken: dict[_Stream, None] = {}
        for log, added in logs.append(events):
            machines = awaited_by(added)
            revision = added[-1].revision
            for reader in self._readers.get(log, {}):
                if reader.next > revision:  # it comes from a voter that is ahead of this one
                    continue
                stream = reader.stream
                stream.pending[reader] = None
                if reader.is_vital:
                    due = _AT_ONCE
                else:
                    due = _PROMPT if machines is None or stream.agent in machines else _PACED
                if due > stream.due:
                    stream.due = due
                    woken[stream] = None
        for stream in woken:
            self._schedule(stream)

    # -- answers ----------------------------------------------------------------------------------

    def _schedule(self, stream: _Stream) -> None:
        if stream.asker is None:
            return
        if not stream.pending:
            stream.due = _IDLE
        elif stream.due == _AT_ONCE:
            self.answer(stream)
        elif stream.due == _PROMPT:
            self._prompt.add(stream)
        elif not stream.is_collecting:
            remaining_s = stream.collects_until - self._owner.now()
            if remaining_s > 0:
                stream.is_collecting = True
                self._owner.after(remaining_s, partial(self._end_collecting, stream))
            else:
                self._paced.add(stream)

    def _end_collecting(self, stream: _Stream) -> None:
        stream.is_collecting = False
        if stream.collects_until - self._owner.now() < _PACE_S:  # a timer may fire a little early
            stream.collects_until = 0.0
        self._schedule(stream)

    def answer(self, stream: _Stream) -> None:
        """Answer the waiting request of a stream with the events that it lacks."""
        self._answer(stream, [], [])

    def _answer(self, stream: _Stream, accepted: list[int], ended: list[list[Any]]) -> None:
        asker = stream.asker
        logs = self._logs
        if asker is None or logs is None:
            return
        self._release(stream)
        stream.due = _IDLE
        stream.answered = stream.request
        complete = logs.revision  # up to which the agent will have the events of all its watches
        room = ANSWER_BYTES_MAX
        parts: list[list[Any]] = []
        for reader in sorted(stream.pending, key=_is_ordinary):
            log = reader.log
            if reader.next < log.since:
                ended.append([reader.watch, "compacted", "the agent is too far behind"])
                continue
            is_encoded = stream.takes_encoded and is_shared(log.key)
            events: list[Any] = []
            for position in range(log.position(reader.next), len(log.events)):
                event = log.events[position]
                if room <= 0:
                    complete = min(complete, event.revision - 1)
                    stream.due = max(stream.due, _AT_ONCE if reader.is_vital else _PROMPT)
                    break
                if is_encoded:
                    events.append(log.encoded(event))
                    room -= len(events[-1])
                else:
                    changes = [packed(stream.agent, change.key, change.item) for change in event.changes]
                    events.append([event.revision, changes])
                    room -= bytes_of(event)
                stream.sent[reader] = event.revision + 1
            if events:
                parts.append([reader.watch, join_events(events) if is_encoded else events])
        if parts:
            collect_s = min(len(self._streams) * _COLLECT_S_PER_STREAM, _COLLECT_S_MAX)
            stream.collects_until = self._owner.now() + collect_s
        asker.reply([stream.number, complete, accepted, parts, ended])

    def _release(self, stream: _Stream) -> None:
        stream.asker = None
        self._prompt.discard(stream)
        self._paced.discard(stream)

    # -- endings ----------------------------------------------------------------------------------

    def sweep(self) -> None:
        """End the streams of agents that are gone, answer old requests, and forget the events that nobody needs."""
        now = self._owner.now()
        for stream in list(self._streams.values()):
            if now - stream.seen_at > UNUSED_S:
                self._end(stream)
            elif now - stream.asked_at > STREAM_WAIT_S:
                self.answer(stream)
        logs = self._logs
        if logs is None or not self._streams:
            self.end_all()
            return
        # An agent that comes from another voter continues at a revision that is up to 20 s old.
        kept_from = self._swept_revisions[0]
        self._swept_revisions = [self._swept_revisions[1], logs.revision + 1]
        for log in logs.all():
            readers = self._readers.get(log)
            if not readers:
                self._readers.pop(log, None)
                logs.close(log)
            elif log.events and log.events[0].revision < kept_from:
                needed_from = min(reader.next for reader in readers)
                log.trim(log.position(min(kept_from, needed_from)))

    def end_all(self) -> None:
        """End every stream, because the store's events no longer arrive.  The agents turn to another voter."""
        for stream in self._streams.values():
            asker = stream.asker
            self._release(stream)
            if asker is not None:
                asker.fail(ReplicaError(OVERLOADED, "the voter has lost track of the store's events; ask again"))
            stream.readers.clear()  # they refer to the stream, and a host never collects old cycles
            stream.pending.clear()
            stream.sent.clear()
        if self._store_watch:
            self._owner.unwatch(self._store_watch)
        self.watches = 0
        self._streams = {}
        self._readers = {}
        self._logs = None
        self._store_watch = 0

    def _end(self, stream: _Stream) -> None:
        """End a stream without an error, which would send the agent to another voter."""
        asker = stream.asker
        self._release(stream)
        if asker is not None:
            asker.reply(_no_stream())
        for watch in list(stream.readers):
            self._remove(stream, watch)
        stream.sent.clear()
        del self._streams[stream.agent]


class _Queue:
    """Answers streams in the order in which they became due, a few after each pause."""

    def __init__(self, streams: Streams, owner: StoreClient, pause_s: float, per_turn: int) -> None:
        self._streams = streams
        self._owner = owner
        self._pause_s = pause_s
        self._per_turn = per_turn
        self._waiting: dict[_Stream, None] = {}
        self._is_due = False

    def add(self, stream: _Stream) -> None:
        self._waiting[stream] = None
        self._wake()

    def discard(self, stream: _Stream) -> None:
        self._waiting.pop(stream, None)

    def _wake(self) -> None:
        if self._waiting and not self._is_due:
            self._is_due = True
            self._owner.after(self._pause_s, self._answer_some)

    def _answer_some(self) -> None:
        self._is_due = False
        for _ in range(min(self._per_turn, len(self._waiting))):
            stream = next(iter(self._waiting))
            del self._waiting[stream]
            self._streams.answer(stream)
        self._wake()


def _is_ordinary(reader: _Reader) -> bool:
    return not reader.is_vital


def _no_stream() -> list[Any]:
    return [0, 0, [], [], []]


def _limit_reached(limit: str) -> StoreError:
    return StoreError(WATCHES_MAX, f"{WATCHES_MAX}: the voter already serves its limit of {limit}")
