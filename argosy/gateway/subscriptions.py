"""Delivers events to watchers: in order, each exactly once.

A gateway has one watch in the store, over all keys, and finds the watchers of each event itself.  So the
number of watchers does not slow down writes, and they are served a few at a time, between other work.

A slow reader pauses, and later continues from the store's history.  Its watch ends only if the history no
longer reaches back far enough.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from typing import Any, Protocol

from actors.replica.messages import CORRUPT, Query, ReplicaError, Unwatch, Watch, Watched
from actors.replica.watches import bytes_of
from argosy_core.store.store import Event, Store, StoreError
from argosy_core.store.watch import WatchHub, part_of
from kernel.errors import ArgosyError

#: Steps of jobs in one turn of the loop, and the least and the most seconds that they get.
STEPS_PER_TURN = 200
TURN_S_MIN = 0.001
TURN_S = 0.005
#: Bytes of history that are delivered to a reader at a time, and events that are searched for them.
PIECE_BYTES = 1024 * 1024
EVENTS_SEARCHED_MAX = 500
#: Bytes of events that wait to be matched with watchers; beyond that, events are read from history.
EVENTS_BYTES_MAX = 16 * 1024 * 1024
#: Events that wait for readers, counted once per range; beyond that, no further events are matched.
EVENTS_WAITING_MAX = 100_000
#: Watches, long polls and locks that wait, of all clients of a gateway.
GATEWAY_WATCHES_MAX = 20_000
#: Seconds to wait for a leader before a watch "from now" is refused.
NOW_S_MAX = 5.0
#: Seconds after which a watch without events ends, once its reader has lost the right to it.
RECHECK_S = 2.0
#: The code of the error with which it ends.
DENIED = "watch_denied"


class Job(Protocol):
    """Work that is done in steps, each of them short."""

    def step(self) -> bool:
        """Do one step; returns whether there is more to do now."""


class Turns:
    """Jobs take turns, one step each, for as long as other work has taken since the last time."""

    def __init__(self, after: Callable[[float, Callable[[], None]], object], now: Callable[[], float]) -> None:
        """``after(seconds, action)``: sets a timer; ``now``: monotonic seconds."""
        self._after = after
        self._now = now
        self._jobs: OrderedDict[Job, None] = OrderedDict()
        self._due = False
        self._since = 0.0  # when other work began

    def add(self, job: Job) -> None:
        """Queue a job; one that is queued already keeps its position."""
        self._jobs[job] = None
        if not self._due:
            self._due, self._since = True, self._now()
            self._after(0, self._next)

    def _next(self) -> None:
        now = self._now()
        until = now + min(max(now - self._since, TURN_S_MIN), TURN_S)
        for _ in range(STEPS_PER_TURN):
            if not self._jobs:
                break
            job, _ = self._jobs.popitem(last=False)
            if job.step():
                self._jobs[job] = None
            if self._now() >= until:
                break
        self._due, self._since = bool(self._jobs), self._now()
        if self._due:
            self._after(0, self._next)


class Batch:
    """Delivers events to all watchers of a range, and encodes each event once for all of them."""

    __slots__ = ("_made", "events")

    def __init__(self, events: list[Event]) -> None:
        self.events = events
        self._made: dict[Hashable, Any] = {}

    def once[T](self, form: Hashable, make: Callable[[], T]) -> T:
        """``make()``, called once for each form."""
        if form not in self._made:
            self._made[form] = make()
        return self._made[form]  # type: ignore[no-any-return]


class Reader(Protocol):
    """Receives the events of a subscription, on the event loop's thread."""

    def watching(self, revision: int) -> None:
        """The watch has started, with the store at ``revision``.  Called once."""

    def take(self, batch: Batch) -> bool:
        """Take events of whole revisions; False pauses the subscription until :meth:`WatchSubscription.resume`."""

    def lost(self, error: BaseException) -> None:
        """The subscription has ended; with code ``compacted`` if history does not reach back far enough."""


class _Nobody:
    """The reader of a subscription that has ended."""

    def watching(self, revision: int) -> None:
        """Ignored."""

    def take(self, batch: Batch) -> bool:
        """Ignored."""
        return False

    def lost(self, error: BaseException) -> None:
        """Ignored."""


_NOBODY = _Nobody()


class EventSource(Protocol):
    """What subscriptions need from the gateway."""

    subscriptions: WatchSubscriptions
    turns: Turns

    @property
    def after(self) -> Callable[[float, Callable[[], None]], object]:
        """Sets a timer."""

    def rights_version(self) -> int:
        """A number that changes whenever the rights of a caller may have changed."""

    def ask_peer(self, message: object, then: Callable[[Any, BaseException | None], None]) -> None:
        """Ask the Raft peer."""

    def tell(self, message: object) -> None:
        """Send a message to the Raft peer."""

    def store(self) -> Store:
        """This host's copy of the store."""

    def quarantine(self) -> str:
        """Why this host's copy of the store must not be shown; empty if it may."""


class _Range:
    """The subscriptions on one range that have caught up."""

    __slots__ = ("_batch", "_events", "_last", "_left", "_owner", "key", "number", "subscriptions")

    def __init__(self, owner: WatchSubscriptions, number: int, key: tuple[bytes, bytes | None]) -> None:
        self._owner = owner
        self.number = number
        self.key = key
        self.subscriptions: dict[WatchSubscription, None] = {}
        self._last = 0  # latest revision received
        self._events: list[Event] = []  # for the next round
        self._batch = Batch([])  # of this round
        self._left: list[WatchSubscription] = []  # who has not received it, in reverse order

    def add(self, event: Event) -> None:
        """Queue an event, unless it is repeated after a restart of the Raft peer."""
        if event.revision > self._last:
            self._last = event.revision
            self._events.append(event)
            self._owner.waiting += 1

    def delivered_up_to(self, revision: int) -> int:
        """The revision up to which everything was delivered; ``revision``: what was matched so far."""
        waiting = self._batch.events if self._left else self._events
        return waiting[0].revision - 1 if waiting else revision

    def step(self) -> bool:
        """Deliver the events to one subscription."""
        if not self._left:
            self._batch = Batch(self._events)
            self._events = []
            self._left = list(reversed(self.subscriptions))
        if self._left:
            self._left.pop().deliver(self._batch)
        if not self._left:
            self._owner.waiting -= len(self._batch.events)
            self._batch = Batch([])
        return bool(self._left or self._events)


class _StoreWatch:
    """The gateway's watch over all keys in the store."""

    __slots__ = ("_owner",)

    def __init__(self, owner: WatchSubscriptions) -> None:
        self._owner = owner

    def offer(self, message: Watched) -> bool:
        """Take events from the Raft peer; False ends the watch."""
        return self._owner.receive(self, message.events)


class _Rechecks:
    """Ends the watches whose readers have lost their right, and that no event has ended yet."""

    def __init__(self, source: EventSource) -> None:
        self._source = source
        self.subscriptions: set[WatchSubscription] = set()
        self._left: set[WatchSubscription] = set()  # of this round
        self._version = 0  # of the rights, at the last round
        self._is_due = False

    def store_changed(self) -> None:
        """Plan a round if rights may have changed. One round serves all changes until it begins."""
        if self.subscriptions and not self._is_due and self._source.rights_version() != self._version:
            self._is_due = True
            self._source.after(RECHECK_S, self._begin_round)

    def _begin_round(self) -> None:
        self._is_due = False
        self._version = self._source.rights_version()
        self._left |= self.subscriptions
        self._source.turns.add(self)

    def step(self) -> bool:
        """Check one subscription."""
        if self._left:
            self._left.pop().check_right()
        return bool(self._left)


class WatchSubscriptions:
    """All subscriptions of a gateway."""

    def __init__(self, source: EventSource) -> None:
        self._source = source
        self._all: set[WatchSubscription] = set()
        self._ranges: dict[tuple[bytes, bytes | None], _Range] = {}
        self._numbers: dict[int, _Range] = {}
        self._hub = WatchHub()
        self._next = 0
        self._events: deque[Event] = deque()  # received, and not matched with watchers yet
        self._bytes = 0  # size of these events
        self._received_up_to = 0  # the revision up to which events were received
        self._store_watch: _StoreWatch | None = None  # None while there is none
        self._watch_number = 0  # the store's number of that watch; 0 until it is known
        self._store: Store | None = None  # of the Raft peer's current incarnation
        self._early: list[WatchSubscription] = []  # that wait until the store is up
        self.rechecks = _Rechecks(source)
        self.waiting = 0  # events, for each range that they are in

    def __len__(self) -> int:
        return len(self._all)

    def add(self, subscription: WatchSubscription) -> bool:
        """Count a subscription; False if there are too many."""
        if len(self._all) >= GATEWAY_WATCHES_MAX and subscription not in self._all:
            return False
        self._all.add(subscription)
        return True

    def remove(self, subscription: WatchSubscription) -> None:
        """Stop counting a subscription."""
        self._all.discard(subscription)
        self.rechecks.subscriptions.discard(subscription)

    def store(self) -> Store | None:
        """The store to read history from; None while the Raft peer starts."""
        store = self._source.store()
        return store if store is self._store else None

    def wait(self, subscription: WatchSubscription) -> None:
        """Open the subscription once the Raft peer runs."""
        self._early.append(subscription)

    # -- subscriptions that have caught up ---------------------------------------------------------

    def join(self, subscription: WatchSubscription, key: tuple[bytes, bytes | None]) -> _Range:
        """Deliver live events of a range to a subscription."""
        is_first = not self._ranges
        found = self._ranges.get(key)
        if found is None:
            self._next += 1
            found = self._ranges[key] = self._numbers[self._next] = _Range(self, self._next, key)
            self._hub.add(self._next, *key)
        found.subscriptions[subscription] = None
        if self._store_watch is None and not self._events:
            if is_first:  # otherwise the others are in the middle of the history
                self._received_up_to = self._source.store().revision
            self._subscribe()
        return found

    def leave(self, subscription: WatchSubscription, joined: _Range) -> None:
        """Stop delivering live events to a subscription."""
        del joined.subscriptions[subscription]
        if not joined.subscriptions:
            del self._ranges[joined.key], self._numbers[joined.number]
            self._hub.remove(joined.number)

    @property
    def delivered_up_to(self) -> int:
        """The revision up to which events were matched with watchers."""
        return self._events[0].revision - 1 if self._events else self._received_up_to

    # -- the watch over all keys -------------------------------------------------------------------

    def renew(self) -> None:
        """The Raft peer was restarted: watch again from the last known revision."""
        self._store = self._source.store()
        self._received_up_to = min(self.delivered_up_to, self._store.revision)
        self._events.clear()
        self._bytes = 0
        self._store_watch = None
        early = self._early
        self._early = []
        for subscription in early:
            subscription.open()
        if self._ranges:
            self._subscribe()

    def _subscribe(self) -> None:
        store_watch = self._store_watch = _StoreWatch(self)
        self._watch_number = 0
        watch = Watch(b"", b"", self._received_up_to + 1, store_watch, PIECE_BYTES)
        self._source.ask_peer(watch, lambda answer, error: self._subscribed(store_watch, answer, error))

    def _subscribed(self, store_watch: _StoreWatch, answer: Any, error: BaseException | None) -> None:
        if store_watch is not self._store_watch:
            if error is None:
                self._source.tell(Unwatch(answer.watch))
        elif error is None:
            self._watch_number = answer.watch
            if not answer.watch:  # this was a piece of history: the next one is requested after its delivery
                self._store_watch = None
                self._source.turns.add(self)
        elif isinstance(error, ArgosyError):  # otherwise the peer has crashed, and publishes when it is up again
            self._store_watch = None
            self._read_separately()

    def _read_separately(self) -> None:
        """The store refused the watch: each subscription continues from history by itself."""
        for joined in list(self._ranges.values()):
            for subscription in list(joined.subscriptions):
                subscription.read_history(subscription.delivered_up_to + 1)

    def receive(self, store_watch: _StoreWatch, events: list[Event]) -> bool:
        """Receive events; False ends the store's watch."""
        if store_watch is not self._store_watch:
            return False
        for event in events:
            self._events.append(event)
            self._bytes += bytes_of(event)
        self._received_up_to = events[-1].revision
        self.rechecks.store_changed()
        self._source.turns.add(self)
        if self._watch_number and (self._bytes > EVENTS_BYTES_MAX or not self._ranges):
            self._store_watch = None
        return self._store_watch is not None

    def step(self) -> bool:
        """Find the watchers of the next event."""
        if self._events and self.waiting < EVENTS_WAITING_MAX:
            event = self._events.popleft()
            self._bytes -= bytes_of(event)
            for number, parts in self._hub.match([event]).items():
                self._numbers[number].add(parts[0])
                self._source.turns.add(self._numbers[number])
        if not self._events and self._ranges and self._store_watch is None:
            self._subscribe()
        return bool(self._events)


class WatchSubscription:
    """One range of keys, watched for one reader."""

    __slots__ = (
        "_checked",
        "_joined",
        "_paused",
        "_range",
        "_reader",
        "_refusal",
        "_source",
        "_started",
        "closed",
        "next",
    )

    def __init__(self, source: EventSource, key: bytes, end: bytes | None, start: int, reader: Reader) -> None:
        """``start``: the first revision to deliver; 0 for events from now on."""
        self._source = source
        self._range = (key, end)
        self._reader = reader
        self._joined: _Range | None = None  # None until it has caught up
        self._started = False  # the reader was notified
        self._paused = False
        self.next = start  # the first revision that the reader has not had
        self.closed = False
        self._refusal: Callable[[], str] | None = None
        self._checked = 0  # the version of the rights with which ``_refusal`` was last called

    def end_when(self, refusal: Callable[[], str] | None) -> None:
        """End the watch as soon as a function returns a reason. It is called whenever rights have changed."""
        if refusal is not None:
            self._refusal = refusal
            self._checked = self._source.rights_version()
            self._source.subscriptions.rechecks.subscriptions.add(self)

    def check_right(self) -> None:
        """End the watch if its reader has lost the right to it."""
        if self._refusal is None:
            return
        version = self._source.rights_version()
        if version != self._checked:
            self._checked = version
            if reason := self._refusal():
                self._end_with(StoreError(DENIED, reason))

    def open(self) -> None:
        """Start the watch; it ends at once if the gateway has too many."""
        if not self._source.subscriptions.add(self):
            text = f"gateway_watches_max: this member serves {GATEWAY_WATCHES_MAX} watches already; ask another one"
            self._end_with(StoreError("watches_max", text))
        elif self.next:
            self._source.turns.add(self)
        else:  # a peer that has just started must first learn the commit index
            self._source.ask_peer(Query(lambda store: store.revision, False, NOW_S_MAX), self._found)

    def _found(self, revision: Any, error: BaseException | None) -> None:
        if self.closed:
            return
        if error is None:
            self.next = revision + 1
            self._source.turns.add(self)
        elif isinstance(error, ArgosyError):
            self._end_with(error)
        else:  # the peer has crashed
            self._source.subscriptions.wait(self)

    def _end_with(self, error: BaseException) -> None:
        reader = self._reader
        self.close()
        reader.lost(error)

    def resume(self) -> None:
        """The reader has room again."""
        if self._paused and not self.closed:
            self._paused = False
            self._source.turns.add(self)

    def close(self) -> None:
        """End the subscription."""
        self.closed = True
        self._reader = _NOBODY  # readers refer to their subscriptions, and old cycles are never collected
        self._refusal = None
        self._source.subscriptions.remove(self)
        self._leave()

    def _leave(self) -> None:
        joined = self._joined
        self._joined = None
        if joined is not None:
            self._source.subscriptions.leave(self, joined)

    @property
    def delivered_up_to(self) -> int:
        """The revision up to which the reader has had everything."""
        if self._joined is None:
            return self.next - 1
        return max(self.next - 1, self._joined.delivered_up_to(self._source.subscriptions.delivered_up_to))

    def read_history(self, revision: int) -> None:
        """Read history instead of live events, from ``revision`` on, or from where the reader is if that is later."""
        self._leave()
        self.next = max(self.next, revision)
        self._source.turns.add(self)

    def step(self) -> bool:
        """Continue in the history, then switch to live events."""
        if self.closed or self._paused or self._joined is not None:
            return False
        subscriptions = self._source.subscriptions
        store = subscriptions.store()
        if store is None:
            subscriptions.wait(self)
            return False
        try:
            if refusal := self._source.quarantine():
                raise ReplicaError(CORRUPT, refusal)
            events = store.events_from(self.next, EVENTS_SEARCHED_MAX)
        except (ReplicaError, StoreError) as error:
            self._end_with(error)
            return False
        self.check_right()
        if self.closed:
            return False
        if not self._started:
            self._started = True
            self._reader.watching(store.revision)
        if not self._hand(self._read(events)):
            return False
        if events and self.next <= store.revision:  # revision 1 has no event
            return True
        self._joined = subscriptions.join(self, self._range)
        return False

    def _read(self, events: list[Event]) -> list[Event]:
        """The parts of these events in the range, up to the size that is delivered at a time."""
        found: list[Event] = []
        size = 0
        for event in events:
            self.next = max(self.next, event.revision + 1)
            part = part_of(event, *self._range)
            if part is not None:
                found.append(part)
                size += bytes_of(part)
                if size > PIECE_BYTES:
                    break
        return found

    def deliver(self, batch: Batch) -> None:
        """Deliver live events to the reader."""
        self.check_right()
        if self._joined is None:
            return
        if batch.events[0].revision < self.next:  # it has read some of them from history
            batch = Batch([event for event in batch.events if event.revision >= self.next])
        if batch.events:
            self.next = batch.events[-1].revision + 1
            if not self._take(batch):
                self._leave()

    def _hand(self, events: list[Event]) -> bool:
        return not self.closed and (not events or self._take(Batch(events)))

    def _take(self, batch: Batch) -> bool:
        if not self._reader.take(batch):
            self._paused = not self.closed
        return not (self._paused or self.closed)
